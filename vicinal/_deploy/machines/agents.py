"""Run the agents of a folder that ``vicinal deploy machines`` wrote."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from vicinal._base.system.blas_threads import ONE_THREAD_ENVIRONMENT
from vicinal._base.system.portability import NEEDS_POSIX, is_posix
from vicinal._deploy.machines import folders
from vicinal._deploy.secrets_folder import SECRETS_FOLDER
from vicinal.broker.transport import BadCertificate, BrokerError, BrokerRefused
from vicinal.errors import RunFailed, UserError
from vicinal.node._user_code.missing_files import note_running_elsewhere

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.node._process.start_message import StartMessage

_FAILED_FILE = "failed"
_NO_RESULT_FILE = "no-result"  # the recorder closed the run before this folder's agents had finished
_NEW_NAME_ADVICE = (
    "name a new run with --run, or copy this folder again if you have repeated `vicinal deploy`"
)
# A process gives itself these signals, so a replay would crash again. Others come from outside.
_CRASH_SIGNALS = ("SIGSEGV", "SIGBUS", "SIGFPE", "SIGILL", "SIGABRT", "SIGTRAP")


def run_agents(folder: Path, name: str, announce: Callable[[str], None]) -> int:
    """Run a folder's agents in the run or series ``name``, or let them rejoin it, and return the exit code.

    Raises:
        UserError: if the folder cannot be used, or the broker does not accept it.
        RunFailed: if an agent fails.
    """
    if not is_posix():
        raise UserError(f"an agent without a runner {NEEDS_POSIX}, because signals control it")
    # NumPy reads these variables when it is imported. With more threads, it would round sums differently.
    os.environ.update(ONE_THREAD_ENVIRONMENT)
    note_running_elsewhere()
    turns = folders.list_turns(folder, folders.AGENTS_FILE, name)
    with folders.occupy_folder(folder):
        if turns[0].seeds:
            return _play_series(folder, turns, name, announce)
        return _play_run(folder, turns[0], announce)


def run_turn_of_series(folder: Path, name: str, position: int, announce: Callable[[str], None]) -> int:
    """Play one run of a series as a child of ``run_agents``, and return the exit code."""
    from vicinal.node._process.standalone import exit_with_parent

    threading.Thread(target=exit_with_parent, daemon=True).start()
    return _play_run(folder, folders.list_turns(folder, folders.AGENTS_FILE, name)[position], announce)


def _play_series(folder: Path, turns: list[folders.Turn], name: str, announce: Callable[[str], None]) -> int:
    """Play the runs after the last finished one. Each gets a new process, as a local run does, so that the
    variables of the user's modules begin afresh.
    """
    finished = [turn.position for turn in turns if turn.finished_file(folder).exists()]
    first = max(finished, default=-1) + 1
    if first == len(turns):
        raise UserError(f"{folder}: has finished the series {name}; {_NEW_NAME_ADVICE}")
    for turn in turns[first:]:
        failed_file = turn.finished_file(folder).with_name(_FAILED_FILE)
        failed_file.unlink(missing_ok=True)
        options = [f"--run={name}", f"--turn={turn.position}", "--", str(folder)]
        command = [sys.executable, "-P", "-m", "vicinal", "start", *options]
        with subprocess.Popen(command, stdin=subprocess.PIPE) as process:
            try:
                code = process.wait()
            finally:
                process.terminate()
                process.wait()
        if code < 0 and (crash := _name_crash(-code)):
            _report_crash(folder, turn, crash, announce)
            failed_file.touch()
        if failed_file.exists():
            continue
        if code < 0:
            raise RunFailed(f"{folder}: signal {-code} killed the run {turn.name}; repeat the command")
        if code:
            return code
    if failed := _list_marked_seeds(folder, turns, _FAILED_FILE):
        raise RunFailed(f"{folder}: has played the series {name}, and failed with seed {failed}")
    if closed := _list_marked_seeds(folder, turns, _NO_RESULT_FILE):
        announce(f"{folder}: has played the series {name}, without a result for seed {closed}")
    else:
        announce(f"{folder}: has finished the series {name}")
    return 0


def _list_marked_seeds(folder: Path, turns: list[folders.Turn], file: str) -> str:
    return ", ".join(str(turn.seed) for turn in turns if turn.finished_file(folder).with_name(file).exists())


def _name_crash(number: int) -> str | None:
    return next((name for name in _CRASH_SIGNALS if getattr(signal, name) == number), None)


def _report_crash(folder: Path, turn: folders.Turn, crash: str, announce: Callable[[str], None]) -> None:
    """Fail a run in place of the process that has crashed in it, so that the recorder moves on."""
    from vicinal.node._process.standalone import StandaloneHost

    start = folders.read_settings(folder, folders.name_for_seed(folders.AGENTS_FILE, turn.seed), turn.name)
    error = RunFailed(f"the process of {folder.resolve().name} crashed with {crash} in the run {turn.name}")
    announce(f"error: {error}")
    host = StandaloneHost(cast("StartMessage", start), None, stay=False, quiet=True)
    asyncio.run(host._publish_failure(error))


def _play_run(folder: Path, turn: folders.Turn, announce: Callable[[str], None]) -> int:
    from vicinal._deploy.machines.host import MachineHost, MustNotRun, NoRecorder, RunClosed
    from vicinal._deploy.machines.machine_log import MachineLog
    from vicinal.node._process import control_socket, ending, standalone
    from vicinal.node.protocol.errors import AgentError, DuplicateAgent

    ending.prepare_process()
    name, finished_file = turn.name, turn.finished_file(folder.absolute())
    state = finished_file.parent
    start = folders.read_settings(folder, folders.name_for_seed(folders.AGENTS_FILE, turn.seed), name)
    _place_agents(start, folder.absolute(), state)
    # With a store, the agents only publish their results again. Without one, they would begin anew and
    # wait for neighbours that have left.
    had_finished = finished_file.exists()
    if had_finished and not start["stores"]:
        raise UserError(f"{folder}: has finished the run {name}; {_NEW_NAME_ADVICE}")
    try:
        state.mkdir(exist_ok=True)
        start["life"] = standalone.increment_start_count(state / "starts")
        announce(f"{folder}: {'rejoins' if start['life'] else 'joins'} the run {name}")
        if any(entry["part"].get("_trace") for entry in start["agents"]):
            announce(f"{folder}: is traced, so the recorder gets its messages, states and stored values")
        machine = MachineLog(
            state / "machine.json",
            folder / SECRETS_FOLDER,
            start["lab"]["code"],
            lambda text: announce(f"warning: {text}"),
        )
        host = MachineHost(cast("StartMessage", start), turn, machine, waits_for_recorder=not had_finished)
        code = control_socket.run_event_loop(host.run_agents())
        if turn.seeds:
            return 1  # a signal has ended it before the recorder moved on
    except RunClosed:
        if not host.has_results:
            (state / _NO_RESULT_FILE).touch()
            finished_file.touch()
            announce(f"{folder}: has no result in the run {name}; the recorder has moved on")
            return 0
        code = 0
    except (BadCertificate, BrokerRefused) as error:
        raise UserError(folders.explain_refusal(error)) from None
    except (standalone.InvalidStartFile, MustNotRun) as error:
        raise UserError(f"{folder}: {error}") from None
    except DuplicateAgent as error:
        raise UserError(f"{folder}: {error}; if you have deleted state/, name a new run with --run") from None
    except (NoRecorder, BrokerError) as error:
        raise RunFailed(str(error)) from None
    except AgentError as error:
        (state / _FAILED_FILE).touch()
        raise RunFailed(str(error)) from None
    if code == 0:
        finished_file.touch()
        repeated = " earlier, and has only sent its result again; name a new run with --run"
        announce(f"{folder}: has finished the run {name}{repeated if had_finished else ''}")
    return code


def _place_agents(start: dict[str, Any], folder: Path, state: Path) -> None:
    """Give the agents of a start message its run id, and paths on this machine."""
    for entry in start["agents"]:
        entry["part"]["run"] = start["run"]
    start["import_path"] = [str(folder / path) for path in start["import_path"]]
    start["stores"] = {agent: str(state / "stores" / agent) for agent in start["stores"]}
    start["began_file"] = str(state / "began")
    if "arrays_in" in start:
        start["arrays_in"] = str(folder / SECRETS_FOLDER)
