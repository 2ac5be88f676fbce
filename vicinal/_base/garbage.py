"""Run the garbage collector less often while a scenario is loaded, run and evaluated."""

import gc
import threading
from collections.abc import Iterator
from contextlib import contextmanager

# The number of new objects that starts a collection. With Python's default, collections take a third of the
# time of a large run, which creates many long-lived objects and almost no reference cycles.
_THRESHOLD = 200_000
_THRESHOLD_PER_AGENT = 2  # so that the number of collections in a round does not grow with the network

_lock = threading.Lock()
_saved: list[tuple[int, int, int]] = []  # an entry for each open block; the first holds the caller's setting


@contextmanager
def collect_garbage_rarely() -> Iterator[None]:
    """Raise the collector's threshold until the last of any overlapping blocks ends."""
    with _lock:
        _saved.append(before := gc.get_threshold())
        if 0 < before[0] < _THRESHOLD:
            gc.set_threshold(_THRESHOLD, *before[1:])
    try:
        yield
    finally:
        with _lock:
            gc.set_threshold(*_saved.pop())


@contextmanager
def collect_garbage_as_usual(agents: int = 0) -> Iterator[None]:
    """Suspend ``collect_garbage_rarely``, for code in which a few reference cycles may hold large arrays."""
    with _lock:
        _saved.append(gc.get_threshold())
        usual, *older = _saved[0]
        gc.set_threshold(usual and max(usual, _THRESHOLD_PER_AGENT * agents), *older)
    try:
        yield
    finally:
        with _lock:
            gc.set_threshold(*_saved.pop())
