"""The error of the agents' recorded estimates in each round, for results and figures alike."""

import sys
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal._functions.agent_errors import AgentErrors, fill_forward
from vicinal.node.protocol._measuring.long_estimate import ESTIMATE, ESTIMATE_ERROR
from vicinal.node.protocol._measuring.measurement_names import MAX_RECORDED_ENTRIES

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.interface._run_data.record import Record

ERROR_LABEL = "largest error"
# The number of a result that maps each judged agent to its final error, in place of a long ``expected``.
FINAL_ERRORS = "final_errors"
# The number of a result that lists the agents whose recorded estimate stayed infinite.
NEVER_FINITE = "never_finite"
# The number of a result that holds what ``find_not_finite_endings`` returns, if there are any.
ENDS_NOT_FINITE = "ends_not_finite"
# The number of a result that holds what ``count_own_rounds`` returns, if agents differ in it.
RETURNED_AFTER = "returned_after"


def scale_differences(
    values: NDArray[np.float64], target: object, scale: float | NDArray[np.float64]
) -> NDArray[np.float64]:
    """Return |values - target| / scale. An overflow gives the largest float, which JSON can store."""
    with np.errstate(over="ignore"):
        differences: NDArray[np.float64] = np.abs(values - np.asarray(target)) / scale
    return differences.clip(max=sys.float_info.max)


class _PieceErrors(NamedTuple):
    """The part of ``AgentErrors`` from one piece of a record. Both tables are NaN where an agent has no row.

    ``held`` is ``recorded`` itself unless some row lacks an entry.
    """

    rounds: NDArray[np.int64]
    recorded: NDArray[np.float64]
    held: NDArray[np.float64]


class _EntryScanner:
    """The reader of a record's pieces, which carries each entry's latest error from one to the next.

    Args:
        targets: with shape (agents, names) of the record, and NaN for what is not compared.
        scales: each agent's divisor.
    Attributes:
        agents: the indices of the agents that have a target.
    """

    def __init__(self, targets: NDArray[np.float64], scales: NDArray[np.float64]) -> None:
        is_entry = ~np.isnan(targets)
        owners = is_entry.nonzero()[0]
        self.agents, self._first_entries = np.unique(owners, return_index=True)
        self._columns = np.where(is_entry.ravel(), is_entry.cumsum() - 1, -1)
        self._targets = targets[is_entry]
        self._scales = scales[owners]
        self._latest = np.full(owners.size, np.nan)
        self._begins = np.full(owners.size, -1)

    @property
    def begins(self) -> NDArray[np.int64]:
        """For each agent, the round from which all its entries have a value."""
        return np.maximum.reduceat(self._begins, self._first_entries)

    def read(self, piece: Record) -> _PieceErrors:
        """Return the errors in the next piece."""
        columns = self._columns.take(piece.agent * len(piece.names) + piece.name)
        rounds, values = piece._tabulate(columns, self._targets.size)
        errors = scale_differences(values, self._targets, self._scales)
        recorded = np.fmax.reduceat(errors, self._first_entries, axis=1)
        if not rounds.size:
            return _PieceErrors(rounds, recorded, recorded)
        has_row = ~np.isnan(errors)
        is_new = np.isnan(self._latest) & has_row.any(axis=0)
        self._begins[is_new] = rounds[has_row.argmax(axis=0)[is_new]]
        held = recorded
        if not has_row.all():
            errors = fill_forward(np.vstack([self._latest, errors]))[1:]
            held = np.fmax.reduceat(errors, self._first_entries, axis=1)
            held[np.isnan(recorded)] = np.nan
        self._latest = errors[-1]
        return _PieceErrors(rounds, recorded, held)


def _join_pieces(pieces: list[_PieceErrors], agent_count: int) -> _PieceErrors:
    """Join the errors of pieces, whose rounds overlap if components end in different epochs."""
    rounds = np.unique(np.concatenate([np.empty(0, np.int64), *(piece.rounds for piece in pieces)]))
    recorded = np.full((rounds.size, agent_count), np.nan)
    held = recorded if all(piece.held is piece.recorded for piece in pieces) else recorded.copy()
    for piece in pieces:
        rows = rounds.searchsorted(piece.rounds)
        for joined, errors in ((recorded, piece.recorded), (held, piece.held)):
            earlier = joined[rows]
            largest = np.fmax(earlier, errors)
            joined[rows] = largest
    return _PieceErrors(rounds, recorded, held)


def _scan_errors(record: Record, scanner: _EntryScanner, *, sampled: bool) -> AgentErrors:
    """Return a record's errors as if no agent had returned. Callers share the arrays, which are read-only."""
    agents = [record.agents[k] for k in scanner.agents]
    pieces = []
    thinned_from = None
    for piece in [record] if sampled or not agents else record._scan():
        pieces.append(scanner.read(piece))
        thinned_from = piece.thinned_from
    rounds, recorded, held = _join_pieces(pieces, len(agents))
    held = fill_forward(held)
    rounds.flags.writeable = recorded.flags.writeable = held.flags.writeable = False
    return AgentErrors(rounds, agents, recorded, held, scanner.begins, [], False, thinned_from)


