"""Decode telemetry batches, and join them to a record. Each holds one agent's measurements of some rounds."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.broker.codec import COUNT_LIMIT, MAX_MESSAGE_MIB, SIZE_LIMIT, Malformed, is_all_finite, unpack
from vicinal.interface._run_data.record import Record, positions_by_name
from vicinal.node.protocol._measuring.long_estimate import ESTIMATE, INITIAL_ESTIMATE
from vicinal.node.protocol._measuring.measurement_names import MAX_COLUMNS, is_measurement_name
from vicinal.node.protocol.shapes import integer

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._results.record.measurements.estimate_targets import EstimateTargets

BATCH_VERSION = 2
# The largest valid round number. Rounds are sent as float64, which represents integers exactly up to 2**53.
_MAX_ROUND = 2.0**53
# The number of fields of a batch. One with a long estimate also has its name and its vector.
_FIELDS = 11
_SUPPORTED_VERSION = integer(BATCH_VERSION, BATCH_VERSION)


@dataclass(frozen=True, slots=True)
class TelemetryBatch:
    """One agent's measurements for several rounds, with one row per round and one column per measurement.

    Attributes:
        agent: the agent's id.
        columns: the measurement names.
        rounds: the non-negative round number of each row.
        times: the time of each row, in Unix seconds.
        values: the finite measured values, with shape (rounds, measurements).
        last: whether this is the agent's final batch.
        epoch: the epoch of the measurements.
        origin: the incarnation that started numbering this epoch's rows from 0.
        floor: rows with a lower number are already stored or will never be sent.
        first: sequence number of the first row.
    """

    agent: str
    columns: tuple[str, ...]
    rounds: NDArray[np.int64]
    times: NDArray[np.float64]
    values: NDArray[np.float64]
    last: bool = False
    epoch: int = 0
    origin: int = 0
    floor: int = 0
    first: int = 0
    # What the user should know about the long estimate of this batch.
    _notice: str | None = field(default=None, repr=False, kw_only=True)
    _trace: tuple[str, ...] = field(default=(), repr=False, kw_only=True)  # lines of ``trace.jsonl``

    @property
    def value_count(self) -> int:
        """The number of rows that this batch adds to the run's telemetry table, one per measured value."""
        return self.values.size

    @property
    def stream_id(self) -> tuple[int, int]:
        """The identifier of this batch's telemetry stream. A stream is a sequence of one agent's recorded
        rounds, numbered from 0.

        The identifier is (epoch, origin). The epoch increases whenever the agents restart the computation.

        ``origin`` says which incarnation of the agent's process began the stream.
        """
        return self.epoch, self.origin

    @property
    def next_sequence_number(self) -> int:
        """The sequence number at which the agent's next telemetry batch starts.

        Each recorded round takes one number. An agent's final batch takes one more, for its end marker.
        """
        return self.first + len(self.rounds) + self.last

    def drop_rows_before(self, row: int) -> TelemetryBatch:
        """Return the batch without the recorded rounds whose sequence numbers are below ``row``."""
        skip = max(row - self.first, 0)
        return replace(
            self,
            rounds=self.rounds[skip:],
            times=self.times[skip:],
            values=self.values[skip:],
            first=self.first + skip,
        )


def decode_batch(payload: bytes, agent: str, targets: EstimateTargets | None = None) -> TelemetryBatch:
    """Decode and validate a telemetry payload.

    Args:
        payload: the bytes published on the telemetry topic.
        agent: the sender, taken from the topic.
        targets: those of a run that may have long estimates. The batch then holds the error of one instead.

    Raises:
        Malformed: for any invalid payload; no other exception is raised. The kinds are ``oversized``,
            ``undecodable``, ``header`` (wrong fields, types or names), ``shape`` and ``not-finite``.
    """
    if targets is None:
        return _build_batch(unpack(payload), agent)
    fields = unpack(payload, MAX_MESSAGE_MIB * SIZE_LIMIT, typed_arrays=True)
    if type(fields) is not tuple or len(fields) != _FIELDS + 2:
        return _build_batch(fields, agent)
    batch = _build_batch(fields[:_FIELDS], agent)
    name, vector = fields[_FIELDS:]
    is_estimate = type(name) is str and name in (ESTIMATE, INITIAL_ESTIMATE)
    if not (is_estimate and batch.rounds.size == 1 and (vector is None or type(vector) in (np.ndarray, int))):
        raise Malformed("header", f"{agent}: telemetry with an invalid long estimate")
    if type(vector) is int:  # the estimate is still that of this earlier row
        measured_row, error = targets.latest.get(agent, (None, {}))
        if measured_row != (batch.epoch, batch.origin, vector):
            return batch
        notice = None
    else:
        error, notice = targets.measure(agent, name, vector, batch.columns)
        targets.latest[agent] = (batch.epoch, batch.origin, batch.first), error
    row = dict(zip(batch.columns, batch.values[0], strict=True)) | error
    return replace(batch, columns=tuple(row), values=np.array([list(row.values())], float), _notice=notice)


