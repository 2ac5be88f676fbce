"""Test how the built-in client writes MQTT's packets, and reads streams that are split or damaged."""

import asyncio
import errno
import random
from collections import Counter
from dataclasses import replace
from typing import Any

import aiomqtt
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.broker.conftest import RUN, WAIT, Client, fake_server
from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal.broker import topics
from vicinal.broker._mqtt_packets import encode_connect, encode_publish_header, encode_subscribe
from vicinal.broker.builtin_client import BuiltinTransport, _MqttStreamProtocol
from vicinal.broker.cluster import TlsCredentials
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import (
    MAX_PACKETS_PER_TURN,
    PACKET_LIMIT,
    Address,
    BadCertificate,
    BrokerError,
    BrokerRefused,
    BrokerUnreachable,
    Will,
)

PINGRESP = b"\xd0\x00"
CONNACK = b"\x20\x02\x00\x00"
SAY_A = topics.say(RUN, "a")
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
    transport = BuiltinTransport(Address("h", 1), "id", lambda *message: received.append(message))
    link, sock = _MqttStreamProtocol(transport), Socket()
    link.connection_made(sock)
    try:
        for chunk in chunks:
            link.data_received(chunk)
    finally:
        link.connection_lost(None)
    return received, sock


def packet(topic: str, payload: bytes, retain: bool) -> bytes:
    return encode_publish_header(topic, len(payload), retain) + payload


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


# The bounds in table 2.4 of the standard.
LENGTHS = {
    127: "7f",
    128: "8001",
    16_383: "ff7f",
    16_384: "808001",
    2_097_151: "ffff7f",
    2_097_152: "80808001",
    268_435_455: "ffffff7f",
}


@pytest.mark.parametrize(("size", "length"), LENGTHS.items())
def test_a_length_is_written_as_in_the_standard(size, length):
    assert encode_publish_header("t", size - 3, True) == b"\x31" + bytes.fromhex(length) + b"\x00\x01t"


@pytest.mark.parametrize(
    ("user", "password", "will", "flags", "fields"),
    [
        (None, None, None, 0b00000010, b""),
        (None, "p", None, 0b00000010, b""),
        ("u", None, None, 0b10000010, b"\0\1u"),
        ("u", "\u00fc", Will("t", b"\xff"), 0b11100110, b"\0\1t\0\1\xff\0\1u\0\2\xc3\xbc"),
    ],
)
def test_connect_has_the_flags_and_fields_of_the_standard(user, password, will, flags, fields):
    content = b"\0\4MQTT\4" + bytes([flags]) + b"\1\x2c\0\2id" + fields
    packet = encode_connect("id", Address("h", 1, user, password), will, 300)
    assert packet == bytes([0x10, len(content)]) + content


def test_subscribe_asks_for_each_filter_at_qos_0():
    assert encode_subscribe(258, ["a/b", "#"]) == b"\x82\x0c\1\2\0\3a/b\0\0\1#\0"


async def test_packet_ids_begin_again_at_1():
    link = _MqttStreamProtocol(BuiltinTransport(Address("h", 1), "id", print))
    assert [link.take_packet_id() for _ in range(65_536)] == [*range(1, 65_536), 1]


