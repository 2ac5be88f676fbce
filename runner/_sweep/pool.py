"""Execute a sweep's runs in a process pool, and recover if a worker process is killed."""

from __future__ import annotations

import itertools
import multiprocessing
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from typing import TYPE_CHECKING, Any

from vicinal.broker._system.portability import limit_pool_size
from vicinal.runner import _pool_worker as workers
from vicinal.runner._sweep.cell import METRICS, STATUS_COLUMNS, run_cell
from vicinal.runner.errors import Interrupted

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator
    from concurrent.futures import Future
    from multiprocessing.synchronize import Event

    from vicinal.runner._sweep.cell import MetricsRow, SweepPlan
    from vicinal.runner._sweep.grid import SweepCell

# The number of extra runs queued per worker process, so that no worker has to wait for its next run.
QUEUED_PER_WORKER = 1

_stop: Any = None


def run_all_cells(
    plan: SweepPlan, cells: Iterable[SweepCell], jobs: int
) -> Iterator[tuple[SweepCell, MetricsRow]]:
    """Run every cell (a combination of parameter values and a seed), and yield (cell, result row) pairs in
    order of completion.

    A killed worker (out of memory, for example) breaks the pool. The pending cells are then retried one at a
    time, and a cell whose worker is killed again is recorded as an error.

    Args:
        plan: the settings shared by all cells.
        cells: the cells, in the order in which to start them.
        jobs: the number of processes. With 1, cells run in the current process.
    """
    if jobs == 1:
        for cell in cells:
            yield cell, run_cell(plan, cell)
        return
    left = iter(cells)
    suspects: list[SweepCell] = []
    while True:
        ended = yield from _run_in_one_pool(plan, left, jobs, suspects)
        for cell in suspects:
            alone: list[SweepCell] = []
            yield from _run_in_one_pool(plan, iter([cell]), 1, alone)
            if alone:
                yield cell, _killed_worker_row()
        suspects.clear()
        if ended:
            return


def _run_in_one_pool(
    plan: SweepPlan, left: Iterator[SweepCell], jobs: int, lost: list[SweepCell]
) -> Generator[tuple[SweepCell, MetricsRow], None, bool]:
    """Execute the sweep's remaining runs in one process pool, and yield their results. Return True if all
    runs finished, or False if a killed worker broke the pool.

    If the pool breaks, its pending cells are appended to ``lost``.
    """
    context = multiprocessing.get_context("spawn")
    stop = context.Event()
    executor = ProcessPoolExecutor(limit_pool_size(jobs), context, _initialise_worker, (stop,))
    waiting: dict[Future[MetricsRow], SweepCell] = {}
    try:
        while True:
            for cell in itertools.islice(left, jobs * (1 + QUEUED_PER_WORKER) - len(waiting)):
                try:
                    waiting[executor.submit(_run_cell_in_worker, plan, cell)] = cell
                except BrokenProcessPool:
                    lost.append(cell)
                    raise
            if not waiting:
                return True
            for future in wait(waiting, return_when=FIRST_COMPLETED).done:
                cell = waiting[future]
                row = future.result()
                del waiting[future]
                yield cell, row
    except BrokenProcessPool:
        # Keep the results of runs that finished just before the process pool broke.
        for future, cell in waiting.items():
            if future.done() and future.exception() is None:
                yield cell, future.result()
            else:
                lost.append(cell)
        return False
    finally:
        # Stop the runs in progress promptly, also after Ctrl-C or an error in the caller of this generator.
        stop.set()
        executor.shutdown(cancel_futures=True)


def _initialise_worker(stop: Event) -> None:
    global _stop
    _stop = stop
    workers.initialise_pool_worker()


def _run_cell_in_worker(plan: SweepPlan, cell: SweepCell) -> MetricsRow:
    try:
        return run_cell(plan, cell, _stop.is_set)
    except Interrupted:
        return _killed_worker_row()  # the process pool is shutting down, so this result is never used


def _killed_worker_row() -> MetricsRow:
    error = "the worker process was killed twice during this run"
    return {**dict.fromkeys(METRICS), **dict.fromkeys(STATUS_COLUMNS), "error": error}
