"""Hold ``mqtt_broker`` against a real Mosquitto on loopback: the same story must get the same packets."""

import asyncio
import random
import socket
import subprocess

import pytest

from tests.explore.raw_mqtt import CLOSED, DISCONNECT, Delivery, RawClient, packet, session_expiry, simulate
from vicinal.broker.embedded import find_server
from vicinal.broker.transport import BrokerError

pytestmark = [pytest.mark.mosquitto, pytest.mark.broker, pytest.mark.extended("starts Mosquitto")]

TOPICS = ["a", "a/x", "a/y", "a/x/z", "b/x", "b/"]
# The filters of one client do not overlap, since the brokers differ there. A test below has that case.
FILTERS = [["a/#", "b/+"], ["+/x", "a", "a/y", "a/+/z"], ["#"]]
ACTIONS = (
    ["publish"] * 6 + ["answer"] * 5 + ["subscribe"] * 3 + ["unsubscribe", "break", "leave", "take over"]
)
USER_PROPERTY = b"\x26\0\1k\0\1v"


@pytest.fixture(scope="module")
def on_mosquitto(tmp_path_factory):
    """Yield a function that runs ``story(address)`` on real sockets."""
    try:
        program = find_server("mosquitto")
    except BrokerError as error:
        pytest.skip(str(error))
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = probe.getsockname()
    settings = tmp_path_factory.mktemp("mosquitto") / "mosquitto.conf"
    settings.write_text(
        f"listener {address[1]} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n"
        "max_inflight_messages 0\nlog_type error\nlog_type information\nconnection_messages false\n"
    )
    with subprocess.Popen([program, "-c", settings], stderr=subprocess.PIPE, text=True) as server:
        try:
            assert any("running" in line for line in server.stderr)
            yield lambda story: asyncio.run(asyncio.wait_for(story(address), 60))
        finally:
            server.kill()


class RandomStory:
    """Three clients that act in a seeded order. Its topics and client ids are its own."""

    def __init__(self, address, levels, seed):
        self.rng = random.Random(seed)
        self.prefix = f"{levels}-{seed}/"
        self.clients = [RawClient(address, f"{self.prefix}{k}", level) for k, level in enumerate(levels)]
        self.lasts = {}
        self.flags = {}

    async def tell(self, steps):
        record = []
        for step in range(steps):
            number = self.rng.randrange(len(self.clients))
            action = self.rng.choice(ACTIONS) if self.clients[number].writer else "connect"
            events = [[] for _ in self.clients]
            events[number] = await self.act(number, action, str(step).encode())
            for k, client in enumerate(self.clients):
                events[k] += await client.send()
            record.append((step, number, action, [self.normalise(action, seen) for seen in events]))
        for client in self.clients:
            await client.close()
        return record

    def normalise(self, action, events):
        """Remove the orders that MQTT leaves open: of answers among deliveries, and of retained messages."""
        deliveries = [event for event in events if isinstance(event, Delivery)]
        answers = [event for event in events if not isinstance(event, Delivery)]
        return answers, sorted(deliveries) if action == "subscribe" else deliveries

    def draw_message(self, payload):
        topic = self.prefix + self.rng.choice(TOPICS)
        retain = self.rng.random() < 0.3
        properties = self.rng.choice([b"", USER_PROPERTY])
        return Delivery(topic, payload, self.rng.randrange(3), retain, properties=properties)

    async def act(self, number, action, payload):
        client, rng = self.clients[number], self.rng
        pattern = self.prefix + rng.choice(FILTERS[number])
        match action:
            case "publish":
                message = self.draw_message(rng.choice([payload] * 5 + [b""]))
                return await client.publish(*message[:4], message.properties)
            case "answer":
                client.pending.sort(key=lambda entry: entry[0])  # the kinds may arrive in either order
                return await client.answer_oldest() if client.pending else []
            case "subscribe":
                options = rng.randrange(3)
                if client.level == 5:  # no local, retain as published, retain handling
                    # A filter keeps its flags, since the brokers differ on a change. A test below has that.
                    options |= self.flags.setdefault((number, pattern), rng.choice([0, 4, 8]))
                    options |= rng.choice([0, 0, 16, 32])
                events = await client.subscribe(pattern, options)
                # Retained messages come in any order, so answer them all before the order can matter.
                while client.pending:
                    events += await client.answer_oldest()
                return [event for event in events if isinstance(event, Delivery)] + sorted(
                    event for event in events if not isinstance(event, Delivery)
                )
            case "unsubscribe":
                return await client.send(client.encode_unsubscribe(pattern))
            case "break":
                return await client.leave()
            case "leave":
                return await client.leave(packet(0xE0))
        return await self.connect(number, payload)

    async def connect(self, number, payload):
        old, rng = self.clients[number], self.rng
        clean = rng.random() < 0.25
        lasts = rng.random() < 0.8 if old.level == 5 else not clean
        will = self.draw_message(b"will " + payload) if rng.random() < 0.5 else None
        if old.writer and self.lasts[number] == "with a will":
            await old.leave()  # the brokers differ on such a take-over, which a test below has
        self.lasts[number] = "with a will" if lasts and will else lasts
        client = self.clients[number] = RawClient(old.address, old.name, old.level)
        client.last_id = old.last_id
        events = await client.connect(clean=clean, will=will, properties=session_expiry(3600 * lasts))
        if old.writer:
            assert (await old.read_until(None))[-1] == CLOSED
        return events


