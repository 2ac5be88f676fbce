"""Initialisation of the worker processes in a local process pool."""

from __future__ import annotations

import multiprocessing
import os
import signal
import threading
from multiprocessing.connection import wait


def initialise_pool_worker() -> None:
    """Set up a pool worker to ignore Ctrl-C, which the parent process handles, and to exit with its
    parent.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=_exit_with_parent, daemon=True).start()


def _exit_with_parent() -> None:
    """Wait for the parent to end, then exit. A killed parent cannot stop its workers itself."""
    parent = multiprocessing.parent_process()
    assert parent is not None
    wait([parent.sentinel])
    os._exit(1)
