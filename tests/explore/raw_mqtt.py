"""An MQTT client that sends exactly the given packets. It shares no code with the simulated broker."""

import asyncio
import contextlib
from typing import NamedTuple

from vicinal._explore.arguments import build_setup
from vicinal._explore.setup import parse_faults
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.agents import mqtt_broker

CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK, UNSUBACK, DISCONNECT = 2, 3, 4, 5, 6, 7, 9, 11, 14
PINGRESP = 13
CLOSED = ("closed",)
_WRITERS = []  # so that no finalizer closes a connection during a story


class Delivery(NamedTuple):
    topic: str
    payload: bytes
    qos: int = 0
    retain: bool = False
    duplicate: bool = False
    properties: bytes = b""


def text(value):
    data = value.encode() if isinstance(value, str) else value
    return len(data).to_bytes(2) + data


def packet(first, body=b""):
    size = len(body)
    assert size < 128**2
    return bytes([first, size] if size < 128 else [first, size % 128 + 128, size // 128]) + body


def session_expiry(seconds):
    return b"\x11" + seconds.to_bytes(4)


class RawClient:
    """``pending`` holds the kind and id of each packet that the client has yet to answer."""

    def __init__(self, address, name, level=4):
        self.address, self.name, self.level = address, name, level
        self.writer = None
        self.pending = []
        self.last_id = 0

    def block(self, properties=b""):
        return bytes([len(properties)]) + properties if self.level == 5 else b""

    def encode_connect(self, *, clean=True, keep_alive=0, will=None, properties=b""):
        flags = clean << 1
        tail = b""
        if will:
            flags |= 4 | will.qos << 3 | will.retain << 5
            tail = self.block(will.properties) + text(will.topic) + text(will.payload)
        head = text("MQTT") + bytes([self.level, flags]) + keep_alive.to_bytes(2)
        return packet(0x10, head + self.block(properties) + text(self.name) + tail)

    def encode_publish(self, topic, payload, qos=0, retain=False, properties=b""):
        head = text(topic) + (self.take_id() if qos else b"")
        return packet(0x30 | qos << 1 | retain, head + self.block(properties) + payload)

    def encode_subscribe(self, pattern, options=0, properties=b""):
        return packet(0x82, self.take_id() + self.block(properties) + text(pattern) + bytes([options]))

    def encode_unsubscribe(self, pattern):
        return packet(0xA2, self.take_id() + self.block() + text(pattern))

    def take_id(self):
        self.last_id += 1
        return self.last_id.to_bytes(2)

    async def open(self):
        self.reader, self.writer = await asyncio.open_connection(*self.address)
        _WRITERS.append(self.writer)
        self.pending = []

    async def connect(self, **options):
        await self.open()
        return await self.send(self.encode_connect(**options))

    async def publish(self, *args, **options):
        return await self.send(self.encode_publish(*args, **options))

    async def subscribe(self, *args, **options):
        return await self.send(self.encode_subscribe(*args, **options))

    async def answer_oldest(self):
        kind, number = self.pending.pop(0)
        return await self.send(packet(kind << 4 | 2 * (kind == PUBREL), number))

    async def leave(self, data=b""):
        """Send the bytes, hang up, and wait until the broker has done so too."""
        self.writer.write(data)
        self.writer.write_eof()
        return await self.read_until(None)

    async def send(self, data=b""):
        """Send the bytes, and return all that arrives before the answers to two pings in turn."""
        events = []
        for before_ping in (data, b""):
            if self.writer is not None:
                self.writer.write(before_ping + b"\xc0\0")
                events += await self.read_until(PINGRESP)
        return events

    async def read_until(self, last_kind):
        events = []
        try:
            while True:
                first, size = await self.reader.readexactly(2)
                if size >= 128:
                    size += 128 * (await self.reader.readexactly(1))[0] - 128
                body = await self.reader.readexactly(size)
                if first >> 4 == last_kind:
                    return events
                events.append(self.decode(first, body))
        except asyncio.IncompleteReadError, ConnectionError:
            await self.close()
            return [*events, CLOSED]

    async def close(self):
        writer, self.writer = self.writer, None
        if writer is not None:
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()

    def decode(self, first, body):
        """Return a delivery, or a packet's kind with its codes. Packet ids are the broker's choice."""
        kind = first >> 4
        if kind == PUBLISH:
            qos = first >> 1 & 3
            end = 2 + int.from_bytes(body[:2])
            topic, rest = body[2:end].decode(), body[end + 2 * bool(qos) :]
            if qos:
                self.pending.append((PUBACK if qos == 1 else PUBREC, body[end : end + 2]))
            start = 1 + rest[0] if self.level == 5 else 0
            return Delivery(topic, rest[start:], qos, bool(first & 1), bool(first & 8), rest[1:start])
        if kind in (PUBREC, PUBREL):
            self.pending.append((kind + 1, body[:2]))
        if kind in (SUBACK, UNSUBACK):
            return (kind, *body[2 + (self.level == 5) :])
        if kind == CONNACK:
            return (kind, *body[:2])
        return (kind, body[0]) if kind == DISCONNECT else (kind,)


def simulate(story, *, faults=None, duration=10_000, **broker_options):
    """Return the result of ``story(address)`` against ``mqtt_broker``."""
    results = []

    async def agent(node):
        if node.id == "broker":
            await mqtt_broker(node, **broker_options)
        results.append(await story(("broker", 1883)))

    setup, _ = build_setup({"broker": ["tester"]}, agent, duration=duration, intercept=True)
    try:  # a `Simulation` would audit the run, which takes several times as long
        SeededRun(setup, 0, parse_faults(faults, setup, {})).run()
    finally:
        _WRITERS.clear()
    return results[0]
