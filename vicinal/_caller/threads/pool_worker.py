"""The process pool of sweeps, simulations and reproductions."""

import contextlib
import itertools
import multiprocessing
import os
import pickle
import signal
import threading
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent import futures
from concurrent.futures.process import BrokenProcessPool
from multiprocessing.connection import wait
from multiprocessing.util import Finalize
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._base.spelling import spell_option
from vicinal._base.system.import_time import IMPORTED_AT_NS
from vicinal._base.system.portability import limit_pool_size
from vicinal._base.system.scratch import open_workers_folder, set_scratch_parent
from vicinal._base.system.terminal import is_progress_announced, print_above_progress
from vicinal._caller.request.notices import log_notice
from vicinal._caller.threads.hidden_interrupts import defer_interrupts
from vicinal._caller.threads.pool_steps import REQUEST_POLL_SECONDS, StepRequests, WorkerContext
from vicinal.errors import Interrupted, RunFailed
from vicinal.node._process import ending, unclosed_archives, unclosed_files
from vicinal.node._process.logs.delivery import AgentLog
from vicinal.node._process.logs.forwarding import forward_log
from vicinal.node._user_code.importable import list_own_import_roots
from vicinal.node._user_code.imports import extend_import_path
from vicinal.node._user_code.scripts.main_guard import find_guarded_script, hide_script, import_script

if TYPE_CHECKING:
    from ctypes import c_byte
    from multiprocessing.queues import Queue


# The number of extra items queued per worker, so that no worker waits for its next item.
QUEUED_PER_WORKER = 1
# Seconds between two looks at the workers' progress.
POLL_INTERVAL = 0.25
# Seconds to wait for the thread of a closed queue.
_FEEDER_SECONDS = 0.5
# A priority above all that multiprocessing gives to its own finalizers.
_BEFORE_OTHER_FINALIZERS = 100


def _ignore_progress(*progress: object) -> None:
    """Discard a progress report."""


_work: Callable[[Any], Any]
_stop: c_byte | None = None
_report: Callable[..., None] = _ignore_progress


def map_in_processes[Item, Outcome](
    work: Callable[[Item], Outcome],
    items: Iterable[Item],
    jobs: int,
    *,
    if_killed: Callable[[], Outcome] | None = None,
    on_progress: Callable[..., None] = _ignore_progress,
) -> Generator[tuple[Item, Outcome]]:
    """Yield each item with its outcome, in order of completion. With one job, work in this process.

    Each worker receives ``work`` once, so it may be large, and may keep state between items.

    If a worker is killed, for example for lack of memory, the pending items are retried one at a time. An
    item whose worker is killed again gets the outcome ``if_killed()``. ``on_progress`` receives the arguments
    that ``work`` passes to ``report_progress``.

    Raises:
        RunFailed: if an item's worker is killed twice, and there is no ``if_killed``.
    """
    global _report
    if count_usable_jobs(jobs) == 1:
        _report = on_progress
        yield from ((item, work(item)) for item in items)
        return
    remaining = iter(items)
    with open_workers_folder() as folder:
        log = AgentLog.open(folder, _fail)
        while lost := (yield from _map_in_one_pool(work, remaining, jobs, on_progress, folder, log)):
            for item in lost:
                if (yield from _map_in_one_pool(work, iter([item]), 1, on_progress, folder, log)):
                    if if_killed is None:
                        raise RunFailed(
                            f"a worker process was killed twice while it ran {getattr(item, 'name', item)}; "
                            f"free some memory, or run it with {spell_option('jobs', 1)} to see the cause"
                        )
                    yield item, if_killed()


def _fail(notice: str) -> None:
    raise RunFailed(notice)


def count_usable_jobs(jobs: int) -> int:
    """Return ``jobs``, or 1 with a notice if no pool can start here."""
    if jobs > 1 and (obstacle := find_pool_obstacle()):
        log_notice(Notice("slow", f"running with one job, because {obstacle}"))
        return 1
    return jobs


def find_pool_obstacle() -> str | None:
    """Return why this process cannot start a pool, or None if it can."""
    # A worker of joblib would pass on a start method that only its own pool knows. In that worker,
    # `get_all_start_methods` lists it too.
    known_methods = (None, "spawn", "fork", "forkserver")
    has_foreign_method = multiprocessing.get_start_method(allow_none=True) not in known_methods
    if multiprocessing.current_process().daemon or has_foreign_method:
        return "this process is itself a worker of a pool"
    try:
        WorkerContext().Lock()
    except (OSError, ImportError) as error:
        return f"more need semaphores, on Linux in /dev/shm: {error}"
    return None


