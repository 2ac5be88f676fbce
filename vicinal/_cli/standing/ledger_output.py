"""Print ledgers as a table, as CSV or as JSON. CSV and JSON are streamed, so their memory use does not
grow with the ledgers.
"""

import csv
import datetime
import json
import math
import sys
from collections import deque
from collections.abc import Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from vicinal._base.amounts import format_amount, format_cell
from vicinal._cli import standard_streams
from vicinal._cli.exit_handling import EXIT_FAILED, EXIT_OK, print_error
from vicinal._show.csv_export import escape_formula
from vicinal._show.outcome_text import replace_control_characters
from vicinal._standing.service.comparison_text import (
    describe_bills,
    describe_findings,
    describe_total,
    format_debt,
)
from vicinal._standing.service.outcomes import PAYMENT, extract_outcome
from vicinal._standing.service.owner_messages import FORMAT, PER_RESOURCE_FIELDS, decision_to_json
from vicinal._standing.service.statement import LedgerStatement, open_ledgers

if TYPE_CHECKING:
    import argparse

    from vicinal._standing.member.decision import Decision

_TABLE_ROWS, _NOTE_LENGTH = 20, 80


def print_ledgers(arguments: argparse.Namespace) -> int:
    """Print the ledgers selected on the command line, and return the exit code."""
    with open_ledgers(arguments.folders) as ledgers:
        statement = LedgerStatement(ledgers, arguments.since, arguments.until)
        if arguments.csv:
            _print_csv(statement)
        elif arguments.json:
            _print_json(statement)
        else:
            _print_table(statement, None if arguments.all else _TABLE_ROWS)
    if excesses := statement.comparison.excesses:
        advice = "give every owner the current network file; --since skips the past"
        print_error(
            f"the capacity was exceeded; interval 1 of {len(excesses):,}: {excesses[0]}; {advice}",
            EXIT_FAILED,
        )
    if conflicts := statement.comparison.conflicts:
        return print_error(
            f"the ledgers disagree; conflict 1 of {len(conflicts):,}: {conflicts[0]}", EXIT_FAILED
        )
    return EXIT_FAILED if excesses else EXIT_OK


def _print_csv(statement: LedgerStatement) -> None:
    resources = statement.resources
    amounts = [
        key if len(resources) == 1 else f"{key}.{name}" for key in PER_RESOURCE_FIELDS for name in resources
    ]
    others = ("payment", "due", "members", "late", "id", "tag", "reason", "result")
    writer = csv.writer(sys.stdout)
    writer.writerow(("time", "number", "member", "status", *amounts, *others))
    for member, decision in statement.read():
        row: list[Any] = [_local_time(decision).isoformat(), decision.number, member, decision.status]
        for key in PER_RESOURCE_FIELDS:
            row += getattr(decision, key) or [None] * len(resources)
        row += [getattr(decision, key) for key in others]
        writer.writerow(json.dumps(cell) if isinstance(cell, dict) else escape_formula(cell) for cell in row)


def _print_json(statement: LedgerStatement) -> None:
    head = {"format": FORMAT, "network": statement.network, "resources": statement.resources}
    standard_streams.write_result(f'{json.dumps(head)[:-1]}, "decisions": [')
    for k, (member, decision) in enumerate(statement.read()):
        standard_streams.write_result(
            f"{',' if k else ''}\n{json.dumps({'member': member, **decision_to_json(decision)})}"
        )
    tail = {
        "totals": {member: asdict(totals) for member, totals in statement.totals.items()},
        "comparison": statement.comparison.as_dict() if len(statement.totals) > 1 else None,
    }
    standard_streams.write_result(f"\n], {json.dumps(tail)[1:]}\n")


