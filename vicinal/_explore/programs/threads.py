"""The simulated threads and locks of a program.

Real threads run in an order that cannot be replayed, and can be neither killed at a crash nor interrupted by
a signal. So each thread is a greenlet, which a callback of the agent's loop resumes. It is suspended only by
a lock, a sleep or a socket. That is enough, because the standard library builds all other waits on its locks.
"""

import _thread
import itertools
import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NoReturn

import greenlet

from vicinal._explore.interception.socket_loop import SocketLoop
from vicinal._explore.scheduling import call_watch
from vicinal._explore.scheduling.call_sites import list_calling_modules, locate_frame
from vicinal._explore.scheduling.running_thread import RUNNING, find_running_loop
from vicinal.node._async.asyncio_internals import outside_running_loop

if TYPE_CHECKING:
    from threading import Thread

    from vicinal._explore.interception.sockets import SimulatedSocket
    from vicinal._explore.programs.program import Program

_KILL_ATTEMPTS = 20  # a thread may catch `Killed`, or wait in `finally`
# After this many waits of zero seconds in a row, each takes _POLLING_SECONDS; both are arbitrary.
_MAX_EMPTY_WAITS = 100
_POLLING_SECONDS = 0.01
_allocate_real_lock = _thread.allocate_lock
_idents = itertools.count(1)  # never reset, because a library's RLock remembers its owner from earlier runs
_abandoned: list[object] = []  # keeps greenlets alive, because freeing one would run it once more


class Killed(BaseException):
    """Raised in each thread of a program that has ended, to unwind its stack."""


class ProgramThread:
    """One thread of a program. It starts in the next turn of the agent's loop.

    Attributes:
        public: the ``threading.Thread`` that the program sees.
        awaited: the lock for which it waits without a time limit.
        alive: a lock that the thread holds until it ends. ``join`` waits for it.
    """

    def __init__(self, program: Program, public: Thread, function: Callable[[], object]) -> None:
        self.program = program
        self.loop = program.loop
        self.public = public
        self.ident = next(_idents)
        self.awaited: Lock | None = None
        self.alive = Lock()
        self.alive.acquire()
        self.alive.hand_to(self)
        self._sockets: list[tuple[SimulatedSocket, bool]] = []  # those awaited, and whether for writing
        self._kills = 0
        self._empty_waits = 0  # in a row
        self._interruption: BaseException | None = None
        self._greenlet = greenlet.greenlet(function)
        # The greenlet to resume, which may be an inner one that a library such as SQLAlchemy has started.
        self._waiting = self._greenlet
        self._resumption = self.loop.call_soon(self._resume)

    @property
    def is_alive(self) -> bool:
        return self.alive.holder is self

    # Called in this thread

    def suspend(self, seconds: float | None = None, lock: Lock | None = None) -> None:
        """Let others run until ``wake`` is called or the time is over.

        Args:
            lock: the lock that the thread waits for, if any, so that deadlocks can be detected.
        """
        if seconds != 0:
            self._empty_waits = 0
        if not self.program.has_ended:
            self.program.check_before_waiting(self)
            if seconds is None or seconds == math.inf:
                self.awaited = lock
            elif seconds > 0:
                self._resumption = self.loop.call_later(seconds, self._resume)
            else:
                self._resumption = self.loop.call_soon(self._resume)
            self._switch_back()
        if self.program.has_ended:
            self._kills += 1
            if self._kills > _KILL_ATTEMPTS:
                self.abandon()
            raise Killed
        if (error := self._interruption) is not None:
            self._interruption = None
            raise error

    def sleep(self, seconds: float) -> None:
        if not seconds >= 0:
            raise ValueError("sleep length must be non-negative")
        self.wait_for_sockets([], seconds)

    def end_turn(self) -> None:
        """Like ``suspend(0)``, but skip the costly switch if nothing else is ready to run."""
        loop = self.loop
        if loop.ready or loop.after_turn or loop.error or self.program.has_ended:
            self.suspend(0)
        else:
            loop.callbacks_run += 1  # garbage is collected by this count, so the shortcut must not change it

    def wait_for_sockets(
        self, sockets: Sequence[tuple[SimulatedSocket, bool]], seconds: float | None
    ) -> None:
        """Wait until a socket is ready or the time is over. Each is paired with whether to write to it."""
        try:
            self._sockets = list(sockets)
            if self._has_ready_socket():
                return
            if seconds == 0:
                self._poll_again()
                return
            deadline = math.inf if seconds is None else self.loop.time() + seconds
            self.suspend(seconds)
            while sockets and not self._has_ready_socket() and self.loop.time() < deadline:
                self.suspend(deadline - self.loop.time())
        finally:
            self._sockets = []

    def _poll_again(self) -> None:
        """Let others run. If the thread does nothing but poll, let time pass, as it would in a process."""
        count = self._empty_waits + 1
        self.suspend(_POLLING_SECONDS if count > _MAX_EMPTY_WAITS else 0)
        self._empty_waits = count

    def abandon(self) -> NoReturn:
        """Never run this thread again. It has caught the exception that should have ended it."""
        _abandoned.extend([self._greenlet, greenlet.getcurrent()])
        self._kills = _KILL_ATTEMPTS + 1
        while True:
            self._switch_back()

    def abandon_if_possible(self) -> None:
        """Call ``abandon``, unless a signal has interrupted the audit's callback, which has to return."""
        if call_watch.__name__ not in list_calling_modules():
            self.abandon()

    def _switch_back(self) -> None:
        self._waiting = greenlet.getcurrent()
        with outside_running_loop():
            assert self._greenlet.parent is not None
            self._greenlet.parent.switch()

    # Called by others

    def wake(self) -> None:
        self.awaited = None
        self._resumption.cancel()
        if not self.program.has_ended:
            self._resumption = self.loop.call_soon(self._resume)
            if find_running_loop() is not self.loop:
                self.program.run_agent_soon()

    def interrupt(self, error: BaseException) -> None:
        """End this thread's wait with an exception."""
        self._interruption = error
        self.wake()

    def poll(self) -> None:
        """Wake this thread if a socket for which it waits is ready."""
        if self._has_ready_socket():
            self.wake()

    def join(self, timeout: float | None = None) -> None:
        if self is RUNNING.thread:
            raise RuntimeError("cannot join current thread")
        if self.is_alive and self.alive.acquire(timeout=-1 if timeout is None else max(timeout, 0)):
            self.alive.release()

    def describe(self) -> str:
        return f"thread {self.public.name} waits{locate_frame(self._waiting.gr_frame)}"

    def is_in_cycle(self) -> bool:
        """Return whether this thread is in a deadlock: the chain of awaited locks leads back to it."""
        chain = [self]
        while (lock := chain[-1].awaited) is not None and lock.holder is not None and not lock.is_signal:
            # A thread that waits for its own lock need not be stuck, since a `Condition` waits that way. It
            # is stuck if it took the lock by `with`.
            if lock.holder in chain:
                return lock.holder is self and (len(chain) > 1 or lock.is_scoped)
            chain.append(lock.holder)
        return False

    def unwind(self, *, start: bool = False) -> None:
        """Run a thread of an ended program to its end. If it has not begun, it runs only with ``start``."""
        self._resumption.cancel()
        if (start or self._greenlet) and self._kills <= _KILL_ATTEMPTS:
            self._switch_in()

    def _has_ready_socket(self) -> bool:
        return any(sock.fileno() < 0 or sock.is_ready(writing=writing) for sock, writing in self._sockets)

    def _resume(self) -> None:
        if not self.program.has_ended:
            self._switch_in()
            self.program.check_after_step(self, has_finished=self._greenlet.dead)

    def _switch_in(self) -> None:
        self._greenlet.parent = greenlet.getcurrent()
        with outside_running_loop():
            self.program.take_step(self, self._waiting.switch)


