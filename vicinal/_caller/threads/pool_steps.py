"""Name and interrupt the steps that keep the workers of a process pool from stopping.

A *step* is a stretch of an agent's or the user's code, such as a protocol between two yields. A worker
stops by itself only between steps. The *parent* is the process that owns the pool. It can post two
*requests*: that each worker *name* its running step, which means to describe it for a notice, or that the
worker also *interrupt* it with an exception. A worker's *answer* is that description.
"""

import contextlib
import logging
import math
import threading
import time
from collections.abc import Collection
from concurrent import futures
from multiprocessing.context import SpawnContext, SpawnProcess
from typing import Any, override

from vicinal._caller.threads.deadline import GRACE_SECONDS, HINT_SECONDS, POLL_SECONDS, UNWIND_SECONDS
from vicinal._caller.threads.hidden_interrupts import defer_interrupts

_NOTHING, _NAME, _INTERRUPT = range(3)
# How often a worker looks for a request.
REQUEST_POLL_SECONDS = 0.1


class WorkerContext(SpawnContext):
    """A context of ``multiprocessing`` that lists the processes which an executor creates with it."""

    def __init__(self) -> None:
        self.processes: list[SpawnProcess] = []

    @override
    def Process(self, *arguments: Any, **keywords: Any) -> SpawnProcess:  # type: ignore[override]
        """Create a process, and remember it."""
        self.processes.append(SpawnProcess(*arguments, **keywords))
        return self.processes[-1]


class StepRequests:
    """The parent's requests about its workers' steps, and their answers. Each worker gets a copy."""

    def __init__(self, context: WorkerContext) -> None:
        # This value has no lock, which a killed worker could keep.
        self._request = context.RawValue("b", _NOTHING)  # a signed byte
        self._answers = context.SimpleQueue()
        self._answered = _NOTHING  # in a worker, the last request that it has obeyed
        self._named: list[str] = []  # in the parent, the steps that it has announced

    def answer(self) -> None:
        """Obey a new request, if there is one. A worker calls this regularly, outside its main thread."""
        request = self._request.value
        if request == self._answered:
            return
        from vicinal._caller.threads.stacks import find_running_step, interrupt_step

        main = threading.main_thread().ident or 0
        if (step := find_running_step(main)) is not None:
            self._answers.put((request, str(step)))
            if request == _NAME or interrupt_step(main, step):
                self._answered = request

    def wait_for_workers(
        self, context: WorkerContext, running: Collection[futures.Future[Any]], cause: BaseException
    ) -> None:
        """Wait for the work in progress, which has been asked to stop because of an exception.

        After Ctrl-C, or if the caller only needs no more outcomes, steps may end by themselves until the next
        interrupt. After anything else, such as SIGTERM, they get ``GRACE_SECONDS``.

        Args:
            context: the context that has created the workers. They are killed if an interrupt is not enough.
            running: the futures of the work in progress.
            cause: that exception. It gets a note for each step that is interrupted because of it.
        """
        is_patient = type(cause) in (KeyboardInterrupt, GeneratorExit)
        try:
            if type(cause) is KeyboardInterrupt and not _wait_for_all(running, HINT_SECONDS):
                self._request.value = _NAME
                self._name_steps_until_they_end(running)
            has_ended = _wait_for_all(running, math.inf if is_patient else GRACE_SECONDS)
        except BaseException as interrupt:
            self._interrupt_workers(context, running, cause=interrupt)
            raise
        if not has_ended:
            self._interrupt_workers(context, running, cause)

    def _name_steps_until_they_end(self, running: Collection[futures.Future[Any]]) -> None:
        while not _wait_for_all(running, REQUEST_POLL_SECONDS):
            for step in self._collect_answers(_NAME):
                if step not in self._named:
                    self._named.append(step)
                    _log(f"waiting for {step}; press Ctrl-C to interrupt it")

    def _interrupt_workers(
        self, context: WorkerContext, running: Collection[futures.Future[Any]], cause: BaseException
    ) -> None:
        self._request.value = _INTERRUPT
        try:
            _wait_for_all(running, UNWIND_SECONDS)
            # On a busy machine, a worker may not have answered again by now.
            for step in self._collect_answers(_INTERRUPT) or self._named:
                cause.add_note(f"interrupted {step}")
                _log(f"interrupted {step}")
        finally:
            if not all(future.done() for future in running):
                for process in context.processes:
                    with contextlib.suppress(AttributeError, ValueError):  # not started, or already closed
                        process.kill()

    def _collect_answers(self, request: int) -> list[str]:
        """Return the different steps that workers have named in answer to a request."""
        steps = set()
        while not self._answers.empty():
            answered, step = self._answers.get()
            if answered == request:
                steps.add(step)
        return sorted(steps)


def _wait_for_all(running: Collection[futures.Future[Any]], seconds: float) -> bool:
    """Return whether the futures end in this time. On Windows, Ctrl-C does not end a wait, so poll."""
    give_up_at = time.monotonic() + seconds
    while True:
        with defer_interrupts():  # one could leave a future locked
            pending = [future for future in running if not future.done()]
            if not pending or time.monotonic() >= give_up_at:
                return not pending
            futures.wait(pending, timeout=POLL_SECONDS)


def _log(notice: str) -> None:
    logging.getLogger("vicinal").warning("%s", notice)
