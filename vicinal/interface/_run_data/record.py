"""A run's measurements in memory: the class ``Record``, and functions that join, filter and sort records."""

import math
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

if TYPE_CHECKING:
    from vicinal.interface._run_data.component import Component

Vector = NDArray[np.float64]
Integers = NDArray[np.int64]

# The attributes of a Record that have one entry per row.
_ARRAYS = ("agent", "epoch", "round", "time", "name", "value")


@dataclass(frozen=True)
class Record:
    """The measurements of a run, as column arrays. Empty if nothing was recorded.

    Attributes:
        run: the run id, or None in an empty record.
        agents: agent ids, ascending.
        names: measurement names, ascending.
        agent, name: indices into ``agents`` and ``names``, one per row.
        epoch, round, time, value: one entry per row.
        unreadable: files that were skipped because they are not valid records.
        thinned_from: the round from which only some of the measured rounds are included, or None if the
            record was not thinned.
    """

    run: str | None = None
    agents: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    agent: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    epoch: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    round: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    time: Vector = field(default_factory=lambda: np.empty(0))
    name: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    value: Vector = field(default_factory=lambda: np.empty(0))
    unreadable: tuple[str, ...] = ()
    thinned_from: int | None = None
    # A function that reads all the measurements from disk, piece by piece. It is set only if this record
    # holds just a sample of them.
    _read_pieces: Callable[[], Iterator[Record]] | None = field(default=None, repr=False, compare=False)

    def __len__(self) -> int:
        return self.value.size

    @cached_property
    def _scan_results(self) -> dict[Hashable, Any]:
        """What has been computed from ``_scan``, so that the judge and the figure read the disk only once."""
        return {}

    def _scan(self, epoch: int | None = None) -> Iterator[Record]:
        """Yield all stored measurements of one attempt at the computation (epoch), in pieces ordered by
        round. If this record is only a sample, read the full data from disk.

        Use this to test a property in every round. The default is the last epoch. A piece may also hold
        earlier epochs or, if ``epoch`` is given, later ones. All pieces list the same agents and names.
        """
        if self._read_pieces is None:
            yield self
            return
        wanted = self.epoch.max() if epoch is None else epoch
        for piece in recode_records(self._read_pieces(), self.agents, self.names):
            if piece.epoch[0] <= wanted <= piece.epoch[-1]:
                yield piece

    @property
    def epochs(self) -> tuple[int, ...]:
        """The epochs in which measurements were recorded, in ascending order. A new epoch begins whenever the
        agents restart the computation.
        """
        return tuple(np.unique(self.epoch).tolist())

    def series(self, name: str, epoch: int | None = None) -> tuple[Integers, Vector, tuple[str, ...]]:
        """Return the values of the measurement ``name`` by round and agent. If the agents restarted the
        computation, ``epoch`` selects the attempt, by default the last.

        Returns:
            The rounds in which any agent recorded it (ascending), the values with shape (rounds, agents), and
                all agents of the record. Missing values are NaN. For duplicate rows, the later one is used.
        """
        mask = self.name == self.names.index(name) if name in self.names else np.zeros(len(self), bool)
        mask &= self.epoch == (self.epoch.max(initial=0) if epoch is None else epoch)
        rows = np.flatnonzero(mask)
        rounds, positions = _index_rounds(self.round[rows])
        values = np.full((rounds.size, len(self.agents)), np.nan)
        values[positions, self.agent[rows]] = self.value[rows]
        return rounds, values, self.agents

    def goods(self, name: str) -> tuple[Integers, Vector, tuple[str, ...]]:
        """Return the values of a measurement by round, agent and good. A single good is recorded as ``name``,
        and several goods as ``name.0``, ``name.1`` and so on.

        Returns:
            The rounds, the values with shape (rounds, agents, goods), and the agents. The last axis has
                length 1 for a scalar or missing measurement.
        """
        codes = positions_by_name(self.names)
        if f"{name}.0" not in codes or (name in codes and self._has_agent_with_both(name, f"{name}.0")):
            rounds, scalars, agents = self.series(name)
            return rounds, scalars[:, :, None], agents
        entry_by_code = np.full(len(codes), -1)
        if name in codes:  # some agents have a single entry, and the others more
            entry_by_code[codes[name]] = 0
        count = 0
        while (code := codes.get(f"{name}.{count}")) is not None:
            entry_by_code[code] = count
            count += 1
        entries = entry_by_code[self.name]
        columns = np.where(entries >= 0, self.agent * count + entries, -1)
        rounds, values = self._tabulate(columns, len(self.agents) * count)
        return rounds, values.reshape(rounds.size, len(self.agents), count), self.agents

    def _has_agent_with_both(self, first: str, second: str) -> bool:
        columns = [self.names.index(first), self.names.index(second)]
        return bool(self._mark_recorded_names()[:, columns].all(axis=1).any())

    def _tabulate(self, columns: Integers, width: int) -> tuple[Integers, Vector]:
        """Return the last epoch's rounds, and its values with shape (rounds, width).

        ``columns`` holds the column of each row, or -1 to leave the row out.
        """
        mask = (columns >= 0) & (self.epoch == self.epoch.max(initial=0))
        rows = slice(None) if mask.all() else np.flatnonzero(mask)  # a slice copies nothing
        rounds, positions = _index_rounds(self.round[rows])
        values = np.full((rounds.size, width), np.nan)
        values[positions, columns[rows]] = self.value[rows]
        return rounds, values

    def _mark_recorded_names(self) -> NDArray[np.bool_]:
        """Return whether the last epoch has a row, with shape (agents, names)."""
        has_rows = np.zeros((len(self.agents), len(self.names)), bool)
        cells = self.agent * len(self.names) + self.name
        has_rows.ravel()[cells[self.epoch == self.epoch.max(initial=0)]] = True
        return has_rows

    @property
    def measurements(self) -> tuple[str, ...]:
        """The recorded names, with the entries ``x.0``, ``x.1``, ... of a vector listed once as ``x``."""
        vectors = {name.removesuffix(".0") for name in self.names if name.endswith(".0")}
        return tuple(
            dict.fromkeys(
                stem if (stem := name.rpartition(".")[0]) in vectors else name for name in self.names
            )
        )

    def latest_vectors(self, name: str) -> dict[str, list[float]]:
        """Return each agent's value of a vector measurement, from the last round in which it recorded all
        entries. Agents without such a round are omitted.
        """
        _, values, agents = self.goods(name)
        # known[round, agent] is true if the agent recorded every entry of the vector in that round.
        known = np.asarray(~np.isnan(values).any(axis=2))
        return {
            i: values[is_known.nonzero()[0][-1], k].tolist()
            for k, i in enumerate(agents)
            if (is_known := known[:, k]).any()
        }

    def latest(self, name: str) -> dict[str, float]:
        """Return each agent's last recorded value of ``name``."""
        _, values, agents = self.series(name)
        newest: dict[str, float] = {}
        for agent, column in zip(agents, values.T, strict=True):
            known = column[~np.isnan(column)]
            if known.size:
                newest[agent] = float(known[-1])
        return newest


