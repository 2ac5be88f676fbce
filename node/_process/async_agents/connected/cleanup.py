"""Tell whether a task waits in clean-up, after which an exception will go on, or has caught the exception."""

import dis
import functools
from itertools import pairwise
from types import CodeType
from typing import TYPE_CHECKING, Any

from vicinal.node._async.asyncio_internals import find_exception_being_handled, list_waiting_coroutines

if TYPE_CHECKING:
    import asyncio


def find_passing_exception(task: asyncio.Task[Any]) -> BaseException | None:
    """Return the exception with which a task waits in a ``finally`` block or the exit of ``async with``."""
    for coroutine in reversed(list_waiting_coroutines(task)):
        error = find_exception_being_handled(coroutine)
        frame = coroutine.cr_frame
        if error is not None and frame is not None and _is_in_cleanup(frame.f_code, frame.f_lasti):
            return error
    return None


@functools.lru_cache(maxsize=256)
def _is_in_cleanup(code: CodeType, offset: int) -> bool:
    """Return whether an instruction runs in a handler of exceptions that is no ``except`` clause.

    Every handler begins with PUSH_EXC_INFO. An exception in the handler itself jumps to the handler's *exit*,
    so the exits that the table of exceptions leads to from an instruction name the handlers around it.
    """
    bytecode: Any = dis.Bytecode(code)

    def find_target(at: int | None) -> int | None:
        entries = bytecode.exception_entries if at is not None else ()
        return next((entry.target for entry in entries if entry.start <= at < entry.end), None)

    exit_by_start = {}
    exits_of_except = set()
    for instruction, following in pairwise(bytecode):
        is_start = instruction.opname == "PUSH_EXC_INFO"
        if is_start:
            exit_by_start[instruction.offset] = find_target(instruction.offset)
        is_bare_except = is_start and following.opname == "POP_TOP"
        if is_bare_except or instruction.opname in ("CHECK_EXC_MATCH", "CHECK_EG_MATCH"):
            exits_of_except.add(find_target(instruction.offset))
    exits_of_cleanup = set(exit_by_start.values()) - exits_of_except
    target = find_target(offset)
    while target is not None and target not in exits_of_cleanup:
        # A target that starts a handler only means that the instruction is in its `try` or `with` block.
        target = find_target(exit_by_start.get(target, target))
    return target is not None
