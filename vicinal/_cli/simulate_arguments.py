"""The arguments of ``vicinal simulate``. Unlike the command itself, they are quick to import."""

from typing import TYPE_CHECKING

from vicinal._cli.scenario_arguments import add_set_argument

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
For each seed, generate a network, a mechanism and a random fault schedule, and
run them in virtual time. Check that the result equals that of a sequential run
bit for bit, that no agent stops early, and that the run ends once the faults
have ceased. The exit code is 1 if a seed fails; the seed is enough to replay
it. For a scenario of async agents, check its conditions (invariants and
liveness) instead, and shrink the faults of the first seed that fails. The
summary counts only faults that struck.
Bandwidth and latency have no effect on protocols."""
EXAMPLES = """examples:
  vicinal simulate --seeds 0-99 --jobs 2      # 100 random networks, each with random faults
  vicinal simulate --seeds 42-42 --trace      # replay one seed and print its case
  vicinal simulate --seeds 21 --save 21.json  # also write its problem, for vicinal run
  vicinal simulate star-9 --seeds 0-9         # one scenario under ten fault schedules
  vicinal simulate raft.toml --explore        # async agents, under faults that the search chooses
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the command's arguments to its parser."""
    parser.add_argument(
        "scenario", metavar="SCENARIO", nargs="*", help="scenarios to simulate (default: random instances)"
    )
    parser.add_argument(
        "--seeds",
        "--seed",
        metavar="A-B",
        help="inclusive range of seeds (default: 0-99), or the one seed of --explore (default: 0)",
    )
    parser.add_argument("--jobs", type=int, default=1, metavar="J", help="worker processes (default: 1)")
    add_set_argument(parser, "override a key of the given scenarios (repeatable)")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--quiet", action="store_true", help="do not show progress")
    parser.add_argument("--trace", action="store_true", help="print each seed's case and trace hash")
    parser.add_argument(
        "--save",
        metavar="FILE",
        help="write the problem that one seed draws as a JSON scenario, without its faults",
    )
    explore_group = parser.add_argument_group(
        "async agents",
        "With mechanism.agent, --explore implies --hold (unless --without has delay),\n"
        "--stall (unless it has pause) and, with mechanism.intercept, --short-reads.",
    )
    explore_group.add_argument(
        "--explore", action="store_true", help="choose the faults, instead of using [faults]"
    )
    explore_group.add_argument(
        "--steps", type=int, metavar="N", help="the budget, in steps of agents (default: 300000)"
    )
    explore_group.add_argument(
        "--seconds", type=float, metavar="S", help="search further seeds for this long, --jobs at a time"
    )
    explore_group.add_argument(
        "--hold", action="store_true", default=None, help="also hold single messages back"
    )
    explore_group.add_argument(
        "--stall", action="store_true", default=None, help="also let timeouts strike amid an agent's work"
    )
    explore_group.add_argument(
        "--short-reads", action="store_true", default=None, help="also let TCP return parts of a write"
    )
    explore_group.add_argument(
        "--minority",
        action="append",
        metavar="A,B,C",
        help="agents of which fewer than half may crash for ever",
    )
    explore_group.add_argument(
        "--spare", action="append", metavar="A,B", help="agents that are never crashed, paused or cut off"
    )
    explore_group.add_argument(
        "--sometimes",
        action="append",
        metavar="MODULE:FUNCTION",
        help="a condition that some run must meet (repeatable)",
    )
    explore_group.add_argument(
        "--without",
        action="append",
        metavar="A,B",
        help="leave out some of loss, duplicate, delay, crash and pause",
    )
    explore_group.add_argument(
        "--quiet-period",
        type=float,
        metavar="SECONDS",
        help="the time without faults at the end of a whole run (default: half of the duration if "
        "mechanism.eventually needs it, otherwise a tenth)",
    )