@pytest.mark.parametrize("levels", [(4, 4, 4), (5, 5, 5), (4, 5, 4)], ids=["3.1.1", "5", "mixed"])
@pytest.mark.parametrize("seed", range(4))
def test_a_random_story_gets_the_same_packets(on_mosquitto, levels, seed):
    async def story(address):
        return await RandomStory(address, levels, seed).tell(120)

    expected = on_mosquitto(story)
    for ours, theirs in zip(simulate(story), expected, strict=True):
        assert ours == theirs
    assert sum(len(deliveries) for *_, events in expected for _, deliveries in events) > 10


@pytest.mark.parametrize("level", [4, 5])
def test_taking_over_a_lasting_session_publishes_its_will_as_the_standard_says(level):
    """See MQTT-3.1.2-8 in both standards. Mosquitto 2.0.11 publishes no will here."""

    async def story(address):
        old, new, watcher = (RawClient(address, name, level) for name in ("a", "a", "watcher"))
        await watcher.connect()
        await watcher.subscribe("will")
        await old.connect(clean=False, will=Delivery("will", b"gone"), properties=session_expiry(60))
        await new.connect(clean=False)
        return await old.read_until(None), await watcher.send()

    taken_over = [(DISCONNECT, 0x8E)] if level == 5 else []
    assert simulate(story) == ([*taken_over, CLOSED], [Delivery("will", b"gone")])


@pytest.mark.parametrize("level", [4, 5])
def test_overlapping_subscriptions_get_one_copy_with_their_highest_qos(level):
    """See MQTT-3.3.5-1 in 3.1.1, and MQTT-3.3.4-2 in 5."""

    async def story(address):
        client = RawClient(address, "overlap", level)
        await client.connect()
        await client.subscribe("overlap/x", 0)
        await client.subscribe("overlap/#", 1)
        events = await client.publish("overlap/x", b"1", qos=1)
        await client.close()
        return [event.qos for event in events if isinstance(event, Delivery)]

    assert simulate(story) == [1]


def test_subscribing_again_replaces_all_options():
    """See MQTT-3.8.4-3 in MQTT 5. Mosquitto 2.0.11 keeps "no local" and "retain as published"."""

    async def story(address):
        client = RawClient(address, "again", 5)
        await client.connect()
        await client.subscribe("again", 4)
        await client.subscribe("again", 8)
        events = await client.publish("again", b"1", retain=True)
        await client.close()
        return events

    assert simulate(story) == [Delivery("again", b"1", retain=True)]


def test_aliases_identifiers_limits_and_shared_subscriptions_work_alike(on_mosquitto):
    async def story(address):
        sender, first, second = (RawClient(address, f"features {k}", 5) for k in range(3))
        await sender.connect()
        await first.connect(properties=b"\x21\0\1" + b"\x27\0\0\0\x40")  # one in flight, of up to 64 bytes
        await second.connect()
        await first.subscribe("features/a", 1, b"\x0b\x07")
        await sender.publish("features/a", b"1", 1, properties=b"\x23\0\1")
        await sender.publish("", b"2", 1, properties=b"\x23\0\1")
        record = [await first.send(), await first.answer_oldest(), await first.answer_oldest()]
        await sender.publish("features/a", bytes(64))
        record.append(await first.send())
        for client in (first, second):
            await client.subscribe("$share/group/features/b")
        for payload in b"1", b"2", b"3", b"4":
            await sender.publish("features/b", payload)
        record.append(sorted([await first.send(), await second.send()]))
        for client in (sender, first, second):
            await client.close()
        return record

    record = simulate(story)
    assert record == on_mosquitto(story)
    assert [len(events) for events in record] == [1, 1, 0, 0, 2]
