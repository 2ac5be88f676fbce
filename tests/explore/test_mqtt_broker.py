"""The timers, crashes and refusals of ``mqtt_broker``, and its handling of malformed packets."""

import asyncio
import contextlib
import random
import ssl

import pytest

from tests.explore.raw_mqtt import (
    CLOSED,
    CONNACK,
    DISCONNECT,
    PUBACK,
    PUBCOMP,
    PUBREL,
    SUBACK,
    Delivery,
    RawClient,
    packet,
    session_expiry,
    simulate,
    text,
)
from vicinal import Failure, Simulation
from vicinal._explore.mqtt.packets import parse_packet
from vicinal._explore.mqtt.topic_filters import matches
from vicinal._explore.mqtt.wire import Malformed
from vicinal.agents import mqtt_broker

WILL = Delivery("will", b"gone")
CRASH_AT_5 = {"event": [{"kind": "crash", "at": 5, "agents": ["broker"], "down": 1}]}


async def watch(address, pattern="#"):
    watcher = RawClient(address, "watcher", 5)
    await watcher.connect()
    await watcher.subscribe(pattern)
    return watcher


async def sleep_until(time):
    await asyncio.sleep(time - asyncio.get_running_loop().time())


def test_filters_match_as_in_paho():
    from paho.mqtt.client import topic_matches_sub

    for pattern in ("#", "+", "a", "a/#", "a/+", "+/+", "/+", "a/+/c", "+/b/#", "$x/#"):
        for topic in ("a", "b", "a/", "/a", "a/b", "a/b/c", "a//c", "$x", "$x/b"):
            assert matches(pattern, topic) == topic_matches_sub(pattern, topic), (pattern, topic)


def test_a_silent_client_is_dropped_after_one_and_a_half_keep_alives_and_a_second():
    async def story(address):
        watcher, client = await watch(address), RawClient(address, "a")
        await client.connect(keep_alive=4, will=WILL)
        began = asyncio.get_running_loop().time()
        await client.read_until(None)
        return asyncio.get_running_loop().time() - began, await watcher.send()

    assert simulate(story) == (pytest.approx(7, abs=0.05), [WILL])  # messages take up to 0.02 s


@pytest.mark.parametrize(
    ("expiry", "returns", "due"), [(60, False, 10), (4, False, 4), (60, True, None)], ids=str
)
def test_a_delayed_will_comes_after_its_delay_or_its_session_unless_the_client_returns(expiry, returns, due):
    async def story(address):
        watcher, client = await watch(address), RawClient(address, "a", 5)
        await client.connect(
            will=WILL._replace(properties=b"\x18\0\0\0\x0a"), properties=session_expiry(expiry)
        )
        await sleep_until(1)
        await client.leave()
        if returns:
            await client.connect(clean=False)
        for second in range(15):
            await sleep_until(1.5 + second)
            if await watcher.send() == [WILL]:
                return second
        return None

    assert simulate(story) == due


@pytest.mark.parametrize(("away", "lifetimes"), [(3, [2, 17]), (8, [12]), (12, None)])
def test_sessions_and_queued_messages_expire(away, lifetimes):
    async def story(address):
        sender, client = await watch(address, "none"), RawClient(address, "a", 5)
        await client.connect(properties=session_expiry(10))
        await client.subscribe("t", 1)
        await client.leave()
        for seconds in (5, 20):
            await sender.publish("t", b"x", 1, properties=b"\x02" + seconds.to_bytes(4))
        await asyncio.sleep(away)
        (_, has_session, _), *deliveries = await client.connect(clean=False)
        return [int.from_bytes(message.properties[1:]) for message in deliveries] if has_session else None

    assert simulate(story) == lifetimes


@pytest.mark.parametrize("persistent", [True, False])
def test_sessions_retained_messages_and_wills_survive_a_crash_if_persistent(persistent):
    async def story(address):
        client, doomed = RawClient(address, "a"), RawClient(address, "b")
        await doomed.connect(will=WILL._replace(qos=1))
        await client.connect(clean=False)
        await client.subscribe("#", 2)
        await doomed.publish("unacknowledged", b"1", 1, retain=True)
        await client.publish("unreleased", b"2", 2)
        await sleep_until(7)
        await client.close()
        events = await client.connect(clean=False)
        events += await client.send(packet(PUBREL << 4 | 2, client.last_id.to_bytes(2)))
        return events + await client.subscribe("+")

    kept = [
        (CONNACK, 1, 0),
        Delivery("unacknowledged", b"1", 1, duplicate=True),
        WILL._replace(qos=1),
        Delivery("unreleased", b"2", 2),
        (PUBCOMP,),
        (SUBACK, 0),
        Delivery("unacknowledged", b"1", retain=True),
    ]
    forgotten = [(CONNACK, 0, 0), (PUBCOMP,), (SUBACK, 0)]
    assert simulate(story, faults=CRASH_AT_5, persistent=persistent) == (kept if persistent else forgotten)


def test_only_a_clean_session_of_version_3_may_lack_a_client_id():
    async def story(address):
        clients = [RawClient(address, "") for _ in range(3)]
        answers = [await client.connect(clean=k < 2) for k, client in enumerate(clients)]
        return answers, await clients[0].send()

    assert simulate(story) == ([[(CONNACK, 0, 0)], [(CONNACK, 0, 0)], [(CONNACK, 0, 2), CLOSED]], [])


OPENINGS = {
    "WebSockets": b"GET /mqtt HTTP/1.1\r\n\r\n",
    "enhanced authentication": RawClient(None, "a", 5).encode_connect(properties=b"\x15" + text("SCRAM")),
    "TLS": None,
}


