"""One execution of a program: run its threads, detect its exit or deadlock, and clean up after it."""

import asyncio
import contextlib
import functools
import signal
import threading
import weakref
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NoReturn

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_count
from vicinal._explore.interception.stand_ins import EPOCH, restore_real_clocks
from vicinal._explore.programs import internals
from vicinal._explore.programs.event_loop import LoopPolicy, ProgramLoop
from vicinal._explore.programs.hosting import Host
from vicinal._explore.programs.leftovers import list_holders
from vicinal._explore.programs.process import Process
from vicinal._explore.programs.signals import SIGNAL_STATUS, OwnInterrupt, Signals
from vicinal._explore.programs.threads import Killed, Lock, ProgramThread
from vicinal._explore.scheduling.loop import OutsideKind, OutsideSimulation, Spinning
from vicinal._explore.scheduling.running_thread import RUNNING
from vicinal._explore.setup import notice_once
from vicinal.errors import VicinalError
from vicinal.node._async.agent_function import describe_exception
from vicinal.topologies._graphs.agent_names import name_agent

# This module may be imported inside an agent, where the clocks are replaced. The import of time-machine
# crashes unless the functions of `time` are the real ones.
with restore_real_clocks():
    import time_machine

if TYPE_CHECKING:
    from vicinal._explore.interception.socket_loop import SocketLoop
    from vicinal._explore.programs.process import Command

_SHOWN_THREADS = 12
_SHOWN_EXCEPTIONS = 3
_FRESH = "name the package that makes it in `fresh`"
_FAKE = "replace that call with a fake, for example by mock.patch around the search"
_ADVICE_ON_RESTART = "\nThe program has exited. If a supervisor would start it again, pass restart=1."
_ADVICE_ON_SPINS = (
    "\nA program's threads switch only where they wait, so add a short time.sleep to a loop that polls. "
    f"If the line waits for a lock or queue from before the program, {_FRESH}. "
    "If it waits for a device, use a fake."
)
_OVERSLEEPS = "an event loop sleeps although another thread has given it work; use loop.call_soon_threadsafe"
# The advice for each kind of call that the simulation refuses
_KEPT_CLOCK = f"if a class or a default argument has kept this clock, {_FRESH}; otherwise {_FAKE}"
_REMEDIES: dict[OutsideKind, str] = {
    "multiprocessing": "let threads stand in, with mock.patch.multiple("
    '"multiprocessing", Process=threading.Thread, Queue=queue.Queue) around the search',
    "shared-object": _FRESH,
    "import-thread": "import that library before the search, or name it in `fresh`",
    "thread-wait": "wait in the program, or poll with asyncio.sleep",
    "real-socket": f"if it was opened before the program or by an import, {_FRESH}",
    "tls-socket": "only TLS to mqtt_broker is skipped, so turn it off for this connection",
    "event-loop": "patch the function that makes it with asyncio.run or asyncio.new_event_loop",
    "clock": _KEPT_CLOCK,
    "sleep": _KEPT_CLOCK,
}


class Deadlock(VicinalError):
    """The threads of a program wait for each other."""


