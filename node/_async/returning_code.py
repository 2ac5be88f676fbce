"""Find the bytecode that a call can run and still return.

The rest can only end in an exception, as the message of an ``assert`` does. A condition that holds has run
none of that.
"""

import dis
from collections import defaultdict
from itertools import pairwise
from types import CodeType

_RETURNS = ("RETURN_VALUE", "YIELD_VALUE")
# The next instruction does not follow these.
_ENDINGS = (
    "RETURN_VALUE",
    "RAISE_VARARGS",
    "RERAISE",
    "JUMP_FORWARD",
    "JUMP_BACKWARD",
    "JUMP_BACKWARD_NO_INTERRUPT",
)


def list_returning_steps(code: CodeType) -> list[list[dis.Instruction]]:
    """Return the instructions from which a function can return, and then those of each function in them."""
    steps = list(dis.get_instructions(code))
    returning = _find_returning_offsets(steps)
    steps = [step for step in steps if step.offset in returning]
    inner = [step.argval for step in steps if isinstance(step.argval, CodeType)]
    return [steps, *(nested for function in inner for nested in list_returning_steps(function))]


def _find_returning_offsets(steps: list[dis.Instruction]) -> set[int]:
    predecessors = defaultdict[int, list[int]](list)
    for step, following in pairwise(steps):
        if step.opname not in _ENDINGS:
            predecessors[following.offset].append(step.offset)
    for step in steps:
        if step.jump_target is not None:
            predecessors[step.jump_target].append(step.offset)

    found: set[int] = set()
    waiting = [step.offset for step in steps if step.opname in _RETURNS]
    while waiting:
        if (offset := waiting.pop()) not in found:
            found.add(offset)
            waiting += predecessors[offset]
    return found
