"""Check the guarantees of a simulated standing network, whose agents stay up and decide repeatedly. The
checks use all members' decision ledgers and the limits on their devices.
"""

import math
from collections import defaultdict, deque
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from vicinal._standing.service.statement import LedgerStatement
from vicinal._standing.service.statement_file import read_statements, write_statement

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.ledger import Ledger
    from vicinal._standing.service.comparison import LedgerComparison
    from vicinal._standing.study.network import VirtualStandingNetwork


class Audit:
    """An observer of every decision that a network's members report.

    Attributes:
        reports: (member, decision) in the order of reporting.
        lost: (member, ledger) for each ledger that a member no longer has.
    """

    def __init__(self, network: VirtualStandingNetwork) -> None:
        self._network = network
        self.reports: list[tuple[str, Decision]] = []
        self.lost: list[tuple[str, Ledger]] = []
        self._ledger_of_report: dict[int, Ledger] = {}  # by the identity of the reported decision
        network.on_decision = self._observe

    def _observe(self, member: str, decision: Decision) -> None:
        self.reports.append((member, decision))
        self._ledger_of_report[id(decision)] = self._network.sites[member].ledger

    def list_confirmed(self) -> list[dict[str, Decision]]:
        """List the decisions that at least one member has confirmed, each as a dict from member to ledger
        entry.
        """
        groups: dict[str | None, dict[str, Decision]] = defaultdict(dict)
        for member, ledger in (
            *self.lost,
            *((name, site.ledger) for name, site in self._network.sites.items()),
        ):
            for decision in ledger.decisions():
                # A backup may hold an entry from before its outcome was known.
                if decision.status != "unconfirmed" or member not in groups[decision.id]:
                    groups[decision.id][member] = decision
        return [group for group in groups.values() if any(d.status == "confirmed" for d in group.values())]

    def find_violations(self) -> Iterator[str]:
        """Yield a message for each violation of a guarantee. The message starts with the guarantee's name."""
        network = self._network
        for peak, capacity in zip(network.peak, network.config.capacity, strict=True):
            if peak > capacity * (1 + 1e-12):
                yield f"capacity: the limits summed to {peak} of {capacity}"
        for group in self.list_confirmed():
            yield from self._compare(list(group.values()))
        final = set()
        for member, decision in self.reports:
            ledger = self._ledger_of_report[id(decision)]
            if (ledger, decision.number) in final:
                yield f"finality: {member} reported {decision.number} again after confirming it"
            if decision.status == "confirmed":
                final.add((ledger, decision.number))
                if ledger.get(decision.number) != decision:
                    yield f"finality: the ledger of {member} differs from its report of {decision.id}"

    def settle(self, folder: Path) -> LedgerComparison:
        """Write each member's statement from the ledger that it has now, and settle the statements."""
        end = self._network.now + 2 * self._network.config.interval
        period = datetime.fromtimestamp(0, UTC), datetime.fromtimestamp(end, UTC)
        paths = {name: folder / f"{name}.json" for name in self._network.sites}
        for name, path in paths.items():
            with path.open("w", encoding="utf-8") as out:
                write_statement([self._network.sites[name].ledger], *period, out)
        statement = LedgerStatement(read_statements(list(paths.values())), needs_everyone=True)
        deque(statement.read(), maxlen=0)
        return statement.comparison

    def check_settlement(self, settlement: LedgerComparison) -> Iterator[str]:
        """Yield a message if the bills do not sum to zero, or differ from the payments in the ledgers,
        including the lost ones. Only rows of lost ledgers may be missing.
        """
        careless = {member for member, _ in self.lost}
        expected = {rows.describe() for rows in settlement.rebuilt if set(rows.members or "?") <= careless}
        yield from (f"settlement: {text}" for text in settlement.conflicts if text not in expected)
        # A decision is not due if its only confirmations were lost.
        due = {
            decision.id
            for site in self._network.sites.values()
            for decision in site.ledger.decisions()
            if decision.status == "confirmed"
        }
        groups = [group for group in self.list_confirmed() if any(d.id in due for d in group.values())]
        rows = [row for group in groups for row in group.items()]
        noise = 1e-9 * math.fsum(abs(entry.payment or 0.0) for _, entry in rows) + 1e-12
        if abs(settlement.total) > noise + sum(self._value_of_a_step(group.values()) for group in groups):
            yield f"settlement: the bills sum to {settlement.total}"
        jointly_billed = {member for group in settlement.joint_amounts for member in group}
        for member in sorted(settlement.bills.keys() - jointly_billed):
            paid = math.fsum(entry.payment or 0.0 for name, entry in rows if name == member)
            if abs(settlement.bills[member].due - paid) > noise:
                yield f"settlement: {member} is billed {settlement.bills[member].due} instead of {paid}"

    def _compare(self, entries: list[Decision]) -> Iterator[str]:
        first, *others = [entry for entry in entries if entry.status == "confirmed"]
        if len(entries) != first.members:
            yield f"agreement: {first.id} is in {len(entries)} of {first.members} ledgers"
        if any(entry.status == "fallback" for entry in entries):
            yield f"agreement: {first.id} was both confirmed and rejected"
        if any(entry.verdict != first.verdict for entry in others):
            yield f"agreement: {first.id} has different verdicts"
        balance = math.fsum(entry.payment or 0.0 for entry in entries)
        if abs(balance) > self._value_of_a_step(entries):
            yield f"payments: those of {first.id} sum to {balance}"

    def _value_of_a_step(self, entries: Iterable[Decision]) -> float:
        """Return the cost of one rounding unit of every resource. A decision's payments must sum to less."""
        return max(sum(map(abs, entry.price)) for entry in entries) * self._network.config.step
