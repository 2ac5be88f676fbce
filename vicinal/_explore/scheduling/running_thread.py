"""Which thread of ``run_program`` is running. The rest of the simulation imports nothing else of it."""

import threading
from typing import TYPE_CHECKING

from vicinal.node._async.asyncio_internals import get_running_loop_or_none

if TYPE_CHECKING:
    from vicinal._explore.programs.threads import ProgramThread


RAN_PROGRAM = "run_program"  # is in `Setup.noticed` once a search has started a program


class _Running(threading.local):
    thread: ProgramThread | None = None
    is_switching = False  # a program's globals are being exchanged, so signal handlers must not raise


RUNNING = _Running()


def find_running_loop() -> object:
    """Return the running loop, or None. In a program, this is the loop of its agent and never its own."""
    thread = RUNNING.thread
    return get_running_loop_or_none() if thread is None else thread.loop
