"""``mqtt_broker``: the sockets, timers and store through which the broker runs as a simulated agent."""

import asyncio
import math
import socket
from collections.abc import Iterable
from typing import TYPE_CHECKING, cast, override

from vicinal._base.notice import Notice
from vicinal._explore.interception.mqtt_watch import BrokerRecord
from vicinal._explore.interception.socket_loop import SocketLoop
from vicinal._explore.interception.sockets import SimulatedSocket
from vicinal._explore.mqtt.broker import Broker
from vicinal._explore.mqtt.connection import Connection
from vicinal._explore.mqtt.packets import Connect, Message, UnknownLevel, parse_packet
from vicinal._explore.mqtt.topic_filters import require_topic
from vicinal._explore.mqtt.wire import MAX_BODY_BYTES, Kind, Malformed, Reason, encode_packet
from vicinal.broker._faults.packets import MalformedPacketStream, PacketSplitter

if TYPE_CHECKING:
    from vicinal.node._async.node import Node

_CONNECT_SECONDS = 60  # how long a connection may wait with its CONNECT; arbitrary
_SILENT_KEEP_ALIVES = 1.5  # the standard's limit on a client's silence
_GRACE_SECONDS = 1  # a client that looks at its clock once a second pings up to that late
_RESUBSCRIBE_SECONDS = 5  # a client that will subscribe again has done so by then; arbitrary
_UNACCEPTABLE_LEVEL = 1  # a return code of CONNACK
# The first bytes of other protocols. No packet of MQTT begins like this.
_OTHER_PROTOCOLS = {b"\x16\x03\x01": "TLS", b"GET /": "WebSockets"}
_MAX_TOPIC_BYTES = 65_535  # its length is sent in two bytes
_HEADER_BYTES = 5  # of a PUBLISH: the lengths of its topic and its properties, and its packet id
_OPENING_BYTES = max(map(len, _OTHER_PROTOCOLS))


async def mqtt_broker(
    node: Node,
    port: int = 1883,
    *,
    persistent: bool = True,
    show: bool = False,
    publish: Iterable[tuple[float, str, str | bytes]] = (),
) -> None:
    """Serve MQTT 3.1, 3.1.1 and 5 for ever, as an agent of a simulation with ``intercept``.

    Its neighbours connect to it with an ordinary client, such as paho or aiomqtt. It has all three levels
    of QoS, sessions, retained messages, wills and keep-alive, and it accepts any login. vicinal has its own
    broker for this because amqtt 0.12.1 neither redelivers at QoS 1 nor honours keep-alive.

    Of MQTT 5 it has expiry, delayed wills, options and identifiers of subscriptions, shared subscriptions,
    topic aliases from clients, and a client's limits.

    Args:
        node: the agent, whose id is the broker's host name.
        port: the TCP port at which it listens.
        persistent: whether sessions, retained messages and wills survive its crash, in ``node.store``.
            Mosquitto by default forgets them, so test with False too.
        show: whether ``node.state`` has the dicts ``"last"`` and ``"retained"``, from topics to payloads as
            text. ``"last"`` has each topic's latest message of the whole run, also from before a crash.
        publish: messages that it sends itself, each as ``(time, topic, payload)``, at QoS 1 and not retained.
            If it is down at that time, it sends the message when it is back.

    Raises:
        NotImplementedError: if a client uses TLS, WebSockets or enhanced authentication.
        ValueError: outside such a simulation, or if what must survive a crash outgrows the store.

    Examples:
        >>> import aiomqtt
        >>> import vicinal
        >>> from vicinal.agents import mqtt_broker
        >>> async def agent(node):
        ...     if node.id == "broker":
        ...         await mqtt_broker(node)
        ...     async with aiomqtt.Client("broker") as client:
        ...         await client.publish("door", "open", retain=True)
        ...         await client.subscribe("door")
        ...         return (await anext(client.messages)).payload.decode()
        >>> vicinal.Simulation({"broker": ["panel"]}, agent, intercept=True).run().results
        {'panel': 'open'}
    """
    loop: object = asyncio.get_running_loop()
    if not isinstance(loop, SocketLoop):
        raise ValueError(
            "mqtt_broker: runs only in a simulation with intercept=True; elsewhere, start a real broker"
        )
    if not hasattr(node, "store"):
        raise TypeError(f"mqtt_broker: got {node!r:.100}; expected the agent's node")
    if isinstance(port, bool) or not isinstance(port, int) or not 0 < port < 2**16:
        raise ValueError(f"port: got {port!r:.100}; expected a whole number from 1 to 65535")
    if not isinstance(persistent, bool):
        raise ValueError(f"persistent: got {persistent!r:.100}; expected True or False")
    if not isinstance(show, bool):
        raise ValueError(f"show: got {show!r:.100}; expected True or False")
    if socket.socket not in SimulatedSocket.__mro__ and not isinstance(socket.socket(), SimulatedSocket):
        raise ValueError(
            "mqtt_broker: the test has replaced socket.socket, which the broker and its clients need; "
            "patch the program's own function instead. A Unix socket needs no fake"
        )
    messages = sorted(map(_read_publication, publish), key=lambda timed: timed[0])
    watch = loop.sockets.tcp.mqtt
    watch.broker_ports.add(port)
    record = watch.records.setdefault((node._port.config.agent, port), BrokerRecord())
    record.planned = messages
    server = _Server(node, loop, port, persistent=persistent)
    if show:
        node.state.update(server.broker.show(record.last))
    server.publish_in_turn(record)
    await server.serve()