class Lock:
    """Replaces ``threading.Lock``, and suspends the simulated thread instead of blocking the process.

    A library may keep such a lock after the run, so it also works as an ordinary lock.

    Attributes:
        is_scoped: whether its holder has taken it by ``with``.
        is_signal: whether a thread other than its holder has ever released it. Such a lock serves to wake a
            waiter, so waiting for it does not count towards a deadlock cycle.
    """

    def __init__(self, real: _thread.LockType | None = None) -> None:
        self.holder: ProgramThread | None = None
        self.is_scoped = False
        self.is_signal = False
        self._real = real or _allocate_real_lock()
        self._waiters: list[ProgramThread] = []

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        thread = RUNNING.thread
        if self._real.acquire(False) if timeout == -1 else self._try_with_timeout(blocking, timeout):
            self.hand_to(thread)
            return True
        if not blocking or timeout == 0:
            return False
        if thread is None:
            return self._wait_outside_program(timeout)
        self._waiters.append(thread)
        try:
            thread.suspend(None if timeout == -1 else timeout, self)
            return thread not in self._waiters
        finally:
            if thread in self._waiters:
                self._waiters.remove(thread)

    def release(self) -> None:
        """Hand the lock to the thread that has waited longest, so that none starves."""
        if self.holder is not RUNNING.thread:
            self.is_signal = True
        if self._waiters:
            self._waiters = [thread for thread in self._waiters if not thread.program.has_ended]
        successor = self._waiters.pop(0) if self._waiters else None
        self.hand_to(successor)
        if successor is None:
            self._real.release()
        else:
            successor.wake()

    def locked(self) -> bool:
        return self._real.locked()

    def __enter__(self) -> bool:
        self.is_scoped = self.acquire()
        return True

    def __exit__(self, *exception: object) -> None:
        self.release()

    def hand_to(self, thread: ProgramThread | None) -> None:
        """Note who holds the lock now."""
        if self.holder is not None:
            self.holder.program.held.pop(self, None)
        self.holder = thread
        self.is_scoped = False
        if thread is not None:
            thread.program.held[self] = None

    def _try_with_timeout(self, blocking: bool, timeout: float) -> bool:
        if not blocking or timeout < 0:
            return self._real.acquire(blocking, timeout)  # raises the real lock's ValueError
        return self._real.acquire(False)

    def _wait_outside_program(self, timeout: float) -> bool:
        loop = find_running_loop()
        if isinstance(loop, SocketLoop) and loop.program is not None:
            loop.refuse("a wait for a thread in the agent's own coroutine", "thread-wait")
        return self._real.acquire(True, timeout)
