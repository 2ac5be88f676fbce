"""Give a stored run the draws of ``links`` with which it was made. They follow from its seed and format."""

from hashlib import blake2b
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.context_blocks import set_in_block
from vicinal._results.record.run_files.directory import read_meta
from vicinal.node.protocol._rules.link_table import LinkColumns
from vicinal.node.protocol._rules.links import LINK_COLUMNS

if TYPE_CHECKING:
    from contextlib import AbstractContextManager
    from pathlib import Path

    from numpy.typing import NDArray

_LAST_FORMAT_WITH_HASHED_ROUNDS = 3
_DRAW_BYTES = 6


class _HashedRoundColumns(LinkColumns):
    """The links of run directories 2 and 3, which take one hash for each link and round."""

    def draw(self, key: str, rounds: range) -> NDArray[np.float64]:
        ends = [(self.agents[i], self.agents[j]) for i, j in zip(self.senders, self.receivers, strict=True)]
        if key == "up":
            ends = [(min(pair), max(pair)) for pair in ends]
        texts = (f"{key}/{self.seed}/{i}/{j}/{round_}" for round_ in rounds for i, j in ends)
        words = [int.from_bytes(blake2b(text.encode(), digest_size=_DRAW_BYTES).digest()) for text in texts]
        draws: NDArray[np.float64] = np.array(words, float) / 2 ** (8 * _DRAW_BYTES)
        return draws.reshape(len(rounds), len(ends))


def use_stored_draws(directory: Path) -> AbstractContextManager[None]:
    """Let the links that are built in a ``with`` block draw as those of this run did."""
    has_meta = (directory / "meta.json").is_file()  # a temporary run's directory is gone
    hashes_rounds = has_meta and read_meta(directory)["format"] <= _LAST_FORMAT_WITH_HASHED_ROUNDS
    return set_in_block(LINK_COLUMNS, _HashedRoundColumns if hashes_rounds else LinkColumns)