class Program:
    """One execution of a program in an agent. Each restart makes a new instance.

    Attributes:
        threads: its threads that have not ended.
        held: the locks that they hold.
        exit: a future whose result is the exception with which the program ends, such as ``SystemExit``.
    """

    def __init__(self, loop: SocketLoop, command: Command) -> None:
        self.loop = loop
        self.threads: list[ProgramThread] = []
        self.loops: list[ProgramLoop] = []
        self.held = weakref.WeakKeyDictionary[Lock, None]()
        self.exit: asyncio.Future[object] = loop.create_future()
        self.process = Process(command, LoopPolicy(self))
        self.signals = Signals(self)
        self._command = command
        self._world = loop._world
        self._is_over = False
        self._main_result: BaseException | None = None
        self._exceptions: dict[str, None] = {}  # descriptions of the exceptions that it has survived
        self.exit_details = ""
        self.main = self.start_thread(
            threading.Thread(name="MainThread", daemon=False), functools.partial(self._run_main, command)
        )

    @property
    def has_ended(self) -> bool:
        """Whether it has exited, or its agent has crashed."""
        return self._is_over or self.loop.sockets.port.closed

    # Threads

    def start_thread(self, public: threading.Thread, function: Callable[[], object]) -> ProgramThread:
        """Start a thread. As in a process, an exception ends only that thread."""

        def run() -> None:
            with contextlib.suppress(Killed, SystemExit):
                try:
                    function()
                except (Exception, asyncio.CancelledError) as error:
                    self.report_exception(f"thread {public.name}", error)
                    details = (type(error), error, error.__traceback__, public)
                    threading.excepthook(threading.ExceptHookArgs(details))

        thread = ProgramThread(self, public, run)
        internals.mark_started(public, thread)
        self.threads.append(thread)
        return thread

    def _run_main(self, command: Command) -> None:
        try:
            self._main_result = SystemExit(command.run() or 0)
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            self._main_result = error
        except OwnInterrupt:
            self._main_result = SystemExit(SIGNAL_STATUS + signal.SIGINT)
        internals.shut_down_pools()

    def interrupt_main(self, error: BaseException) -> None:
        """Raise a signal handler's exception in the main thread. If that has ended, it ends the program."""
        if self._main_result is None:
            self.main.interrupt(error)
        else:
            self._exit(self._main_result, _ADVICE_ON_RESTART)

    def take_step(self, thread: ProgramThread, switch: Callable[[], object]) -> None:
        """Run a thread until it waits, with the program's globals installed and ``datetime`` simulated."""
        host = Host.find_or_start(self._world, is_audited=self.loop.is_audited)
        if host.old_objects is not None:
            host.old_objects.begin_step()
        journey = time_machine.travel(EPOCH + self.loop.time(), tick=False)
        RUNNING.is_switching = True
        journey.start()
        self.process.enter()
        try:
            RUNNING.thread = thread
            RUNNING.is_switching = False
            host.is_in_step = True
            switch()
        finally:
            RUNNING.is_switching = True
            host.is_in_step = False
            RUNNING.thread = None
            self.process.leave()
            journey.stop()
            RUNNING.is_switching = False

    def check_before_waiting(self, thread: ProgramThread) -> None:
        watch = Host.current and Host.current.old_objects
        if watch and (shared := watch.find_shared_object(is_main=thread is self.main)):
            self.loop.refuse(shared, "shared-object")

    def check_after_step(self, thread: ProgramThread, *, has_finished: bool) -> None:
        if has_finished:
            self.threads.remove(thread)
            thread.alive.release()
        if self._main_result is not None and all(other.public.daemon for other in self.threads):
            self._exit(self._main_result, _ADVICE_ON_RESTART)
        elif thread.is_in_cycle() or self._is_stuck():
            self._exit(Deadlock("the program's threads wait for each other"), self.describe_threads())

    def _is_stuck(self) -> bool:
        """Return whether all threads wait for locks, and the agent has no other task that could free one."""
        return all(thread.awaited for thread in self.threads) and len(self.loop._tasks) == 1

    # Called by the agent's loop

    def run_agent_soon(self) -> None:
        self._world.clock.call_at(self._world.clock.now, self._world.wake, self.loop.sockets.host)

    def poll_soon(self, descriptor: int) -> None:
        for loop in self.loops:
            loop.poll_soon(descriptor)
        for thread in self.threads:
            thread.poll()

    # Reports

    def report_exception(self, where: str, error: BaseException) -> None:
        """Give a notice about an exception that the program survives."""
        if not self._is_over:
            text = f"{where} raised {describe_exception(error)}"
            self._exceptions[text] = None
            self._notice(type(error).__name__, f"goes on after {text}")

    def _report_silent_exceptions(self) -> None:
        for loop in self.loops:
            loop.report_failed_tasks()
        if isinstance(self._main_result, Exception) and not all(one.public.daemon for one in self.threads):
            self.report_exception("thread MainThread", self._main_result)

    def report_restart(self, error: BaseException) -> None:
        """Trace the exit, and give a notice if it is an error that no fault explains."""
        world = self._world
        name = type(error).__name__
        world.note("exit", self.loop.sockets.host, f"with {name}", f"{error!s:.100}")
        has_faults = world.events or world.faults.model_fields_set - {"event", "until"}
        if not has_faults and not (isinstance(error, SystemExit) and not error.code):
            self._notice(
                f"exits {name}", f"is restarted without any fault, after {describe_exception(error)}"
            )

    def _notice(self, subject: str, text: str) -> None:
        """Give a notice, but only once in a search for each agent and subject."""
        name = f"the program of agent {self.loop.sockets.host}"
        notice_once(self._world.setup, f"{name} {subject}", Notice("unfinished-work", f"{name} {text}"))

    def describe_threads(self) -> str:
        """Return where each thread waits, for a failure's message, or "" if the program has ended."""
        if self.has_ended:
            return ""
        self._report_silent_exceptions()
        lines = [thread.describe() for thread in self.threads[:_SHOWN_THREADS]]
        if len(self.threads) > _SHOWN_THREADS:
            lines.append(f"and {format_count(len(self.threads) - _SHOWN_THREADS, 'more thread')}")
        if isinstance(self._main_result, SystemExit) and not self.main.is_alive:
            lines.append("thread MainThread has ended")
        if any(loop.oversleeps for loop in self.loops):
            lines.append(_OVERSLEEPS)
        lines += list(self._exceptions)[-_SHOWN_EXCEPTIONS:]
        agent = name_agent(self.loop.sockets.host, self._world.setup.nodes.by_id)
        return f"\nIn the program of agent {agent}:" + "".join(f"\n  {line}" for line in lines)

    def advise_on_leftovers(self, latest: Iterable[Program]) -> str:
        """Return advice on the libraries that hold objects of earlier executions, or "" if none does.

        Args:
            latest: the current executions, whose objects do not count.
        """
        packages = self.process.list_imported_packages() | self._command.list_named_packages()
        holders = list_holders(packages, {key for program in latest for key in program.process.leftovers})
        if not holders:
            return ""
        return (
            f"\nObjects of an earlier start are still held by {' and '.join(holders)}, which a new process "
            f"would import anew. If they may be the cause, pass fresh={holders} to run_program"
        )

    def advise(self, error: BaseException) -> str:
        """Return the advice to add to the message of this exception, which may be ""."""
        if isinstance(error, OutsideSimulation):
            return _REMEDIES.get(error.kind, _FAKE)
        if isinstance(error, Spinning):
            return _ADVICE_ON_SPINS
        is_exit = self.exit.done() and not self.exit.cancelled() and error is self.exit.result()
        return self.exit_details if is_exit else ""

    # The end

    def exit_now(self, thread: ProgramThread, status: int) -> NoReturn:
        """Replace ``os._exit``, which would end the test's own process."""
        self._exit(SystemExit(status), _ADVICE_ON_RESTART)
        thread.suspend()
        raise AssertionError("an ended program's thread cannot wait")

    def _exit(self, error: BaseException, exit_details: str) -> None:
        if not self.exit.done():
            self.exit_details = exit_details
            self.exit.set_result(error)
            self.end_connections()

    def end_connections(self) -> None:
        """Close the program's sockets, as the system does at an exit, so that it can send nothing more."""
        self._report_silent_exceptions()
        self._is_over = True
        for loop in self.loops:
            loop.silence_transports()
        for sock in list(self.loop.sockets.open.values()):
            if sock.program_mark is not None:
                sock.close()

    def end(self) -> None:
        """Drop the sockets, then unwind the threads and tasks, and release their locks."""
        self.end_connections()
        self.process.stop_logging()
        self.process.note_leftovers()
        try:
            for thread in list(self.threads):
                thread.unwind()
            for clean_up in [*(loop.unwind for loop in self.loops), self.process.close]:
                self.start_thread(threading.Thread(daemon=True, name="exit"), clean_up).unwind(start=True)
        finally:
            for lock in list(self.held):
                lock.release()
            for thread in self.threads:  # the real `join` and `is_alive` would consider the thread running
                vars(thread.public).update(join=thread.join, is_alive=lambda: False)
            self.end_connections()
