"""``vicinal scenarios``: list the bundled scenarios."""

import sys
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import EXIT_OK

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
List the bundled scenarios, one per line: the name, then the title. A terminal
shows them under the task that they illustrate. A pipe or a file receives them
in alphabetical order without headings, unless you pass --by-task."""
EXAMPLES = """examples:
  vicinal scenarios
  vicinal scenarios --by-task | less
  vicinal scenarios | grep network
"""

# The patterns of each task's scenarios. A scenario is listed at the first pattern that matches its name.
TASKS = {
    "Schedule and bill shared energy": (
        *("transformer-*", "convex-*", "feeder-*", "street-*", "*-microgrid-*", "*-feeder-*"),
        *("fair-unequal-*", "*-grid-*"),
    ),
    "Make a group decision": ("apex-*", "public-*", "*-public-*"),
    "Test an async protocol, or compute a sum or an average": ("gossip-*", "consensus-*", "leaving-*"),
    "Share the links of a network": ("network-*", "trading-*", "maxmin-*"),
    "Study a mechanism": ("*",),
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of ``vicinal scenarios``."""
    parser.add_argument("--by-task", action="store_true", help="print the headings also into a pipe or file")


def main(arguments: argparse.Namespace) -> int:
    """Print the list and return the exit code."""
    from vicinal.topologies import bundled

    titles = {name: title for name, title, _ in bundled()}
    width = max(map(len, titles))
    lines = {name: f"{name:<{width}}  {title}\n" for name, title in titles.items()}
    if not (arguments.by_task or sys.stdout.isatty()):
        sys.stdout.write("".join(lines.values()))
        return EXIT_OK
    for task, patterns in TASKS.items():
        sys.stdout.write(f"{task}\n{'-' * len(task)}\n")
        for pattern in patterns:
            sys.stdout.write("".join(lines.pop(name) for name in list(lines) if fnmatchcase(name, pattern)))
        sys.stdout.write("\n")
    sys.stdout.write("Run one with `vicinal run NAME`, or read it with `vicinal show NAME`.\n")
    return EXIT_OK
