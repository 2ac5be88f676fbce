"""``vicinal ledger``: show, export and compare the ledgers of a standing network's members."""

import argparse
import datetime
import re
import sys
import time
from pathlib import Path

from vicinal._cli.exit_handling import EXIT_OK
from vicinal.errors import UserError

DESCRIPTION = """\
Show a member's shares and payments, also while its agent runs. With several
state folders, also check that the members agree; the exit code is 1 if they do
not, or if they ever found more fallback shares than capacity. A positive
payment is owed, and a negative one is received."""
EXAMPLES = """examples:
  vicinal ledger b/
  vicinal ledger b/ --since 2027-01-01 --until 2027-02-01 --csv
  vicinal ledger a/ b/ c/
  vicinal ledger b/ --statement 2027-01 > b.json       # for vicinal settle
  vicinal ledger b/ --backup b-2027-01-31.sqlite
  vicinal ledger b/ --restore b-2027-01-31.sqlite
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
    add("--timezone", metavar="ZONE", help="the zone of --statement, such as Europe/Berlin (default: local)")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--all", action="store_true", help="list every decision in the table, not only the newest")
    add("--csv", action="store_true", help="print every decision as CSV")
    add("--json", action="store_true", help="print every decision and the totals as one JSON object")
    add(
        "--statement",
        type=_parse_month,
        metavar="MONTH",
        help="print one member's statement for a month such as 2027-01, without its private inputs",
    )
    add(
        "--backup", type=Path, metavar="FILE", help="copy the ledger to a new file, also while the agent runs"
    )
    add(
        "--restore",
        type=Path,
        metavar="FILE",
        help="install a backup in DIR, marked so that the agent does not rely on its old share",
    )


def main(arguments: argparse.Namespace) -> int:
    """Print the ledgers. Return 1 if they contradict each other or record an excess."""
    from vicinal._cli.standing.ledger_output import print_ledgers

    if arguments.backup is not None or arguments.restore is not None:
        return _copy_ledger(arguments)
    if arguments.statement is not None:
        return _print_statement(arguments)
    if arguments.timezone is not None:
        raise UserError("--timezone needs --statement; give --since and --until an offset instead")
    return print_ledgers(arguments)


def _copy_ledger(arguments: argparse.Namespace) -> int:
    from vicinal._standing.service.backup import back_up_ledger, restore_ledger

    folder, *others = arguments.folders
    if others or (arguments.since, arguments.until, arguments.timezone) != (None, None, None):
        raise UserError("--backup and --restore copy one whole ledger; give one folder and no other option")
    if arguments.backup is not None:
        lines = back_up_ledger(folder, arguments.backup)
    else:
        lines = restore_ledger(folder, arguments.restore)
    sys.stdout.write("\n".join(lines) + "\n")
    return EXIT_OK


def _print_statement(arguments: argparse.Namespace) -> int:
    from vicinal._standing.service.statement import open_ledgers
    from vicinal._standing.service.statement_file import write_statement
    from vicinal.interface.errors import Invalid
    from vicinal.topologies._tables.time_zones import read_zone

    if arguments.since is not None or arguments.until is not None:
        raise UserError("--statement covers a whole month; remove --since and --until")
    try:
        zone = read_zone("--timezone", arguments.timezone)
    except Invalid as error:
        expected = error.problems[0].expected
        raise UserError(f"--timezone: got {arguments.timezone!r}; expected {expected}") from None
    first = arguments.statement
    following = (first + datetime.timedelta(days=31)).replace(day=1)
    since, until = (day.replace(tzinfo=zone) if zone else day.astimezone() for day in (first, following))
    with open_ledgers(arguments.folders) as ledgers:
        rows = write_statement(ledgers, since, until, sys.stdout)
    if not rows:
        sys.stderr.write(f"note: the ledger has no decision in {first:%Y-%m}\n")
    elif since.timestamp() <= time.time() < until.timestamp():
        sys.stderr.write(f"note: {first:%Y-%m} has not ended, so later decisions will count as missing\n")
    return EXIT_OK


def _parse_month(text: str) -> datetime.datetime:
    if not re.fullmatch(r"(19[7-9]\d|2\d{3})-(0?[1-9]|1[0-2])", text):
        raise argparse.ArgumentTypeError(f"got {text!r}; expected a year and a month, such as 2027-01")
    return datetime.datetime.strptime(text, "%Y-%m")


def _parse_time(text: str) -> float:
    try:
        # Require the text to begin with YYYY-, because Python would otherwise parse some Unix timestamps as
        # dates.
        if text[4:5] == "-":
            return datetime.datetime.fromisoformat(text.upper()).timestamp()
    except ValueError, OverflowError:
        pass
    raise argparse.ArgumentTypeError(f"got {text!r}; expected, say, 2027-01-31 or 2027-01-31T18:00+01:00")
