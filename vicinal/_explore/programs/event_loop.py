"""The event loops that a program creates, for example with ``asyncio.run``.

A coroutine may make a blocking call, such as ``time.sleep``. On the agent's own loop, that would stall the
simulation. So each loop of a program runs inside one of its simulated threads, and only that thread waits.
"""

import asyncio
import signal
import weakref
from asyncio.selector_events import BaseSelectorEventLoop
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal._explore.interception.socket_loop import SocketLoop
from vicinal._explore.scheduling.loop import CallbackHandle, Spinning, VirtualLoop
from vicinal._explore.scheduling.running_thread import RUNNING
from vicinal.node._async.asyncio_internals import (
    get_running_loop_or_none,
    has_unretrieved_exception,
    peek_exception,
)

if TYPE_CHECKING:
    from contextvars import Context

    from vicinal._explore.programs.program import Program
    from vicinal._explore.programs.threads import ProgramThread

_EXECUTOR_THREADS = 32  # asyncio's upper limit; its real default depends on the machine
_ASYNCIO: Any = BaseSelectorEventLoop


class ProgramLoop(SocketLoop):
    """What ``asyncio.new_event_loop`` returns in a program. It has the sockets and the clock of the agent."""

    def __init__(self, owner: Program) -> None:
        agent = owner.loop
        seed = str(agent.draw_hash())
        super().__init__(agent._world, agent.sockets.port, self._wake_thread, agent._rate, seed)
        self.sockets = agent.sockets
        self.after_turn = lambda: True  # end `run_ready` after each turn, so that other threads can run
        self._owner = owner
        self._idle_thread: ProgramThread | None = None
        self._is_running = False
        self._is_stopping = False
        self._executor: Executor | None = None
        self._failed = weakref.WeakValueDictionary[int, asyncio.Task[object]]()
        owner.loops.append(self)

    # Running

    def run_forever(self) -> None:
        thread = self._require_ready_to_run()
        self._is_running = True
        try:
            self.run_ready()
            while not self._finish_turn():
                if self.ready:
                    thread.end_turn()
                    VirtualLoop.run_ready(self)  # unlike `self.run_ready`, this does not poll idle writers
                else:
                    self._idle_thread = thread
                    thread.suspend()
                    self.run_ready()
        finally:
            self._idle_thread = None
            self._is_running = self._is_stopping = False

    def run_until_complete(self, awaitable: Awaitable[object]) -> object:
        self._require_ready_to_run()
        future = asyncio.ensure_future(awaitable, loop=self)  # type: ignore[call-overload]
        future.add_done_callback(self._stop_after)
        try:
            self.run_forever()
        finally:
            future.remove_done_callback(self._stop_after)
        if not future.done():
            raise RuntimeError("Event loop stopped before Future completed.")
        return future.result()

    def stop(self) -> None:
        self._is_stopping = True

    def is_running(self) -> bool:
        return self._is_running

    def close(self) -> None:
        if self._is_running:
            raise RuntimeError("Cannot close a running event loop")
        if self._executor is not None:
            self._executor.shutdown(wait=False)
        self.mark_closed()
        if not self._tasks and not self._owner.has_ended and self in self._owner.loops:
            self._owner.loops.remove(self)
            self.unwind()

    def unwind(self) -> None:
        """End all tasks now, so that their ``finally`` blocks do not run after the simulation."""
        VirtualLoop.close(self)
        self.mark_closed()

    async def shutdown_asyncgens(self) -> None:
        """Do nothing. An abandoned generator is closed when it is freed."""

    def call_soon(
        self, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> CallbackHandle:
        if RUNNING.thread is None:  # as in asyncio, a call from another thread does not wake the loop
            self._wake_thread()
        return super().call_soon(callback, *args, context=context)

    def call_soon_threadsafe(
        self, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> CallbackHandle:
        if self.is_closed() and not self._owner.has_ended:
            raise RuntimeError("Event loop is closed")
        self._wake_thread()
        return self.call_soon(callback, *args, context=context)

    def poll_soon(self, descriptor: int) -> None:
        before = len(self.ready)
        super().poll_soon(descriptor)
        if len(self.ready) > before:
            self._wake_thread()

    @property
    def oversleeps(self) -> bool:
        """Whether another thread has scheduled callbacks on this loop without waking it."""
        return self._idle_thread is not None and bool(self.ready)

    def add_signal_handler(self, sig: int, callback: Any, *args: object) -> None:
        try:
            self._owner.signals.set_handler(
                RUNNING.thread, sig, lambda *_: self.call_soon_threadsafe(callback, *args)
            )
        except ValueError as error:
            raise RuntimeError(str(error)) from None

    def remove_signal_handler(self, sig: int) -> bool:
        return callable(self._owner.signals.set_handler(self._owner.main, sig, signal.SIG_DFL))

    def _require_ready_to_run(self) -> ProgramThread:
        if self.is_closed():
            raise RuntimeError("Event loop is closed")
        if self._is_running:
            raise RuntimeError("This event loop is already running")
        if RUNNING.thread is None or get_running_loop_or_none() is not None:
            raise RuntimeError("Cannot run the event loop while another loop is running")
        return RUNNING.thread

    def _stop_after(self, future: asyncio.Future[object]) -> None:
        if not isinstance(peek_exception(future), SystemExit):  # SystemExit has ended `run_forever` already
            self.stop()

    def _finish_turn(self) -> bool:
        """Treat a callback's exception as asyncio does, and return whether the loop has been stopped."""
        error, self.error = self.error, None
        if isinstance(error, Exception | asyncio.CancelledError):
            self.call_exception_handler({"message": "Exception in callback", "exception": error})
        elif isinstance(error, Spinning):
            self.interrupt(error)
        elif error is not None:
            raise error
        return self._is_stopping and error is None

    def _wake_thread(self) -> None:
        if (thread := self._idle_thread) is not None:
            self._idle_thread = None
            thread.wake()

    # Executors and connections

    def run_in_executor(self, executor: Any, func: Callable[..., object], *args: object) -> object:
        if executor is None:
            executor = self._executor = self._executor or ThreadPoolExecutor(_EXECUTOR_THREADS, "asyncio")
        return asyncio.wrap_future(executor.submit(func, *args), loop=self)  # type: ignore[arg-type]

    def set_default_executor(self, executor: Any) -> None:
        self._executor = executor

    async def create_connection(
        self, protocol_factory: object, host: str | None = None, port: int | None = None, **options: Any
    ) -> object:
        if port in self.sockets.tcp.mqtt.broker_ports:  # `mqtt_broker` has no TLS
            options = {k: v for k, v in options.items() if "ssl" not in k and k != "server_hostname"}
        return await super().create_connection(protocol_factory, host, port, **options)

    create_datagram_endpoint = _ASYNCIO.create_datagram_endpoint
    getaddrinfo = _ASYNCIO.getaddrinfo

    # Exceptions

    def interrupt(self, error: BaseException) -> NoReturn:
        self._owner.loop.interrupt(error)

    def call_exception_handler(self, context: dict[str, object]) -> None:
        if self._handler is None:
            self.default_exception_handler(context)
        elif RUNNING.thread is None:  # the garbage collector has freed a task
            self.call_soon(self._handler, self, context)
        elif not self._owner.has_ended:
            self._handler(self, context)

    def default_exception_handler(self, context: dict[str, object]) -> None:
        error = context.get("exception")
        if (
            isinstance(error, Exception) and error.__traceback__
        ):  # libraries also put exceptions into futures without raising them
            self._owner.report_exception("a task or callback", error)

    def report_failed_tasks(self) -> None:
        """Report the tasks that failed unnoticed.

        asyncio logs such an exception only when the task is freed, so never while the program refers to it.
        """
        for task in self._failed.values():
            if has_unretrieved_exception(task):
                self.default_exception_handler({"exception": peek_exception(task)})

    def _watch_failed_task(self, task: Any) -> None:
        self._failed[task.number] = task


class LoopPolicy:
    """asyncio's default policy, with a ``ProgramLoop`` for each thread."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._loops: dict[ProgramThread | None, object] = {}

    def new_event_loop(self) -> ProgramLoop:
        return ProgramLoop(self._program)

    def set_event_loop(self, loop: object) -> None:
        if not isinstance(loop, ProgramLoop | None):
            self._program.loop.refuse(f"an event loop from {type(loop).__module__}", "event-loop")
        self._loops[RUNNING.thread] = loop

    def get_event_loop(self) -> object:
        thread = RUNNING.thread
        if (loop := self._loops.get(thread)) is None:
            raise RuntimeError(f"There is no current event loop in thread {thread and thread.public.name!r}.")
        return loop
