"""Tests of the fault proxy's packet parser and delivery models, without any I/O."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vicinal.broker._faults.packets import (
    ClientIdentity,
    MalformedPacketStream,
    PacketSplitter,
    read_client_identity,
    read_publish_topic,
)
from vicinal.broker._faults.proxy import FaultInjectingProxy
from vicinal.broker._faults.virtual_links import LinkFaultRates
from vicinal.broker.transport import PACKET_LIMIT, Address


def length(size: int) -> bytes:
    out = bytearray()
    while True:
        size, low = size >> 7, size & 0x7F
        out.append(low | (0x80 if size else 0))
        if not size:
            return bytes(out)


def text(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return len(data).to_bytes(2, "big") + data


def packet(head: int, body: bytes) -> bytes:
    return bytes([head]) + length(len(body)) + body


packets = st.builds(
    packet, st.integers(0x10, 0xFF), st.integers(0, 40_000).map(bytes) | st.binary(max_size=200)
)


@pytest.mark.extended("tries many random examples")
@given(sent=st.lists(packets, max_size=6), data=st.data())
def test_packets_are_independent_of_how_the_bytes_are_split(sent, data):
    stream = b"".join(sent)
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)), max_size=12)))
    splitter, got = PacketSplitter(), []
    for start, end in zip([0, *cuts], [*cuts, len(stream)], strict=True):
        got += splitter.feed(stream[start:end])
    assert got == sent


def test_one_byte_at_a_time_is_enough():
    stream = packet(0x30, bytes(300)) + packet(0xC0, b"")
    splitter = PacketSplitter()
    got = [p for k in range(len(stream)) for p in splitter.feed(stream[k : k + 1])]
    assert got == [packet(0x30, bytes(300)), packet(0xC0, b"")]


@pytest.mark.parametrize(
    "stream", [b"\x30\xff\xff\xff\xff\x01", b"\x30" + length(PACKET_LIMIT + 1)], ids=["length", "oversized"]
)
def test_bytes_that_are_no_packet_are_refused(stream):
    with pytest.raises(MalformedPacketStream):
        PacketSplitter().feed(stream)


def test_the_topic_of_a_publish_is_found_whatever_its_length():
    assert read_publish_topic(packet(0x30, text("r/a/say") + b"x")) == "r/a/say"
    assert read_publish_topic(packet(0x30, text("r/a/say") + bytes(200))) == "r/a/say"
    assert read_publish_topic(packet(0x31, text("r/a/say") + bytes(70_000))) == "r/a/say"
    with pytest.raises(MalformedPacketStream):
        read_publish_topic(packet(0x30, b"\x00\x09short"))


@pytest.mark.parametrize("will", [False, True])
@pytest.mark.parametrize("user", [None, "agent-a"])
def test_client_is_identified_by_its_connect_packet(will, user):
    flags = 0x02 | (0x24 if will else 0) | (0xC0 if user else 0)
    body = text("MQTT") + bytes([4, flags]) + (30).to_bytes(2, "big") + text("agent-a-1")
    body += (text("r/a/status") + text(b"down")) if will else b""
    body += (text(user) + text("secret")) if user else b""
    assert read_client_identity(packet(0x10, body)) == ClientIdentity("agent-a-1", user)


@pytest.mark.parametrize("size", [0, 1, 127, 128, 16_383, 16_384, 2_097_151, 2_097_152])
def test_a_packet_is_returned_with_its_last_byte_wherever_its_header_is_split(size):
    first = packet(0x30, bytes(size))
    ping = packet(0xC0, b"")
    splitter = PacketSplitter(limit=size)
    for cut in range(min(6, len(first))):
        assert splitter.feed(ping + first[:cut]) == [ping]
        assert splitter.feed(first[cut:]) == [first]
        assert splitter.feed(ping) == [ping]


def test_a_length_has_at_most_four_bytes_however_small_it_is():
    with pytest.raises(MalformedPacketStream):
        PacketSplitter().feed(b"\x30\x80\x80\x80\x80\x00")


def test_a_connect_packet_that_ends_before_its_client_id_does_is_refused():
    body = text("MQTT") + bytes([4, 2, 0, 30]) + text("a")
    for size in range(len(body)):
        with pytest.raises(MalformedPacketStream):
            read_client_identity(packet(0x10, body[:size]))


def test_link_faults_occur_at_their_configured_rates():
    rng = random.Random(1)
    fates = [LinkFaultRates(loss=0.3, duplicate=0.2).sample_delays(rng) for _ in range(20_000)]
    # The tolerance 0.013 is four standard deviations of a proportion over 20,000 samples.
    assert sum(not fate for fate in fates) / 20_000 == pytest.approx(0.3, abs=0.013)
    assert sum(len(fate) == 2 for fate in fates) / 20_000 == pytest.approx(0.7 * 0.2, abs=0.013)
    assert all(0.1 <= d <= 0.2 for d in LinkFaultRates(delay=(0.1, 0.2)).sample_delays(rng))
    assert list(LinkFaultRates().sample_delays(rng)) == [0.0]


def test_proxy_refuses_unreadable_settings_and_non_loopback_addresses():
    with pytest.raises(ValueError, match="encrypted"):
        FaultInjectingProxy(Address("127.0.0.1", 1, tls=True))
    with pytest.raises(ValueError, match="loopback"):
        FaultInjectingProxy(Address("127.0.0.1", 1), host="0.0.0.0")
