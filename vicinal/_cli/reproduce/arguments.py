"""The arguments of ``vicinal reproduce``. Unlike the command itself, they are quick to import."""

from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
Rerun the numerical experiments of a publication with vicinal's agents, record
them, plot the figures, and compare each published value with the recomputed
one. The exit code is 1 if a value differs and the difference is not a known
one."""
EXAMPLES = """examples:
  vicinal reproduce chapter4 --quick                            # without the longest run
  vicinal reproduce chapter4 --seeds 0-4 --out runs/chapter4    # medians of five instances
  vicinal reproduce chapter4 --from runs/chapter4               # report on stored runs
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the command's arguments to its parser."""
    parser.add_argument(
        "what",
        metavar="NAME",
        help="the reproduction to run, such as chapter4 (Table 1 and Figures 12-15 of the thesis); an "
        "unknown name lists all",
    )
    parser.add_argument(
        "--seeds",
        metavar="A-B",
        help="seeds of the instances (default: depends on NAME; the medians of chapter4 need 0-4)",
    )
    parser.add_argument("--quick", action="store_true", help="skip the longest run")
    parser.add_argument(
        "--over",
        choices=("broker",),
        help="run one curve over the embedded broker instead (not supported by every reproduction)",
    )
    parser.add_argument(
        "--from",
        type=Path,
        metavar="DIR",
        dest="from_",
        help="report on the runs stored in DIR instead of running them",
    )
    parser.add_argument(
        "--out", type=Path, metavar="DIR", help="output directory (default: runs/NAME-<time>)"
    )
    parser.add_argument("--jobs", type=int, default=2, metavar="J", help="worker processes (default: 2)")
    parser.add_argument("--json", action="store_true", help="print one JSON object instead of the table")
    parser.add_argument("--quiet", action="store_true", help="do not show progress")
