"""Keep an agent's costs as spans of rounds, so that no step needs memory for all rounds.

Most protocols have the same costs in many rounds. A span of such rounds is three integers: its first round,
the messages and the bytes.
"""

import base64
import functools
import struct
import zlib
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

_SPAN = struct.Struct("<qqq")
# So many bytes of spans are compressed together. If they repeat, about a hundredth remains.
_BLOCK_BYTES = 1024 * _SPAN.size
# The limit on the unpacked costs in an agent's report. It holds 2.8 million changes of the costs.
_MAX_UNPACKED_BYTES = 1 << 26
# The most spans that are expanded at a time, and the most rows that they give at a time.
_PIECE_ROWS = 250_000


class CostSpans:
    """The bytes of an agent's spans, which can be sliced and are only appended to.

    All but the latest are kept compressed, because costs may change in every round, as they do with a world.
    """

    __slots__ = ("_blocks", "_latest")

    def __init__(self, data: bytes = b"") -> None:
        self._blocks: list[bytes] = []
        self._latest = bytearray(data)
        self._compress_blocks()

    def __len__(self) -> int:
        return len(self._blocks) * _BLOCK_BYTES + len(self._latest)

    def __getitem__(self, part: slice) -> bytes:
        start, stop, _ = part.indices(len(self))
        if stop <= start:
            return b""
        first = start // _BLOCK_BYTES
        blocks = self._blocks[first : stop // _BLOCK_BYTES + 1]
        data = b"".join([*(_decompress_block(block).tobytes() for block in blocks), self._latest])
        return data[start - first * _BLOCK_BYTES : stop - first * _BLOCK_BYTES]

    def append(self, round_: int, messages: int, size: int) -> None:
        """Begin a span."""
        self._latest += _SPAN.pack(round_, messages, size)
        if len(self._latest) >= _BLOCK_BYTES:
            self._compress_blocks()

    def _compress_blocks(self) -> None:
        while len(self._latest) >= _BLOCK_BYTES:
            # Unlike a call of ``append``, this lets no interrupt fall between the two statements.
            self._blocks += [_compress_block(bytes(self._latest[:_BLOCK_BYTES]))]
            del self._latest[:_BLOCK_BYTES]

    def split_rows(self, end: int) -> Iterator[NDArray[np.int64]]:
        """Yield a row (round, messages, bytes) for each round before ``end``, in at least one piece."""
        step = _PIECE_ROWS * _SPAN.size
        for start in range(0, len(self) or 1, step):
            data = self[start : start + step + _SPAN.size]
            if len(data) <= step:
                data += _SPAN.pack(end, 0, 0)
            yield from _expand_spans(_read_spans(data))

    def pack(self, end: int) -> str | None:
        """Return the costs of the rounds before ``end`` as short text, or None if a report cannot hold so
        many spans. ``split_packed_rows`` reads the text.
        """
        if len(self) + _SPAN.size > _MAX_UNPACKED_BYTES:
            return None
        return _pack_spans(tuple(self._blocks), bytes(self._latest) + _SPAN.pack(end, 0, 0))


def split_packed_rows(packed: object, rounds: int) -> Iterator[NDArray[np.int64]]:
    """Yield the rows of ``CostSpans.split_rows`` from the text of ``CostSpans.pack``.

    Raises:
        ValueError: unless the text holds the costs of at most ``rounds`` rounds.
    """
    try:
        data = zlib.decompressobj().decompress(base64.b64decode(str(packed)), _MAX_UNPACKED_BYTES)
    except zlib.error as error:
        raise ValueError(str(error)) from None
    spans = np.frombuffer(data, "<i8").reshape(3, -1).T
    if not len(spans) or spans.min() < 0 or sum(spans[:, 0].tolist()) > rounds:
        raise ValueError(f"not the costs of {rounds} rounds")
    first_rounds = spans[:, 0].cumsum()
    for start in range(0, len(spans) - 1 or 1, _PIECE_ROWS):
        part = slice(start, start + _PIECE_ROWS + 1)
        yield from _expand_spans(np.column_stack([first_rounds[part], spans[part, 1:]]))


@functools.lru_cache(maxsize=16)  # in a large network, many agents have the same costs
def _pack_spans(blocks: tuple[bytes, ...], latest: bytes) -> str:
    """Encode all spans as ``_compress_block`` does some of them, without holding them all at once."""
    compressor = zlib.compressobj()
    compressed = bytearray()
    for column in range(3):
        previous_round = 0
        for spans in chain(map(_decompress_block, blocks), [_read_spans(latest)]):
            numbers = spans[:, column] if column else np.diff(spans[:, 0], prepend=previous_round)
            compressed += compressor.compress(numbers.tobytes())
            previous_round = spans[-1, 0]
    return base64.b64encode(compressed + compressor.flush()).decode()


def _compress_block(data: bytes) -> bytes:
    spans = _read_spans(data).copy()
    spans[:, 0] = np.diff(spans[:, 0], prepend=0)  # the differences repeat, so they compress well
    return zlib.compress(spans.tobytes("F"))


def _decompress_block(block: bytes) -> NDArray[np.int64]:
    spans = np.frombuffer(zlib.decompress(block), "<i8").reshape(3, -1).T.copy()
    spans[:, 0] = spans[:, 0].cumsum()
    return spans


def _read_spans(data: bytes) -> NDArray[np.int64]:
    return np.frombuffer(data, "<i8").reshape(-1, 3)


def _expand_spans(spans: NDArray[np.int64]) -> Iterator[NDArray[np.int64]]:
    """Yield a row for each round, in at least one piece. The last span only marks the end."""
    first, end = int(spans[0, 0]), int(spans[-1, 0])
    for start in range(first, max(end, first + 1), _PIECE_ROWS):
        stop = min(start + _PIECE_ROWS, end)
        bounds = spans[:, 0].clip(start, stop)
        rows = spans[:-1].repeat(bounds[1:] - bounds[:-1], axis=0)
        rows[:, 0] = np.arange(start, stop)
        yield rows
