"""Tell whether an exception has cut a task's latest step short."""

import asyncio
from typing import Any

_GROUP_EXIT = asyncio.TaskGroup.__aexit__.__code__


def is_unwinding(task: asyncio.Task[Any]) -> bool:
    """Return whether an exception has ended a task, or is held up in it by the exit of a ``TaskGroup``."""
    if task.done():
        # Only a task that has raised keeps a stack. Asking for its exception would stop asyncio from logging
        # one that nobody retrieves.
        return bool(task.get_stack(limit=1))
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        if frame.f_code is _GROUP_EXIT:
            return any(isinstance(value, Exception) for value in frame.f_locals.values())
        coroutine = coroutine.cr_await
    return False
