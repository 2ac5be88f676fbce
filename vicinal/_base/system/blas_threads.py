"""Limit BLAS to one thread, as in the agents' processes. A sum that threads share is rounded differently."""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from typing import Any

# The environment that gives a new process one thread. Agents' arrays are usually small, so more threads would
# only compete for the cores.
ONE_THREAD_ENVIRONMENT = dict.fromkeys(
    ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "VECLIB_MAXIMUM_THREADS"), "1"
)


def set_blas_threads(library: Any, count: int) -> None:
    """Set the number of threads of a BLAS library of threadpoolctl, from any Python thread.

    Recent versions of threadpoolctl ignore the request if another Python thread set the number before.
    """
    release = getattr(library, "clear_controlling_thread", lambda force: None)
    release(force=True)
    library.set_num_threads(count)
    release(force=True)


class _ProcessWideLimit:
    """The limit on BLAS, which lasts until the last of several concurrent runs has ended."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._runs = 0
        self._former_counts: list[tuple[Any, int]] = []

    @contextmanager
    def apply(self, libraries: list[Any]) -> Iterator[None]:
        with self._lock:
            self._runs += 1
            for library in libraries:
                if (count := library.get_num_threads()) != 1:
                    self._former_counts.append((library, count))
                    set_blas_threads(library, 1)
        try:
            yield
        finally:
            with self._lock:
                self._runs -= 1
                while self._former_counts and not self._runs:
                    set_blas_threads(*self._former_counts.pop())


_LIMIT = _ProcessWideLimit()
_torch_counts: ContextVar[list[int]] = ContextVar("torch_counts")


@contextmanager
def count_torch_threads_under_limit() -> Iterator[list[int]]:
    """Yield a list that gets the number of threads which PyTorch, if it is loaded, has used under each limit
    in the ``with`` block. A number that a program has set overrides the limit.
    """
    counts: list[int] = []
    token = _torch_counts.set(counts)
    try:
        yield counts
    finally:
        _torch_counts.reset(token)


@lru_cache(maxsize=1)
def _find_thread_pools(module_count: int) -> Any:
    """Return threadpoolctl's controller. Its search takes milliseconds, so it is repeated only after an
    import, which is how libraries get loaded. Listing them with ``ctypes.util.dllist`` can deadlock.
    """
    from threadpoolctl import ThreadpoolController

    return ThreadpoolController()


@contextmanager
def limit_to_one_thread(wanted: bool = True) -> Iterator[None]:
    """Give the loaded BLAS and OpenMP libraries one thread, if that is wanted.

    Call it in the Python thread that computes, because OpenMP keeps a limit for each.
    """
    if not wanted:
        yield
        return
    controller = _find_thread_pools(len(sys.modules))
    blas_libraries = controller.select(user_api="blas").lib_controllers
    with _LIMIT.apply(blas_libraries), controller.select(user_api="openmp").limit(limits=1):
        yield
        # Ask only now, because the first question in a thread sets PyTorch's number for that thread.
        count_threads = getattr(sys.modules.get("torch"), "get_num_threads", None)
        if count_threads is not None:
            _torch_counts.get([]).append(count_threads())
