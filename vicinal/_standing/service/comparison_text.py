"""Describe the bills of a ``LedgerComparison`` in words, for the terminal and the web page."""

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count

if TYPE_CHECKING:
    from datetime import tzinfo

    from vicinal._standing.service.comparison import LedgerComparison, MemberBill
    from vicinal._standing.service.statement import MeterFinding

# A sum below this part of the bills is lost in the eight digits with which they are printed.
_ROUNDING = 1e-8
_FINDING_TITLES = {
    "excess": "an excess of the charger was noticed",
    "doubt": "the metered energy is doubtful",
}


def format_debt(amount: float, *, plural: bool = False) -> str:
    """Return, say, "owes 2" for 2 and "receives 2" for -2."""
    return f"{'receive' if amount < 0 else 'owe'}{'' if plural else 's'} {format_amount(abs(amount), 8)}"


def describe_bills(comparison: LedgerComparison) -> list[str]:
    """Return a line for each member's bill and each joint amount, and one for their sum."""
    rebuilt = Counter(rows.members for rows in comparison.rebuilt)
    names = comparison.names
    lines = [
        _describe_bill(
            names.get(member, member), bill, rebuilt[member,], has_records=member in comparison.given
        )
        for member, bill in comparison.bills.items()
    ]
    lines += [
        f"{' and '.join(names.get(member, member) for member in group) or 'Unknown members'} "
        f"together {format_debt(amount, plural=True)} more, "
        f"from {format_count(rebuilt[group], 'decision')} with missing or denied rows"
        for group, amount in comparison.joint_amounts.items()
    ]
    return [*lines, describe_total(comparison)]


def describe_findings(findings: Sequence[MeterFinding], zone: tzinfo | None) -> list[str]:
    """Return a line for each member's excesses, and one for its doubtful readings. None is the local zone."""
    counts = Counter((finding.member, finding.kind) for finding in findings)
    return [
        f"{member}: {_FINDING_TITLES[kind]} in {format_count(counts[member, kind], 'interval')}, first on "
        f"{datetime.fromtimestamp(first.start, UTC).astimezone(zone):%Y-%m-%d %H:%M:%S}: {first.text:.200}"
        for (member, kind), first in sorted({(x.member, x.kind): x for x in reversed(findings)}.items())
    ]


def describe_total(comparison: LedgerComparison) -> str:
    """Return a sentence about the sum of the bills."""
    turnover = sum(abs(bill.due) for bill in comparison.bills.values())
    total, imbalance = (
        amount if abs(amount) > _ROUNDING * turnover else 0.0
        for amount in (comparison.total, comparison.imbalance)
    )
    if comparison.unchecked:
        return (
            f"The bills sum to {format_amount(total, 8)}; {format_count(comparison.unchecked, 'decision')} "
            "cannot be balanced without the other participants' records"
        )
    if imbalance:
        kind = "surplus" if imbalance > 0 else "deficit"
        size = format_amount(abs(imbalance), 8)
        return f"The bills sum to {format_amount(total, 8)}, and the mechanism's {kind} is {size}"
    return f"The bills sum to {format_amount(total, 3)}"


def _describe_bill(member: str, bill: MemberBill, rebuilt_rows: int, *, has_records: bool) -> str:
    notes = (
        not has_records and "no records given",
        rebuilt_rows
        and f"includes {format_amount(bill.rebuilt, 8)} from {format_count(rebuilt_rows, 'rebuilt row')}",
        bill.confirmed_by_others
        and f"includes {format_amount(bill.confirmed_by_others, 8)} that only others confirmed",
        bill.energy is not None and f"{format_amount(bill.energy, 8)} kWh metered",
    )
    text = "; ".join(str(note) for note in notes if note)
    return f"{member} {format_debt(bill.due)}{f' ({text})' if text else ''}"
