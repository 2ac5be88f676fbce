"""Compare the members' records of their decisions, and work out what each member owes.

One confirmation makes a decision due for all its participants. Their payments have a known sum, so a row that
one of them lacks can be rebuilt from the others' rows, and the decision's roster shows whose it is.
"""

import math
import statistics
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field, replace
from types import MappingProxyType
from typing import TYPE_CHECKING

from vicinal._standing.member.decision import EXCESS_REASON
from vicinal._standing.member.roster import find_members, hash_name

if TYPE_CHECKING:
    from vicinal._standing.member.decision import Decision

# The relative error allowed when a sum is recomputed in a different order.
_SUM_TOLERANCE = 1e-9
_NO_NAMES: Mapping[str, str] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class RebuiltRows:
    """The rows of one confirmed decision that its participants lack or deny.

    Attributes:
        number, start, id: those of the decision.
        count: the number of rows.
        members: whose rows they are; empty if that is unknown.
        denied_by: those of them that recorded another outcome for the interval, instead of nothing.
        confirmed_by: the members that recorded the decision as confirmed.
        payment: the sum of the payments in these rows.
    """

    number: int
    start: float
    id: str
    count: int
    members: tuple[str, ...]
    denied_by: tuple[str, ...]
    confirmed_by: tuple[str, ...]
    payment: float

    def describe(self, names: Mapping[str, str] = _NO_NAMES) -> str:
        """Name the decision and its fault."""
        return f"decision {self.id}: {self.describe_fault(names)}"

    def describe_fault(self, names: Mapping[str, str] = _NO_NAMES) -> str:
        """Say who confirmed the decision, and who lacks or denies it."""
        silent = _list_members((member for member in self.members if member not in self.denied_by), names)
        unknown = 0 if self.members else self.count - len(self.denied_by)
        faults = (
            self.denied_by and f"{_list_members(self.denied_by, names)} rejected it",
            silent and f"it is missing at {silent}",
            unknown > 0 and f"it is missing at {unknown} of its participants, whom the records do not name",
        )
        confirming = _list_members(self.confirmed_by, names)
        return f"{confirming} confirmed it, but {' and '.join(str(x) for x in faults if x)}"


@dataclass(slots=True)
class MemberBill:
    """What one member owes according to all members' records.

    Attributes:
        due: the amount to pay; negative if the member receives money. It includes the next two amounts.
        confirmed_by_others: the payments that the member holds as unconfirmed, but another one as confirmed.
        rebuilt: the payments of the rows that only this member lacks or denies.
        energy: the metered kWh, or None without a meter.
    """

    due: float = 0.0
    confirmed_by_others: float = 0.0
    rebuilt: float = 0.0
    energy: float | None = None


