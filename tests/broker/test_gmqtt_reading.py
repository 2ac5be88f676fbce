"""Test that the gmqtt transport reassembles MQTT packets however the byte stream is split."""

import asyncio
import errno
from typing import Any

import pytest
from gmqtt.mqtt.utils import pack_variable_byte_integer
from hypothesis import given
from hypothesis import strategies as st

from vicinal.broker.gmqtt_client import GmqttTransport, _encode_publish_header, _GmqttClient
from vicinal.broker.transport import MAX_PACKETS_PER_TURN, PACKET_LIMIT, Address

PINGRESP = b"\xd0\x00"
messages = st.lists(
    st.tuples(
        st.text("abc/-ü", min_size=1, max_size=12),
        st.one_of(st.binary(max_size=40), st.integers(100, 40_000).map(lambda n: b"\xf0" * n)),
        st.booleans(),
    ),
    max_size=6,
)


class Socket:
    """A minimal fake of an asyncio transport."""

    def __init__(self) -> None:
        self.written = b""
        self.aborted = False
        self.reading = True

    def get_extra_info(self, name: str) -> None:
        return None

    def get_write_buffer_size(self) -> int:
        return 0

    def is_closing(self) -> bool:
        return self.aborted

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def write(self, data: bytes) -> None:
        self.written += data

    def abort(self) -> None:
        self.aborted = True


async def read(chunks: list[bytes]) -> tuple[list[tuple[str, bytes]], Socket]:
    received: list[tuple[str, bytes]] = []
    transport = GmqttTransport(Address("h", 1), "id", lambda *message: received.append(message))
    link, sock = _GmqttClient(transport).link, Socket()
    link.connection_made(sock)
    try:
        for chunk in chunks:
            link.data_received(chunk)
    finally:
        link.connection_lost(None)
    return received, sock


def packet(topic: str, payload: bytes, retain: bool) -> bytes:
    return _encode_publish_header(topic, len(payload), retain) + payload


@pytest.mark.extended("tries many random examples")
@given(messages, st.data())
def test_any_split_of_the_stream_gives_the_same_messages(sent, data):
    stream = PINGRESP.join(packet(*message) for message in sent)
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)), max_size=12)))
    chunks = [stream[i:j] for i, j in zip([0, *cuts], [*cuts, len(stream)], strict=True)]
    received, _ = asyncio.run(read([chunk for chunk in chunks if chunk]))
    assert received == [(topic, payload) for topic, payload, _ in sent]


@pytest.mark.extended("tries many random examples")
@given(messages)
def test_byte_by_byte(sent):
    stream = b"".join(packet(topic, payload[:300], retain) for topic, payload, retain in sent)
    received, _ = asyncio.run(read([bytes([byte]) for byte in stream]))
    assert received == [(topic, payload[:300]) for topic, payload, _ in sent]


@pytest.mark.parametrize("size", [0, 127, 128, 16_383, 16_384, 2_097_151, 2_097_152])
def test_packet_head_agrees_with_gmqtt(size):
    head = _encode_publish_header("t", size, True)
    assert head == b"\x31" + pack_variable_byte_integer(size + 3) + b"\x00\x01t"


@pytest.mark.parametrize(
    "stream",
    [b"\x30\xff\xff\xff\xff\x01", b"\x30\x00", b"\x30\x01\x00", b"\x30\x03\x00\x05a"],
    ids=["length of five bytes", "empty", "half a length", "topic longer than packet"],
)
async def test_malformed_packet_ends_the_connection(stream):
    received, sock = await read([stream + packet("t", b"x", False)])
    assert sock.aborted
    assert received == []


@given(st.binary(max_size=60))
def test_garbage_raises_nothing(garbage):
    async def quietly() -> Any:
        return await read([garbage])

    asyncio.run(quietly())


async def test_publishes_of_one_turn_leave_in_one_write():
    transport = GmqttTransport(Address("h", 1), "id", lambda *_: None)
    link, sock = _GmqttClient(transport).link, Socket()
    link.connection_made(sock)
    writes: list[bytes] = []
    sock.write = writes.append
    sent = [("a/b", b"1", False), ("a/c", b"", True)]
    for message in sent:
        assert link.publish(*message)
    assert writes == []
    await asyncio.sleep(0)
    assert writes == [b"".join(packet(*message) for message in sent)]
    link.connection_lost(None)


