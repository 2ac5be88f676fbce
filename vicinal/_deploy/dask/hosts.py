"""Start agent processes on Dask workers, monitor them, and restart those that are lost."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._deploy.dask import worker_tasks
from vicinal._deploy.dask.array_uploads import ArrayUploads
from vicinal._deploy.dask.scheduler import worker_host_name
from vicinal._deploy.dask.worker_tasks import TaskExit
from vicinal._results.record.journal.events import RunEventLog
from vicinal.errors import RunFailed
from vicinal.interface.errors import format_name_list
from vicinal.runner._launch.hosts.restart_agents import MAX_RESTARTS

if TYPE_CHECKING:
    from pathlib import Path

    from distributed import Future

    from vicinal._deploy.dask.scheduler import DaskScheduler
    from vicinal.node._arrays.array_file import ArrayFile

POLL_SECONDS = 0.5
_UPLOAD_POLL_SECONDS = 0.02  # short, because every run waits for its upload


@dataclass(slots=True)
class _HostPlacement:
    """The placement of one agent process: its Dask worker, its number of restarts, and the future of its
    task.
    """

    worker: str
    incarnation: int
    future: Any


class WorkerHosts:
    """The supervisor of a run's hosts (agent processes) on Dask workers.

    Args:
        scheduler: the workers' scheduler.
        run: the run's id.
        shares: the agents of each host.
        message_for: a function that returns the start message for (host, incarnation, machine).
        files: the files that each host needs.
        durable: whether agents have stores.
        restart: whether to restart a host that is killed or loses its worker.
        warn: called with each warning.
        arrays: the kept arrays of each host, if there are any.
    """

    def __init__(
        self,
        scheduler: DaskScheduler,
        run: str,
        shares: Sequence[Sequence[str]],
        message_for: Callable[[int, int, str], dict[str, object]],
        files: Mapping[str, bytes],
        *,
        durable: bool,
        restart: bool,
        warn: Callable[[str], None],
        arrays: Sequence[Mapping[str, ArrayFile]] = (),
    ) -> None:
        self._scheduler = scheduler
        self._run = run
        self._shares = shares
        self._message_for = message_for
        self._files = dict(files)
        self._arrays = arrays
        self._uploads = ArrayUploads(scheduler)
        self._durable = durable
        self._restart = restart
        self._warn = warn
        self._placements: list[_HostPlacement] = []
        self._sent_inputs: dict[tuple[int, int], tuple[Future[object], Future[object]]] = {}

    async def upload_inputs(self, workers: Sequence[str], show: Callable[[str], None]) -> None:
        """Send each host's inputs to its initial worker, and wait as long as the scheduler answers.

        No agent runs meanwhile, so a slow link does not count towards any time limit of the run.

        Args:
            show: called now and then with a line of progress.
        Raises:
            RunFailed: if the scheduler is unreachable.
        """
        began = checked_at = time.monotonic()
        live_workers = set(workers)
        if not any(self._arrays):  # large inputs go in turn, because Dask reports no progress within a batch
            for host, worker in enumerate(workers):
                self._send_inputs(host, worker, 0)
        for host, worker in enumerate(workers):
            futures = self._send_inputs(host, worker, 0)
            # `supervise` deals with a lost worker.
            while worker in live_workers and not all(future.done() for future in futures):  # type: ignore[no-untyped-call]
                await asyncio.sleep(_UPLOAD_POLL_SECONDS)
                if time.monotonic() - checked_at >= POLL_SECONDS:
                    live_workers = set(await self._scheduler.threads_by_worker())
                    checked_at = time.monotonic()
                    seconds = checked_at - began
                    show(f"uploading the inputs: process {host + 1} of {len(workers)}, {seconds:.0f} s")

    async def supervise(self, workers: Sequence[str], run_dir: Path) -> None:
        """Start every agent process on its Dask worker, and keep it running until this coroutine is
        cancelled.

        Args:
            workers: the initial worker of each host.
            run_dir: the run directory, in which outages are logged.
        Raises:
            RunFailed: if a host ends and may not be restarted, or the scheduler is unreachable.
        """
        event_log = RunEventLog(run_dir, self._warn)
        self._placements = [self._submit_host(host, worker, 0) for host, worker in enumerate(workers)]
        while True:
            await asyncio.sleep(POLL_SECONDS)
            live_workers = await self._scheduler.threads_by_worker()
            for host, placement in enumerate(self._placements):
                if placement.worker not in live_workers:
                    task_exit = TaskExit(-9, f"worker {placement.worker} was lost")
                elif placement.future.done():
                    task_exit = await placement.future or TaskExit(
                        -9, f"worker {placement.worker} has closed"
                    )
                else:
                    continue
                if live_workers:  # restart the process only if a worker is available; otherwise wait for one
                    running = await self._scheduler.threads_by_worker(only_running=True)
                    self._restart_host(host, placement, task_exit, list(running), event_log)

    async def stop_all(self) -> None:
        """Stop all of the run's agent processes on the Dask workers."""
        await self._scheduler.cancel_tasks(
            self._run, [placement.future for placement in self._placements], worker_tasks.stop_run_tasks
        )

    def _restart_host(
        self,
        host: int,
        placement: _HostPlacement,
        task_exit: TaskExit,
        live_workers: list[str],
        event_log: RunEventLog,
    ) -> None:
        share = self._shares[host]
        names = format_name_list(share, 4)
        if task_exit.code >= 0:
            raise RunFailed(f"agent {names} on worker {placement.worker}: {task_exit.said}")
        if not self._restart:
            hint = "set recovery.restart = true to restart it automatically"
            raise RunFailed(f"agent {names}: {task_exit.said}; {hint}")
        if placement.incarnation >= MAX_RESTARTS:
            raise RunFailed(
                f"agent {names}: {task_exit.said}; giving up after {placement.incarnation} restarts"
            )
        if not live_workers:  # the next poll tries again
            return
        event_log.log_event("down", f"{names} ended", share)
        worker = self._choose_restart_worker(placement, live_workers)
        self._warn(Notice("faults", f"agent {names}: {task_exit.said}; started again on {worker}"))
        self._placements[host] = self._submit_host(host, worker, placement.incarnation + 1)
        event_log.log_event("back", f"{names} started again", share)

    def _choose_restart_worker(self, placement: _HostPlacement, live_workers: list[str]) -> str:
        """Choose the Dask worker on which to restart an agent process. Prefer the process's previous machine,
        which has the agents' saved state, and then the worker with the fewest agent processes.
        """
        hosts_per_worker = Counter(other.worker for other in self._placements)
        previous_machine = worker_host_name(placement.worker)
        return min(
            live_workers,
            key=lambda worker: (
                worker_host_name(worker) != previous_machine,
                hosts_per_worker[worker],
                worker,
            ),
        )

    def _send_inputs(self, host: int, worker: str, incarnation: int) -> tuple[Future[object], Future[object]]:
        """Return the futures of a host's start message and of its files. Each incarnation's are sent once."""
        if (host, incarnation) not in self._sent_inputs:
            message = worker_tasks.compress_start_message(
                self._message_for(host, incarnation, worker_host_name(worker))
            )
            arrays = self._uploads.send(worker, self._arrays[host]) if self._arrays else {}
            submit = self._scheduler.submit_to_worker
            self._sent_inputs[host, incarnation] = (
                submit(worker, f"{self._run}-start-{host}-{incarnation}", bytes, message),
                submit(worker, f"{self._run}-files-{host}-{incarnation}", dict, self._files | arrays),
            )
        return self._sent_inputs[host, incarnation]

    def _submit_host(self, host: int, worker: str, incarnation: int) -> _HostPlacement:
        name = f"{self._run}-host-{host}-{incarnation}"
        arguments = self._run, *self._send_inputs(host, worker, incarnation), self._durable
        return _HostPlacement(
            worker,
            incarnation,
            self._scheduler.submit_to_worker(worker, name, worker_tasks.run_agent_process, *arguments),
        )
