"""A minimal MQTT 3.1.1 broker with the restrictions that hosted brokers have."""

import asyncio
import contextlib
import math
from dataclasses import dataclass

from paho.mqtt.client import topic_matches_sub

from vicinal.broker._faults.packets import PacketSplitter, _read_prefixed_string, _variable_header_offset
from vicinal.broker._mqtt_packets import encode_publish_header
from vicinal.broker.transport import Address


@dataclass
class LimitedBroker:
    """A minimal MQTT broker for tests. It supports only QoS 0 and listens on a free loopback port.

    ``retain``, ``wills`` and ``oversized`` say how to treat such a packet: "accept", "ignore" or "close".
    ``filters`` limits one SUBSCRIBE packet, and ``subscriptions`` one connection.
    The next ``unavailable`` connections are answered with CONNACK 3.
    """

    filters: float = math.inf
    subscriptions: float = math.inf
    payload: float = math.inf
    connections: float = math.inf
    keepalive: float = math.inf
    retain: str = "accept"
    wills: str = "accept"
    oversized: str = "close"
    unavailable: int = 0

    async def __aenter__(self):
        self.clients, self.retained, self._tasks = {}, {}, []
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.address = Address("127.0.0.1", self._server.sockets[0].getsockname()[1])
        return self

    async def __aexit__(self, *_):
        self._server.close()
        self.disconnect_all()
        await asyncio.gather(*self._tasks)

    def disconnect_all(self):
        for writer in self.clients:
            writer.transport.abort()

    async def _serve(self, reader, writer):
        self._tasks.append(asyncio.current_task())
        self.clients[writer], splitter, will = set(), PacketSplitter(), None
        full = len(self.clients) > self.connections
        with contextlib.suppress(ConnectionError):
            while not full and (data := await reader.read(65536)):
                for packet in splitter.feed(data):
                    body = packet[_variable_header_offset(packet) :]
                    match packet[0] >> 4:
                        case 1:
                            will = self._connect(writer, body)
                        case 3:
                            topic, end = _read_prefixed_string(body, 0)
                            self._publish(topic, body[end:], packet[0] & 1)
                        case 8:
                            self._subscribe(writer, body)
                        case 12:
                            writer.write(b"\xd0\x00")
                        case 14:
                            will = None
        del self.clients[writer]
        writer.close()
        if will:
            self._publish(*will, retain=True)

    def _connect(self, writer, body):
        if self.unavailable:
            self.unavailable -= 1
            writer.write(b"\x20\x02\x00\x03")
            raise ConnectionError
        if int.from_bytes(body[8:10]) > self.keepalive:
            writer.write(b"\x20\x02\x00\x02")  # "identifier rejected", as from Mosquitto 2.0.20
            raise ConnectionError
        will = None
        if body[7] & 4 and _accepts(self.wills) and _accepts(self.retain):
            topic, end = _read_prefixed_string(body, _read_prefixed_string(body, 10)[1])
            will = topic, body[end + 2 : _read_prefixed_string(body, end)[1]]
        writer.write(b"\x20\x02\x00\x00")
        return will

    def _publish(self, topic, payload, retain):
        if len(payload) > self.payload and not _accepts(self.oversized):
            return
        if retain and _accepts(self.retain):
            self.retained[topic] = payload
            if not payload:
                del self.retained[topic]
        for writer, filters in self.clients.items():
            _deliver(writer, filters, topic, payload)

    def _subscribe(self, writer, body):
        filters, end = [], 1
        while end + 1 < len(body):
            name, end = _read_prefixed_string(body, end + 1)
            filters.append(name)
        if len(filters) > self.filters:
            raise ConnectionError
        granted = self.clients[writer]
        for name in filters:
            if len(granted) < self.subscriptions:
                granted.add(name)
        codes = bytes(0 if name in granted else 0x80 for name in filters)
        writer.write(bytes([0x90, 2 + len(filters)]) + body[:2] + codes)
        for topic, payload in self.retained.items():
            _deliver(writer, filters, topic, payload)


def _accepts(policy):
    if policy == "close":
        raise ConnectionError
    return policy == "accept"


def _deliver(writer, filters, topic, payload):
    wildcards = (name for name in filters if "+" in name or "#" in name)
    if not writer.is_closing() and (topic in filters or any(topic_matches_sub(w, topic) for w in wildcards)):
        writer.write(encode_publish_header(topic, len(payload), False) + payload)
