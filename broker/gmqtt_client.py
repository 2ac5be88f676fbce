"""The default transport: gmqtt with a fast path for PUBLISH packets.

gmqtt passes each received packet through a StreamReader, a coroutine, a Package object, logging, a property
parser and callback inspection, and writes each outgoing packet separately. This adapter passes PUBLISH
packets from the socket callback straight to ``on_message``, and combines all messages from one event loop
iteration into one write. gmqtt still handles CONNECT, SUBSCRIBE and keep-alive. The adapter depends on
gmqtt's internals, so pyproject.toml caps its version.
"""

import asyncio
import functools
import logging
import socket
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import gmqtt
from gmqtt.mqtt.connection import MQTTConnection
from gmqtt.mqtt.constants import MQTTv311
from gmqtt.mqtt.handler import MQTTConnectError
from gmqtt.mqtt.package import Package
from gmqtt.mqtt.protocol import MQTTProtocol

from vicinal.broker import tls
from vicinal.broker._subscribing import subscribe_in_batches
from vicinal.broker.transport import (
    MAX_PACKETS_PER_TURN,
    PACKET_LIMIT,
    WRITE_LIMIT,
    BrokerRefused,
    BrokerUnreachable,
    OnLost,
    OnMessage,
    Transport,
)
from vicinal.broker.workload import DEFAULT_WORKLOAD, Workload

if TYPE_CHECKING:
    import ssl

# The MQTT keep-alive in seconds. The broker publishes the last will after 1.5 times this much silence.
KEEPALIVE = 30
# Replies to one read are sent together, unless handling it takes longer than this many seconds. An agent that
# is a round behind takes two steps in a row, and its neighbours would otherwise idle during the second.
_MAX_BATCH_SECONDS = 0.02
# For the same reason, a reply is sent at once if it alone took this long, as the step of a host group does.
_SLOW_REPLY_SECONDS = 0.0003
# The CONNACK code of a broker that is starting or stopping. The client should retry later.
_SERVER_UNAVAILABLE_CODE = 3
# MQTT 3.1.1 has no code for a keep-alive that is too long, so Mosquitto answers with this one.
_IDENTIFIER_REJECTED_CODE = 2
# Seconds to wait for a clean disconnect if the broker has stopped reading.
CLOSE_TIMEOUT = 5.0

# Silence gmqtt's logger, because this adapter raises its errors as exceptions.
_SILENT_LOGGER = logging.getLogger(f"{__name__}.gmqtt")
_SILENT_LOGGER.setLevel(logging.CRITICAL)