@dataclass
class LedgerComparison:
    """The comparison of several members' records. Call ``add_interval`` in order of time, then ``finish``.

    Attributes:
        given: the members whose records are compared.
        known: the members that the network files listed; empty if that is unknown.
        step: the rounding unit of shares, or None if it is unknown.
        needs_everyone: whether it is a fault that a participant is not among ``given``.
        names: what descriptions call a member, by id; by default its id.
        shared: the number of confirmed decisions that appear in more than one ledger.
        complete: the number of confirmed decisions for which every participant's row is present.
        unchecked: the number of those with a participant that is not among ``given``, unless that is a fault.
        balance: the sum of all payments in the complete decisions.
        imbalance: what the payments of all confirmed decisions are meant to sum to.
        peak: for each resource, the largest sum of the limits recorded for one interval.
        conflicts: a description of each contradiction, including each entry of ``rebuilt``.
        excesses: a description of each interval whose roll call found more fallback shares than capacity.
        bills: each member's bill.
        rebuilt: the rows that are missing or denied.
    """

    given: frozenset[str] = frozenset()
    known: frozenset[str] = frozenset()
    step: float | None = None
    needs_everyone: bool = False
    names: Mapping[str, str] = field(default_factory=dict)
    shared: int = 0
    complete: int = 0
    unchecked: int = 0
    balance: float = 0.0
    imbalance: float = 0.0
    peak: tuple[float, ...] = ()
    conflicts: list[str] = field(default_factory=list)
    excesses: list[str] = field(default_factory=list)
    bills: dict[str, MemberBill] = field(default_factory=lambda: defaultdict(MemberBill))
    rebuilt: list[RebuiltRows] = field(default_factory=list)
    # Decisions without a roster that lack rows, each with the given members that lack it.
    _without_roster: list[tuple[RebuiltRows, frozenset[str]]] = field(default_factory=list)
    # The first and the last decision of exactly the given members, and the largest number of participants.
    _span_of_given: tuple[int, int] | None = None
    _most_participants: int = 0

    def add_interval(self, entries: Mapping[str, Decision]) -> None:
        """Compare the members' ledger entries for one time interval. Entries are grouped by decision id,
        because each component of a partitioned network makes its own decision.
        """
        used = [
            math.fsum(column) for column in zip(*(entry.limit for entry in entries.values()), strict=True)
        ]
        self.peak = tuple(map(max, used, self.peak or used))
        for entry in entries.values():
            if entry.reason and entry.reason.startswith(EXCESS_REASON):
                excess = entry.reason.removeprefix(EXCESS_REASON).partition(";")[0]
                self.excesses.append(f"decision {entry.number}, where {excess}")
                break
        for member, entry in entries.items():
            if entry.energy is not None:
                self.bills[member].energy = (self.bills[member].energy or 0.0) + entry.energy
        for decision_id in dict.fromkeys(
            entry.id for entry in entries.values() if entry.status == "confirmed"
        ):
            voters = {member: entry for member, entry in entries.items() if entry.id == decision_id}
            self.shared += len(voters) > 1
            self.conflicts += [
                f"decision {decision_id}: {text}" for text in self._add_decision(voters, entries)
            ]

    def finish(self) -> None:
        """Attribute the missing rows of decisions without a roster, as far as that is possible.

        They must belong to the given members if exactly these members decided together both earlier and
        later, and no decision had more participants.
        """
        closed = self._most_participants == len(self.given) and self.known <= self.given
        first, last = self._span_of_given if closed and self._span_of_given else (0, 0)
        for rows, lacking in self._without_roster:
            among_given = first < rows.number < last
            if among_given and len(lacking) == rows.count:
                self._add_rebuilt(replace(rows, members=tuple(sorted(lacking))))
            elif among_given or self.needs_everyone:
                self._add_rebuilt(replace(rows, denied_by=()))
            else:
                self.unchecked += 1
        self._without_roster.clear()
        self.rebuilt.sort(key=lambda rows: rows.number)
        self.bills = {member: self.bills[member] for member in sorted({*self.given, *self.bills})}

    @property
    def joint_amounts(self) -> dict[tuple[str, ...], float]:
        """The rebuilt payments that cannot be assigned to one member, by the group that owes them. The empty
        group stands for unknown members.
        """
        amounts: dict[tuple[str, ...], float] = defaultdict(float)
        for rows in self.rebuilt:
            if len(rows.members) != 1:
                amounts[rows.members] += rows.payment
        return amounts

    @property
    def total(self) -> float:
        """The sum of all bills and joint amounts."""
        return math.fsum([*(bill.due for bill in self.bills.values()), *self.joint_amounts.values()])

    def as_dict(self) -> dict[str, object]:
        """Return the findings as JSON data."""
        counts = ("shared", "complete", "unchecked", "balance", "peak", "total", "imbalance")
        return {
            "bills": {member: asdict(bill) for member, bill in self.bills.items()},
            "joint": [{"members": group, "due": due} for group, due in self.joint_amounts.items()],
            **{key: getattr(self, key) for key in counts},
            "rebuilt": [asdict(rows) for rows in self.rebuilt],
            "conflicts": self.conflicts,
        }

    def _add_decision(self, voters: Mapping[str, Decision], entries: Mapping[str, Decision]) -> Iterator[str]:
        """Bill one confirmed decision, and yield its contradictions. ``voters`` holds the entries with its
        id, and ``entries`` all those of its interval.
        """
        billed = {member: entry for member, entry in voters.items() if entry.status != "fallback"}
        agreed = _majority_entry(billed)
        self._most_participants = max(self._most_participants, agreed.members)
        for member, entry in billed.items():
            self.bills[member].due += entry.payment or 0.0
            if entry.status == "unconfirmed":
                self.bills[member].confirmed_by_others += entry.payment or 0.0
        # Without pooled resources, as in an auction, the payments go to somebody outside the network.
        self.imbalance += agreed.imbalance if agreed.limit else _counted_payments(agreed)
        yield from _find_disagreements(voters, agreed, self.names)
        if len(billed) < agreed.members:
            self._rebuild(billed, voters, entries, agreed)
            return
        self.complete += 1
        self.balance += math.fsum(entry.payment or 0.0 for entry in billed.values())
        if billed.keys() == self.given:
            self._span_of_given = (self._span_of_given or (agreed.number,))[0], agreed.number
        yield from self._check_sums(billed, agreed)

    def _check_sums(self, billed: Mapping[str, Decision], agreed: Decision) -> Iterator[str]:
        """Yield the contradictions in a decision of which every row is present."""
        if len(billed) > agreed.members or agreed.roster not in (None, sum(map(hash_name, billed))):
            yield f"{_list_members(billed, self.names)} recorded it, but its roster has other members"
        elif len(billed) == 1:
            yield f"{_list_members(billed, self.names)} confirmed it alone, but a decision needs two members"
        payments = [entry.payment or 0.0 for entry in billed.values()]
        paid, noise = math.fsum(payments), _SUM_TOLERANCE * math.fsum(map(abs, payments))
        counted = (agreed.verdict or {}).get("payments")
        if counted is not None and abs(paid - counted) > noise:
            yield f"the payments sum to {paid:g}, but the vote counted {counted:g}"
        elif self.step is not None and agreed.limit and agreed.roster is not None:
            prices = map(max, zip(*(entry.price for entry in billed.values()), strict=False))
            if abs(paid - agreed.imbalance) > noise + agreed.members * self.step * math.fsum(prices):
                yield f"the payments sum to {paid:g} instead of {agreed.imbalance:g}"
        for k in range(len(agreed.fallback)):
            shares = math.fsum(entry.share[k] for entry in billed.values() if entry.share)
            pool = math.fsum(entry.fallback[k] for entry in billed.values())
            if shares > pool * (1 + _SUM_TOLERANCE):
                yield f"the shares sum to {shares:.12g}, but the fallback shares to {pool:.12g}"

    def _rebuild(
        self,
        billed: Mapping[str, Decision],
        voters: Mapping[str, Decision],
        entries: Mapping[str, Decision],
        agreed: Decision,
    ) -> None:
        """Rebuild the rows of a decision that are not among ``billed``."""
        rejecting = frozenset(voters.keys() - billed.keys())
        absent = self._identify_absent_members(billed, rejecting, agreed)
        lacking = self.given.difference(billed) if absent is None else absent
        if not self.needs_everyone and not rejecting and not lacking & self.given:
            self.unchecked += 1
            return
        denied_by = _find_denials(entries, lacking)
        rows = _build_missing_rows(billed, agreed, members=tuple(sorted(absent or ())), denied_by=denied_by)
        if absent is not None:
            self._add_rebuilt(rows)
        elif agreed.roster is None and not rejecting:
            self._without_roster.append((rows, lacking))
        elif rejecting or self.needs_everyone or (self.known and self.known <= self.given):
            self._add_rebuilt(replace(rows, denied_by=tuple(sorted(rejecting))))
        else:
            self.unchecked += 1

    def _identify_absent_members(
        self, billed: Mapping[str, Decision], rejecting: frozenset[str], agreed: Decision
    ) -> frozenset[str] | None:
        """Return the participants whose rows are not among ``billed``, or None if that is not known.

        The roster shows them. Failing that, they are those who rejected the decision, if their number fits.
        """
        count = agreed.members - len(billed)
        if agreed.roster is not None:
            remainder = agreed.roster - sum(map(hash_name, billed))
            if members := find_members(remainder, count, (self.given | self.known).difference(billed)):
                return members
        return rejecting if len(rejecting) == count else None

    def _add_rebuilt(self, rows: RebuiltRows) -> None:
        self.rebuilt.append(rows)
        self.conflicts.append(rows.describe(self.names))
        if len(rows.members) == 1:
            bill = self.bills[rows.members[0]]
            bill.due += rows.payment
            bill.rebuilt += rows.payment


