"""Execute a sweep's runs in a process pool, and recover if a worker process is killed."""

from __future__ import annotations

import itertools
import multiprocessing
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from typing import TYPE_CHECKING, Any

from vicinal.broker._platform import limit_pool_size
from vicinal.runner import workers
from vicinal.runner.commands.sweep.cell import COLUMNS, METRICS, work
from vicinal.runner.errors import Interrupted

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator
    from concurrent.futures import Future
    from multiprocessing.synchronize import Event

    from vicinal.runner.commands.sweep.cell import Row, SweepPlan
    from vicinal.runner.commands.sweep.grid import Cell

# The number of extra runs queued per worker process, so that no worker has to wait for its next run.
AHEAD = 1

_stop: Any = None


def play_all(plan: SweepPlan, cells: Iterable[Cell], jobs: int) -> Iterator[tuple[Cell, Row]]:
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
            yield cell, work(plan, cell)
        return
    left = iter(cells)
    suspects: list[Cell] = []
    while True:
        ended = yield from _pool(plan, left, jobs, suspects)
        for cell in suspects:
            alone: list[Cell] = []
            yield from _pool(plan, iter([cell]), 1, alone)
            if alone:
                yield cell, _killed()
        suspects.clear()
        if ended:
            return


def _pool(
    plan: SweepPlan, left: Iterator[Cell], jobs: int, lost: list[Cell]
) -> Generator[tuple[Cell, Row], None, bool]:
    """Execute the sweep's remaining runs in one process pool, and yield their results. Return True if all
    runs finished, or False if a killed worker broke the pool.

    If the pool breaks, its pending cells are appended to ``lost``.
    """
    context = multiprocessing.get_context("spawn")
    stop = context.Event()
    executor = ProcessPoolExecutor(limit_pool_size(jobs), context, _begin, (stop,))
    waiting: dict[Future[Row], Cell] = {}
    try:
        while True:
            for cell in itertools.islice(left, jobs * (1 + AHEAD) - len(waiting)):
                try:
                    waiting[executor.submit(_work, plan, cell)] = cell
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


def _begin(stop: Event) -> None:
    global _stop
    _stop = stop
    workers.begin()


def _work(plan: SweepPlan, cell: Cell) -> Row:
    try:
        return work(plan, cell, _stop.is_set)
    except Interrupted:
        return _killed()  # the process pool is shutting down, so this result is never used


def _killed() -> Row:
    error = "the worker process was killed twice during this run"
    return {**dict.fromkeys(METRICS), **dict.fromkeys(COLUMNS), "error": error}
