"""``vicinal start``: run a folder that ``vicinal deploy machines`` wrote."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import await_until_signal
from vicinal._cli.run_command import make_warning_printer, print_run_result
from vicinal.runner._deploy.machines import folders
from vicinal.runner._deploy.project_writer import is_generated_file
from vicinal.runner._load_scenario import load_user_scenario
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
Run one of the folders that `vicinal deploy machines` wrote: the broker, the
recorder, an agent or a host of several agents. Start the broker first, then the
recorder, and then the agents in any order. The agents exit when they have
finished. The recorder prints the outcome and exits like `vicinal run`. The
broker serves every run, until Ctrl-C."""
EXAMPLES = """examples, each on the machine that has the folder:
  vicinal start broker
  vicinal start recorder
  vicinal start agent-pi1
  vicinal start recorder --run second    # another run; give the agents the same name
"""
# Long enough for somebody to walk from machine to machine, or to repair one.
_PATIENCE_SECONDS = 3600.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal start``."""
    parser.add_argument("folder", type=Path, metavar="FOLDER", help="the folder for this machine")
    parser.add_argument(
        "--run",
        default=folders.DEFAULT_RUN_NAME,
        metavar="NAME",
        help="the run to take part in: a new name starts afresh, and the same name rejoins "
        f"(default: {folders.DEFAULT_RUN_NAME})",
    )
    recorder = parser.add_argument_group("for the recorder")
    recorder.add_argument(
        "--patience",
        type=float,
        default=_PATIENCE_SECONDS,
        metavar="S",
        help="give up after S seconds without any progress, or after synchrony.step_timeout if that is "
        f"longer (default: {_PATIENCE_SECONDS:g})",
    )
    recorder.add_argument("--json", action="store_true", help="print one JSON object instead of the table")
    recorder.add_argument(
        "--agents", action="store_true", help="also print each agent's allocation and payment"
    )
    recorder.add_argument(
        "--details", action="store_true", help="print every check's figures and the mechanism's constants"
    )


def main(arguments: argparse.Namespace) -> int:
    """Run the folder, and return the exit code.

    Raises:
        UserError: if the folder or the run's name cannot be used.
        RunFailed: if an agent fails, or the run does not finish.
    """
    folder: Path = arguments.folder
    folders.require_run_name(arguments.run)
    if not arguments.patience > 0:
        raise UserError(f"--patience {arguments.patience:g}: expected a positive number of seconds")
    try:
        kinds = [name for name in (folders.AGENTS_FILE, folders.RECORDER_FILE) if (folder / name).is_file()]
        has_broker = is_generated_file(folder / folders.BROKER_FILE)
    except PermissionError:
        raise UserError(f"{folder}: only its owner can read it; copy it as the user who starts it") from None
    if kinds == [folders.AGENTS_FILE]:
        from vicinal.runner._deploy.machines.agents import run_agents

        return run_agents(folder, arguments.run, _print_line)
    # A Compose or Kubernetes project has the files of both the recorder and the broker.
    if kinds == [folders.RECORDER_FILE] and not has_broker:
        with folders.occupy_folder(folder):
            return _record(folder, arguments)
    if has_broker and not kinds:
        from vicinal.runner._deploy.machines.broker import become_broker

        become_broker(folder)
    if os.path.isfile(folder / "recorder" / folders.RECORDER_FILE):
        raise UserError(
            f"{folder}: holds the folders of all machines; start one, such as {folder / 'recorder'}"
        )
    problem = "was not written by" if folder.exists() else "does not exist; expected a folder of"
    raise UserError(f"{folder}: {problem} `vicinal deploy machines`")


def _print_line(line: str) -> None:
    sys.stderr.write(f"{line}\n")


def _record(folder: Path, arguments: argparse.Namespace) -> int:
    from rich.console import Console

    from vicinal.runner._deploy.machines.recorder import MachinesRecorder, read_access
    from vicinal.runner._launch.platform_support import require_client_support
    from vicinal.runner._show.progress import LINE_EVERY, RunProgressDisplay

    access = read_access(folder, arguments.run)
    require_client_support(access.client)
    loaded = load_user_scenario(folder / folders.SCENARIO_FILE)
    console = Console(stderr=True, emoji=False, soft_wrap=True)

    def announce(line: str) -> None:
        console.print(line, markup=False, highlight=False)

    with RunProgressDisplay(console, loaded.agents, every=LINE_EVERY, tick=loaded._tick_seconds) as progress:
        recorder = MachinesRecorder(loaded, arguments.run, progress, announce, make_warning_printer(console))
        recording = recorder.record(access, folder / folders.RUNS_FOLDER, arguments.patience)
        result = asyncio.run(await_until_signal(recording))
    return print_run_result(result, arguments)
