"""The private names of asyncio's selector loop and transports on which simulated sockets rely.

``make test-pythons`` and ``make test-windows`` test them.
"""

import asyncio
import functools
import selectors
import ssl
import weakref
from asyncio import selector_events, sslproto
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import socket
    from contextvars import Context

    _SelectorLoop = object
else:
    _SelectorLoop = selector_events.BaseSelectorEventLoop

_SocketTransport: Any = vars(selector_events)["_SelectorSocketTransport"]
_SslProtocol: Any = sslproto.SSLProtocol
_SslTransport: Any = sslproto._SSLProtocolTransport


class LoopWithoutSelector(_SelectorLoop):
    """asyncio's transports, servers and ``sock_*`` methods. A subclass watches the sockets."""

    _debug = False
    _closed = False
    _selector = selectors.SelectSelector()  # stays empty; the `repr` of a transport reads it

    def __init__(self) -> None:
        self._transports = weakref.WeakValueDictionary[int, Any]()
        self._silenced: list[Any] = []  # keeps them from their finalizers until the loop is closed

    def __del__(self) -> None:
        """Do nothing. asyncio would warn about the loop of a simulation that was never closed."""

    def watch(
        self,
        file: int | socket.socket,
        callback: Callable[[], object],
        context: Context | None,
        *,
        writing: bool,
    ) -> object:
        """Call a function whenever a socket is ready, and return a handle."""
        raise NotImplementedError

    def unwatch(self, file: int | socket.socket, *, writing: bool) -> bool:
        """Undo ``watch``, and return whether the socket was watched."""
        raise NotImplementedError

    def silence_transports(self) -> None:
        """Keep streams from warning that they were not closed. Those of a killed process do not either."""
        self._silenced = list(self._transports.values())
        for transport in self._silenced:
            transport._closing = True
            protocol = transport.get_protocol()
            if isinstance(protocol, _TlsProtocol) and protocol._app_transport is not None:
                protocol._app_transport._closed = True

    def mark_closed(self) -> None:
        """Make ``is_closed`` true, and leave nothing to do for the finalizers of transports."""
        self._closed = True
        self.silence_transports()
        for transport in self._silenced:
            transport._sock = None
        self._silenced = []

    def _add_reader(
        self, fd: int, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> object:
        return self.watch(fd, functools.partial(callback, *args), context, writing=False)

    def _add_writer(
        self, fd: int, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> object:
        return self.watch(fd, functools.partial(callback, *args), context, writing=True)

    def _remove_reader(self, fd: int) -> bool:
        return self.unwatch(fd, writing=False)

    def _remove_writer(self, fd: int) -> bool:
        return self.unwatch(fd, writing=True)

    def _make_socket_transport(
        self, sock: socket.socket, protocol: object, *args: object, **kwargs: object
    ) -> object:
        return _StreamTransport(self, sock, protocol, *args, **kwargs)

    def _make_ssl_transport(
        self, sock: socket.socket, protocol: object, sslcontext: object, waiter: object = None, **options: Any
    ) -> object:
        for_socket = {name: options.pop(name) for name in ("extra", "server", "context") if name in options}
        layer = _SslProtocol(self, protocol, sslcontext, waiter, **options)
        _StreamTransport(self, sock, layer, **for_socket)
        return layer._app_transport


class _StreamTransport(_SocketTransport):  # type: ignore[misc]
    """A transport that passes every exception of its protocol or handler to the loop, on any Python."""

    def __init__(
        self, loop: Any, sock: socket.socket, protocol: object, *args: object, **kwargs: object
    ) -> None:
        self._hash = sock.fileno()
        super().__init__(loop, sock, protocol, *args, **kwargs)
        if isinstance(protocol, asyncio.StreamReaderProtocol):
            loop.call_soon(_watch_handler, protocol, self)  # after `connection_made` has created the task

    def __hash__(self) -> int:
        return self._hash  # a set of transports must have the same order in each run

    def set_protocol(self, protocol: Any) -> None:
        if type(protocol) is _SslProtocol:  # `start_tls` offers no way to choose these classes
            protocol.__class__ = _TlsProtocol
            protocol._app_transport.__class__ = _TlsTransport
            protocol._app_transport._hash = self._hash
        super().set_protocol(protocol)

    def _fatal_error(self, error: BaseException, message: str = "Fatal error on transport") -> None:
        # asyncio takes any OSError for a failure of the socket, even a protocol's FileNotFoundError.
        if isinstance(error, OSError) and "protocol." in message:
            self._loop.call_exception_handler({"message": message, "exception": error, "transport": self})
        super()._fatal_error(error, message)


class _TlsTransport(_SslTransport):  # type: ignore[misc]
    """The transport that a program sees under TLS, with the hash of the one below it."""

    _hash: int

    def __hash__(self) -> int:
        return self._hash


class _TlsProtocol(_SslProtocol):  # type: ignore[misc]
    """asyncio's layer of TLS, which passes on the program's exceptions as ``_StreamTransport`` does."""

    def _on_handshake_complete(self, error: object) -> None:
        protocol = self._app_protocol
        starts_handler = isinstance(protocol, asyncio.StreamReaderProtocol) and not vars(protocol)["_task"]
        super()._on_handshake_complete(error)
        if starts_handler:
            _watch_handler(protocol, self._app_transport)

    def _fatal_error(self, error: BaseException, message: str = "Fatal error on transport") -> None:
        is_from_program = message.endswith(("SSL protocol", "eof_received()"))
        if is_from_program and isinstance(error, OSError) and not isinstance(error, ssl.SSLError):
            context = {"message": message, "exception": error, "transport": self._transport}
            self._loop.call_exception_handler(context)
        super()._fatal_error(error, message)


def _watch_handler(protocol: Any, transport: asyncio.Transport) -> None:
    """Replace asyncio's callback, which some versions lack and others let fail on a cancellation."""
    if (task := protocol._task) is not None:
        for callback, _ in list(task._callbacks or ()):
            if getattr(callback, "__module__", None) == asyncio.streams.__name__:
                task.remove_done_callback(callback)
        task.add_done_callback(functools.partial(_end_handler, transport))


def _end_handler(transport: asyncio.Transport, task: asyncio.Task[object]) -> None:
    if task.cancelled():
        transport.close()
    elif (error := task.exception()) is not None:
        message = "Unhandled exception in client_connected_cb"
        task.get_loop().call_exception_handler(
            {"message": message, "exception": error, "transport": transport}
        )
        transport.close()
