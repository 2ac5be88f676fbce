"""Name the callback with which an agent keeps time from passing."""

import asyncio
import functools

from vicinal.node._user_code.source_files import format_location, is_user_file


def name_callback(callback: object) -> str:
    """Return the function that a callback runs, with its file and line, or else where its task waits."""
    while isinstance(callback, functools.partial):
        callback = callback.func
    if isinstance(task := getattr(callback, "__self__", None), asyncio.Task):
        return _name_task(task)
    name = getattr(callback, "__qualname__", type(callback).__qualname__)
    code = getattr(callback, "__code__", None)
    location = "" if code is None else format_location(code.co_filename, code.co_firstlineno)
    return f"the callback {name}{location}"


def is_asyncio_helper(callback: object) -> bool:
    """Return whether a callback only passes on the result of a future, so that its name tells little."""
    return (getattr(callback, "__module__", None) or "").startswith("asyncio.")


def _name_task(task: asyncio.Task[object]) -> str:
    """Name the innermost of the user's functions in which a task waits, or else its outermost function."""
    name = None
    coroutine: object = task.get_coro()
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        code = frame.f_code
        if name is None or is_user_file(code.co_filename):
            name = code.co_name + format_location(code.co_filename, frame.f_lineno)
        coroutine = getattr(coroutine, "cr_await", None)
    return f"the task {task.get_name()}" if name is None else f"a task in {name}"
