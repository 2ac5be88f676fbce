"""The programs that a self-contained Compose project runs in its containers.

``setup`` generates the secrets, and prints the page's address. ``record COMMAND...`` runs the recorder and
then stops the other services. ``page COMMAND...`` serves the page of each new run.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from vicinal._deploy.compose import self_contained as layout
from vicinal._deploy.compose.memory_limits import OOM_KILL_TEST
from vicinal._deploy.compose.plan import BROKER, RECORDER, SECRETS_PATH
from vicinal._deploy.compose.project import NON_ROOT_UID, generate_all_secrets
from vicinal._deploy.compose.services import (
    PAGE_SERVICE,
    broker_secret_names,
    recorder_secret_names,
    store_volume_name,
)
from vicinal._deploy.compose.setup_settings import SetupSettings
from vicinal._deploy.secrets_folder import write_private_files
from vicinal._results.judge import precheck
from vicinal._results.record.run_files import directory
from vicinal._results.record.run_files.run_folder import resolve_newest_run
from vicinal._show.page.address import DEFAULT_PAGE_PORT, TOKEN_VARIABLE, draw_token, format_published_address
from vicinal.errors import UserError

_RUNS_PATH = Path("/runs")
# This timeout must be shorter than the time that Docker gives a container to stop before killing it.
_SHUTDOWN_SECONDS = 8.0
_NEW_RUN_POLL_SECONDS = 0.5
_TOKEN_FILE = "token"


def prepare_new_run(project: Path, volumes: Path, owner: tuple[int, int], user: tuple[int, int]) -> str:
    """Generate secrets for a new run and erase the agents' state, unless a run is in progress.

    Args:
        project: the project directory.
        volumes: the directory in which the project's volumes are mounted by name.
        owner: the user and group id of the recorder and the page.
        user: the user and group id of the broker and the agents.
    Returns:
        A line that describes what was done.
    Raises:
        UserError: if the scenario is invalid, or services of a finished run do not exit.
    """
    state = volumes / layout.STATE
    (state / layout.ACTIVE).touch()
    (state / layout.AGENTS).touch()
    finished = (state / layout.FINISHED).exists()
    if not _wait_for_services(state, _SHUTDOWN_SECONDS if finished else 0.0):
        if finished:
            raise UserError("containers of the previous run are still running; run `docker compose down`")
        return "a run is in progress and keeps its secrets"
    settings = SetupSettings.read(project)
    loaded, plan = settings.load_scenario_and_plan(project)
    precheck.require_solvable(loaded, _print_warning)
    run = directory.new_run_id(str(loaded.spec.name))
    files = generate_all_secrets(loaded, plan, run, settings.days)
    files["mosquitto.conf"] = (project / "mosquitto.conf").read_bytes()

    def select(*names: str) -> dict[str, bytes]:
        return {name: files[name] for name in names}

    secrets = {
        BROKER: select(*broker_secret_names(plan), "mosquitto.conf"),
        RECORDER: select(*recorder_secret_names(plan), *plan.modules, *plan.arrays),
    }
    if plan.page:
        # The page outlasts a run, so it keeps its token, and an open tab can show the next run.
        token = _read_page_token(volumes) or draw_token()
        secrets[PAGE_SERVICE] = {**select("ca.pem"), _TOKEN_FILE: token.encode()}
    for host in plan.seats:
        secrets[host.service] = {
            **select("ca.pem", *plan.modules, *host.arrays),
            "part.json": files[f"{host.service}.json"],
        }
        # Before version 0.16, compose.yaml had this volume only with `recovery.restart`.
        if (store := volumes / store_volume_name(host)).is_dir():
            _empty_folder(store)
            os.chown(store, *user)
    for service, service_files in secrets.items():
        folder = volumes / layout.secrets_volume(service)
        _empty_folder(folder)
        write_private_files(folder, service_files, owner if service in (RECORDER, PAGE_SERVICE) else user)
    (state / layout.SUPERVISOR_FILE).write_text(layout.SUPERVISOR_SCRIPT, "utf-8")
    (state / layout.FINISHED).unlink(missing_ok=True)
    os.chown(state, *owner)
    return f"generated secrets for run {run}"


def _read_page_token(volumes: Path) -> str | None:
    file = volumes / layout.secrets_volume(PAGE_SERVICE) / _TOKEN_FILE
    return file.read_text("ascii") if file.exists() else None


def _print_warning(text: str) -> None:
    sys.stderr.write(f"warning: {text}\n")


def run_recorder_then_shut_down(command: Sequence[str], state: Path) -> int:
    """Run the recorder, make the broker and the agents exit, and return the recorder's exit code."""
    with subprocess.Popen(command, stdout=subprocess.PIPE) as recorder:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda number, frame: recorder.send_signal(number))
        result, _ = recorder.communicate()
    code = recorder.returncode
    if code == -signal.SIGKILL and subprocess.call(["sh", "-c", OOM_KILL_TEST]) == 0:
        sys.stderr.write("out of memory; use vicinal compose --memory recorder=SIZE, or edit compose.yaml\n")
    (state / layout.FINISHED).touch()
    # Wait for the other containers before printing the result. Compose prints a line for every container that
    # exits, and those lines would bury the result.
    _wait_for_services(state, _SHUTDOWN_SECONDS)
    sys.stdout.buffer.write(result)
    return code if code >= 0 else 128 - code


