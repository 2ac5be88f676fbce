"""Read the ledgers of one or more members in a single pass, add up their payments and compare them."""

from __future__ import annotations

import contextlib
import heapq
import itertools
import math
import os.path
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal._standing.member.ledger import Ledger, LedgerError
from vicinal._standing.service.state_folder import LEDGER_FILE
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from pathlib import Path

    from vicinal._standing.member.decision import Decision

# The relative error allowed when a sum is recomputed in a different order.
_SUM_TOLERANCE = 1e-9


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


@dataclass
class LedgerComparison:
    """The result of comparing several ledgers.

    Attributes:
        shared: the number of confirmed decisions that appear in more than one ledger.
        complete: the number of those for which every participant's ledger is present.
        balance: the sum of all payments in the complete decisions.
        peak: for each resource, the largest sum of the limits recorded for one interval.
        conflicts: a description of each contradiction.
    """

    shared: int = 0
    complete: int = 0
    balance: float = 0.0
    peak: tuple[float, ...] = ()
    conflicts: list[str] = field(default_factory=list)

    def add_interval(self, entries: Mapping[str, Decision]) -> None:
        """Compare the members' ledger entries for one time interval. Entries are grouped by decision id,
        because each part of a partitioned network makes its own decision.
        """
        used = [math.fsum(column) for column in zip(*(each.limit for each in entries.values()), strict=True)]
        self.peak = tuple(map(max, used, self.peak or used))
        witnesses = {each.id: member for member, each in entries.items() if each.status == "confirmed"}
        for name, witness in witnesses.items():
            voters = {member: each for member, each in entries.items() if each.id == name}
            self.shared += len(voters) > 1
            self.conflicts += [
                f"decision {name}: {text}" for text in self._find_contradictions(voters, witness)
            ]

    def _find_contradictions(self, voters: Mapping[str, Decision], witness: str) -> Iterator[str]:
        """Yield the contradictions among the members' ledger entries for one decision. ``witness`` is a
        member that recorded the decision as confirmed.
        """
        confirmed = voters[witness]
        verdicts = [each.verdict for each in voters.values() if each.verdict]
        for member, each in voters.items():
            if each.status == "fallback":
                yield f"{witness} confirmed it, but {member} rejected it"
        if any(verdict != verdicts[0] for verdict in verdicts):
            yield f"the verdicts of {', '.join(voters)} differ"
        if len(voters) != confirmed.members:
            return
        self.complete += 1
        payments = [each.payment or 0.0 for each in voters.values()]
        self.balance += (paid := math.fsum(payments))
        agreed = verdicts[0].get("payments") if verdicts else None
        if agreed is not None and abs(paid - agreed) > _SUM_TOLERANCE * math.fsum(map(abs, payments)):
            yield f"the payments sum to {paid:g}, but the vote counted {agreed:g}"
        for k in range(len(confirmed.fallback)):
            shares = math.fsum(each.share[k] for each in voters.values() if each.share)
            pool = math.fsum(each.fallback[k] for each in voters.values())
            if shares > pool * (1 + _SUM_TOLERANCE):
                yield f"the shares sum to {shares:.12g}, but the fallback shares to {pool:.12g}"


class LedgerStatement:
    """A combined view of several members' ledgers. It covers the decisions whose time intervals start in
    ``[since, until)``, given in Unix time.

    ``totals`` and ``comparison`` are complete once ``read`` is exhausted.
    """

    def __init__(
        self, ledgers: Sequence[Ledger], since: float | None = None, until: float | None = None
    ) -> None:
        self._ledgers, interval = ledgers, ledgers[0].interval
        self._first = None if since is None else math.ceil(since / interval)
        self._last = None if until is None else math.ceil(until / interval) - 1
        self.network, self.resources = ledgers[0].network, ledgers[0].resources
        self.totals = {ledger.member: LedgerTotals() for ledger in ledgers}
        self.comparison = LedgerComparison()

    def read(self) -> Iterator[tuple[str, Decision]]:
        """Yield (member, decision) pairs in order of time. Call this only once."""
        streams = [
            zip(itertools.repeat(ledger.member), ledger.decisions(self._first, self._last))
            for ledger in self._ledgers
        ]
        for _, group in itertools.groupby(heapq.merge(*streams, key=_decision_number), key=_decision_number):
            entries = dict(group)
            self.comparison.add_interval(entries)
            for member, decision in entries.items():
                self.totals[member].add(decision)
                yield member, decision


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
        UserError: if one cannot be read, or they do not belong to different members of one network.
    """
    with contextlib.ExitStack() as stack:
        ledgers: list[Ledger] = []
        try:
            for path in itertools.chain.from_iterable(map(_ledger_paths, paths)):
                ledger = Ledger.read(path)
                stack.callback(ledger.close)
                for key in ("network", "interval", "resources"):
                    if ledgers and (own := getattr(ledger, key)) != (first := getattr(ledgers[0], key)):
                        raise UserError(f"{path}: has {key} {own!r}, but {paths[0]} has {first!r}")
                if any(other.member == ledger.member for other in ledgers):
                    raise UserError(f"{path}: is a second ledger of {ledger.member}; give each member once")
                ledgers.append(ledger)
            yield ledgers
        except LedgerError as error:
            raise UserError(str(error)) from None


def _ledger_paths(path: Path) -> list[Path]:
    if os.path.isfile(path):
        return [path]
    # If the folder has no ledger, return the path where one is expected. Opening that path then reports the
    # error.
    return find_ledgers(path) or [path / LEDGER_FILE]


def _decision_number(entry: tuple[str, Decision]) -> int:
    return entry[1].number
