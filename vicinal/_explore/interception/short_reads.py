"""The fault ``short_reads``: a read of TCP returns only some of the bytes that have arrived."""

import math
from random import Random
from typing import TYPE_CHECKING

from vicinal._explore.interception.tls_records import list_record_ends

if TYPE_CHECKING:
    from vicinal._explore.interception.tcp_state import TcpState
    from vicinal._explore.simulating.seeded_run import SeededRun

SHORT_READ = "short read"  # its kind in the trace
_EDGE_BYTES = 12  # headers and delimiters are about this near to the ends of a message; arbitrary


class ShortReads:
    """Decides where the reads of one run end."""

    def __init__(self, world: SeededRun) -> None:
        self._world = world
        self._rate = world.faults.short_reads
        self._until = math.inf if world.faults.until is None else world.faults.until
        self._writes = 0

    @property
    def is_in_force(self) -> bool:
        """Whether a read can be short now."""
        return self._rate > 0 and self._world.clock.now < self._until

    def shorten_read(self, agent: str, state: TcpState, data: bytes) -> bytes:
        """Return the start of ``data`` that a read gets. TLS is cut between its records."""
        if not self.is_in_force:
            return data
        # Each read has its own generator, so that removing another fault changes few reads.
        rng = Random(f"read {self._world.seed} {agent} {state.connection} {state.read_position}")
        if len(data) < 2 or rng.random() >= self._rate:
            return data
        record_ends = list_record_ends(data)
        size = record_ends[0] if record_ends else _draw_cut(rng, len(data))
        if size < len(data):
            text = f"of {size:,} out of {len(data):,} bytes on connection {state.connection}"
            self._world.note(SHORT_READ, agent, text)
        return data[:size]

    def split_plaintext(self, data: bytes) -> list[bytes]:
        """Return the parts of a write that become records of TLS. No program can read less than a record."""
        if len(data) < 2:
            return [data]
        self._writes += 1
        cut = _draw_cut(Random(f"write {self._world.seed} {self._writes}"), len(data))
        return [data[:cut], data[cut:]]


def _draw_cut(rng: Random, size: int) -> int:
    """Return an offset inside ``size`` bytes: near their start, near their end, or anywhere."""
    margin = 1 + int(rng.random() ** 2 * min(_EDGE_BYTES, size - 1))
    anywhere = 1 + int(rng.random() * (size - 1))
    return rng.choice((margin, size - margin, anywhere))