def _read_publication(entry: object) -> tuple[float, Message]:
    match entry:
        case (int() | float() as time, str() as topic, str() | bytes() as payload) if 0 <= time < math.inf:
            try:
                return time, _build_message(topic, payload)
            except Malformed as error:
                raise ValueError(f"publish: got {error}") from None
    raise ValueError(f"publish: got {entry!r:.100}; expected a list of entries such as (5, 'lamp/set', 'ON')")


def _build_message(topic: str, payload: str | bytes) -> Message:
    """Return a message of ``publish``, or raise ``Malformed`` if MQTT does not allow it."""
    require_topic(topic)
    try:
        topic_bytes = len(topic.encode())
        data = payload.encode() if isinstance(payload, str) else payload
    except UnicodeEncodeError as error:
        raise Malformed(f"the text {error.object!r:.60}, which UTF-8 cannot encode") from None
    if "\0" in topic or topic_bytes > _MAX_TOPIC_BYTES:
        raise Malformed(
            f"the topic {topic!r:.60}, which has a null character or over {_MAX_TOPIC_BYTES:,} bytes"
        )
    if _HEADER_BYTES + topic_bytes + len(data) > MAX_BODY_BYTES:
        raise Malformed(f"a payload of {len(data):,} bytes, but a whole packet holds {MAX_BODY_BYTES:,}")
    return Message(topic, data, 1, False)


class _Server:
    """Gives a ``Broker`` its connections, its timer and its store."""

    def __init__(self, node: Node, loop: SocketLoop, port: int, *, persistent: bool) -> None:
        self.loop = asyncio.get_running_loop()
        self._simulated_loop = loop
        self._port = port
        self._store = node.store if persistent else None
        self._prefix = f"mqtt {port} "
        keys = [key for key in self._store or () if key.startswith(self._prefix)]
        stored = {key.removeprefix(self._prefix): node.store[key] for key in keys}
        self.broker = Broker(stored, self.loop.time, self.notice)
        self._clients: dict[_Client, None] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._failure: asyncio.Future[None] = self.loop.create_future()

    async def serve(self) -> None:
        """Listen until the task is cancelled, or raise what was passed to ``fail``."""
        listener = await self.loop.create_server(lambda: _Client(self, self._clients), port=self._port)
        try:
            self._expire()
            await self._failure
        finally:
            self._store = None  # to its successor, a broker that was cancelled looks like one that crashed
            listener.close()
            for client in self._clients:
                client.close()

    def commit(self) -> None:
        """Store what has changed, and wait for the next deadline. Call it after each use of the broker."""
        changes = self.broker.take_changes()
        if self._store is not None:
            try:
                for key, value in changes.items():
                    if value is None:
                        self._store.pop(self._prefix + key, None)
                    else:
                        self._store[self._prefix + key] = value
            except ValueError as error:
                self.fail(ValueError(f"mqtt_broker: {error}; send less, or pass persistent=False"))
        deadline = self.broker.next_deadline
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if deadline == math.inf else self.loop.call_at(deadline, self._expire)

    def publish_in_turn(self, record: BrokerRecord) -> None:
        """Send each message at its time, except those that an earlier incarnation has sent."""

        def send_next() -> None:
            self.broker.route(record.planned[record.published][1], None)
            self.commit()
            record.published += 1
            self.publish_in_turn(record)

        if record.published < len(record.planned):
            self.loop.call_at(record.planned[record.published][0], send_next)

    def _expire(self) -> None:
        self.broker.expire()
        self.commit()

    def notice(self, text: str, name: str | None = None) -> None:
        """Give a notice once in a search."""
        self._simulated_loop.notice_once(Notice(name, f"mqtt_broker {text}"))

    def find_agent(self, address: tuple[str, int]) -> str:
        """Return the id of the agent at an address."""
        return self._simulated_loop.sockets.resolver.to_id(address)[0]

    def fail(self, error: Exception) -> None:
        """Make ``serve`` raise an exception."""
        if not self._failure.done():
            self._failure.set_exception(error)


