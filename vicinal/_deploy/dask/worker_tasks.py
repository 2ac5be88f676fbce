"""Dask tasks that run an agent process or a broker server on a worker's machine.

Dask cannot interrupt a running task, so these tasks poll for a reason to stop: the command has ended the run,
the scheduler has cancelled the task because the command is gone, or the worker is closing. They occupy no
task slot. If a worker dies, its processes end too.
"""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import zlib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.system.blas_threads import ONE_THREAD_ENVIRONMENT
from vicinal.broker.cluster import ClusterServer, TlsCredentials
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import BrokerError, join_host_and_port
from vicinal.broker.workload import DEFAULT_WORKLOAD, Workload
from vicinal.runner._launch.launchers import open_files

if TYPE_CHECKING:
    from distributed import Worker

    from vicinal.broker.access import Grant

POLL_SECONDS = 0.25
CONNECT_TIMEOUT = 10.0  # seconds to wait for a connection to the broker
EXIT_TIMEOUT = 5.0  # seconds to wait for the agents' orderly shutdown
CA_FILE = "ca.pem"
_STDERR_TAIL_CHARS = 500  # number of trailing characters of a process's stderr to include in an error

# These variables track, on this Dask worker, the number of active tasks of each run and the runs that have
# ended.
_running_tasks: Counter[str] = Counter()
_ended_runs: set[str] = set()


@dataclass(frozen=True, slots=True)
class TaskExit:
    """The exit status of a worker task that ended prematurely.

    Attributes:
        code: the process's exit code. It is negative after a signal, in which case a restart is allowed.
        said: a description of the cause.
    """

    code: int
    said: str


def compress_start_message(message: Mapping[str, object]) -> bytes:
    """Compress an agent process's configuration (its start message) for transfer to a Dask worker. With 1,000
    agents, the message shrinks to a tenth of its size.
    """
    return zlib.compress(json.dumps(message).encode(), 1)


def run_agent_process(run: str, message: bytes, files: Mapping[str, bytes], durable: bool) -> TaskExit | None:
    """Run agents in a subprocess until the run ends or the task is cancelled.

    Args:
        run: the run's id.
        message: the compressed start message. Its certificate paths are keys of ``files``. Its entry
            ``environment`` holds variables for the process.
        files: the certificates and the user's modules, by file name.
        durable: whether each agent gets a store that a later process on this machine can reopen.
    """
    from distributed import get_worker

    start = json.loads(zlib.decompress(message))
    if not start["life"] and (problem := _describe_unreachable_broker(start["broker"])):
        return TaskExit(2, problem)
    with long_running_task(run) as should_continue, tempfile.TemporaryDirectory(prefix="vicinal-") as name:
        stores = _state_directory(run, get_worker())
        if not _is_first_execution(stores):
            return TaskExit(-signal.SIGKILL, "its worker was killed")
        if "start_tree" in start:  # the agents are async, and nobody could make up for a lost store
            clock = stores / "clock" / _agents(start)[0]
            if durable and start["life"] and not clock.exists():
                return TaskExit(1, _describe_lost_stores(stores))
            start["began_file"] = str(_ensure_folder(clock) / "seconds")
        open_files.raise_open_file_limit(len(start["agents"]), 1)
        folder = Path(name)
        write_files(folder, files)
        for key in ("ca", "cert", "key"):
            if start["broker"][key] is not None:
                start["broker"][key] = str(folder / start["broker"][key])
        start["import_path"] = [name]
        start["sent_folder"] = name
        environment = os.environ | ONE_THREAD_ENVIRONMENT | start.pop("environment", {})
        if durable:
            start["stores"] = {agent: str(_ensure_folder(stores / "of" / agent)) for agent in _agents(start)}
        with (folder / "said").open("w") as error_log, (folder / "said").open(errors="replace") as said:
            process = subprocess.Popen(
                [sys.executable, "-P", "-m", "vicinal.node", "--part", "-", "--stay", "--quiet"],
                stdin=subprocess.PIPE,
                stderr=error_log,
                cwd=folder,
                env=environment,
                start_new_session=True,  # Ctrl-C in the worker's terminal must reach only the worker
            )
            assert process.stdin is not None
            # The agent process exits as soon as its standard input is closed.
            with contextlib.suppress(BrokenPipeError), process.stdin:
                process.stdin.write(json.dumps(start).encode() + b"\n")
                process.stdin.flush()
                while process.poll() is None and should_continue():
                    time.sleep(POLL_SECONDS)
                    sys.stderr.write(said.read())  # the agents' prints belong in the worker's log
                # If only this worker is closing, the agents crash instead, and restart elsewhere.
                if run in _ended_runs or _is_working(get_worker()):
                    process.terminate()
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        process.wait(EXIT_TIMEOUT)
            code = process.wait()
            sys.stderr.write(said.read())
            if not should_continue():
                return None
            said.seek(0)
            return TaskExit(code, said.read()[-_STDERR_TAIL_CHARS:].strip() or f"it ended with code {code}")


