"""Read the ledgers of one or more members in a single pass, add up their payments and compare them."""

import contextlib
import heapq
import itertools
import math
import os.path
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Protocol

from vicinal._base.user_errors import as_user_error
from vicinal._standing.member.ledger import Ledger, LedgerError
from vicinal._standing.service.comparison import LedgerComparison
from vicinal._standing.service.state_folder import LEDGER_FILE
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._standing.member.decision import Decision


class DecisionSource(Protocol):
    """One member's record of decisions: a ``Ledger`` or a ``StatementFile``."""

    network: str
    member: str
    interval: float
    resources: tuple[str, ...]
    known_members: frozenset[str]
    step: float | None

    @property
    def path(self) -> Path | None:
        """The file."""

    def decisions(self, first: int | None = None, last: int | None = None) -> Iterator[Decision]:
        """Iterate over the decisions numbered ``first`` to ``last`` inclusive, in ascending order."""


@dataclass
class LedgerTotals:
    """The totals of one member's ledger: the number of decisions with each status, and the sums of the
    confirmed (``due``) and unconfirmed (``pending``) payments.
    """

    confirmed: int = 0
    unconfirmed: int = 0
    fallback: int = 0
    due: float = 0.0
    pending: float = 0.0

    def add(self, decision: Decision) -> None:
        """Count a decision and its payment."""
        setattr(self, decision.status, getattr(self, decision.status) + 1)
        self.due += decision.due
        if decision.status == "unconfirmed":
            self.pending += decision.payment or 0.0


@dataclass(frozen=True, slots=True)
class MeterFinding:
    """A ``Decision.excess`` or ``Decision.doubt`` (the ``kind``) in the interval from Unix time ``start``."""

    member: str
    kind: str
    number: int
    start: float
    text: str


class LedgerStatement:
    """A combined view of several members' ledgers or statements. It covers the decisions whose time intervals
    start in ``[since, until)``, given in Unix time. Several sources of one member are merged.

    The attributes are complete once ``read`` is exhausted.

    Args:
        needs_everyone: whether it is a conflict that a participant of a decision has no source here.
        names: what the bills and conflicts call a member, by id; by default its id.
    Attributes:
        totals: each member's totals according to its own entries.
        comparison: the bills and the conflicts.
        merge_conflicts: the conflicts between the sources of one member, which ``comparison`` also lists.
        findings: the excesses and doubtful readings, in order of time. They change no bill.
    """

    def __init__(
        self,
        ledgers: Sequence[DecisionSource],
        since: float | None = None,
        until: float | None = None,
        *,
        needs_everyone: bool = False,
        names: Mapping[str, str] | None = None,
    ) -> None:
        self._ledgers, interval = ledgers, ledgers[0].interval
        self._first = None if since is None else first_number_from(since, interval)
        self._last = None if until is None else first_number_from(until, interval) - 1
        self.network, self.resources = ledgers[0].network, ledgers[0].resources
        self.totals = {ledger.member: LedgerTotals() for ledger in ledgers}
        self.merge_conflicts: list[str] = []
        self.findings: list[MeterFinding] = []
        self.comparison = LedgerComparison(
            given=frozenset(self.totals),
            known=frozenset(name for ledger in ledgers for name in ledger.known_members),
            step=max(filter(None, (ledger.step for ledger in ledgers)), default=None),
            needs_everyone=needs_everyone,
            names=names or {},
        )

    def read(self) -> Iterator[tuple[str, Decision]]:
        """Yield (member, decision) pairs in order of time. Call this only once."""
        streams = [
            zip(itertools.repeat(ledger.member), ledger.decisions(self._first, self._last))
            for ledger in self._ledgers
        ]
        for _, group in itertools.groupby(heapq.merge(*streams, key=_decision_number), key=_decision_number):
            entries = self._merge_entries(self._reread_if_incomplete(list(group)))
            self.comparison.add_interval(entries)
            for member, decision in entries.items():
                self.totals[member].add(decision)
                self.findings += [
                    MeterFinding(member, kind, decision.number, decision.start, text)
                    for kind, text in (("excess", decision.excess), ("doubt", decision.doubt))
                    if text
                ]
                yield member, decision
        self.comparison.conflicts += self.merge_conflicts
        self.comparison.finish()

    def _reread_if_incomplete(self, rows: list[tuple[str, Decision]]) -> list[tuple[str, Decision]]:
        """Read an interval again if a confirmed decision seems to lack a row. A running agent may have
        written it after its ledger was read. Every participant writes its row before anybody can confirm.
        """
        ids = Counter(decision.id for _, decision in rows)
        if all(
            ids[decision.id] >= min(decision.members, len(self._ledgers))
            for _, decision in rows
            if decision.status == "confirmed"
        ):
            return rows
        number = rows[0][1].number
        return [
            (ledger.member, decision)
            for ledger in self._ledgers
            for decision in ledger.decisions(number, number)
        ]

    def _merge_entries(self, rows: Iterable[tuple[str, Decision]]) -> dict[str, Decision]:
        """Return one entry for each member. Of several, take the one that knows the most about the vote."""
        entries: dict[str, Decision] = {}
        for member, row in rows:
            if (other := entries.setdefault(member, row)) is row:
                continue
            best, worst = sorted((other, row), key=_knowledge, reverse=True)
            binding = worst.status == "confirmed" or (best.status == "confirmed" and worst.id == best.id)
            if binding and (
                worst.status == "fallback" or (worst.id, worst.payment) != (best.id, best.payment)
            ):
                name = self.comparison.names.get(member, member)
                self.merge_conflicts.append(
                    f"decision {best.id}: the records of {name} contradict each other"
                )
            energy = max(
                (decision.energy for decision in (best, worst) if decision.energy is not None), default=None
            )
            excess, doubt = best.excess or worst.excess, best.doubt or worst.doubt
            entries[member] = replace(best, energy=energy, excess=excess, doubt=doubt)
        return entries