@pytest.mark.parametrize("feature", OPENINGS)
def test_what_is_not_implemented_is_refused_by_name(feature):
    async def story(address):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if feature == "TLS" else None
        _, writer = await asyncio.open_connection(*address, ssl=context)
        writer.write(OPENINGS[feature])
        await asyncio.sleep(1)

    with pytest.raises(Failure, match=f"does not implement {feature}, which agent tester uses"):
        simulate(story)


def test_a_subscription_to_statistics_is_refused_with_a_notice(caplog):
    async def story(address):
        return await (await watch(address)).subscribe("$SYS/#")

    assert simulate(story) == [(SUBACK, 0x80)]
    assert "no topics under $SYS" in caplog.text


@pytest.mark.parametrize(
    ("intercept", "options", "complaint"),
    [
        (False, {}, "only in a simulation with intercept=True"),
        (True, {"port": "1883"}, "port: got '1883'"),
        (True, {"persistent": "no"}, "persistent: got 'no'"),
    ],
)
def test_a_wrong_call_is_explained(intercept, options, complaint):
    async def agent(node):
        await mqtt_broker(node, **options)

    with pytest.raises(Failure, match=complaint):
        Simulation([("a", "b")], agent, intercept=intercept).run()


def test_a_full_store_names_the_remedy(monkeypatch):
    monkeypatch.setattr("vicinal.node._async.store.MAX_STORE_BYTES", 100)

    async def story(address):
        await (await watch(address)).publish("t", bytes(100), retain=True)

    with pytest.raises(Failure, match=r"the limit is 100.*; send less, or pass persistent=False"):
        simulate(story)


MALFORMED = {
    "reserved type": b"\0\0",
    "endless length": b"\x30\xff\xff\xff\xff\x7f",
    "QoS 3": packet(0x36, text("t") + b"\0\1\0"),
    "packet id 0": packet(0x32, text("t") + b"\0\0\0"),
    "wildcard in a topic": packet(0x30, text("t/#") + b"\0"),
    "not UTF-8": packet(0x30, text(b"\xff") + b"\0"),
    "null character": packet(0x30, text("\0") + b"\0"),
    "short field": packet(0x30, b"\0\7t"),
    "unknown alias": packet(0x30, text("") + b"\3\x23\0\1"),
    "repeated property": packet(0x30, text("t") + b"\4\1\0\1\0"),
    "foreign property": packet(0x30, text("t") + b"\5" + session_expiry(1)),
    "wrong flags": packet(0x80, b"\0\1\0" + text("t") + b"\0"),
    "no filter": packet(0x82, b"\0\1\0"),
    "invalid filter": packet(0x82, b"\0\1\0" + text("#/t") + b"\0"),
    "bytes after a ping": packet(0xC0, b"\0"),
    "a broker's packet": packet(0xD0),
    "second CONNECT": RawClient(None, "a", 5).encode_connect(),
}


@pytest.mark.extended(but=["invalid filter", "endless length"])
@pytest.mark.parametrize("case", MALFORMED)
def test_a_malformed_packet_closes_its_connection_and_nothing_else(case, caplog):
    async def story(address):
        watcher, client = await watch(address), RawClient(address, "a", 5)
        await client.connect(will=WILL)
        client.writer.write(MALFORMED[case] + client.encode_publish("late", b"x"))
        return await client.read_until(None), await watcher.send()

    assert simulate(story) == ([(DISCONNECT, 0x81), CLOSED], [WILL])
    assert "closes a connection of agent tester, which has sent" in caplog.text


def draw_damaged_packet(rng, client):
    """Return a valid packet with a few bytes changed, added or removed, and mostly with a fitting length."""
    properties = b"\x02\0\0\0\5\x26" + text("k") + text("v")
    valid = [
        client.encode_connect(will=WILL._replace(properties=properties), properties=session_expiry(2)),
        client.encode_publish("a/b", b"x", rng.randrange(3), True, properties + b"\x23\0\1"),
        client.encode_subscribe(rng.choice(["a/+", "$share/g/#"]), 1, b"\x0b\1"),
        client.encode_unsubscribe("a/#"),
        packet(rng.choice([0x40, 0x50, 0x62, 0x70]), b"\0\1"),
        packet(0xE0, b"\4" + client.block(session_expiry(1))),
    ]
    data = bytearray(rng.choice(valid))
    for _ in range(rng.randint(1, 2)):
        start = rng.randrange(len(data))
        data[start : start + rng.randrange(2)] = rng.randbytes(rng.randrange(2))
    if len(data) > 1 and rng.random() < 0.9:
        data[1] = len(data) - 2
    return bytes(data)


@pytest.mark.parametrize("level", [4, 5])
def test_the_parser_returns_a_packet_or_calls_it_malformed(level):
    rng = random.Random(level)
    parsed = 0
    for _ in range(2000):
        with contextlib.suppress(Malformed):
            parse_packet(draw_damaged_packet(rng, RawClient(None, "a", level)), is_v5=level == 5)
            parsed += 1
    assert 200 < parsed < 1800  # both outcomes are common


@pytest.mark.extended("hundreds of connections")
@pytest.mark.parametrize("level", [4, 5])
def test_damaged_packets_leave_the_broker_and_another_client_working(level):
    async def story(address):
        rng = random.Random(level)
        watcher = await watch(address, "alive")
        for _ in range(150):
            client = RawClient(address, "a", level)
            await client.open()
            opening = client.encode_connect(clean=False) if rng.random() < 0.8 else b""
            client.writer.write(opening + b"".join(draw_damaged_packet(rng, client) for _ in range(3)))
            await asyncio.sleep(0.1)
            await client.close()
            assert await watcher.publish("alive", b"x", 1) == [Delivery("alive", b"x"), (PUBACK,)]
        return "survived"

    assert simulate(story) == "survived"
