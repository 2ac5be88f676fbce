"""``vicinal settle``: work out the bills of a standing network from its members' statements."""

import datetime
import json
import sys
from collections import deque
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal._cli import standard_streams
from vicinal._cli.exit_handling import EXIT_FAILED, EXIT_OK, print_error

if TYPE_CHECKING:
    import argparse

    from vicinal._standing.service.comparison import LedgerComparison

DESCRIPTION = """\
Work out what each member of a standing network owes or receives, from the
statements that the members wrote with vicinal ledger --statement. A row that a
member lacks or denies is rebuilt from the others. The exit code is 1 if that
was necessary, or if payments do not balance. Chargers that exceeded their
limits and doubtful meter readings are named, but change no amount or exit code."""
EXAMPLES = """examples:
  vicinal ledger b/ --statement 2027-01 > b.json       # each owner
  vicinal settle a.json b.json c.json
"""
_FORMAT = 1
_LISTED_CONFLICTS = 20


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal settle``."""
    parser.add_argument(
        "files", nargs="+", type=Path, metavar="FILE", help="a statement; a member may have several"
    )
    add = parser.add_mutually_exclusive_group().add_argument
    add("--all", action="store_true", help=f"list every conflict, not only the first {_LISTED_CONFLICTS}")
    add("--json", action="store_true", help="print the bills and all conflicts as one JSON object")


def main(arguments: argparse.Namespace) -> int:
    """Print the bills. Return 1 if the statements contradict each other."""
    from vicinal._show.outcome_text import replace_control_characters
    from vicinal._standing.service.comparison_text import describe_bills, describe_findings
    from vicinal._standing.service.statement import LedgerStatement
    from vicinal._standing.service.statement_file import covered_periods, describe_periods, read_statements
    from vicinal.node.protocol._measuring.evidence import log_unchecked

    files = read_statements(arguments.files)
    merged = LedgerStatement(files, needs_everyone=True)
    deque(merged.read(), maxlen=0)
    comparison = merged.comparison
    decisions = comparison.complete + len(comparison.rebuilt)
    if arguments.json:
        periods = [[time.isoformat() for time in period] for period in covered_periods(files)]
        head = {"format": _FORMAT, "network": merged.network, "periods": periods}
        body = {**comparison.as_dict(), "findings": [asdict(finding) for finding in merged.findings]}
        standard_streams.write_result(
            json.dumps({**head, "settled": not comparison.conflicts, **body}) + "\n"
        )
    else:
        counts = f"{decisions:,} confirmed decisions; conflicts: {len(comparison.conflicts):,}"
        lines = [
            *describe_bills(comparison),
            f"{merged.network}, {describe_periods(files)}: {counts}",
            *describe_findings(merged.findings, files[0].since.tzinfo),
            *_list_conflicts(comparison, files[0].since.tzinfo, None if arguments.all else _LISTED_CONFLICTS),
        ]
        sys.stdout.write("".join(f"{replace_control_characters(line)}\n" for line in lines))
    if comparison.conflicts:
        first = replace_control_characters(comparison.conflicts[0])
        return print_error(
            f"the statements disagree; conflict 1 of {len(comparison.conflicts):,}: {first}", EXIT_FAILED
        )
    if not decisions:
        log_unchecked(f"the statements hold no confirmed decision in {describe_periods(files)}")
    return EXIT_OK


def _list_conflicts(
    comparison: LedgerComparison, zone: datetime.tzinfo | None, limit: int | None
) -> list[str]:
    """Return a line for each conflict. Those that could not be repaired by rebuilding rows come first."""
    repaired = {rows.describe() for rows in comparison.rebuilt}
    lines = [text for text in comparison.conflicts if text not in repaired]
    lines += [
        f"{datetime.datetime.fromtimestamp(rows.start, zone).isoformat(' ', 'seconds')}  "
        f"rebuilt {format_amount(rows.payment, 8)}: {rows.describe_fault()}"
        for rows in comparison.rebuilt
    ]
    if limit is not None and len(lines) > limit:
        lines[limit:] = [f"These are the first {limit} of {len(lines):,} conflicts; --all lists every one."]
    return ["", *lines] if lines else []