def _map_in_one_pool[Item, Outcome](
    work: Callable[[Item], Outcome],
    remaining: Iterator[Item],
    jobs: int,
    on_progress: Callable[..., None],
    folder: str | None,
    log: AgentLog | None,
) -> Generator[tuple[Item, Outcome], None, list[Item]]:
    """Yield outcomes until the items end or a worker is killed. Return the items that were lost."""
    context = WorkerContext()
    stop = context.RawValue("b", False)  # a worker that is killed could leave an Event locked
    reports = context.Queue()
    steps = StepRequests(context)
    # As an argument of a new process, large work would block this process forever if that one died early.
    deliveries = context.Queue()
    deliveries.cancel_join_thread()
    pickled_work = pickle.dumps(work)
    unstarted = limit_pool_size(jobs)
    roots = list_own_import_roots()
    arguments = (stop, reports, deliveries, steps, folder, roots, is_progress_announced(), log is not None)
    script = find_guarded_script()
    executor = futures.ProcessPoolExecutor(unstarted, context, _start_worker, (script, *arguments))
    waiting: dict[futures.Future[Outcome], Item] = {}
    lost: list[Item] = []
    try:
        while True:
            for item in itertools.islice(remaining, jobs * (1 + QUEUED_PER_WORKER) - len(waiting)):
                lost.append(item)  # `submit` raises if the pool has just broken
                if unstarted:  # each of the first items starts a worker
                    deliveries.put(pickled_work)
                    unstarted -= 1
                with hide_script(), defer_interrupts():
                    waiting[executor.submit(_work_on, item)] = item
                lost.pop()
            if not waiting:
                return lost
            with defer_interrupts():  # one could leave a future locked, and the pool would never shut down
                done = futures.wait(waiting, POLL_INTERVAL, futures.FIRST_COMPLETED).done
            if log is not None:
                log.deliver_all()
            while not reports.empty():
                on_progress(*reports.get())
            for future in done:
                outcome = future.result()
                yield waiting.pop(future), outcome
    except BrokenProcessPool:
        for future, item in waiting.items():
            if future.done() and future.exception() is None:
                yield item, future.result()
            else:
                lost.append(item)
        return lost
    except BaseException as error:
        # Stop the work in progress promptly, after Ctrl-C or an error in the caller.
        stop.value = True
        steps.wait_for_workers(context, waiting, error)
        raise
    finally:
        stop.value = True
        executor.shutdown(cancel_futures=True)
        _close_deliveries(deliveries)
        if log is not None:
            log.deliver_all()


def _close_deliveries(deliveries: Queue[bytes]) -> None:
    """Close the queue, and let its thread end.

    Otherwise that thread frees the queue's semaphores, and if the interpreter exits at that moment, Python
    reports them as leaked. ``join_thread`` would wait forever for large work that no worker has read.
    """
    deliveries.close()
    if (feeder := getattr(deliveries, "_thread", None)) is not None:
        feeder.join(_FEEDER_SECONDS)


def is_stopping() -> bool:
    """Return whether the pool is shutting down, so that long work should end."""
    return _stop is not None and bool(_stop.value)


def report_progress(*progress: object) -> None:
    """Call the ``on_progress`` of ``map_in_processes`` with these arguments, in the parent process."""
    _report(*progress)


def _start_worker(
    script: dict[str, str],
    stop: c_byte,
    reports: Queue[tuple[object, ...]],
    deliveries: Queue[bytes],
    steps: StepRequests,
    folder: str | None,
    import_roots: list[str],
    has_progress: bool,
    forwards_log: bool,
) -> None:
    global _stop, _report, _work
    with forward_log(folder).repeat_import() if folder and forwards_log else contextlib.nullcontext():
        import_script(script)
    reports.cancel_join_thread()  # unread reports must not keep the worker alive
    _stop, _report = stop, lambda *progress: reports.put(progress)
    initialise_pool_worker(steps)
    set_scratch_parent(folder)
    ending.prepare_process()
    if has_progress:
        print_above_progress()
    unclosed_archives.close_archives_at_exit()
    # Some versions of Python wait for a worker's children before they tell a pool such as joblib's to end.
    Finalize(None, ending.join_threads, exitpriority=_BEFORE_OTHER_FINALIZERS)
    for root in import_roots:  # together, they would reorder the path
        extend_import_path([root])
    _work = pickle.loads(deliveries.get())
    unclosed_files.note_imported_archives(IMPORTED_AT_NS)


def _work_on(item: object) -> Any:
    if is_stopping():
        raise Interrupted("stopped")
    return _work(item)


def initialise_pool_worker(steps: StepRequests | None = None) -> None:
    """Set up a pool worker to ignore Ctrl-C, which the parent process handles, and to exit with its
    parent.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=_exit_with_parent, args=(steps,), daemon=True).start()


def _exit_with_parent(steps: StepRequests | None) -> None:
    """Answer the parent's requests until it ends, then exit. A killed parent cannot stop its workers."""
    parent = multiprocessing.parent_process()
    assert parent is not None
    while not wait([parent.sentinel], REQUEST_POLL_SECONDS):
        if steps is not None:
            steps.answer()
    os._exit(1)
