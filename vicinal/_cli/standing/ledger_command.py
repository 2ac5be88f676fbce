"""``vicinal ledger``: show, export and compare the ledgers of a standing network's members."""

from __future__ import annotations

import argparse
import datetime
from pathlib import Path

DESCRIPTION = """\
Show a member's shares and payments, also while its agent runs. With several
state folders, also check that the members agree; the exit code is 1 if they do
not. A positive payment is owed, and a negative one is received."""
EXAMPLES = """examples:
  vicinal ledger b/
  vicinal ledger b/ --since 2027-01-01 --until 2027-02-01 --csv
  vicinal ledger a/ b/ c/
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal ledger``."""
    add = parser.add_argument
    add("folders", nargs="+", type=Path, metavar="DIR", help="the state folder of an agent")
    add(
        "--since",
        type=_parse_time,
        metavar="TIME",
        help="only intervals from this ISO date or time on (local time unless it has an offset)",
    )
    add("--until", type=_parse_time, metavar="TIME", help="only intervals that start before this time")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--all", action="store_true", help="list every decision in the table, not only the newest")
    add("--csv", action="store_true", help="print every decision as CSV")
    add("--json", action="store_true", help="print every decision and the totals as one JSON object")


def main(arguments: argparse.Namespace) -> int:
    """Print the ledgers. Return 1 if they contradict each other."""
    from vicinal._cli.standing.ledger_output import print_ledgers

    return print_ledgers(arguments)


def _parse_time(text: str) -> float:
    try:
        # Require the text to begin with YYYY-, because Python would otherwise parse some Unix timestamps as
        # dates.
        if text[4:5] == "-":
            return datetime.datetime.fromisoformat(text).timestamp()
    except (ValueError, OverflowError):
        pass
    raise argparse.ArgumentTypeError(f"got {text!r}; expected, say, 2027-01-31 or 2027-01-31T18:00+01:00")
