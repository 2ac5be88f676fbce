"""The command line of ``vicinal page``."""

import asyncio
import contextlib
import itertools
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._caller.request import load_scenario as given
from vicinal._cli.exit_handling import EXIT_FAILED, await_until_signal, print_error
from vicinal._results.record.run_files.run_folder import resolve_newest_run
from vicinal._show.page.address import DEFAULT_PAGE_PORT, draw_token
from vicinal.errors import Interrupted, RunFailed, UserError

if TYPE_CHECKING:
    import argparse
    import socket

    from vicinal._show.page.event_stream import UpdateBroadcaster
    from vicinal._show.page.gallery import RunGallery
    from vicinal._standing.service.ledger_view import LedgerView

DESCRIPTION = """Serve a local web page that shows a run: the graph, the agents' states and allocations,
convergence, a timeline of faults and a replay slider. A run in progress is shown live, without affecting it.
For a folder of runs, the page shows the newest run, or all runs with --list. For the state folder of an
agent in a standing network, or the folder of a study, it shows the ledger live. Open the printed address,
which holds the page's token. Press Ctrl-C to stop."""
EXAMPLES = """examples:
  vicinal page runs/binary-tree-31-20260801-120000-1a2b   # a finished run, or one in progress
  vicinal page runs                                       # the newest one in a folder
  vicinal page runs --list                                # all of them, to compare
  vicinal page runs/RUN --save run.html                   # a file that needs no server and no network
  vicinal page b/                                         # the ledger in an agent's state folder
  vicinal page --live erdos-renyi-31                      # start a run and follow it
  vicinal page --live star-9 -- --hosts 2 --seed 3        # options after -- go to `vicinal run`
"""
# Seconds to wait for a newly started run to create its directory.
RUN_START_TIMEOUT = 30.0