@dataclass(frozen=True)
class EstimateComparison:
    """A comparison of each agent's own rows of the measurement ``name`` with its own target.

    Attributes:
        scale: the divisor of errors.
        never_finite: the agents that recorded some entry only as infinity, which leaves no row.
        ends_not_finite: those at which some entry ends as NaN or infinity, and so may have no row either.
        long: further agents, for which the record holds the error instead of the entries.
        returned_after: each agent's number of rounds, where it is known.
        ends_with_rows: whether an agent counts as returned after its last row, because that is not known.
    """

    name: str
    targets: Mapping[str, Any]
    scale: float
    never_finite: Collection[str] = ()
    ends_not_finite: Collection[str] = ()
    long: Collection[str] = ()
    returned_after: Mapping[str, int] = field(default_factory=dict)
    ends_with_rows: bool = False

    @classmethod
    def of_result(
        cls, numbers: Mapping[str, Any], *, ends_with_rows: bool = False
    ) -> EstimateComparison | None:
        """Return the comparison that a result's numbers describe, or None if they have no targets."""
        if FINAL_ERRORS not in numbers and "expected" not in numbers:
            return None
        targets = numbers.get("expected", {})
        return cls(
            ESTIMATE,
            targets,
            numbers["error_scale"],
            never_finite=numbers.get(NEVER_FINITE, ()),
            ends_not_finite=numbers.get(ENDS_NOT_FINITE, {}).get(ESTIMATE, ()),
            long=set(numbers.get(FINAL_ERRORS, ())) - set(targets),
            returned_after=numbers.get(RETURNED_AFTER, {}),
            ends_with_rows=ends_with_rows,
        )

    def measure(self, record: Record, *, sampled: bool = False) -> AgentErrors:
        """Return the errors in the last epoch of a record; see ``align_final_epochs``.

        If the record is only a sample, all rounds are read from disk, unless ``sampled`` is set.
        """
        targets, mismatched = self._match_entries(record)
        scales = np.array([1.0 if agent in self.long else self.scale for agent in record.agents])
        key = targets.tobytes(), scales.tobytes(), sampled
        if key not in record._scan_results:
            record._scan_results[key] = _scan_errors(record, _EntryScanner(targets, scales), sampled=sampled)
        errors: AgentErrors = record._scan_results[key]
        held = errors.held
        if self.ends_with_rows:
            has_later_row = np.logical_or.accumulate(~np.isnan(errors.recorded[::-1]))[::-1]
            held = np.where(has_later_row, held, np.nan)
        elif len(set(self.returned_after.values())) > 1:
            own_rounds = [self.returned_after.get(agent, np.inf) for agent in errors.agents]
            held = np.where(errors.rounds[:, None] + 1 >= own_rounds, errors.recorded, held)
        return replace(errors, held=held, mismatched=mismatched, stays_partial=bool(self.never_finite))

    def _match_entries(self, record: Record) -> tuple[NDArray[np.float64], list[str]]:
        """Return the target by agent and name of the record, or NaN, and the agents with another length."""
        entry_by_name = _number_entries(self.name)
        entries = np.array([entry_by_name.get(name, -1) for name in record.names], int)
        is_error = np.array([name == ESTIMATE_ERROR for name in record.names], bool)
        has_rows = record._mark_recorded_names()
        targets = np.full(has_rows.shape, np.nan)
        has_entries = has_rows & (entries >= 0)
        lengths = np.where(has_entries, entries + 1, 0).max(axis=1, initial=0).tolist()
        has_number_and_vector = (has_rows[:, entries == 0].sum(axis=1) > 1).tolist()
        mismatched = []
        for k, (agent, length) in enumerate(zip(record.agents, lengths, strict=True)):
            if agent in self.long and has_rows[k, is_error].any():
                targets[k, is_error] = 0.0
            elif length and (agent in self.targets or agent in self.long):
                target = np.ravel(self.targets.get(agent, ()))
                may_lack_entries = agent in self.never_finite or agent in self.ends_not_finite
                fits = length == target.size or (length < target.size and may_lack_entries)
                if fits and not has_number_and_vector[k]:
                    own = has_entries[k]
                    targets[k, own] = target[entries[own]]
                else:
                    mismatched.append(agent)
        return targets, mismatched


@lru_cache(maxsize=4)
def _number_entries(name: str) -> Mapping[str, int]:
    """Return the position of each entry of a recorded vector, by its name in the record."""
    return {f"{name}.{k}": k for k in range(MAX_RECORDED_ENTRIES)} | {name: 0}
