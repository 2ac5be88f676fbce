"""Pass a test's change of a value on to an agent's copy, of which the agent may hold any part."""

from collections import deque
from collections.abc import Container
from typing import Any

import numpy as np

from vicinal.node._own_variables.copies import is_constant


def update_in_place(old: Any, new: Any, kept: Container[int], done: set[int]) -> Any:
    """Make ``old`` equal to ``new`` and return it, or return ``new`` if that is not possible.

    Args:
        kept: as for ``is_constant``.
        done: the addresses of the objects that have been updated; at first none.
    """
    if type(old) is not type(new) or (is_constant(old, kept) and type(old) is not tuple):
        return new
    if id(old) in done:
        return old
    done.add(id(old))
    if isinstance(old, dict):
        entries = {key: update_in_place(old.get(key), x, kept, done) for key, x in new.items()}
        old.clear()
        for key, item in entries.items():  # `update` would add to a Counter
            old[key] = item
    elif isinstance(old, list | deque) or type(old) is tuple:
        pairs = zip(old, new, strict=False) if len(new) >= len(old) else ()
        items = [update_in_place(x, y, kept, done) for x, y in pairs]
        items += list(new)[len(items) :]
        if isinstance(old, tuple):
            return tuple(items)
        old.clear()
        old.extend(items)
    elif isinstance(old, set):
        old.clear()
        old.update(new)
    elif isinstance(old, np.ndarray):
        if (old.shape, old.dtype) != (new.shape, new.dtype) or not old.flags.writeable:
            return new
        np.copyto(old, new)
    elif type(getattr(old, "__dict__", None)) is dict and not callable(old):
        update_in_place(vars(old), vars(new), kept, done)
    else:
        return new
    return old
