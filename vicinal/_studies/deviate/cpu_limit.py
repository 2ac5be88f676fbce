"""Cut off a call that computes for too long, such as a user's loop that a false input has made endless."""

import ctypes
import threading
import time
from collections.abc import Callable

_POLL_SECONDS = 0.1


class CutOff(BaseException):
    """A call has used up its CPU time. Like ``KeyboardInterrupt``, it passes ``except Exception``."""


class CpuLimit:
    """Limits the CPU time of one call after another.

    A watchdog thread raises the exception, since a timer signal would work neither on Windows nor outside the
    main thread. Neither can interrupt a single call into compiled code. Starting a thread for each call made
    a search take twice as long on a busy machine, so the thread stays until it finds no call in progress.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._is_watching = False
        self._caller = 0
        self._deadline: float | None = None

    def call[T](self, function: Callable[[], T], seconds: float) -> T:
        """Return ``function()``, or raise ``CutOff`` inside it once the process has computed for so long."""
        try:
            self._start_watching(seconds)
            return function()
        finally:
            # The watchdog raises only while it holds the lock, so a late exception arrives here.
            with self._lock:
                self._deadline = None

    def _start_watching(self, seconds: float) -> None:
        with self._lock:
            self._caller = threading.get_ident()
            self._deadline = time.process_time() + seconds
            if not self._is_watching:
                threading.Thread(target=self._watch, name="vicinal-cpu-limit", daemon=True).start()
                self._is_watching = True

    def _watch(self) -> None:
        while True:
            time.sleep(_POLL_SECONDS)
            with self._lock:
                if self._deadline is None:
                    self._is_watching = False
                    return
                if time.process_time() > self._deadline:
                    self._deadline = None
                    ctypes.pythonapi.PyThreadState_SetAsyncExc(
                        ctypes.c_ulong(self._caller), ctypes.py_object(CutOff)
                    )
