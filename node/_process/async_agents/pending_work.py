"""Tell whether an async agent in a real event loop still has work ahead, or only waits for a message.

No loop lists its timers, so the methods that set them are wrapped. That happens only without a duration.
"""

import asyncio
import contextvars
import math
import time
import weakref
from collections.abc import Callable
from typing import Any

# An agent that has heard a message or had a timer this recently is taken to be in the middle of its work.
RECENT_SECONDS = 1.0

_current: contextvars.ContextVar[PendingWork | None] = contextvars.ContextVar("work", default=None)


class PendingWork:
    """The timers and executor calls that the steps of one agent have started.

    Args:
        is_stepping: whether the agent's own code runs. The host's callbacks may inherit its context.
    """

    def __init__(self, is_stepping: Callable[[], bool]) -> None:
        self._is_stepping = is_stepping
        # The loop holds a timer until it is due, so the values are mostly the times of pending ones.
        self._timers: weakref.WeakKeyDictionary[asyncio.Handle, float] = weakref.WeakKeyDictionary()
        self._calls: weakref.WeakSet[asyncio.Future[Any]] = weakref.WeakSet()

    def watch(self) -> None:
        """Note the work of the current task, and of the tasks that it starts."""
        _current.set(self)
        loop = asyncio.get_running_loop()
        if "run_in_executor" not in vars(loop):
            _wrap(loop, "call_later", lambda work, timer, delay: work._add_timer(timer, delay))
            _wrap(loop, "call_at", lambda work, timer, when: work._add_timer(timer, when - loop.time()))
            _wrap(loop, "run_in_executor", lambda work, future, executor: work._calls.add(future))

    def _add_timer(self, timer: asyncio.Handle, delay: float) -> None:
        if delay < math.inf:
            self._timers[timer] = time.monotonic() + delay

    def is_left(self) -> bool:
        """Return whether a timer is pending, or a call in a thread has not ended."""
        recently = time.monotonic() - RECENT_SECONDS
        has_timer = any(due > recently and not timer.cancelled() for timer, due in self._timers.items())
        return has_timer or not all(call.done() for call in self._calls)


def _wrap(loop: asyncio.AbstractEventLoop, name: str, note: Callable[[PendingWork, Any, Any], None]) -> None:
    """Let a method of the loop pass its result and its first argument to ``note``."""
    method = getattr(loop, name)

    def call(*arguments: Any, **options: Any) -> Any:
        result = method(*arguments, **options)
        if (work := _current.get()) is not None and work._is_stepping():
            note(work, result, arguments[0] if arguments else options.get("delay", options.get("when")))
        return result

    setattr(loop, name, call)