class _RunNotStartedError(Exception):
    """Raised when a run started with ``--live`` exits before there is anything to show."""

    def __init__(self, code: int) -> None:
        super().__init__(f"exit code {code}")
        self.code = code


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal page`` to the parser."""
    parser.add_argument(
        "run",
        nargs="?",
        metavar="RUN",
        help="the directory of a run, a folder of runs, a state folder or a study",
    )
    parser.add_argument(
        "--no-code", action="store_true", help="refuse an older run that cannot be shown without its code"
    )
    parser.add_argument(
        "--list", action="store_true", help="list all runs in the folder instead of showing the newest"
    )
    parser.add_argument(
        "--save",
        type=Path,
        metavar="FILE",
        help="save the page of a finished run as an HTML file; only a file that ends in .html is replaced",
    )
    parser.add_argument(
        "--live", metavar="SCENARIO|RUN", help="start this scenario and follow it, or follow this run"
    )
    parser.add_argument(
        "options", nargs="*", metavar="-- OPTION", help="options passed to `vicinal run`, after --"
    )
    parser.add_argument(
        "--port",
        type=int,
        default=DEFAULT_PAGE_PORT,
        metavar="P",
        help=f"port to listen on (default: {DEFAULT_PAGE_PORT}; 0: any free port)",
    )
    parser.add_argument(
        "--bind",
        default="127.0.0.1",
        metavar="ADDRESS",
        help="address to listen on (default: 127.0.0.1); change it only inside a container "
        "whose port is published on this machine alone",
    )
    parser.add_argument("--quiet", action="store_true", help="print only the page's URL")


def main(arguments: argparse.Namespace) -> int:
    """Serve the page until interrupted. An interrupt is the normal way to stop and returns 0."""
    target, options = _resolve_target(arguments)
    _check_port(arguments.port)
    shows_ledgers = options is None and _has_ledgers(Path(target), arguments)
    lists_runs = False
    if options is None and not shows_ledgers:
        lists_runs = _is_folder_of_runs(Path(target), listed=arguments.list and arguments.save is None)
        if arguments.save is not None:
            return _save_page(resolve_newest_run(Path(target)), arguments.save)
    elif arguments.save is not None:
        raise UserError("--save: expected the directory of a run that has ended, and not --live")
    from vicinal._show.page.server import open_listening_socket

    with contextlib.closing(open_listening_socket(arguments.bind, arguments.port)) as sock:
        try:
            if shows_ledgers:
                work = _serve_ledgers(Path(target), sock)
            elif lists_runs:
                work = _serve_run_list(Path(target), sock)
            else:
                work = _serve_run(target, options, sock, arguments)
            asyncio.run(await_until_signal(work))
        except _RunNotStartedError as error:
            return error.code  # the run has already printed its error
        except Interrupted:
            pass
    return 0


def _resolve_target(arguments: argparse.Namespace) -> tuple[str, list[str] | None]:
    """Return the run directory or scenario that the command line names, and the options to pass to ``vicinal
    run``. The options are None if the run already exists.
    """
    # With --live, all positional arguments are passed on to the new run.
    rest = [*([arguments.run] if arguments.run is not None else []), *arguments.options]
    if arguments.live is None:
        if len(rest) != 1:
            raise UserError("page: expected the directory of one run, or --live and a scenario")
        return rest[0], None
    if any((Path(arguments.live) / name).exists() for name in ("meta.json", "ledger.sqlite")):
        if rest:
            raise UserError(
                f"page: {arguments.live} is an existing run and takes no options; remove {rest[0]!r}"
            )
        return arguments.live, None
    return arguments.live, rest


def _has_ledgers(path: Path, arguments: argparse.Namespace) -> bool:
    """Return whether the web page should show agents' logs of decisions (ledgers) instead of a run. This
    is the case if ``path`` contains no run, and is or contains the state folder of a continuously running
    agent.

    Raises:
        UserError: if a ledger cannot be read, or an option applies only to runs.
    """
    from vicinal._standing.service.statement import find_ledgers, open_ledgers

    if not (files := find_ledgers(path)) or (resolve_newest_run(path) / "meta.json").exists():
        return False
    if arguments.save is not None or arguments.list:
        raise UserError(f"{path}: holds ledgers, but --save and --list need runs; try vicinal ledger --csv")
    for file in files:
        with open_ledgers([file]):
            pass
    return True


async def _serve_ledgers(folder: Path, sock: socket.socket) -> None:
    from vicinal._standing.service.ledger_view import LedgerView

    await _serve(LedgerView(folder), sock, f"ledgers in {folder}")


def _is_folder_of_runs(path: Path, *, listed: bool) -> bool:
    """Return whether the web page should list a folder's runs instead of showing a single run. This also
    validates the path before the server's port is opened.

    Raises:
        UserError: if the path is neither a run nor a folder of runs.
    """
    from vicinal._results.record.run_files.directory import read_meta

    if (path / "sweep.json").is_file() and resolve_newest_run(path) == path:
        raise UserError(f"{path}: holds a sweep, but the page shows runs; try vicinal plot")
    if listed and path.is_dir() and not (path / "meta.json").exists():
        return True  # even if it has no run yet
    read_meta(resolve_newest_run(path))
    return False


def _save_page(run_dir: Path, file: Path) -> int:
    from vicinal._show.saved_page import save_run_page

    save_run_page(run_dir, file)
    sys.stdout.write(f"{file}\n")
    return 0


async def _serve_run_list(folder: Path, sock: socket.socket) -> None:
    from vicinal._show.page.gallery import RunGallery

    await _serve(RunGallery(folder), sock, f"runs in {folder}")


async def _serve(
    shown: UpdateBroadcaster | RunGallery | LedgerView, sock: socket.socket, subject: str
) -> None:
    """Serve a page until the task is cancelled, and print its address once it answers."""
    from vicinal._show.page.server import serve_until_cancelled

    def print_address(url: str) -> None:
        sys.stdout.write(f"page: {url}  ({subject}; Ctrl-C to stop)\n")
        sys.stdout.flush()

    await serve_until_cancelled(shown, sock, print_address)


async def _serve_run(
    target: str, options: list[str] | None, sock: socket.socket, arguments: argparse.Namespace
) -> None:
    from vicinal._base.tasks import cancel_and_wait
    from vicinal._show.page import scene
    from vicinal._show.page.event_stream import UpdateBroadcaster
    from vicinal._show.page.run_follower import RunFollower

    async with contextlib.AsyncExitStack() as stack:
        if options is not None:
            run_dir = await _start_run_subprocess(stack, target, options, quiet=arguments.quiet)
        else:
            run_dir = resolve_newest_run(Path(target))
        run_scene = await asyncio.to_thread(scene.read_scene, run_dir)
        follower = RunFollower(run_scene)
        await asyncio.to_thread(follower.open)
        if not follower.live and follower.outcome is None:
            sys.stderr.write(f"warning: {run_dir}: the run did not finish; showing its partial record\n")
        broadcaster = UpdateBroadcaster(follower)
        serving = asyncio.create_task(_serve(broadcaster, sock, str(run_dir)))
        try:
            await asyncio.shield(serving)
        except asyncio.CancelledError:
            await stack.aclose()  # this ends a run that --live has started
            if scene.read_live_info(run_dir) is None:
                await broadcaster.hand_over_end()
            raise
        finally:
            await cancel_and_wait([serving])


def run_with_page(arguments: argparse.Namespace, name: str, run: Callable[[], int]) -> int:
    """Execute a run while serving its web page. Keep serving the page until Ctrl-C, even if the run fails.

    Args:
        arguments: the arguments of ``vicinal run``. ``out`` is set if it is missing.
        name: the scenario's name.
        run: executes the run and returns its exit code.

    Returns:
        The exit code of the run.
    """
    from vicinal._results.record.run_files.directory import new_run_id
    from vicinal._show.page.page_process import PageProcess

    _check_port(arguments.port)
    if arguments.out is None:
        arguments.out = Path("runs") / new_run_id(name)
    elif arguments.out.exists():
        raise UserError(f"run directory {arguments.out} exists already; choose another --out")
    with PageProcess(arguments.out, arguments.port, draw_token()) as page_process:
        sys.stderr.write(f"page: {page_process.url}\n")
        try:
            code = run()
        except RunFailed as error:
            code = print_error(error, EXIT_FAILED)
        if (arguments.out / "meta.json").exists():
            page_process.serve_until_interrupt()
    return code


def _check_port(port: int) -> None:
    if not 0 <= port <= 65535:
        raise UserError(f"--port {port}: expected 0 to 65535")


async def _start_run_subprocess(
    stack: contextlib.AsyncExitStack, scenario: str, options: list[str], *, quiet: bool
) -> Path:
    """Start the scenario in a subprocess and return its run directory once that is ready to read."""
    from vicinal._results.record.run_files.directory import new_run_id
    from vicinal._show.page import scene

    name = str(given.load_user_scenario(scenario).spec.name)
    if (out := _find_out_option(options)) is None:
        out = Path("runs") / new_run_id(name)
        options = [*options, "--out", str(out)]
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-P",
        "-m",
        "vicinal._cli.entry_point",
        "run",
        scenario,
        "--quiet",
        *options,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.DEVNULL if quiet else None,
    )
    stack.push_async_callback(_terminate_run, process)
    deadline = time.monotonic() + RUN_START_TIMEOUT
    while not scene.has_started(out):
        if process.returncode is not None:
            raise _RunNotStartedError(process.returncode)
        if time.monotonic() > deadline:
            raise RunFailed(f"{out}: the run did not begin within {RUN_START_TIMEOUT:g} s")
        await asyncio.sleep(0.02)
    return out


def _find_out_option(options: list[str]) -> Path | None:
    for option, following in itertools.zip_longest(options, options[1:], fillvalue=""):
        name, equals, value = option.partition("=")
        if name == "--out":
            return Path(value if equals else following)
    return None


async def _terminate_run(process: asyncio.subprocess.Process) -> None:
    """Send SIGTERM to the run's process and wait while it shuts down its agents."""
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            process.send_signal(signal.SIGTERM)
        await process.wait()