@pytest.mark.parametrize(
    "stream",
    [
        b"\x30\xff\xff\xff\xff\x01",
        b"\x30\x00",
        b"\x30\x01\x00",
        b"\x30\x03\x00\x05a",
        b"\x32\x05\x00\x01t\x00\x01",
        b"\x20\x01\x00",
        b"\x90\x03\x00\x00\x00",
        b"\xd0\x01\x00",
        b"\x00\x00",
    ],
    ids=[
        "length of five bytes",
        "empty",
        "half a length",
        "topic longer than packet",
        "QoS 1",
        "short CONNACK",
        "SUBACK with id 0",
        "long PINGRESP",
        "reserved type",
    ],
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
    transport = BuiltinTransport(Address("h", 1), "id", lambda *_: None)
    link, sock = _MqttStreamProtocol(transport), Socket()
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
    transport = BuiltinTransport(
        Address("h", 1), "id", lambda topic, payload: link.publish("re", payload, False)
    )
    link, sock = _MqttStreamProtocol(transport), Socket()
    link.connection_made(sock)
    sock.write = writes.append
    link.data_received(packet("a", b"1", False) + packet("a", b"2", False))
    assert writes == [packet("re", b"1", False) + packet("re", b"2", False)]
    link.connection_lost(None)


async def test_flood_is_delivered_in_order_over_several_loop_iterations():
    received: list[bytes] = []
    transport = BuiltinTransport(Address("h", 1), "id", lambda topic, payload: received.append(payload))
    link, sock = _MqttStreamProtocol(transport), Socket()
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
    link, sock = _MqttStreamProtocol(BuiltinTransport(Address("h", 1), "id", refuse)), Socket()
    link.connection_made(sock)
    link.data_received(packet("t", b"x", False) * MAX_PACKETS_PER_TURN + packet("t", b"last", False))
    await asyncio.sleep(0)
    assert sock.aborted
    assert isinstance(failed[0]["exception"], LookupError)
    link.connection_lost(None)


async def test_oversized_packet_ends_the_connection_before_it_is_buffered():
    link, sock = _MqttStreamProtocol(BuiltinTransport(Address("h", 1), "id", lambda *message: None)), Socket()
    link.connection_made(sock)
    link.data_received(encode_publish_header("t", PACKET_LIMIT, False) + bytes(1000))
    assert sock.aborted
    assert f"the limit is {PACKET_LIMIT}" in link.lost
    link.connection_lost(None)


async def test_cancellation_that_comes_with_the_answer_is_not_lost():
    transport = BuiltinTransport(Address("h", 1), "id", lambda topic, payload: None)
    link, sock = _MqttStreamProtocol(transport), Socket()
    link.connection_made(sock)
    transport._link = link
    task = asyncio.create_task(transport.subscribe(["a"]))
    while not sock.written:  # noqa: ASYNC110  # no event to await
        await asyncio.sleep(0)
    link.data_received(b"\x90\x03\x00\x01\x00")
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    link.connection_lost(None)


async def test_disconnect_tolerates_a_peer_that_just_reset_the_connection():
    class Reset(Socket):
        def can_write_eof(self) -> bool:
            return True

        def write_eof(self) -> None:
            raise OSError(errno.ENOTCONN, "Transport endpoint is not connected")

    transport = BuiltinTransport(Address("h", 1), "id", lambda topic, payload: None)
    link, sock = _MqttStreamProtocol(transport), Reset()
    link.connection_made(sock)
    transport._link = link
    await transport.close()
    assert sock.aborted
    link.connection_lost(None)


def test_client_keeps_reading_while_writing_is_paused():
    """Test that a full socket pauses only writing and not reading. Otherwise two peers that write to each
    other would deadlock.
    """

    async def paused() -> list[bytes]:
        received: list[bytes] = []
        transport = BuiltinTransport(Address("h", 1), "id", lambda topic, payload: received.append(payload))
        link = _MqttStreamProtocol(transport)
        link.connection_made(Socket())
        link.data_received(b"".join(packet("t", b"%d" % k, False) for k in range(MAX_PACKETS_PER_TURN + 1)))
        link.pause_writing()  # pause while a received message is still waiting to be dispatched
        await asyncio.sleep(0)
        link.data_received(packet("t", b"last", False))
        link.resume_writing()
        link.connection_lost(None)
        return received

    assert asyncio.run(paused()) == [*(b"%d" % k for k in range(MAX_PACKETS_PER_TURN + 1)), b"last"]


async def converse(answers: list[bytes]) -> str | list[tuple[str, bytes]]:
    """Connect and subscribe to a server that sends these answers a byte at a time, and then hangs up.

    Return the messages, or the name of the error.
    """
    served = asyncio.Event()

    async def serve(reader, writer):
        try:
            for answer in answers:
                await reader.read(1000)
                for byte in answer:
                    if not writer.is_closing():
                        writer.write(bytes([byte]))
                        await asyncio.sleep(0)
        except ConnectionError:
            pass  # the client has given up
        finally:
            writer.close()
            served.set()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        client = Client(BuiltinTransport, Address(*server.sockets[0].getsockname()))
        try:
            await client.transport.open(WAIT)
            await client.transport.subscribe(["t", "u"], WAIT)
            await client.until(lambda: client.lost)
        except BrokerError as error:
            return type(error).__name__
        finally:
            await client.transport.close()
            await served.wait()
    return client.received


ANSWERS = [CONNACK, b"\x90\x04\x00\x01\x00\x00" + PINGRESP + packet("t", b"xy", False)]


async def test_answers_may_arrive_in_pieces():
    assert await converse(ANSWERS) == [("t", b"xy")]


@pytest.mark.extended("tries many random examples")
async def test_damaged_answers_give_only_errors_of_the_broker():
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    generator = random.Random(0)
    outcomes = Counter()
    for _ in range(300):
        answers = [bytearray(answer) for answer in ANSWERS]
        damaged = generator.choice(answers)
        at = generator.randrange(len(damaged))
        damaged[at : at + generator.randrange(3)] = generator.randbytes(generator.randrange(3))
        # A client that waits for the rest of CONNACK must find the end of the stream.
        outcome = await converse(answers if damaged is answers[1] else [damaged])
        outcomes[outcome if isinstance(outcome, str) else "subscribed"] += 1
    assert errors == []
    assert outcomes.keys() == {"subscribed", "BrokerUnreachable", "BrokerRefused", "NotPermitted"}


async def test_a_suback_with_too_few_codes_is_an_error_of_the_broker():
    assert await converse([CONNACK, b"\x90\x03\x00\x01\x00"]) == "BrokerUnreachable"


async def test_a_refusal_with_an_unknown_code_names_it():
    async with fake_server(b"\x20\x02\x00\x87") as address:
        with pytest.raises(BrokerRefused, match="code 135"):
            await BuiltinTransport(address, "id", print).open(WAIT)


async def test_a_server_of_another_protocol_is_unreachable():
    async with fake_server(b"HTTP/1.1 400 Bad Request\r\n" * 9) as address:
        with pytest.raises(BrokerUnreachable, match="unexpected packet"):
            await BuiltinTransport(address, "id", print).open(WAIT)


@pytest.mark.broker
@pytest.mark.extended("waits for several keep-alives")
@pytest.mark.parametrize("library", ["builtin", "aiomqtt"])
async def test_pings_keep_a_silent_connection_open(connect, monkeypatch):
    a = await connect("a")
    monkeypatch.setattr("vicinal.broker.workload.DEFAULT_KEEPALIVE_SECONDS", 2)
    b = await connect("b")
    await b.transport.subscribe([SAY_A])
    # Without pings the broker ends the connection after 3 s.
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(b.until(lambda: b.lost), 5.5)
    a.transport.publish(SAY_A, b"still there")
    await b.until_received(SAY_A, b"still there")


@pytest.mark.broker
@pytest.mark.extended("starts a broker")
@pytest.mark.parametrize("library", ["builtin"])
async def test_messages_that_another_client_sends_at_qos_1_arrive(connect, broker, grants):
    status = topics.status(RUN, "a")
    login = {"username": grants["a"].user, "password": grants["a"].password, "identifier": "other"}
    async with aiomqtt.Client(broker.address.host, broker.address.port, **login) as other:
        await other.publish(status, b"retained", qos=1, retain=True)
        b = await connect("b")
        await b.transport.subscribe([status, SAY_A])
        await other.publish(SAY_A, b"live", qos=1)
    await b.until_received(status, b"retained")
    await b.until_received(SAY_A, b"live")
    assert not b.lost


@pytest.mark.broker
@pytest.mark.extended("starts a broker")
@pytest.mark.parametrize("library", ["builtin"])
async def test_nats_server_with_tls_delivers_and_refuses(make, grants, tmp_path):
    """tests/deploy/test_guests.py does the same with Mosquitto."""
    authority = CertificateAuthority("ours", 1)
    (tmp_path / "ca.pem").write_bytes(authority.certificate)
    (tmp_path / "other.pem").write_bytes(CertificateAuthority("other", 1).certificate)
    issued = authority.issue_server_certificate(["127.0.0.1"])
    identity = TlsCredentials(issued.certificate, issued.key, str(tmp_path / "ca.pem"))
    async with EmbeddedBroker(list(grants.values()), identity=identity) as broker:
        assert broker.address.tls
        logins = {k: replace(broker.address, user=x.user, password=x.password) for k, x in grants.items()}
        a, b = make(logins["a"]), make(logins["b"])
        await a.transport.open(WAIT)
        await b.transport.open(WAIT)
        await b.transport.subscribe([SAY_A], WAIT)
        payload = random.Random(0).randbytes(300_000)  # many records of TLS
        a.transport.publish(SAY_A, payload)
        await a.transport.close()
        await b.until_received(SAY_A, payload)
        with pytest.raises(BrokerRefused):
            await make(replace(logins["c"], password="wrong")).transport.open(WAIT)
        with pytest.raises(BadCertificate):
            await make(replace(logins["c"], ca=str(tmp_path / "other.pem"))).transport.open(WAIT)
