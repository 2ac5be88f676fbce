"""Prepare the process for running programs, once for each simulation.

This installs the replacements of ``replacements.py``. It also guards against a program that blocks in a real
system call, which would hang the simulation without any message.
"""

import _thread
import contextlib
import signal
import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from vicinal._explore.programs.internals import OldObjectWatch
from vicinal._explore.programs.replacements import replace_threads_and_system_calls
from vicinal._explore.scheduling.call_watch import WATCH
from vicinal._explore.scheduling.interruptions import pass_on_interruptions
from vicinal._explore.scheduling.running_thread import RUNNING
from vicinal._explore.scheduling.watchdog import TICKS, is_watching
from vicinal.node._async.limits import MAX_STEP_CPU_SECONDS

if TYPE_CHECKING:
    from vicinal._explore.incarnation import Surroundings

_IDLE_SHARE = 0.01  # arbitrary; a process that uses less of a core counts as blocked
_allocate_real_lock = _thread.allocate_lock
_start_real_thread = _thread.start_new_thread
_only_host = _allocate_real_lock()


class Host:
    """The replacements and guards that all programs of one simulation share.

    They stay installed until the simulation returns to its caller.

    Attributes:
        is_in_step: whether a program's thread is running.
        old_objects: the check for real locks and thread-locals. It is None unless the run is audited, that
            is, examined for calls that escape the simulation.
    """

    current: Host | None = None

    def __init__(self, world: Surroundings, *, is_audited: bool) -> None:
        self.world = world
        self.is_in_step = False
        self.old_objects = OldObjectWatch() if is_audited else None

    @classmethod
    def find_or_start(cls, world: Surroundings, *, is_audited: bool) -> Host:
        if cls.current is not None and cls.current.world is world:
            return cls.current
        watcher = WATCH.watcher
        try:
            WATCH.watcher = None  # the audit would refuse the watchdog's thread
            return world.cleanups.enter_context(cls(world, is_audited=is_audited)._hosting())
        finally:
            WATCH.watcher = watcher

    @contextlib.contextmanager
    def _hosting(self) -> Iterator[Host]:
        if not _only_host.acquire(blocking=False):
            raise RuntimeError("run_program: another simulation runs a program now; use jobs, not threads")
        with contextlib.ExitStack() as stack:
            stack.callback(_only_host.release)
            stack.enter_context(pass_on_interruptions(self.world.clock, only_ctrl_c=True))
            stack.callback(setattr, RUNNING, "is_switching", False)
            RUNNING.is_switching = True
            if is_watching():
                stack.enter_context(self._ticking_while_blocked())
            stack.enter_context(replace_threads_and_system_calls())
            stack.callback(setattr, Host, "current", None)
            stack.callback(setattr, RUNNING, "is_switching", True)
            Host.current = self
            RUNNING.is_switching = False
            yield self

    @contextlib.contextmanager
    def _ticking_while_blocked(self) -> Iterator[None]:
        """Keep the watchdog working while a program is blocked in a real system call.

        The watchdog's timer counts CPU time, so it stops during such a call. A real thread notices that the
        process is idle, and sends the timer's signal instead.
        """
        interval = (self.world.setup.step_timeout or MAX_STEP_CPU_SECONDS) / TICKS
        is_hosting, is_ticking = _allocate_real_lock(), _allocate_real_lock()
        main = threading.get_ident()

        def tick() -> None:
            used = time.process_time()
            while not is_hosting.acquire(timeout=interval):
                before, used = used, time.process_time()
                if self.is_in_step and used - before < _IDLE_SHARE * interval:
                    signal.pthread_kill(main, signal.SIGVTALRM)
            is_ticking.release()

        is_hosting.acquire()
        is_ticking.acquire()
        _start_real_thread(tick, ())
        try:
            yield
        finally:
            is_hosting.release()
            is_ticking.acquire()