async def test_replies_made_during_a_read_are_flushed_after_it():
    writes: list[bytes] = []
    transport = GmqttTransport(
        Address("h", 1), "id", lambda topic, payload: link.publish("re", payload, False)
    )
    link, sock = _GmqttClient(transport).link, Socket()
    link.connection_made(sock)
    sock.write = writes.append
    link.data_received(packet("a", b"1", False) + packet("a", b"2", False))
    assert writes == [packet("re", b"1", False) + packet("re", b"2", False)]
    link.connection_lost(None)


async def test_flood_is_delivered_in_order_over_several_loop_iterations():
    received: list[bytes] = []
    transport = GmqttTransport(Address("h", 1), "id", lambda topic, payload: received.append(payload))
    link, sock = _GmqttClient(transport).link, Socket()
    link.connection_made(sock)
    sent = [b"%d" % k for k in range(3 * MAX_PACKETS_PER_TURN + 5)]
    stream = b"".join(packet("t", payload, False) for payload in sent)
    seen = []
    link.data_received(stream[:-3])
    while not sock.reading:
        seen.append(len(received))
        link.data_received(b"")  # simulate a read that completes while reading is paused
        await asyncio.sleep(0)
    link.data_received(stream[-3:])
    assert seen == [MAX_PACKETS_PER_TURN, 2 * MAX_PACKETS_PER_TURN, 3 * MAX_PACKETS_PER_TURN]
    assert received == sent
    link.connection_lost(None)


async def test_error_in_a_later_loop_iteration_also_ends_the_connection():
    def refuse(topic: str, payload: bytes) -> None:
        if payload == b"last":
            raise LookupError(payload)

    failed: list[Any] = []
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: failed.append(context))
    link, sock = _GmqttClient(GmqttTransport(Address("h", 1), "id", refuse)).link, Socket()
    link.connection_made(sock)
    link.data_received(packet("t", b"x", False) * MAX_PACKETS_PER_TURN + packet("t", b"last", False))
    await asyncio.sleep(0)
    assert sock.aborted
    assert isinstance(failed[0]["exception"], LookupError)
    link.connection_lost(None)


async def test_oversized_packet_ends_the_connection_before_it_is_buffered():
    link, sock = _GmqttClient(GmqttTransport(Address("h", 1), "id", lambda *message: None)).link, Socket()
    link.connection_made(sock)
    link.data_received(b"\x30" + pack_variable_byte_integer(PACKET_LIMIT + 1) + bytes(1000))
    assert sock.aborted
    assert f"the limit is {PACKET_LIMIT}" in link.lost
    link.connection_lost(None)


async def test_cancellation_that_comes_with_the_answer_is_not_lost():
    transport = GmqttTransport(Address("h", 1), "id", lambda topic, payload: None)
    client, sock = _GmqttClient(transport), Socket()
    client.link.connection_made(sock)  # type: ignore[arg-type]
    client._connection = client.link.connection
    transport._client, transport._link = client, client.link
    task = asyncio.create_task(transport.subscribe(["a"]))
    while not client.awaited:  # noqa: ASYNC110  # no event to await
        await asyncio.sleep(0)
    (answer,) = client.awaited.values()
    answer.set_result([0])
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    client.link.connection_lost(None)


async def test_disconnect_tolerates_a_peer_that_just_reset_the_connection():
    class Reset(Socket):
        def can_write_eof(self) -> bool:
            return True

        def write_eof(self) -> None:
            raise OSError(errno.ENOTCONN, "Transport endpoint is not connected")

    transport = GmqttTransport(Address("h", 1), "id", lambda topic, payload: None)
    client, sock = _GmqttClient(transport), Reset()
    client.link.connection_made(sock)  # type: ignore[arg-type]
    transport._client, transport._link = client, client.link
    await transport.close()
    assert sock.aborted
    client.link.connection_lost(None)


def test_client_keeps_reading_while_writing_is_paused():
    """Test that a full socket pauses only writing and not reading. Otherwise two peers that write to each
    other would deadlock.
    """

    async def paused() -> list[bytes]:
        received: list[bytes] = []
        transport = GmqttTransport(Address("h", 1), "id", lambda topic, payload: received.append(payload))
        link = _GmqttClient(transport).link
        link.connection_made(Socket())
        link.data_received(b"".join(packet("t", b"%d" % k, False) for k in range(MAX_PACKETS_PER_TURN + 1)))
        link.pause_writing()  # pause while a received message is still waiting to be dispatched
        await asyncio.sleep(0)
        link.data_received(packet("t", b"last", False))
        link.resume_writing()
        link.connection_lost(None)
        return received

    assert asyncio.run(paused()) == [*(b"%d" % k for k in range(MAX_PACKETS_PER_TURN + 1)), b"last"]