def _print_table(statement: LedgerStatement, limit: int | None) -> None:
    newest = deque(statement.read(), maxlen=limit)
    lines = _summarise_statement(statement)
    count = sum(
        totals.confirmed + totals.unconfirmed + totals.fallback for totals in statement.totals.values()
    )
    if newest:
        rows = [("from", "member", "status", "share", "limit", "price", "payment", "note")]
        rows += [_table_row(member, decision) for member, decision in newest]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        lines.append("")
        for row in rows:
            cells = zip(row, "<<<>>>><", widths, strict=True)
            lines.append("  ".join(f"{cell:{alignment}{width}}" for cell, alignment, width in cells).rstrip())
    if count > len(newest):
        lines.append(f"These are the newest {len(newest)} of {count:,} entries; --all lists every one.")
    sys.stdout.write("".join(f"{line}\n" for line in lines))


def _summarise_statement(statement: LedgerStatement) -> list[str]:
    lines = []
    for member, totals in statement.totals.items():
        money = f" {format_debt(totals.due)}" if statement.resources else ""
        pending = (
            f" (payments of {format_amount(totals.pending, 8)} if confirmed later)" if totals.pending else ""
        )
        lines.append(
            f"{member} in {statement.network}{money}: {totals.confirmed:,} confirmed, "
            f"{totals.unconfirmed:,} unconfirmed{pending}, {totals.fallback:,} fallback"
        )
    comparison = statement.comparison
    if len(statement.totals) > 1:
        lines.append(
            f"Confirmed decisions in several ledgers: {comparison.shared:,}; "
            f"conflicts: {len(comparison.conflicts):,}"
        )
        if statement.resources and comparison.complete:
            lines.append(
                f"Decisions with every participant's ledger: {comparison.complete:,}; "
                f"their payments sum to {format_amount(comparison.balance, 3)}"
            )
        if comparison.rebuilt or any(bill.confirmed_by_others for bill in comparison.bills.values()):
            recorded = math.fsum(totals.due for totals in statement.totals.values())
            lines.append(f"The totals above sum to {format_amount(recorded, 8)}. By all ledgers together:")
            lines += [f"  {line}" for line in describe_bills(comparison)]
        elif statement.resources:
            lines.append(describe_total(comparison))
        if comparison.peak:
            lines.append(f"Largest sum of the recorded limits: {_format_numbers(comparison.peak)}")
    lines += map(replace_control_characters, describe_findings(statement.findings, None))
    if len(statement.resources) > 1:
        lines.append(f"Amounts are listed as {replace_control_characters(' / '.join(statement.resources))}")
    return lines


def _table_row(member: str, decision: Decision) -> tuple[str, str, str, str, str, str, str, str]:
    result = "" if decision.limit else _describe_result(decision)
    notes: tuple[object, ...] = decision.tag, decision.reason, decision.late and "confirmed late", result
    notes += decision.excess and "excess", decision.doubt and "doubtful energy"
    return (
        f"{_local_time(decision):%Y-%m-%d %H:%M:%S}",
        member,
        decision.status,
        _format_numbers(decision.share),
        _format_numbers(decision.limit),
        _format_numbers(decision.price),
        ""
        if decision.payment is None or decision.status == "fallback"
        else _format_numbers([decision.payment]),
        replace_control_characters("; ".join(str(note) for note in notes if note)),
    )


def _describe_result(decision: Decision) -> str:
    """Format a decision's outcome as a short text, truncated if necessary. This function serves networks
    that define no fallback shares (the amounts of a resource that members may use when a decision fails).
    """
    outcome = [
        f"{name} {format_cell(value, 7)}"
        for name, value in extract_outcome(decision).items()
        if name != PAYMENT
    ]
    text = ", ".join(outcome) or (json.dumps(decision.result) if decision.result else "")
    return text if len(text) <= _NOTE_LENGTH else f"{text[:_NOTE_LENGTH]}..."


def _format_numbers(values: Sequence[float] | None) -> str:
    return " / ".join(format_cell(value, 7) for value in values or ())


def _local_time(decision: Decision) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(decision.start, datetime.UTC).astimezone()