class GmqttTransport(Transport):
    """An MQTT 3.1.1 ``Transport`` that uses gmqtt.

    An exception from ``on_message`` is a bug that must not be hidden. It goes to the event loop's exception
    handler, closes the connection and triggers ``on_lost``.
    """

    _client: _GmqttClient | None = None
    _link: _MqttStreamProtocol | None = None  # the open connection

    async def open(self, timeout: float = 5.0) -> None:
        """Connect, and wait up to ``timeout`` seconds for the broker to accept the connection."""
        client = _GmqttClient(self)
        tls_context = tls.context(self.address) if self.address.tls else False
        hint = tls.DISCONNECT_HINT if self.address.tls else ""
        keepalive = self.workload.keepalive(KEEPALIVE)
        try:
            async with asyncio.timeout(timeout):
                await client.connect(self.address.host, self.address.port, tls_context, keepalive, MQTTv311)
            if (reason := client.link.lost) is not None:
                # A broker's rejection of the client certificate arrives only after the TLS handshake.
                certificate_error = tls.explain_tls_error(reason, self.address) if self.address.tls else None
                raise certificate_error or BrokerUnreachable(
                    f"{self.address}: connection lost before CONNACK: {reason}{hint}"
                )
            self._client = client
            self._link = client.link
            self._link.on_lost = self._on_connection_lost
        except TimeoutError:
            raise BrokerUnreachable(f"{self.address}: no answer within {timeout:g} s") from None
        except OSError as error:
            certificate_error = tls.explain_tls_error(error, self.address) if self.address.tls else None
            hint = hint if isinstance(error, ConnectionResetError) else ""
            raise certificate_error or BrokerUnreachable(f"{self.address}: {error}{hint}") from None
        except MQTTConnectError as error:
            text = self.address._describe_refusal(error.message)
            if error._code == _IDENTIFIER_REJECTED_CODE:
                text += f"; {_describe_connect_requirements(keepalive)}"
            refused = BrokerRefused(text)
            refused.transient = error._code == _SERVER_UNAVAILABLE_CODE
            raise refused from None
        finally:
            if self._link is None:
                await client.link.abort()

    async def subscribe(self, topics: Sequence[str], timeout: float = 5.0) -> None:
        """Subscribe to topics at QoS 0, and wait until the broker has acknowledged all of them."""
        await subscribe_in_batches(self, topics, functools.partial(self._subscribe, timeout=timeout))

    async def _subscribe(self, topics: Sequence[str], timeout: float) -> Sequence[int]:
        client, link = self._client, self._link
        if client is None or link is None or link.lost is not None:
            raise BrokerUnreachable(f"{self.address}: cannot subscribe, not connected")
        answer: asyncio.Future[Sequence[int]] = asyncio.get_running_loop().create_future()
        mid = client.subscribe([gmqtt.Subscription(topic) for topic in topics])
        # Clear gmqtt's list of topic filters, because gmqtt would scan the whole list for each SUBACK.
        client.subscriptions.clear()
        client.awaited[mid] = answer
        try:
            async with asyncio.timeout(timeout):
                return await answer
        except TimeoutError:
            raise BrokerUnreachable(f"{self.address}: SUBSCRIBE unanswered for {timeout:g} s") from None
        finally:
            client.awaited.pop(mid, None)

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        """Queue a message for sending. Count it as dropped if the connection is down or the buffer
        is full.
        """
        if self._link is None or not self._link.publish(topic, payload, retain):
            self.dropped += 1

    async def close(self) -> None:
        """Send the queued messages and disconnect cleanly, so that the broker does not publish the
        last will.
        """
        client, link = self._client, self._link
        if client is None or link is None:
            return
        self._client = self._link = None
        link.on_lost = None
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT):
                await link.disconnect_cleanly()
        except TimeoutError:
            pass  # The broker has stopped reading, so the buffered messages are lost.
        finally:
            await link.abort()

    async def _abort(self) -> None:
        if self._link is not None:
            await self._link.abort()

    def _on_connection_lost(self, reason: str) -> None:
        for answer in self._client.awaited.values() if self._client is not None else ():
            if not answer.done():
                answer.set_exception(BrokerUnreachable(f"{self.address}: connection lost: {reason}"))
        if self.on_lost is not None:
            self.on_lost(f"{self.address}: {reason}")


class _GmqttClient(gmqtt.Client):  # type: ignore[misc]  # gmqtt ships no types
    """A gmqtt client that uses ``_MqttStreamProtocol`` as its connection and never reconnects.

    Attributes:
        link: the connection, which exists even before it is established.
        awaited: packet id of each pending SUBSCRIBE -> the future for its SUBACK.
    """

    def __init__(self, owner: GmqttTransport) -> None:
        will = owner.will
        message = gmqtt.Message(will.topic, will.payload, qos=0, retain=True) if will is not None else None
        super().__init__(owner.client_id, clean_session=True, will_message=message, logger=_SILENT_LOGGER)
        if owner.address.user is not None:
            self.set_auth_credentials(owner.address.user, owner.address.password)
        self.awaited: dict[int, asyncio.Future[Sequence[int]]] = {}
        self.on_subscribe = _GmqttClient._on_suback
        self.link = _MqttStreamProtocol(self, owner.on_message, owner.workload)

    def _on_suback(self, mid: int, codes: Sequence[int], properties: object) -> None:
        answer = self.awaited.get(mid)
        if answer is not None and not answer.done():
            answer.set_result(codes)

    async def _create_connection(
        self, host: str, port: int, ssl: ssl.SSLContext | bool, clean_session: bool, keepalive: int
    ) -> MQTTConnection:
        await asyncio.get_running_loop().create_connection(lambda: self.link, host, port, ssl=ssl)
        self.link.made = True
        return self.link.connection

    async def reconnect(self, delay: bool = False) -> None:
        """Disable gmqtt's automatic reconnection, as the ``Transport`` interface requires."""


class _GmqttConnection(MQTTConnection):  # type: ignore[misc]  # gmqtt ships no types
    """A gmqtt connection that is aborted when its keep-alive expires."""

    async def close(self) -> None:
        """Abort the connection. gmqtt's version waits for a stalled broker to drain the write buffer."""
        if self._protocol.lost is None:
            silent = time.monotonic() - self._last_data_in >= 2 * self.keepalive
            self._protocol._fail_connection(
                "keep-alive timeout" if silent else "the client closed the connection"
            )


