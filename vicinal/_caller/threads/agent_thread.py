"""The thread in which lockstep and virtual time run the agents, and the end of a step that never returns.

The main thread would be simpler to interrupt. But it runs an event loop, so a step could not call
``asyncio.run``, and settings of the caller's thread, such as ``torch.autocast``, would change the results.
"""

import asyncio
import gc
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import ContextVar

from vicinal._caller.threads.caller import bind_to_caller
from vicinal._caller.threads.deadline import (
    GRACE_SECONDS,
    HINT_SECONDS,
    POLL_SECONDS,
    STEP_DEADLINE,
    UNWIND_SECONDS,
    StepDeadline,
)
from vicinal._caller.threads.stacks import find_running_step, interrupt_step
from vicinal.errors import Interrupted

# What must be saved if the current thread is left behind in a step.
_savers: ContextVar[list[Callable[[], None]]] = ContextVar("savers")


def save_even_if_blocked(save: Callable[[], None]) -> Callable[[], None]:
    """Return a function that calls ``save`` at most once. An engine calls it in its ``finally`` block.

    If an interrupted step blocks, so that the engine never gets there, the thread that waits for it does.
    """
    lock = threading.Lock()
    pending = [save]

    def save_once() -> None:
        with lock:
            if pending:
                pending.pop()()

    _savers.get([]).append(save_once)
    return save_once


async def run_in_agent_thread[T](
    work: Callable[[], T], warn: Callable[[str], None], request_stop: Callable[[], None] = lambda: None
) -> T:
    """Call ``work`` in a thread of its own, and return its result.

    A cancellation calls ``request_stop``, and waits until ``work`` has ended. The step in progress is
    interrupted only at the ``STEP_DEADLINE``, or when the event loop shuts down.
    """
    deadline = STEP_DEADLINE.get(None) or StepDeadline()
    thread = _AgentThread(work, deadline, warn)
    try:
        # Wait in the loop's executor, which limits the number of runs at a time.
        outcome = asyncio.get_running_loop().run_in_executor(None, thread.run)
        # Nobody else knows this task, so only the shutdown of the loop cancels it.
        canary = asyncio.create_task(asyncio.wait({outcome}))
    except BaseException:  # a signal handler has raised it, and the work may already have begun
        request_stop()
        deadline.shorten(0.0)
        thread.wake.set()
        with thread.running:
            raise
    try:
        await asyncio.wait({outcome})
    except asyncio.CancelledError as cancellation:
        request_stop()
        thread.wake.set()
        outcome.add_done_callback(lambda done: done.exception())  # the cancellation replaces any error
        await _wait_after_cancellation(outcome, canary, deadline)
        if thread.notice is not None:
            cancellation.add_note(thread.notice)
        raise
    await canary
    return outcome.result()


async def _wait_after_cancellation[T](
    outcome: asyncio.Future[T], canary: asyncio.Task[object], deadline: StepDeadline
) -> None:
    """Wait for the thread. ``asyncio.run`` answers the first Ctrl-C by a cancellation, and shuts the loop
    down after the second, or after an exception from a signal handler such as pytest-timeout's.
    """

    def interrupt_at_shutdown(task: asyncio.Task[object]) -> None:
        if task.cancelled():
            deadline.shorten(0.0)

    if canary.cancelling():
        task = asyncio.current_task()
        was_cancelled_before = task is not None and task.cancelling() > 1
        deadline.shorten(0.0 if was_cancelled_before else GRACE_SECONDS)
    else:
        canary.add_done_callback(interrupt_at_shutdown)
    try:
        await asyncio.wait({outcome})
    except asyncio.CancelledError:
        if not canary.cancelling():
            raise
        await asyncio.wait({outcome})


class _AgentThread[T]:
    """A thread that can be interrupted, and for which the interpreter does not wait at exit.

    Attributes:
        wake: set when the work has ended, or has been asked to stop.
        running: locked until ``run`` returns.
        notice: what was interrupted, or None.
    """

    def __init__(self, work: Callable[[], T], deadline: StepDeadline, warn: Callable[[str], None]) -> None:
        self.wake = threading.Event()
        self.running = threading.Lock()
        self.notice: str | None = None
        self._deadline = deadline
        self._warn = warn
        self._savers: list[Callable[[], None]] = []
        self._outcome: Future[T] = Future()
        self._may_begin = threading.Event()
        self._thread = threading.Thread(target=self._call_work, name="vicinal-agents", daemon=True)
        self._is_creator_daemon = threading.current_thread().daemon

        def work_with_savers() -> T:
            _savers.set(self._savers)
            return work()

        self._work = bind_to_caller(work_with_savers)

    def run(self) -> T:
        """Start the thread and return its result. Raise ``Interrupted`` if a step had to be interrupted."""
        with self.running:
            return self._start_and_wait()

    def _start_and_wait(self) -> T:
        collects_garbage = gc.isenabled()
        self._thread.start()
        # cProfile mixes up the calls of threads that take turns. So make none while the agents compute.
        self._may_begin.set()
        self.wake.wait()
        if not self._interrupt_at_deadline():
            return self._outcome.result()
        if not self._wait_until_unwound():
            for save in self._savers:
                save()
            if collects_garbage:  # lockstep turns the collector off
                gc.enable()
            self._warn("the interrupted step has not ended; it is left in the background")
        raise Interrupted("stopped")

    def _call_work(self) -> None:
        # Threads that the agents start copy this private flag, and the interpreter must still wait for them.
        # If Python ever ignores it, they become daemons.
        self._thread._daemonic = self._is_creator_daemon  # type: ignore[attr-defined]
        self._may_begin.wait()
        try:
            self._outcome.set_result(self._work())
        except BaseException as error:
            self._outcome.set_exception(error)
        finally:
            self.wake.set()

    def _interrupt_at_deadline(self) -> bool:
        """Wait until the work ends or a step has been interrupted, and return whether one has.

        The run's own clean-up, such as writing the record, is never interrupted.
        """
        ident = self._thread.ident or 0
        hint_at = time.monotonic() + HINT_SECONDS
        while not self._outcome.done():
            now = time.monotonic()
            step = find_running_step(ident) if now >= min(hint_at, self._deadline.at) else None
            if step is not None and now >= self._deadline.at and interrupt_step(ident, step):
                self.notice = f"interrupted {step}"
                self._deadline.notices.append(self.notice)
                self._warn(self.notice)
                return True
            if step is not None and self._deadline.at == math.inf:
                hint_at = math.inf
                self._warn(f"waiting for {step}; press Ctrl-C to interrupt it")
            self._thread.join(POLL_SECONDS)
        return False

    def _wait_until_unwound(self) -> bool:
        """Return whether the thread ends. A step that blocks or ignores the interrupt is not waited for."""
        self._thread.join(UNWIND_SECONDS)
        while self._thread.is_alive():
            if find_running_step(self._thread.ident or 0) is not None:
                return False
            self._thread.join(POLL_SECONDS)
        return True