def serve_newest_run(command: Sequence[str], runs: Path) -> int:
    """Run the page's server, and restart it for each new run. Return its exit code if it ends by itself."""
    while True:
        shown = resolve_newest_run(runs)
        with subprocess.Popen(command) as server:
            while resolve_newest_run(runs) == shown:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    return server.wait(_NEW_RUN_POLL_SECONDS)
            server.terminate()


def _wait_for_services(state: Path, seconds: float) -> bool:
    """Wait until the broker and all agents have exited. Return False if that takes more than ``seconds``."""
    deadline = time.monotonic() + seconds
    with (state / layout.ACTIVE).open() as lock:
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                if time.monotonic() >= deadline:
                    return False
                time.sleep(0.1)
            else:
                return True


def _empty_folder(folder: Path) -> None:
    for path in folder.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


def _recorder_user(project: Path) -> tuple[int, int]:
    """Return the user id and group id for the recorder. They are chosen so that the project's owner can
    read the run directories that the recorder writes.
    """
    status = project.stat()
    # Detect rootless Docker. There, user 0 in a container is not root on the host, but the unprivileged user
    # who runs the Docker engine.
    users = Path("/proc/self/uid_map")
    rootless = users.exists() and users.read_text("ascii").split()[:2] != ["0", "0"]
    return (status.st_uid, status.st_gid) if status.st_uid or rootless else (NON_ROOT_UID, NON_ROOT_UID)


def main(arguments: Sequence[str]) -> int:
    """Run the program that the first argument names, and return its exit code."""
    try:
        if arguments[0] in ("record", "page"):
            state = Path(layout.STATE_PATH)
            status = state.stat()
            os.setgroups([])
            os.setgid(status.st_gid)
            os.setuid(status.st_uid)
            if arguments[0] == "page":
                os.environ[TOKEN_VARIABLE] = Path(SECRETS_PATH, _TOKEN_FILE).read_text("ascii")
                return serve_newest_run(arguments[1:], _RUNS_PATH)
            os.chdir(SECRETS_PATH)
            return run_recorder_then_shut_down(arguments[1:], state)
        project = Path(layout.PROJECT)
        os.chdir((project / SetupSettings.read(project).scenario).parent)  # a module may read a file
        owner = _recorder_user(project)
        os.chown(_RUNS_PATH, *owner)
        _RUNS_PATH.chmod(0o700)
        volumes = Path(layout.VOLUMES)
        sys.stdout.write(prepare_new_run(project, volumes, owner, (NON_ROOT_UID, NON_ROOT_UID)) + "\n")
        if token := _read_page_token(volumes):
            sys.stdout.write(f"page: {format_published_address(DEFAULT_PAGE_PORT, token)}\n")
    except (UserError, OSError) as error:
        sys.stderr.write(f"vicinal: {error}\n")
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
