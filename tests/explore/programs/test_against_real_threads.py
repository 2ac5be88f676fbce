"""Seeded programs give the same results with real threads and with simulated ones.

Their results do not depend on the order in which threads run, and no real wait must end within a time.
"""

import concurrent.futures
import queue
import random
import threading
import time

import pytest

from tests.explore.programs.running import call

SHORT = 0.001  # a timeout that must expire
LONG = 60  # one that must not


def list_operations():
    """Return calls that never wait for long, on new objects of each kind."""
    lock, rlock, event, local = threading.Lock(), threading.RLock(), threading.Event(), threading.local()
    semaphore, condition = threading.BoundedSemaphore(2), threading.Condition()
    fifo, simple = queue.Queue(2), queue.SimpleQueue()
    operations = [lock.locked, event.set, event.clear, lambda: event.wait(SHORT), condition.notify]
    operations += [
        lambda: condition.wait(SHORT),
        lambda: lock.acquire(False, 1),
        lambda: lock.acquire(timeout=-2),
    ]
    operations += [lambda: local.value, lambda: setattr(local, "value", threading.current_thread().name)]
    for one in (lock, rlock, semaphore, condition):
        operations += [
            one.release,
            lambda one=one: one.acquire(False),
            lambda one=one: one.acquire(timeout=SHORT),
        ]
    for one in (fifo, simple):
        operations += [one.qsize, one.get_nowait, lambda one=one: one.get(timeout=SHORT)]
        operations += [lambda one=one: one.put(one.qsize(), timeout=SHORT)]
    return [*operations, fifo.task_done]


def take_turns(seed):
    """Let three threads make random calls, one at a time, and return each result or exception."""
    rng = random.Random(seed)
    operations = list_operations()
    inboxes, results = [queue.Queue() for _ in range(3)], queue.SimpleQueue()

    def work(inbox):
        for operation in iter(inbox.get, None):
            try:
                results.put(operation())
            except Exception as error:
                results.put(type(error).__name__)

    threads = [threading.Thread(target=work, args=[one], name=f"t{k}") for k, one in enumerate(inboxes)]
    for thread in threads:
        thread.start()
    seen = []
    for _ in range(200):
        rng.choice(inboxes).put(rng.choice(operations))
        seen.append(results.get(timeout=LONG))
    for inbox, thread in zip(inboxes, threads, strict=True):
        thread.join(SHORT)
        seen.append(thread.is_alive())
        inbox.put(None)
        thread.join()
        seen.append(thread.is_alive())
    return seen


def contend(seed):
    """Let threads compete for locks, and sleep where a missing exclusion would lose an update."""
    rng = random.Random(seed)
    guard = rng.choice([threading.Lock, threading.RLock, threading.Semaphore, threading.Condition])()
    workers = rng.randint(2, 4)
    jobs, barrier, fired = queue.Queue(rng.randint(1, 3)), threading.Barrier(workers), threading.Event()
    total, timers_run = [0], []

    def work():
        place = barrier.wait(LONG)
        for number, pause in iter(jobs.get, None):
            with guard:
                before = total[0]
                time.sleep(pause)
                total[0] = before + number
            jobs.task_done()
        return place

    cancelled = threading.Timer(LONG, timers_run.append, ["cancelled"])
    due = threading.Timer(SHORT, lambda: (timers_run.append("due"), fired.set()))
    cancelled.start()
    due.start()
    with concurrent.futures.ThreadPoolExecutor(workers) as pool:
        futures = [pool.submit(work) for _ in range(workers)]
        for _ in range(20):
            jobs.put((rng.randrange(1000), rng.choice([0, SHORT])))
        jobs.join()
        for _ in futures:
            jobs.put(None)
    cancelled.cancel()
    cancelled.join()
    return fired.wait(LONG), timers_run, total, sorted(future.result() for future in futures)


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(12))
def test_single_calls_give_the_real_results(seed):
    real = take_turns(seed)
    assert {True, False, "RuntimeError", "Empty"} <= set(real)
    assert call(lambda: take_turns(seed), audit=False) == real


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(12))
def test_competing_threads_give_the_real_results(seed):
    assert call(lambda: contend(seed)) == contend(seed)


def test_each_timeout_takes_exactly_its_time():
    def measure():
        held = threading.Lock()
        held.acquire()
        timer = threading.Timer(4, int)
        waits = [
            lambda: time.sleep(1),
            lambda: held.acquire(timeout=2),
            lambda: threading.Semaphore(0).acquire(timeout=3),
            lambda: (timer.start(), timer.join()),
            lambda: concurrent.futures.wait([concurrent.futures.Future()], timeout=5),
            lambda: threading.Event().wait(6),
        ]
        times = []
        for wait in waits:
            before = time.monotonic()
            wait()
            times.append(time.monotonic() - before)
        return times

    assert call(measure, duration=30) == pytest.approx([1, 2, 3, 4, 5, 6], abs=1e-9)
