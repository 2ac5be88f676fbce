"""A virtual loop that runs asyncio's own transports and servers on simulated sockets."""

import asyncio
import functools
import socket
import ssl
from asyncio.selector_events import BaseSelectorEventLoop
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal._explore.errors import is_verdict
from vicinal._explore.interception.polling_loop import PollingLoop
from vicinal._explore.interception.selector_internals import LoopWithoutSelector
from vicinal._explore.interception.socket_table import SocketTable
from vicinal._explore.scheduling.call_sites import locate_agent_code
from vicinal._explore.scheduling.loop import CallbackHandle, OutsideKind, OutsideSimulation
from vicinal._explore.scheduling.running_thread import RUNNING
from vicinal._explore.setup import notice_once
from vicinal.node._async.asyncio_internals import get_running_loop_or_none

if TYPE_CHECKING:
    from contextvars import Context

    from vicinal._explore.incarnation import Surroundings
    from vicinal._explore.interception.addresses import Address
    from vicinal._explore.interception.sockets import SimulatedSocket
    from vicinal.node._async.port import Port

    _ExceptionHandler = Callable[[object, dict[str, object]], object]

__tracebackhide__ = is_verdict

_IPV6 = "a socket with IPv6"
_REFUSAL_SECONDS = 0.02  # about a round trip
_ASYNCIO: Any = BaseSelectorEventLoop  # its methods, which `VirtualLoop` overrides with refusals
_UNCHANGED_METHODS = (
    "add_reader add_writer remove_reader remove_writer getnameinfo is_closed sendfile sock_accept "
    "sock_connect sock_recv sock_recv_into sock_recvfrom sock_recvfrom_into sock_sendall sock_sendfile "
    "sock_sendto start_tls"
)
_HANG_UPS = (ConnectionError, asyncio.IncompleteReadError, ssl.SSLEOFError, ssl.SSLZeroReturnError)


