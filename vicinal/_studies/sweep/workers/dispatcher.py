"""Keep every thread of the Dask workers busy with a run of the sweep, while workers come and go."""

import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from concurrent import futures
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.input_snapshot import InputChanged
from vicinal._base.spelling import spell_option
from vicinal._studies.sweep.pool import error_row, killed_worker_row
from vicinal._studies.sweep.problems.draw import DrawLoader
from vicinal._studies.sweep.running.cell import load_cell, run_cell
from vicinal._studies.sweep.workers.request import RunRequest
from vicinal._studies.sweep.workers.tasks import ProcessKilled, UnusableWorker
from vicinal.errors import RunFailed, UserError

if TYPE_CHECKING:
    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow, SweepPlan
    from vicinal._studies.sweep.workers.connection import WorkerConnection

# Seconds between two looks at the scheduler's list of workers.
REFRESH_SECONDS = 1.0
# Seconds to wait for a silent scheduler, or for a new worker after the last one was lost. A scheduler that is
# only busy answers much sooner, and Dask restarts a killed worker much sooner.
OUTAGE_TIMEOUT = 60.0
# A run's task is tried this often if Dask raises an error for it, which a lost worker may also cause.
_MAX_TASK_ERRORS = 3
# A run is given up after it has lost this many workers. The number is arbitrary.
MAX_LOST_WORKERS = 5
_LOST_WORKERS_ERROR = (
    f"this run lost its worker {MAX_LOST_WORKERS} times; use workers whose lifetime and memory suffice for a "
    "whole run, and repeat the sweep with "
)
_RESUME_ADVICE = "the finished runs are saved, so repeat the sweep with its folder as `out`, and `resume`"


class CellDispatcher:
    """The runs of a sweep that wait for a worker, and those in progress."""

    def __init__(
        self,
        connection: WorkerConnection,
        plan: SweepPlan,
        cells: Iterable[SweepCell],
        warn: Callable[[str], None],
    ) -> None:
        self._connection = connection
        self._plan = plan
        self._warn = warn
        self._loader = DrawLoader()
        self._waiting = deque(cells)
        self._running: dict[futures.Future[object], tuple[SweepCell, str]] = {}  # with the worker's address
        self._threads: dict[str, int] = {}
        self._resting: set[str] = set()  # workers that get no run until the next look at the list
        self._killed_once: set[SweepCell] = set()
        self._task_errors: Counter[SweepCell] = Counter()
        self._lost_workers: Counter[SweepCell] = Counter()
        self._refreshed_at = -REFRESH_SECONDS
        self._last_worker_seen_at = time.monotonic()

    def run_all_cells(self) -> Iterator[tuple[SweepCell, MetricsRow]]:
        """Yield each cell with its row, in order of completion. The runs of a lost worker start again on
        another. A run is recorded as an error if it loses ``MAX_LOST_WORKERS`` or, as in a local sweep, if
        its own process is killed twice.

        Raises:
            UserError: if a worker has another build.
            RunFailed: if the scheduler or all workers are lost.
        """
        while self._waiting or self._running:
            if time.monotonic() - self._refreshed_at >= REFRESH_SECONDS:
                self._refresh_workers()
            yield from self._start_waiting_cells()
            if not self._running:
                time.sleep(REFRESH_SECONDS if self._waiting else 0.0)
                continue
            for future in futures.wait(self._running, REFRESH_SECONDS, futures.FIRST_COMPLETED).done:
                cell, worker = self._running.pop(future)
                if (row := self._read_outcome(future, cell, worker)) is None:
                    self._waiting.appendleft(cell)
                else:
                    yield cell, row

    def _refresh_workers(self) -> None:
        """Update the list of workers, and take back the runs of those that were lost."""
        try:
            threads = self._connection.list_workers()
        except RunFailed as error:
            if self._connection.is_closed or self._is_outage_too_long():
                raise RunFailed(f"{error}; {_RESUME_ADVICE}") from None
            self._refreshed_at = time.monotonic()
            return
        for worker in sorted(self._threads.keys() - threads.keys()):
            others = "the others" if threads else f"one that joins within {OUTAGE_TIMEOUT:g} s"
            self._warn(f"worker {worker} was lost; its runs go to {others}")
        for future, (cell, worker) in list(self._running.items()):
            if worker not in threads and future.cancel():
                del self._running[future]
                self._lost_workers[cell] += 1
                self._waiting.appendleft(cell)
        self._threads = threads
        self._resting.clear()
        self._refreshed_at = time.monotonic()
        if threads:
            self._last_worker_seen_at = self._refreshed_at
        elif self._is_outage_too_long():
            raise RunFailed(
                f"the Dask scheduler at {self._connection.url} has no workers left; {_RESUME_ADVICE}"
            )

    def _is_outage_too_long(self) -> bool:
        return time.monotonic() - self._last_worker_seen_at > OUTAGE_TIMEOUT

    def _start_waiting_cells(self) -> Iterator[tuple[SweepCell, MetricsRow]]:
        """Give a run to each free thread. Yield the rows of the cells that are invalid or given up."""
        for worker in self._list_free_threads():
            while self._waiting:
                cell = self._waiting.popleft()
                if self._lost_workers[cell] >= MAX_LOST_WORKERS:
                    yield cell, error_row(_LOST_WORKERS_ERROR + spell_option("again", True))
                    continue
                if (row := self._submit(cell, worker)) is None:
                    break
                yield cell, row

    def _submit(self, cell: SweepCell, worker: str) -> MetricsRow | None:
        """Start a run on a worker. If its scenario is invalid, return its row instead."""
        with self._loader.prepare_run(self._plan, cell) as (plan, entries):
            try:
                loaded = load_cell(plan, cell)
            except InputChanged:
                raise
            except Exception:
                # Loading fails again in `run_cell`, which words the error as in a local sweep.
                return run_cell(plan, cell) | entries
            own_code = cell.draw.own_code if cell.draw else None
            request = replace(RunRequest.from_scenario(plan, loaded), own_code=own_code, entries=entries)
            self._running[self._connection.submit(worker, request, loaded)] = (cell, worker)
        return None

    def _list_free_threads(self) -> list[str]:
        """Return a worker's address for each free thread, in an order that spreads few runs evenly."""
        busy = Counter(worker for _, worker in self._running.values())
        free = [
            (thread, worker)
            for worker, count in self._threads.items()
            if worker not in self._resting
            for thread in range(busy[worker], count)
        ]
        return [worker for _, worker in sorted(free)]

    def _read_outcome(
        self, future: futures.Future[object], cell: SweepCell, worker: str
    ) -> MetricsRow | None:
        """Return the row of a finished task, or None if its run must start again."""
        try:
            outcome = future.result()
        except Exception as error:  # Dask passes on whatever the task or a connection raised
            self._task_errors[cell] += 1
            if self._task_errors[cell] == _MAX_TASK_ERRORS:
                raise RunFailed(
                    f"worker {worker} could not execute a run ({type(error).__name__}: {error}); "
                    f"{_RESUME_ADVICE}"
                ) from error
            outcome = None
        match outcome:
            case dict():
                return outcome
            case UnusableWorker(reason):
                raise UserError(f"worker {worker} {reason}")
            case ProcessKilled() if cell in self._killed_once:
                return killed_worker_row()
            case ProcessKilled():
                self._killed_once.add(cell)
            case _:  # the worker is probably closing
                self._resting.add(worker)
                self._lost_workers[cell] += 1
        return None
