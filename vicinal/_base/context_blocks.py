"""Set a context variable for one ``with`` block, so that a Ctrl-C cannot leave it set.

An interrupt may strike just as a block ends. Its ``finally`` then runs only when its generator is collected,
and a plain ``reset`` would bring back the value of an outer block that has long ended. So a block ends those
that were begun in it, and none ends twice.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

# The variable of each open block, and its value before that block. The outermost comes first.
_open_blocks: ContextVar[tuple[tuple[ContextVar[Any], object], ...]] = ContextVar("open_blocks", default=())


@contextmanager
def set_in_block[T](variable: ContextVar[T], value: T) -> Iterator[None]:
    """Set a variable, which must have a default, until the ``with`` block or one around it ends."""
    outer = _open_blocks.get()
    block = (variable, variable.get())
    try:
        _open_blocks.set((*outer, block))
        variable.set(value)
        yield
    finally:
        ending = _open_blocks.get()[len(outer) :]
        if ending and ending[0] is block:
            for changed, former_value in reversed(ending):
                changed.set(former_value)
            _open_blocks.set(outer)
