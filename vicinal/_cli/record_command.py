"""``vicinal record``: record and evaluate a run whose agents are started separately."""

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import await_until_signal
from vicinal._cli.run_command import make_warning_printer, print_run_result
from vicinal._cli.scenario_arguments import scenario_from_arguments
from vicinal.runner._launch.launchers.platform_support import require_client_support

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
Record a run whose agents are started separately, in containers or by hand.
Once every agent has published its result, evaluate the run, print the outcome
and exit like `vicinal run`. The command takes no part in the run: its two
broker users are read-only."""
EXAMPLES = """example, with the files that `vicinal compose` writes:
  vicinal record DIR/secrets/scenario.json --access DIR/secrets/recorder.json
"""
_LATE_START_NOTICE = (
    "the agents had finished before this recorder started, so it only repeats their result, and Compose may "
    "say that it failed to start. For a new run, use `sh play.sh`, or `docker compose down --volumes` before "
    "`docker compose up`"
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of ``vicinal record``, except the common scenario arguments."""
    parser.add_argument(
        "--access",
        type=Path,
        required=True,
        metavar="FILE",
        help="JSON file with the run id, broker address and credentials",
    )
    parser.add_argument("--out", type=Path, metavar="DIR", help="run directory (default: RUNS/<run id>)")
    parser.add_argument(
        "--runs",
        type=Path,
        default=Path("runs"),
        metavar="RUNS",
        help="parent of the run directory (default: runs)",
    )
    parser.add_argument(
        "--called",
        type=Path,
        metavar="DIR",
        help="path to print in place of RUNS, such as its location outside the container",
    )
    parser.add_argument(
        "--ready", type=Path, metavar="FILE", help="create this file once the recorder has subscribed"
    )
    add_recorder_arguments(parser, patience=60.0)
    parser.add_argument("--quiet", action="store_true", help="do not show progress")


def add_recorder_arguments(parser: argparse._ActionsContainer, patience: float) -> None:
    """Add the options that ``vicinal record`` and the recorder of ``vicinal start`` share."""
    parser.add_argument(
        "--patience",
        type=float,
        default=patience,
        metavar="S",
        help="give up after S seconds without any progress, or after synchrony.step_timeout if that is "
        f"longer (default: {patience:g})",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object instead of the table")
    parser.add_argument(
        "--agents", action="store_true", help="also print each agent's allocation and payment"
    )
    parser.add_argument(
        "--details", action="store_true", help="print every check's figures and the mechanism's constants"
    )


def main(arguments: argparse.Namespace) -> int:
    """Record and evaluate the run, print its result, and return the exit code.

    Raises:
        UserError: if the scenario, access file or directory is invalid.
        RunFailed: if the run does not finish.
    """
    from rich.console import Console

    from vicinal._deploy.observe import ObserveOptions, RecorderAccess, record_external_run
    from vicinal._show.progress import LINE_EVERY, RunProgressDisplay

    loaded = scenario_from_arguments(arguments)
    access = RecorderAccess.read(arguments.access)
    require_client_support(access.client)
    error_console = Console(stderr=True, emoji=False)
    warn = make_warning_printer(error_console)
    closing_notices: list[str] = []
    with RunProgressDisplay(
        error_console,
        loaded.agents,
        quiet=arguments.quiet,
        every=LINE_EVERY,
        tick=loaded._tick_seconds,
        nodes=loaded.nodes,
    ) as progress:
        options = ObserveOptions(
            arguments.out,
            arguments.runs,
            arguments.ready,
            arguments.patience,
            progress.update,
            warn,
            on_late_start=lambda: closing_notices.append(_LATE_START_NOTICE),
            watch_disconnected=progress.update_disconnected,
        )
        result = asyncio.run(await_until_signal(record_external_run(loaded, access, options)))
    displayed_path = None
    if arguments.called is not None and arguments.out is None:
        displayed_path = arguments.called / Path(str(result.run_dir)).name
    code = print_run_result(result, arguments, displayed_path)
    for notice in closing_notices:
        warn(notice)
    return code