def run_broker_server(
    run: str,
    grants: Sequence[Grant],
    host: str,
    port: int,
    member: ClusterServer | None,
    papers: tuple[bytes, ...] | None,
    restart: bool,
    workload: Workload = DEFAULT_WORKLOAD,
) -> TaskExit | None:
    """Run one server of the broker cluster until the run ends or the task is cancelled.

    Args:
        run: the run's id.
        grants: the broker's users.
        host, port: the address for client connections.
        member: the server's cluster configuration, or None if it is the only server.
        papers: the server's certificate, its key and the CA certificate, or None to disable TLS.
        restart: whether to restart the server if it is killed.
        workload: what the server's limits must allow for.
    """
    with long_running_task(run) as should_continue, tempfile.TemporaryDirectory(prefix="vicinal-") as name:
        open_files.raise_open_file_limit(len(grants), 1)
        identity = None
        if papers is not None:
            write_files(Path(name), {CA_FILE: papers[2]})
            identity = TlsCredentials(papers[0], papers[1], str(Path(name) / CA_FILE))
        broker = EmbeddedBroker(
            grants, port=port, host=host, identity=identity, member=member, workload=workload
        )
        return asyncio.run(_supervise_broker(broker, should_continue, restart))


async def _supervise_broker(
    broker: EmbeddedBroker, should_continue: Callable[[], bool], restart: bool
) -> TaskExit | None:
    try:
        async with broker:
            while should_continue():
                if not broker.running:
                    if not restart:
                        return TaskExit(1, await broker.wait_ended())
                    await broker.restart(keep_store=True)
                await asyncio.sleep(POLL_SECONDS)
    except BrokerError as error:
        return TaskExit(2, str(error))
    return None


def free_ports(host: str, count: int) -> list[int]:
    """Return ``count`` unused TCP ports on this machine.

    Raises:
        OSError: if ``host`` is not an address of this machine.
    """
    with contextlib.ExitStack() as stack:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        sockets = [stack.enter_context(socket.socket(family)) for _ in range(count)]
        for sock in sockets:
            sock.bind((host, 0))
        return [sock.getsockname()[1] for sock in sockets]


# Dask evaluates the hints to find the argument `dask_worker`, so its type is quoted.
async def stop_run_tasks(run: str, dask_worker: "Worker") -> None:  # noqa: UP037
    """Stop a run's tasks on this Dask worker, wait until they have ended, and delete the agents' saved state.
    Dask supplies the argument ``dask_worker``.
    """
    _ended_runs.add(run)
    while _running_tasks[run]:  # noqa: ASYNC110  # the tasks run in other threads, so poll
        await asyncio.sleep(POLL_SECONDS / 5)
    del _running_tasks[run]
    await asyncio.to_thread(shutil.rmtree, _state_directory(run, dask_worker), ignore_errors=True)


@contextlib.contextmanager
def long_running_task(run: str) -> Iterator[Callable[[], bool]]:
    """Move the current task out of the Dask worker's thread pool, so that it blocks no other tasks. Yield a
    function that returns whether the task should keep running.
    """
    from distributed import get_worker, secede

    worker = get_worker()
    task = worker.state.tasks[worker.get_current_task()]
    secede()  # type: ignore[no-untyped-call]
    _running_tasks[run] += 1
    try:
        yield lambda: run not in _ended_runs and task.state != "cancelled" and _is_working(worker)
    finally:
        _running_tasks[run] -= 1


def _is_working(worker: Worker) -> bool:
    """Return whether a worker goes on with its tasks. One that retires does, while it hands over its data."""
    return worker.status.name in ("running", "paused", "closing_gracefully")


def _is_first_execution(stores: Path) -> bool:
    """Return True on the first execution of the current Dask task, and False if Dask is running it again.

    Dask silently reruns a task if a worker restarts at the same address. The agents must then start as a new
    incarnation.
    """
    from distributed import get_worker

    try:
        _ensure_folder(stores / "begun" / str(get_worker().get_current_task()), new=True)
    except FileExistsError:
        return False
    return True


def _state_directory(run: str, worker: Worker) -> Path:
    """Return the directory in which a run's agents save their state. It lies beside the Dask workers' own
    directories, so that a replacement worker on the same machine finds it.
    """
    return Path(worker.local_directory).parent / f"vicinal-{run}"


def _describe_lost_stores(stores: Path) -> str:
    return (
        f"the stores of the lost process are not in {stores.parent}; give the workers a shared "
        "--local-directory, so that async agents can move between machines"
    )


def _ensure_folder(folder: Path, *, new: bool = False) -> Path:
    # Owner-only access to this top directory also protects all its subdirectories.
    folder.parent.parent.mkdir(mode=0o700, exist_ok=True)
    folder.mkdir(parents=True, exist_ok=not new)
    return folder


def _agents(start: Mapping[str, Any]) -> list[str]:
    return [entry["part"]["agent"] for entry in start["agents"]]


def write_files(folder: Path, files: Mapping[str, bytes]) -> None:
    """Write files, given by relative name, into a temporary folder."""
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        # The file's permissions need not be restricted, because only the owner can access the directory.
        (folder / name).write_bytes(content)


def _describe_unreachable_broker(broker_settings: Mapping[str, Any]) -> str:
    """Return an error message if no broker server is reachable from here, otherwise an empty string."""
    problems = []
    for host, port in [
        (broker_settings["host"], broker_settings["port"]),
        *broker_settings.get("others", ()),
    ]:
        try:
            socket.create_connection((host, port), CONNECT_TIMEOUT).close()
        except OSError as error:
            reason = error.strerror or error
            problems.append(f"it cannot reach the broker at {join_host_and_port(host, port)} ({reason})")
        else:
            return ""
    return f"{problems[0]}; see --listen and --broker"
