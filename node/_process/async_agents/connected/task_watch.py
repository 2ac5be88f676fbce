"""Find the exceptions of a connected agent, whose tasks belong to the user's program and not to a driver.

``explore`` fails an agent that does not handle an exception, so no test has seen what follows one. Here such
an exception must end the block, and the step that it has cut short must not take effect. An exception that
the agent handles is harmless, and its step takes effect as in a simulation. It takes time to see which of the
two has happened, and the agent's writes and messages wait meanwhile. To its neighbours, that is a pause.
"""

import asyncio
import sys
from collections.abc import Callable
from typing import Any

from vicinal.node._async.asyncio_internals import (
    find_exception_being_handled,
    has_unretrieved_exception,
    list_errors_of_task_groups,
    peek_exception,
)

# How long a step waits for clean-up. An `except` block that goes on for ever looks the same, and must not
# silence the node. The value is arbitrary.
CLEANUP_SECONDS = 2.0
# How long a task's exception may wait to be retrieved. A simulation allows until its end, but a service has
# none. The value is arbitrary.
RETRIEVAL_SECONDS = 30.0
# An exception is in no task while futures pass it on, which takes one or two turns of the loop for each.
_HANDOVER_TURNS = 20
_POLL_SECONDS = 0.005

type _Task = asyncio.Task[Any]


class TaskWatch:
    """The tasks that use a node.

    Args:
        fail: called with an exception that has ended one of them, and that nobody has retrieved.
    """

    def __init__(self, fail: Callable[[BaseException], None]) -> None:
        self._fail = fail
        self._running: set[_Task] = set()
        self._failed: dict[_Task, asyncio.TimerHandle] = {}
        # The tasks that have sent or stored since the last commit, with the exception that each was handling.
        self._acting: dict[_Task, BaseException | None] = {}

    def note_use(self, *, is_action: bool) -> None:
        """Note that the current task sends or stores, or without ``is_action`` waits for a message."""
        if (task := asyncio.current_task()) is None:
            return
        if task not in self._running:
            self._running.add(task)
            task.add_done_callback(self._note_end)
        if is_action or task in self._acting:
            self._acting[task] = sys.exception()

    def forget_actions(self) -> None:
        """Begin anew after a commit."""
        self._acting.clear()

    def has_interrupted_step(self) -> bool:
        """Return whether a task has met an exception since it sent or stored."""
        return bool(self._list_interruptions())

    def _list_interruptions(self) -> list[BaseException]:
        """Return the exceptions that have ended acting tasks, or with which they wait in a handler."""
        errors = []
        for task in self._acting:
            error = peek_exception(task) if task.done() else find_exception_being_handled(task)
            # A cancellation arrives only between two steps.
            if error is not None and not isinstance(error, asyncio.CancelledError):
                errors.append(error)
        return errors

    async def wait_until_handled(self) -> None:
        """Return when the exceptions that have interrupted steps are not going to end the block."""
        loop = asyncio.get_running_loop()
        deadlines: dict[int, tuple[BaseException, float]] = {}  # by id, since an exception may have no hash
        was_calm = False
        while True:
            for error in self._list_interruptions():
                deadlines.setdefault(id(error), (error, loop.time() + CLEANUP_SECONDS))
            recent = [error for error, deadline in deadlines.values() if loop.time() < deadline]
            if any(map(self._is_unwinding, recent)) or any(map(has_unretrieved_exception, self._acting)):
                was_calm = False
                await asyncio.sleep(_POLL_SECONDS)
            elif was_calm:
                return
            else:
                was_calm = True
                for _ in range(_HANDOVER_TURNS):
                    await asyncio.sleep(0)

    def _is_unwinding(self, error: BaseException) -> bool:
        """Return whether a task still holds an exception, and the agent has not gone on while handling it."""
        if any(_comes_from(handled, error) for handled in self._acting.values()):
            return False
        return any(
            _comes_from(held, error)
            for task in asyncio.all_tasks()
            for held in (find_exception_being_handled(task), *list_errors_of_task_groups(task))
        )

    def report_unretrieved(self) -> None:
        """Fail if a task has an exception that nobody has retrieved by now."""
        for task in (*self._failed, *self._running):
            self._fail_if_unretrieved(task)

    def close(self) -> None:
        """Leave the tasks to asyncio, which logs their exceptions."""
        for task in self._running:
            task.remove_done_callback(self._note_end)
        for timer in self._failed.values():
            timer.cancel()
        self._running.clear()
        self._failed.clear()
        self._acting.clear()

    def _note_end(self, task: _Task) -> None:
        if task in self._running and has_unretrieved_exception(task):
            # By the next turn, a task group or a task that awaits this one has retrieved the exception.
            task.get_loop().call_soon(self._await_retrieval, task)
        else:
            self._running.discard(task)

    def _await_retrieval(self, task: _Task) -> None:
        if task in self._running and has_unretrieved_exception(task):
            timer = task.get_loop().call_later(RETRIEVAL_SECONDS, self._fail_if_unretrieved, task)
            self._failed[task] = timer
        self._running.discard(task)

    def _fail_if_unretrieved(self, task: _Task) -> None:
        if (timer := self._failed.pop(task, None)) is not None:
            timer.cancel()
        if has_unretrieved_exception(task) and (error := task.exception()) is not None:
            error.add_note(
                "This ended a task that uses a node of vicinal.connect, and nobody awaited that task. To go "
                f"on, catch the exception in the task, or await the task within {RETRIEVAL_SECONDS:g} s"
            )
            self._fail(error)


def _comes_from(error: BaseException | None, origin: BaseException) -> bool:
    """Return whether an exception is ``origin``, has it in its group, or was raised while handling it."""
    seen: set[int] = set()
    waiting = [error]
    while waiting:
        if (error := waiting.pop()) is not None and id(error) not in seen:
            seen.add(id(error))
            waiting += [error.__context__, error.__cause__]
            if isinstance(error, BaseExceptionGroup):
                waiting += error.exceptions
    return id(origin) in seen