def _index_rounds(row_rounds: Integers) -> tuple[Integers, Integers]:
    """Return the distinct rounds in ascending order, and the position of each row's round among them."""
    # Consecutive rows mostly share their round, so sort only the first of each such stretch.
    is_start = np.ones(row_rounds.size, bool)
    is_start[1:] = row_rounds[1:] != row_rounds[:-1]
    starts = np.flatnonzero(is_start)
    rounds, positions = np.unique(row_rounds[starts], return_inverse=True)
    return rounds, positions.repeat(np.diff(starts, append=row_rounds.size))


def align_final_epochs(record: Record, components: Iterable[Component]) -> Record:
    """Return the record with each component's own last epoch renumbered as the last of all.

    Its pieces are then ordered by round only within each component.
    """
    final = {i: group.epoch for group in components if group.stranded is None for i in group.agents}
    last = int(record.epoch.max(initial=0))
    if min(final.values(), default=last) >= last:
        return record

    def align(rows: Record) -> Record:
        own = np.array([final.get(i, last) for i in rows.agents])
        return sort_rows(replace(rows, epoch=np.where(rows.epoch == own[rows.agent], last, rows.epoch)))

    read_pieces = record._read_pieces
    if read_pieces is None:
        return align(record)
    return replace(align(record), _read_pieces=lambda: map(align, read_pieces()))


def positions_by_name(names: Sequence[str]) -> dict[str, int]:
    """Map each string to its position in the sequence."""
    return {name: k for k, name in enumerate(names)}


def select_rows(record: Record, rows: NDArray[np.bool_] | NDArray[np.integer] | slice) -> Record:
    """Return the rows of a record that a mask, an index array or a slice selects."""
    return replace(record, **{column: getattr(record, column)[rows] for column in _ARRAYS})


def recode_records(
    records: Iterable[Record], agents: tuple[str, ...], names: tuple[str, ...]
) -> Iterator[Record]:
    """Yield each record, re-encoded so that its agent and name columns are indices into ``agents`` and
    ``names``. These two tuples must include all of the record's own agents and measurement names.
    """
    agent_index, name_index = positions_by_name(agents), positions_by_name(names)
    for record in records:
        agent, name = record.agent, record.name
        if record.agents != agents:
            agent = np.array([agent_index[i] for i in record.agents], np.int64)[agent]
        if record.names != names:
            name = np.array([name_index[n] for n in record.names], np.int64)[name]
        yield replace(record, agents=agents, names=names, agent=agent, name=name)


def concatenate_records(records: Sequence[Record]) -> Record:
    """Join the rows of several records of one run, in the given order."""
    records = [record for record in records if len(record)]
    if len(records) < 2:
        return records[0] if records else Record()
    agents = tuple(sorted(set().union(*{record.agents for record in records})))
    names = tuple(sorted(set().union(*{record.names for record in records})))
    records = list(recode_records(records, agents, names))
    columns: dict[str, Any] = {c: np.concatenate([getattr(record, c) for record in records]) for c in _ARRAYS}
    thinned = min((r.thinned_from for r in records if r.thinned_from is not None), default=None)
    return replace(records[0], thinned_from=thinned, **columns)


def sort_rows(record: Record) -> Record:
    """Sort a record by epoch, round, agent and measurement name. Of duplicate rows, the last one is kept."""
    if not len(record):
        return record
    keys = [record.epoch, record.round, record.agent, record.name]
    sizes = [int(key.max()) + 2 for key in keys]  # with room for the round -1 of initial values
    if math.prod(sizes) < 2**63:
        # One combined key sorts several times faster than four separate keys.
        combined = keys[0].copy()
        for key, size in zip(keys[1:], sizes[1:], strict=True):
            combined *= size
            combined += key
        if (combined[1:] > combined[:-1]).all():
            return record
        keys = [combined]
    order = np.lexsort(keys[::-1])  # stable, so duplicates keep their order
    differs = np.any([np.diff(key[order]) != 0 for key in keys], axis=0)
    return select_rows(record, order[np.append(differs, True)])
