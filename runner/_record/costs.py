"""Write and read ``costs.parquet``, which holds what each agent's protocol function sent in each round.

The costs have a file of their own, so that they are neither among the recorded names nor in the exports.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.runner._record.arrow import (
    atomic_record_file,
    category_column,
    column_to_numpy,
    number_column,
    sorted_codes,
)
from vicinal.runner._record.directory import read_json_object
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from numpy.typing import ArrayLike

    from vicinal.runner._record.columns import Integers

COSTS_FILE = "costs.parquet"
# The file's name in a run that stores a data file of the user under the usual name.
_OTHER_COSTS_FILE = "vicinal-costs.parquet"
# Version of the file's format, stored under the Parquet metadata key ``_FORMAT_KEY``.
FORMAT = 1
_FORMAT_KEY = b"vicinal.costs_format"
_COLUMNS = ["agent", "round", "messages", "bytes"]


@dataclass(frozen=True)
class Costs:
    """What the agents' protocol function sent, as columns with one row per agent and round.

    Attributes:
        agents: agent ids, ascending.
        agent: each row's index into ``agents``.
        round: the round of the ``Say``. The function's first ``Say`` is sent in round 0.
        messages: the messages of that ``Say``, counted once for each receiver.
        bytes: the encoded bytes of their bodies, counted once for each receiver.
    """

    agents: tuple[str, ...]
    agent: Integers
    round: Integers
    messages: Integers
    bytes: Integers

    @classmethod
    def from_rows(cls, rows_by_agent: Mapping[str, ArrayLike]) -> Costs:
        """Build the columns from each agent's rows ``(round, messages, bytes)``, which may also be given as
        one flat sequence. The result is sorted by agent and round.
        """
        agents = tuple(sorted(rows_by_agent))
        tables = [np.asarray(rows_by_agent[agent], np.int64).reshape(-1, 3) for agent in agents]
        agent = np.repeat(np.arange(len(agents), dtype=np.int64), [len(table) for table in tables])
        rows = np.concatenate([np.empty((0, 3), np.int64), *tables])
        order = np.lexsort((rows[:, 0], agent))
        return cls(agents, agent[order], rows[order, 0], rows[order, 1], rows[order, 2])

    def sent_until(self, rounds: Integers) -> tuple[Integers, Integers]:
        """Return the messages and the bytes that all agents together sent up to each of ``rounds``.

        The round itself counts, because a row of the record holds the state after that round's messages.
        """
        order = np.argsort(self.round, kind="stable")
        row_counts = np.searchsorted(self.round[order], rounds, side="right")
        total_messages = np.concatenate([[0], np.cumsum(self.messages[order])])
        total_bytes = np.concatenate([[0], np.cumsum(self.bytes[order])])
        return total_messages[row_counts], total_bytes[row_counts]


def write_costs(directory: Path, costs: Costs) -> None:
    """Write ``costs.parquet`` into a run directory atomically.

    Raises:
        RecordError: if the file cannot be written.
    """
    import pyarrow as pa
    import pyarrow.parquet as pq

    counts = [number_column(column) for column in (costs.round, costs.messages, costs.bytes)]
    columns = [category_column(costs.agents, costs.agent), *counts]
    table = pa.Table.from_arrays(columns, names=_COLUMNS, metadata={_FORMAT_KEY: str(FORMAT)})
    with atomic_record_file(_locate_costs(directory)) as temporary:
        pq.write_table(table, temporary, compression="zstd")


def read_costs(directory: Path) -> Costs | None:
    """Read a run directory's ``costs.parquet``. Return None if the run has no such file.

    Raises:
        UserError: if the file is damaged or has another format.
    """
    path = _locate_costs(directory)
    if not path.is_file():
        return None
    import pyarrow.parquet as pq

    try:
        with pq.ParquetFile(path.absolute()) as file:
            table = file.read(use_threads=False)
    except (OSError, ValueError) as error:
        raise UserError(f"{path}: cannot be read: {error}; repeat the run to get its costs") from None
    written = (table.schema.metadata or {}).get(_FORMAT_KEY, b"none").decode(errors="replace")
    if written != str(FORMAT) or table.column_names != _COLUMNS:
        raise UserError(
            f"{path}: format {written} with the columns {', '.join(table.column_names)}; expected format "
            f"{FORMAT} with the columns {', '.join(_COLUMNS)}"
        )
    if not table.num_rows:
        return Costs.from_rows({})
    table = table.unify_dictionaries().combine_chunks()
    agents, agent = sorted_codes(table.column("agent").chunk(0))
    return Costs(agents, agent, *(column_to_numpy(table.column(name).chunk(0)) for name in _COLUMNS[1:]))


def _locate_costs(directory: Path) -> Path:
    meta = directory / "meta.json"
    is_taken = meta.is_file() and COSTS_FILE in read_json_object(meta).get("code", ())
    return directory / (_OTHER_COSTS_FILE if is_taken else COSTS_FILE)
