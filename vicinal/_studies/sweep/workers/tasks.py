"""The Dask task that executes one run of a sweep on a worker's machine.

The run takes place in a subprocess. The user's modules therefore stay out of the worker, which outlives the
sweep; a crash does not end the worker; and a run can be stopped. Later tasks of the sweep reuse the process.
"""

import asyncio
import contextlib
import multiprocessing
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._deploy.dask.worker_tasks import POLL_SECONDS, long_running_task, stop_run_tasks, write_files

if TYPE_CHECKING:
    from distributed import Worker

    from vicinal._studies.sweep.running.cell import MetricsRow
    from vicinal._studies.sweep.workers.request import RunRequest

# A process without work ends after this many seconds, because a command that was killed cannot stop it.
IDLE_SECONDS = 30.0
# Seconds for the threads and exit handlers of the user's code.
_EXIT_SECONDS = 10.0
_PROCESS_MODULE = "vicinal._studies.sweep.workers.run_process"


@dataclass(frozen=True, slots=True)
class ProcessKilled:
    """The outcome of a run whose process ended before it had a row."""


@dataclass(frozen=True, slots=True)
class UnusableWorker:
    """The outcome of a run that this worker cannot start. ``reason`` continues "worker ADDRESS"."""

    reason: str


class _Unwanted(Exception):
    """The task was cancelled, or its worker is closing."""


class _RunProcess:
    """A subprocess that executes runs, and its temporary folder.

    Attributes:
        build: the process's build id, once it has sent it.
    """

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.build: str | None = None
        self._has_code = False
        self._files: dict[str, bytes] = {}
        self._folder = Path(tempfile.mkdtemp(prefix="vicinal-"))
        self._user_folder = self._folder / "files"
        self._user_folder.mkdir()
        self._connection, other_end = multiprocessing.Pipe()
        watched, self._lifeline = os.pipe()
        descriptors = (other_end.fileno(), watched)
        try:
            # What the user's code prints goes to the worker's own output.
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", _PROCESS_MODULE, *map(str, descriptors), str(self._folder)],
                stdin=subprocess.DEVNULL,
                cwd=self._user_folder,
                # With its own TMPDIR, a killed run leaves no files.
                env={**os.environ, **environment, "TMPDIR": str(self._folder)},
                pass_fds=descriptors,
                start_new_session=True,  # Ctrl-C in the worker's terminal must reach only the worker
            )
        except OSError:
            self._release()
            raise
        finally:
            other_end.close()
            os.close(watched)

    def send(self, request: RunRequest, files: Mapping[str, bytes], code: bytes) -> None:
        """Give the process the files and the code that it lacks, and start a run."""
        write_files(self._user_folder, {name: x for name, x in files.items() if self._files.get(name) != x})
        self._files |= files
        if not self._has_code:
            self._connection.send_bytes(code)
            self._has_code = True
        self._connection.send(request)

    def receive(self, should_continue: Callable[[], bool]) -> Any:
        """Wait for the process's next message.

        Raises:
            EOFError: if the process ends first.
            _Unwanted: as soon as ``should_continue()`` is false.
        """
        while not self._connection.poll(POLL_SECONDS):
            if not should_continue():
                raise _Unwanted
            if self._process.poll() is not None and not self._connection.poll():
                raise EOFError  # a process that the user's code forked keeps the connection open
        return self._connection.recv()

    def close(self, *, is_idle: bool = False) -> None:
        """End the process and delete its folder. One without work first completes the user's files."""
        if is_idle:
            self._connection.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(_EXIT_SECONDS)
        self._process.kill()
        self._process.wait()
        self._release()

    def _release(self) -> None:
        self._connection.close()
        os.close(self._lifeline)
        shutil.rmtree(self._folder, ignore_errors=True)


class _IdleProcesses:
    """The processes of this Dask worker that wait for a further run of their sweep."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: dict[_RunProcess, tuple[str, threading.Timer]] = {}

    def add(self, sweep: str, process: _RunProcess) -> None:
        """Keep a process for ``IDLE_SECONDS``."""
        timer = threading.Timer(IDLE_SECONDS, self._expire, (process,))
        timer.daemon = True
        with self._lock:
            self._waiting[process] = (sweep, timer)
            timer.start()

    def take(self, sweep: str) -> _RunProcess | None:
        """Remove and return a process of this sweep, or return None if it has none."""
        with self._lock:
            process = next((process for process, (owner, _) in self._waiting.items() if owner == sweep), None)
            if process is not None:
                self._waiting.pop(process)[1].cancel()
        return process

    def _expire(self, process: _RunProcess) -> None:
        with self._lock:
            is_idle = self._waiting.pop(process, None) is not None
        if is_idle:
            process.close(is_idle=True)


_idle_processes = _IdleProcesses()


def execute_request(
    sweep: str,
    build: str,
    request: RunRequest,
    files: Mapping[str, bytes],
    arrays: Mapping[str, bytes],
    code: bytes,
    environment: Mapping[str, str],
) -> MetricsRow | ProcessKilled | UnusableWorker | None:
    """Execute one run, and return its row. Return None if the task was cancelled or the worker is closing.

    Args:
        sweep: an id that the tasks of one command share.
        build: the command's build id. The worker's files may have changed since its build was checked.
        request: the run.
        files: the user's modules and data files, by relative name.
        arrays: the files of the kept arrays, likewise.
        code: the sweep's pickled ``WorkerCode``.
        environment: further variables for the run's process.
    """
    with long_running_task(sweep) as should_continue:
        process = _idle_processes.take(sweep) or _RunProcess(environment)
        is_reusable = False
        try:
            process.build = process.build or process.receive(should_continue)
            if process.build != build:
                return UnusableWorker(
                    f"has build {process.build} of vicinal; expected build {build}, the local one: install "
                    "the same source on the workers and restart them"
                )
            process.send(request, {**files, **arrays}, code)
            answer: MetricsRow | str = process.receive(should_continue)
            is_reusable = True
        except _Unwanted:
            return None
        except EOFError, ConnectionError:
            if process.build is None:
                return UnusableWorker("cannot start a process of vicinal; the worker's output says why")
            return ProcessKilled()
        finally:
            if is_reusable:
                _idle_processes.add(sweep, process)
            else:
                process.close()
    return UnusableWorker(f"cannot run the sweep: {answer}") if isinstance(answer, str) else answer


# Dask evaluates the hints to find the argument `dask_worker`, so its type is quoted.
async def stop_sweep_tasks(sweep: str, dask_worker: "Worker") -> None:  # noqa: UP037
    """Stop a sweep's tasks and processes on this Dask worker. Dask supplies the argument ``dask_worker``."""
    await stop_run_tasks(sweep, dask_worker)
    while (process := _idle_processes.take(sweep)) is not None:
        await asyncio.to_thread(process.close, is_idle=True)