class _MqttStreamProtocol(MQTTProtocol):  # type: ignore[misc]  # gmqtt ships no types
    """The asyncio protocol for one MQTT connection.

    Attributes:
        lost: the reason why the connection ended, or None.
        made: whether ``create_connection`` has completed.
        on_lost: called with the reason when the connection ends.
    """

    def __init__(
        self, client: _GmqttClient, on_message: OnMessage, workload: Workload = DEFAULT_WORKLOAD
    ) -> None:
        super().__init__(
            connection_state=client._connection_state, id_generator=client._package_handler.id_generator
        )
        self.lost: str | None = None
        self.made = False
        self.on_lost: OnLost | None = None
        self._client = client
        self._on_message = on_message
        self._keepalive = workload.keepalive(KEEPALIVE)
        self._packet_limit = workload.scale(PACKET_LIMIT)
        self._write_limit = workload.scale(WRITE_LIMIT)
        self._incomplete = bytearray()  # undispatched input: a partial packet, or a backlog
        self._expected = 0  # the length of the partial packet, if known
        self._out: list[bytes] = []  # output of the current event loop iteration
        self._room = 0  # The number of bytes that still fit in the write buffer.

        # `_input_paused` is true while reading from the socket is paused. It is not named `_paused`, because
        # asyncio uses that attribute for paused writing.
        self._reading = self._input_paused = False
        self._read_at = self._replied_at = 0.0

    @property
    def connection(self) -> Any:
        """The gmqtt connection object, which handles keep-alive and all packets except PUBLISH."""
        return self._connection

    def connection_made(self, transport: asyncio.Transport) -> None:
        # Do not call the base method, which would start gmqtt's reading coroutine.
        self._transport = transport
        if (sock := transport.get_extra_info("socket")) is not None:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        _GmqttConnection(
            transport, self, True, self._keepalive, self._client._package_handler, _SILENT_LOGGER
        )

    def data_received(self, data: bytes) -> None:
        data = bytes(data)  # Windows' loop passes a bytearray
        self._connection._last_data_in = time.monotonic()
        if self._input_paused:  # this data was read before pause_reading took effect
            self._incomplete += data
        else:
            self._process_input(data)

    def _process_input(self, data: bytes) -> None:
        # The on_message callback may publish replies. Send them as soon as this input is handled, instead of
        # in the next event loop iteration.
        self._reading = True
        self._read_at = self._replied_at = time.monotonic()
        self._dispatch_packets(data)
        self._reading = False
        self.flush()

    def _defer_input(self, rest: bytes) -> None:
        """Defer the remaining input to the next event loop iteration, and pause reading until then."""
        self._incomplete += rest
        self._input_paused = True
        if not self._transport.is_closing():
            self._transport.pause_reading()  # safe to call when reading is already paused
        self._loop.call_soon(self._resume_input)

    def _resume_input(self) -> None:
        if self.lost is not None:
            return
        data, self._input_paused = bytes(self._incomplete), False
        self._incomplete.clear()
        try:
            self._process_input(data)
        except BaseException:
            # Close the connection, as the event loop does when data_received raises an exception.
            self._transport.abort()
            raise
        if not self._input_paused and not self._transport.is_closing():
            self._transport.resume_reading()

    def _dispatch_packets(self, data: bytes) -> None:
        """Pass complete MQTT packets to their handlers, at most ``MAX_PACKETS_PER_TURN`` of them per call.
        Buffer the remaining bytes for a later call.
        """
        if self._incomplete:
            self._incomplete += data
            if len(self._incomplete) < self._expected:
                # Wait until the packet is complete, to avoid copying the partial packet on every read.
                return
            data = bytes(self._incomplete)
            self._incomplete.clear()
        on_message, packets_left = self._on_message, MAX_PACKETS_PER_TURN
        start, end = 0, len(data)
        self._expected = 0
        while end - start >= 2:
            # The fixed header is one byte of type and flags, then the length as a little-endian varint.
            size = data[start + 1]
            body = start + 2
            if size >= 0x80:
                size &= 0x7F
                for shift in (7, 14, 21):
                    if body == end:
                        self._incomplete += data[start:]
                        return
                    size |= (data[body] & 0x7F) << shift
                    body += 1
                    if data[body - 1] < 0x80:
                        break
                else:
                    return self._fail_connection("the broker sent a packet of impossible length")
            stop = body + size
            if stop > end:
                if size > self._packet_limit:
                    return self._fail_connection(
                        f"the broker sent a packet of {size} bytes; the limit is {self._packet_limit}"
                    )
                self._expected = stop - start
                break
            if not packets_left:
                return self._defer_input(data[start:])
            packets_left -= 1
            kind = data[start]
            # Match a PUBLISH packet at QoS 0, retained or not. All subscriptions use QoS 0.
            if kind & 0xF6 == 0x30:
                topic_start = body + 2
                payload_start = topic_start + (data[body] << 8 | data[body + 1]) if size >= 2 else stop + 1
                if payload_start > stop:
                    return self._fail_connection("the broker sent a malformed PUBLISH")
                on_message(
                    data[topic_start:payload_start].decode("utf-8", "replace"), data[payload_start:stop]
                )
            else:
                self._connection.put_package(Package(kind, data[body:stop]))
            start = stop
        if start < end:
            self._incomplete += data[start:]

    def eof_received(self) -> None:
        """Return None, so that asyncio closes the connection after the broker's EOF."""

    def connection_lost(self, exc: Exception | None) -> None:
        if self.lost is None:
            self.lost = str(exc) if exc is not None else "the broker closed the connection"
        self._out.clear()
        self._connection._keep_connection_callback.cancel()
        if not self._closed.done():
            self._closed.set_result(None)
        # Wake up Client.connect, which would otherwise wait for CONNACK forever.
        self._client._connack_received.set()
        if self.on_lost is not None:
            self.on_lost(self.lost)

    def publish(self, topic: str, payload: bytes, retain: bool) -> bool:
        """Queue a QoS 0 message for the next flush. Return False if it was dropped."""
        if self.lost is not None:
            return False
        out = self._out
        if not out:
            self._room = self._write_limit - self._transport.get_write_buffer_size()
            if not self._reading:
                self._loop.call_soon(self.flush)
        head = _encode_publish_header(topic, len(payload), retain)
        room = self._room - len(head) - len(payload)
        if room < 0:
            return False
        self._room = room
        out.append(head)
        out.append(payload)
        if self._reading:
            now = time.monotonic()
            if now - self._read_at > _MAX_BATCH_SECONDS or now - self._replied_at > _SLOW_REPLY_SECONDS:
                self.flush()
            self._replied_at = now
        return True

    def flush(self) -> None:
        """Write all queued packets to the socket in one call."""
        if self._out:
            self._connection._last_data_out = time.monotonic()
            self._transport.write(b"".join(self._out))
            self._out.clear()

    def write_data(self, data: bytes) -> None:
        """Write one of gmqtt's control packets, after any queued messages."""
        if self.lost is None:
            self._out.append(bytes(data))
            self.flush()

    async def disconnect_cleanly(self) -> None:
        """Send DISCONNECT after all queued messages, and wait until the broker closes the connection.

        Closing a socket with unread input resets the connection, and the broker would then discard its own
        unread input. Only the write side is closed, and reading continues.
        """
        if self.lost is None:
            self._connection.send_disconnect()
            if self._transport.can_write_eof():
                try:
                    self._transport.write_eof()
                except OSError:
                    return  # the peer has reset the connection, but the event loop has not noticed yet
            await asyncio.shield(self._closed)

    async def abort(self) -> None:
        """Abort the connection, if any, without sending DISCONNECT."""
        if self._transport is not None and not self._closed.done():
            self._transport.abort()
            if self.made:  # uvloop never calls connection_lost for a cancelled connection attempt
                await self._closed

    def _fail_connection(self, reason: str) -> None:
        self.lost = reason
        self._transport.abort()


# Cache the headers, since most messages of a run share a few topics and lengths.
@functools.lru_cache(maxsize=4096)
def _encode_publish_header(topic: str, payload_size: int, retain: bool) -> bytes:
    """Return the header of a QoS 0 PUBLISH packet, including the topic."""
    name = topic.encode()
    size = 2 + len(name) + payload_size
    head = bytearray([0x31 if retain else 0x30])
    while size >= 0x80:
        head.append(size & 0x7F | 0x80)
        size >>= 7
    head.append(size)
    return bytes(head + len(name).to_bytes(2, "big") + name)


def _describe_connect_requirements(keepalive: int) -> str:
    text = (
        f"the broker must allow long client ids and a keep-alive of {keepalive} s (Mosquitto: max_keepalive)"
    )
    return f"{text}, which is twice synchrony.step_timeout" if keepalive > KEEPALIVE else text