def _build_batch(fields: Any, agent: str) -> TelemetryBatch:
    if type(fields) is tuple and len(fields) == _FIELDS + 1 and type(fields[-1]) is str:
        lines = tuple(fields[-1].splitlines())
        start = f'["{agent}",'
        if not (fields[-1].isascii() and all(line.startswith(start) for line in lines)):
            raise Malformed("header", f"{agent}: a line of its trace is not its own")
        return replace(_build_batch(fields[:-1], agent), _trace=lines)
    if type(fields) is not tuple or len(fields) != _FIELDS or not _SUPPORTED_VERSION(fields[0]):
        raise Malformed("header", f"{agent}: not a telemetry batch of version {BATCH_VERSION}")
    _, *counts, last, columns, rounds, times, values = fields
    has_arrays = all(type(x) is np.ndarray and x.dtype == np.float64 for x in (rounds, times, values))
    if not (_are_valid_counts(counts) and type(last) is bool and _are_valid_names(columns) and has_arrays):
        raise Malformed("header", f"{agent}: telemetry with unexpected fields or names")
    if len(columns) > MAX_COLUMNS:
        expected = f"at most {MAX_COLUMNS}, or record.every = 0"
        raise Malformed("header", f"{agent}: {len(columns)} measurements per round; expected {expected}")
    _require_valid_rows(agent, len(columns), rounds, times, values)
    _, epoch, origin, floor, first = counts
    return TelemetryBatch(
        agent, columns, rounds.astype(np.int64), times, values, last, epoch, origin, floor, first
    )


def _are_valid_counts(counts: list[Any]) -> bool:
    """Return whether (incarnation, epoch, origin, floor, first) are counts, with floor <= first."""
    *_, floor, first = counts
    return all(type(count) is int and 0 <= count < COUNT_LIMIT for count in counts) and floor <= first


def _are_valid_names(columns: object) -> bool:
    return (
        type(columns) is tuple
        and all(map(is_measurement_name, columns))
        and len(set(columns)) == len(columns)
    )


def _require_valid_rows(
    agent: str,
    width: int,
    rounds: NDArray[np.float64],
    times: NDArray[np.float64],
    values: NDArray[np.float64],
) -> None:
    shape = (rounds.size, width)
    if rounds.ndim != 1 or times.shape != rounds.shape or values.shape != shape:
        raise Malformed(
            "shape", f"{agent}: expected values {shape}, got {rounds.shape}, {times.shape}, {values.shape}"
        )
    if not (is_all_finite(rounds) and is_all_finite(times) and is_all_finite(values)):
        raise Malformed("not-finite", f"{agent}: a number in its telemetry is not finite")
    if rounds.size and not (rounds.min() >= 0 and rounds.max() < _MAX_ROUND and (rounds % 1 == 0).all()):
        raise Malformed("header", f"{agent}: round numbers must be integers >= 0")


def record_from_batches(run: str, batches: Sequence[TelemetryBatch]) -> Record:
    """Convert one or more telemetry batches to a record."""
    agents = positions_by_name(sorted({batch.agent for batch in batches}))
    layouts = {batch.columns for batch in batches}
    names = positions_by_name(sorted(set().union(*layouts)))
    codes = {columns: np.array([names[name] for name in columns], np.int64) for columns in layouts}
    sizes = [batch.value_count for batch in batches]
    widths = np.repeat([len(batch.columns) for batch in batches], [len(batch.rounds) for batch in batches])
    return Record(
        run,
        tuple(agents),
        tuple(names),
        agent=np.array([agents[batch.agent] for batch in batches], np.int64).repeat(sizes),
        epoch=np.array([batch.epoch for batch in batches], np.int64).repeat(sizes),
        round=np.concatenate([batch.rounds for batch in batches]).repeat(widths),
        time=np.concatenate([batch.times for batch in batches]).repeat(widths),
        name=np.concatenate([np.tile(codes[batch.columns], len(batch.rounds)) for batch in batches]),
        value=np.concatenate([batch.values.reshape(-1) for batch in batches]),
    )