def first_number_from(time: float, interval: float) -> int:
    """Return the number of the first interval that starts at or after a Unix time."""
    return math.ceil(time / interval)


def require_same_network(source: DecisionSource, first: DecisionSource) -> None:
    """Raise ``UserError`` unless two ledgers or statements can be compared."""
    for key in ("network", "interval", "resources"):
        if (actual := getattr(source, key)) != (expected := getattr(first, key)):
            raise UserError(f"{source.path}: has {key} {actual!r}, but {first.path} has {expected!r}")


def find_ledgers(path: Path) -> list[Path]:
    """Return the paths of the ledgers in a folder. The folder is either one agent's state folder or a
    parent of several, such as the output of a simulated study.
    """
    if os.path.isfile(path / LEDGER_FILE):
        return [path / LEDGER_FILE]
    try:
        return [
            folder / LEDGER_FILE for folder in sorted(path.iterdir()) if os.path.isfile(folder / LEDGER_FILE)
        ]
    except OSError:
        return []


@contextlib.contextmanager
def open_ledgers(paths: Sequence[Path]) -> Iterator[list[Ledger]]:
    """Open ledgers for reading. Each path is a ledger file, an agent's state folder, or a folder that
    contains state folders.

    Raises:
        UserError: if one cannot be read, or is given twice, or they do not belong to one network.
    """
    with contextlib.ExitStack() as stack:
        ledgers: list[Ledger] = []
        with as_user_error(LedgerError):
            for path in itertools.chain.from_iterable(map(_ledger_paths, paths)):
                ledger = Ledger.read(path)
                stack.callback(ledger.close)
                require_same_network(ledger, ledgers[0] if ledgers else ledger)
                if any(other.path and path.samefile(other.path) for other in ledgers):
                    raise UserError(f"{path}: is given twice; give each ledger of each member once")
                ledgers.append(ledger)
            yield ledgers


def _ledger_paths(path: Path) -> list[Path]:
    if os.path.isfile(path):
        return [path]
    # If the folder has no ledger, return the path where one is expected. Opening that path then reports the
    # error.
    return find_ledgers(path) or [path / LEDGER_FILE]


def _decision_number(entry: tuple[str, Decision]) -> int:
    return entry[1].number


def _knowledge(entry: Decision) -> tuple[bool, bool, bool]:
    return entry.status == "confirmed", entry.id is not None, entry.status == "fallback"