class _Client(asyncio.Protocol):
    """The socket of one client.

    Args:
        clients: holds it while it is connected.
    """

    def __init__(self, server: _Server, clients: dict[_Client, None]) -> None:
        self._server = server
        self._clients = clients
        self._splitter = PacketSplitter(MAX_BODY_BYTES)
        self._opening = b""
        self._connection: Connection | None = None
        self._connected_at = 0.0
        self._timer = server.loop.call_later(_CONNECT_SECONDS, self._end)

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._clients[self] = None

    @override
    def data_received(self, data: bytes) -> None:
        if self._connection is None and self._is_other_protocol(data):
            return
        try:
            for packet in self._splitter.feed(data):
                if not self._transport.is_closing():
                    self._receive(packet)
        except (Malformed, MalformedPacketStream) as error:
            if isinstance(error, UnknownLevel) and self._connection is None:
                self.write(encode_packet(Kind.CONNACK, bytes([False, _UNACCEPTABLE_LEVEL])))
            self._server.notice(f"closes a connection of {self._name_peer()}, which has sent {error}")
            self._end(Reason.MALFORMED_PACKET)
        self._server.commit()

    @override
    def connection_lost(self, error: Exception | None) -> None:
        del self._clients[self]
        self._end()

    def write(self, packet: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(packet)

    def close(self) -> None:
        self._timer.cancel()
        self._transport.close()

    def _receive(self, data: bytes) -> None:
        connection = self._connection
        packet = parse_packet(data, is_v5=connection is not None and connection.is_v5)
        if connection is not None:
            self._restart_timer(connection.connect.keep_alive)
            self._server.broker.receive(connection, packet)
            self._check_resubscription(connection)
        elif not isinstance(packet, Connect):
            raise Malformed("another packet before its CONNECT")
        elif packet.has_authentication_method:
            self._refuse("enhanced authentication", "log in with a name and a password")
        else:
            self._check_client_id(packet.client_id)
            self._connection = Connection(self, packet)
            self._connected_at = self._server.loop.time()
            self._restart_timer(packet.keep_alive)
            self._server.broker.open(self._connection)

    def _check_client_id(self, client_id: str) -> None:
        """Give a notice if another agent is connected with this client id."""
        for other in self._clients:
            has_id = other._connection is not None and other._connection.client_id == client_id
            if has_id and not other._transport.is_closing() and other._name_peer() != self._name_peer():
                peers = " and ".join(sorted([self._name_peer(), other._name_peer()]))
                self._server.notice(
                    f"has {peers} with the one client id {client_id!r:.60}, so each throws the other out. "
                    "If the id comes from os.getpid(), which all agents share, patch that function",
                    name="unsimulated",
                )

    def _check_resubscription(self, connection: Connection) -> None:
        """Give a notice if a client goes on with subscriptions that only a persistent broker still has."""
        if (
            connection.client_id in self._server.broker.not_resubscribed
            and self._server.loop.time() > self._connected_at + _RESUBSCRIBE_SECONDS
        ):
            self._server.notice(
                f"has kept the subscriptions of {self._name_peer()} through a crash, and that agent has not "
                "subscribed again. Mosquitto by default forgets them, so also test with persistent=False"
            )

    def _restart_timer(self, keep_alive: int) -> None:
        self._timer.cancel()
        if keep_alive:
            seconds = _SILENT_KEEP_ALIVES * keep_alive + _GRACE_SECONDS
            self._timer = self._server.loop.call_later(seconds, self._end)

    def _end(self, reason: Reason | None = None) -> None:
        if self._connection is not None:
            self._server.broker.close(self._connection, reason)
            self._server.commit()
        self.close()

    def _is_other_protocol(self, data: bytes) -> bool:
        """Refuse the connection if these bytes show that it does not carry plain MQTT."""
        self._opening = (self._opening + data)[:_OPENING_BYTES]
        for opening, name in _OTHER_PROTOCOLS.items():
            if self._opening.startswith(opening):
                self._refuse(name, "connect over plain TCP")
                return True
        return False

    def _refuse(self, feature: str, remedy: str) -> None:
        text = f"mqtt_broker does not implement {feature}, which {self._name_peer()} uses; {remedy}"
        self._server.fail(NotImplementedError(text))
        self.close()

    def _name_peer(self) -> str:
        return f"agent {self._server.find_agent(self._transport.get_extra_info('peername'))}"