def _list_members(members: Iterable[str], names: Mapping[str, str]) -> str:
    return ", ".join(names.get(member, member) for member in members)


def _find_denials(entries: Mapping[str, Decision], lacking: frozenset[str]) -> tuple[str, ...]:
    """Return those of the members ``lacking`` a decision that recorded something else for its interval.

    A new ledger fills the interval in which it starts with an empty row, which denies nothing.
    """
    recorded = {member for member, entry in entries.items() if entry.id is not None or any(entry.limit)}
    return tuple(sorted(lacking & recorded))


def _build_missing_rows(
    billed: Mapping[str, Decision], agreed: Decision, *, members: tuple[str, ...], denied_by: tuple[str, ...]
) -> RebuiltRows:
    """Return the rows that complete ``billed``. They pay what the vote counted beyond the known payments."""
    return RebuiltRows(
        agreed.number,
        agreed.start,
        str(agreed.id),
        agreed.members - len(billed),
        members=members,
        denied_by=denied_by,
        confirmed_by=tuple(sorted(member for member, entry in billed.items() if entry.status == "confirmed")),
        payment=_counted_payments(agreed) - math.fsum(entry.payment or 0.0 for entry in billed.values()),
    )


def _counted_payments(decision: Decision) -> float:
    """Return the sum of the payments that the vote counted, which includes their rounding errors."""
    return float((decision.verdict or {}).get("payments", decision.imbalance))


def _majority_entry(billed: Mapping[str, Decision]) -> Decision:
    """Return a confirmed entry whose public figures are the most common, so that one altered entry does not
    decide the others' bills.
    """
    confirmed = [entry for entry in billed.values() if entry.status == "confirmed"]
    figures = [(entry.members, _counted_payments(entry), entry.imbalance) for entry in confirmed]
    majority = confirmed[figures.index(Counter(figures).most_common(1)[0][0])]
    rosters = [entry.roster for entry in billed.values() if entry.roster is not None]
    roster = statistics.mode(rosters) if rosters else None
    return majority if roster == majority.roster else replace(majority, roster=roster)


def _find_disagreements(
    voters: Mapping[str, Decision], agreed: Decision, names: Mapping[str, str]
) -> Iterator[str]:
    verdicts = [entry.verdict for entry in voters.values() if entry.verdict]
    if any(verdict != verdicts[0] for verdict in verdicts):
        yield f"the verdicts of {_list_members(voters, names)} differ"
    for member, entry in voters.items():
        if entry.members != agreed.members or entry.roster not in (None, agreed.roster):
            yield f"{names.get(member, member)} recorded other participants than the rest"
        elif entry.status == "fallback" and len(voters) > agreed.members:
            yield f"it is confirmed, but {names.get(member, member)} rejected it"