class SocketLoop(PollingLoop, LoopWithoutSelector):
    """The loop of an incarnation under ``intercept``.

    Attributes:
        is_in_executor: whether a function of ``run_in_executor`` is running.
        refused_connects: the number of blocking calls of ``connect`` that have been refused at once.
        answers_polls: whether ``select`` and ``poll`` know the simulated sockets.
    """

    def __init__(
        self, world: Surroundings, port: Port, on_timer: Callable[[], None], rate: float, seed: str
    ) -> None:
        PollingLoop.__init__(self, world.clock, on_timer, rate, seed)
        LoopWithoutSelector.__init__(self)
        self.sockets = SocketTable(world, port, self)
        self.is_in_executor = False
        self.refused_connects = 0
        self.answers_polls = world.setup.intercept == "full"
        self._world = world
        self._handler: _ExceptionHandler | None = None

    # Called by the simulation

    def close(self) -> None:
        super().close()
        self.mark_closed()
        self.sockets.close_all(crashed=True)  # those that `finally` blocks have opened

    def refuse(self, description: str, kind: OutsideKind = "other") -> NoReturn:
        """Stop the agent, because it uses something that is not simulated."""
        self.interrupt(OutsideSimulation(description, kind))

    def report_thread(self) -> None:
        """Give a notice, because the agent has started a thread."""
        self._world.report_thread(self.sockets.host, locate_agent_code())

    def report_polling(self) -> None:
        """Give a notice, because the system is asked about a simulated socket."""
        self._world.report_polling(self.sockets.host, locate_agent_code())

    def notice_once(self, text: str) -> None:
        """Give a notice, unless the same search has already given it."""
        notice_once(self._world.setup, text, text)

    def find_socket(self, file: int | socket.socket) -> SimulatedSocket | None:
        """Return the simulated socket that the agent has passed to ``select`` or ``poll``, if it is one."""
        if not (isinstance(file, int) or hasattr(file, "fileno")):
            return None  # `select` raises its own error
        is_real = type(file) in (socket.socket, ssl.SSLSocket)  # the audit would refuse its `fileno`
        return None if is_real else self.sockets.open.get(_to_descriptor(file))

    def interrupt(self, error: BaseException) -> NoReturn:
        if self.sockets.port.closed and isinstance(error, OutsideSimulation):
            self._world.report_late_refusal(self.sockets.host, str(error))
        if self.error is not None and RUNNING.thread is not None:
            RUNNING.thread.abandon_if_possible()
        super().interrupt(error)

    def list_timer_times(self) -> list[float]:
        inner = () if self.program is None else self.program.loops
        return super().list_timer_times() + [time for loop in inner for time in loop.list_timer_times()]

    # In place of a selector

    def watch(
        self,
        file: int | socket.socket,
        callback: Callable[[], object],
        context: Context | None,
        *,
        writing: bool,
    ) -> object:
        descriptor = _to_descriptor(file)
        handle = CallbackHandle(callback, (), context)
        if descriptor in self.sockets.open:
            self.unwatch(descriptor, writing=writing)
            self._watchers[descriptor, writing] = handle
            self.poll_soon(descriptor)
        elif self.sockets.is_real(descriptor):
            self.refuse("a socket or file that is not simulated (loop.add_reader or add_writer)", "socket")
        return handle

    def unwatch(self, file: int | socket.socket, *, writing: bool) -> bool:
        handle = self._watchers.pop((_to_descriptor(file), writing), None)
        if handle is not None:
            handle.cancel()
        return handle is not None

    def stop_watching(self, descriptor: int) -> None:
        """Drop the callbacks of a socket that is closing."""
        self.unwatch(descriptor, writing=False)
        self.unwatch(descriptor, writing=True)

    # Connections and endpoints

    async def create_connection(
        self, protocol_factory: object, host: str | None = None, port: int | None = None, **options: Any
    ) -> object:
        self._require_simulated(host, options)
        return await _ASYNCIO.create_connection(self, protocol_factory, host, port, **options)

    async def connect_accepted_socket(self, protocol_factory: object, sock: object, **options: Any) -> object:
        self._require_simulated(None, {"sock": sock, **options})
        return await _ASYNCIO.connect_accepted_socket(self, protocol_factory, sock, **options)

    async def create_server(
        self,
        protocol_factory: Callable[[], object],
        host: str | Iterable[str] | None = None,
        port: int | None = None,
        **options: Any,
    ) -> object:
        if not isinstance(host, str | bytes | None):
            host = min(host, key=_is_ipv6, default=None)  # one socket listens at all of an agent's addresses
        self._require_simulated(host, options)
        create_protocol = functools.partial(self._create_protocol, protocol_factory)
        return await _ASYNCIO.create_server(self, create_protocol, host, port, **options)

    async def create_datagram_endpoint(
        self,
        protocol_factory: Callable[[], asyncio.DatagramProtocol],
        local_addr: Address | None = None,
        remote_addr: Address | None = None,
        **options: Any,
    ) -> object:
        """Use a socket if one is given or an IP address is named, or else a transport that shows ids."""
        self._require_simulated(None, options)
        hosts = [address[0] for address in (local_addr, remote_addr) if address]
        if options.get("sock") is None and not any(map(self.sockets.resolver.is_agent_ip, hosts)):
            return await self.sockets.udp.create_datagram_endpoint(protocol_factory, local_addr, remote_addr)
        return await _ASYNCIO.create_datagram_endpoint(
            self, protocol_factory, local_addr, remote_addr, **options
        )

    async def getaddrinfo(self, host: str | None, port: int | str | None, **hints: int) -> object:
        return await self.sockets.udp.getaddrinfo(host, port, **hints)

    def _require_simulated(self, host: object, options: dict[str, Any]) -> None:
        """Refuse now what asyncio would only try in a callback, where the user's line is not known."""
        if _is_ipv6(host):
            self.refuse(_IPV6, "socket")
        if options.get("sock") is not None and self.sockets.is_real(options["sock"].fileno()):
            self.refuse("a socket that is not simulated (sock=)", "real-socket")

    def _create_protocol(self, factory: Callable[[], object]) -> object:
        try:
            return factory()
        except Exception as error:  # a server would drop it in silence
            self.interrupt(error)

    # Executors and signals

    def run_in_executor(self, executor: object, func: Callable[..., object], *args: object) -> object:
        """Call the function in this thread, in no time."""
        return self.create_task(self._execute(func, args))

    async def _execute(self, function: Callable[..., object], args: tuple[object, ...]) -> object:
        refused_before = self.refused_connects
        self.is_in_executor = True
        try:
            return function(*args)
        finally:
            self.is_in_executor = False
            if self.refused_connects > refused_before:  # a program that retries at once must let time pass
                await asyncio.sleep(_REFUSAL_SECONDS)

    def set_default_executor(self, executor: object) -> None:
        """Do nothing, because no executor is used."""

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Do nothing, because no executor is used."""

    def call_soon_threadsafe(
        self, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> CallbackHandle:
        if not self._is_running_here():
            self.refuse("a thread (loop.call_soon_threadsafe)", "thread")
        return self.call_soon(callback, *args, context=context)

    def add_signal_handler(self, sig: int, callback: object, *args: object) -> None:
        """Do nothing, because a simulated agent gets no signals."""

    def remove_signal_handler(self, sig: int) -> bool:
        return False

    def _is_running_here(self) -> bool:
        running: object = get_running_loop_or_none()
        return running is self

    # Exceptions

    def set_exception_handler(self, handler: _ExceptionHandler | None) -> None:
        self._handler = handler

    def get_exception_handler(self) -> _ExceptionHandler | None:  # type: ignore[override]
        return self._handler

    def default_exception_handler(self, context: dict[str, object]) -> None:
        """Do nothing. The simulation reports exceptions itself."""

    def call_exception_handler(self, context: dict[str, object]) -> None:
        """Fail on an exception in a protocol or a connection's handler, which asyncio would only log."""
        error = context.get("exception")
        if "transport" not in context or not isinstance(error, BaseException):
            return  # see `VirtualLoop`
        # Without sockets, asyncio has no transport here, and a library only wants the exception logged.
        if self.sockets.was_used and not _is_hang_up(error):
            self.error = self.error or error
            self._world.report_connection_error(error)
        if self._handler is not None:
            self._handler(self, context)


def _to_descriptor(file: int | socket.socket) -> int:
    return file if isinstance(file, int) else file.fileno()


def _is_ipv6(host: object) -> bool:
    return isinstance(host, str) and host.count(":") > 1


def _is_hang_up(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_hang_up, error.exceptions))
    return isinstance(error, _HANG_UPS)


for _name in _UNCHANGED_METHODS.split():
    setattr(SocketLoop, _name, getattr(_ASYNCIO, _name))
