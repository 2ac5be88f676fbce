"""Run the agents of a folder that ``vicinal deploy machines`` wrote."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, cast

from vicinal.broker._system.blas_threads import ONE_THREAD_ENVIRONMENT
from vicinal.broker._system.portability import NEEDS_POSIX, is_posix
from vicinal.broker.transport import BadCertificate, BrokerError, BrokerRefused
from vicinal.runner._deploy.machines import folders
from vicinal.runner._deploy.secrets_folder import SECRETS_FOLDER
from vicinal.runner.errors import RunFailed, UserError

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from vicinal.node._process.start_message import StartMessage

_FINISHED_FILE = "finished"


def run_agents(folder: Path, name: str, announce: Callable[[str], None]) -> int:
    """Run a folder's agents in the run ``name``, or let them rejoin it, and return the exit code.

    Raises:
        UserError: if the folder cannot be used, or the broker does not accept it.
        RunFailed: if an agent fails.
    """
    if not is_posix():
        raise UserError(f"an agent without a runner {NEEDS_POSIX}, because signals control it")
    # NumPy reads these variables when it is imported. With more threads, it would round sums differently.
    os.environ.update(ONE_THREAD_ENVIRONMENT)
    from vicinal.node._process import control_socket, ending, standalone
    from vicinal.node.protocol.errors import AgentError

    ending.prepare_process()
    start = folders.read_settings(folder, folders.AGENTS_FILE, name)
    state = folder.absolute() / folders.STATE_FOLDER / start["run"]
    _place_agents(start, folder.absolute(), state)
    with folders.occupy_folder(folder):
        # With a store, the agents only publish their results again. Without one, they would begin anew and
        # wait for neighbours that have left.
        had_finished = (state / _FINISHED_FILE).exists()
        if had_finished and not start["stores"]:
            raise UserError(f"{folder}: has finished the run {name}; name a new run with --run")
        try:
            state.mkdir(exist_ok=True)
            start["life"] = standalone.increment_start_count(state / "starts")
            announce(f"{folder}: {'rejoins' if start['life'] else 'joins'} the run {name}")
            host = standalone.StandaloneHost(
                cast("StartMessage", start), None, stay=False, quiet=False, prints_results=False
            )
            code = control_socket.run_event_loop(host.run_agents())
        except (BadCertificate, BrokerRefused) as error:
            raise UserError(f"{error}; {folders.STALE_COPY_ADVICE}") from None
        except standalone.InvalidStartFile as error:
            raise UserError(f"{folder}: {error}") from None
        except (AgentError, BrokerError) as error:
            raise RunFailed(str(error)) from None
        if code == 0:
            (state / _FINISHED_FILE).touch()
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
