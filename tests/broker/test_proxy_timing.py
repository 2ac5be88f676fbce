"""Test when the fault proxy forwards packets and closes connections, without sockets and in virtual time."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import MagicMock

import pytest

from tests.broker.cables import break_connections
from tests.broker.test_packets import packet, text
from tests.node.process.memory_broker import ADDRESS
from tests.node.process.virtual_time import elapsed, in_virtual_time
from vicinal.broker._faults.proxy import FaultInjectingProxy

PING = packet(0xC0, b"")


class Socket(asyncio.Transport):
    """One of the proxy's connections. ``written`` holds (time, data)."""

    def __init__(self, protocol):
        self.protocol = protocol
        self.written = []
        self.reads = True
        self.closed_at = None
        protocol.connection_made(self)

    def write(self, data):
        if data:
            self.written.append((elapsed(), data))

    def pause_reading(self):
        self.reads = False

    def resume_reading(self):
        self.reads = True

    def close(self):
        if self.closed_at is None:
            self.closed_at = elapsed()
            asyncio.get_running_loop().call_soon(self.protocol.connection_lost, None)

    abort = close


class Network:
    """Takes the place of the loop's sockets. Connecting to the broker takes ``latency`` seconds."""

    def __init__(self, latency):
        self.latency = latency
        self.server = MagicMock(asyncio.Server)
        self.to_broker = asyncio.Queue()

    async def create_server(self, factory, host, port, ssl):
        self.accept = lambda: Socket(factory())
        return self.server

    async def create_connection(self, factory, host, port, ssl):
        await asyncio.sleep(self.latency)
        self.to_broker.put_nowait(Socket(factory()))

    async def connect(self):
        return self.accept(), await self.to_broker.get()


def delayed_by(seconds, payload=b""):
    return packet(0x30, text(str(seconds)) + payload)


@asynccontextmanager
async def proxied(latency=0):
    """Yield a proxy that delays each message by the seconds in its topic, and its network."""
    network = Network(latency)
    loop = asyncio.get_running_loop()
    loop.create_server = network.create_server
    loop.create_connection = network.create_connection
    async with FaultInjectingProxy(ADDRESS, lambda rng, client, up, topic: [int(topic)]) as proxy:
        yield proxy, network


@in_virtual_time
async def test_each_message_leaves_after_its_own_delay_even_if_its_sender_has_gone():
    async with proxied() as (proxy, network):
        client, broker = await network.connect()
        client.protocol.data_received(b"".join(map(delayed_by, [3, 1, 0, 2])))
        client.protocol.data_received(delayed_by(4, b"z") + delayed_by(4, b"a"))
        client.close()
        await asyncio.sleep(9)
    assert broker.written[:4] == [(k, delayed_by(k)) for k in range(4)]
    assert broker.written[4:] == [(4, delayed_by(4, b"z") + delayed_by(4, b"a"))]
    assert broker.closed_at == 4
    assert proxy.counts == {"passed": 6, "delayed": 5}


@in_virtual_time
async def test_the_buffer_can_be_filled_again_once_its_messages_have_left(monkeypatch):
    message = delayed_by(1)
    monkeypatch.setattr("vicinal.broker._faults.proxy.MAX_DELAYED_BYTES", 2 * len(message))
    async with proxied() as (proxy, network):
        client, broker = await network.connect()
        for _ in range(2):
            broker.protocol.data_received(3 * message)
            await asyncio.sleep(2)
    assert client.written == [(1, 2 * message), (3, 2 * message)]
    assert proxy.counts["overflow"] == 2


@in_virtual_time
async def test_a_receiver_that_goes_ends_the_connection_and_gets_nothing_more():
    async with proxied() as (_, network):
        client, broker = await network.connect()
        broker.protocol.data_received(delayed_by(1))
        client.close()
        await asyncio.sleep(0)
        broker.protocol.data_received(PING)
        await asyncio.sleep(2)
    assert (client.written, broker.closed_at) == ([], 0)


@pytest.mark.parametrize("cause", ["garbage", "cable"])
@in_virtual_time
async def test_a_broken_connection_ends_at_once_on_both_sides(cause):
    async with proxied() as (proxy, network):
        client, broker = await network.connect()
        if cause == "garbage":
            client.protocol.data_received(b"\xff" * 6)
        else:
            break_connections(proxy)
        assert client.closed_at == broker.closed_at == 0
        assert proxy.counts["broken"] == (cause == "garbage")


@in_virtual_time
async def test_a_client_is_read_only_while_the_broker_can_take_its_data():
    async with proxied() as (_, network):
        client = network.accept()
        assert not client.reads
        client.protocol.data_received(PING)
        broker = await network.to_broker.get()
        assert (client.reads, broker.written) == (True, [(0, PING)])
        broker.protocol.pause_writing()
        assert not client.reads
        broker.protocol.resume_writing()
        assert client.reads


@in_virtual_time
async def test_the_broker_is_not_left_connected_for_a_client_that_has_gone():
    async with proxied(latency=1) as (_, network):
        network.accept().close()
        assert (await network.to_broker.get()).closed_at == 1


@in_virtual_time
async def test_stopping_leaves_no_listener_connection_or_task():
    async with proxied(latency=1) as (proxy, network):
        sockets = [*await network.connect(), network.accept()]
    assert [socket.closed_at for socket in sockets] == [elapsed()] * 3
    assert asyncio.all_tasks() == {asyncio.current_task()}
    await proxy.stop()
    network.server.close.assert_called_once()


@in_virtual_time
async def test_a_users_random_faults_go_on_across_reconnections():
    async def draw(client_ids, messages):
        numbers = []
        async with proxied() as (proxy, network):
            proxy.fate = lambda rng, client, up, topic: numbers.append(rng.random()) or ()
            for client_id in client_ids:
                client, _ = await network.connect()
                login = packet(0x10, text("MQTT") + b"\x04\x82\0\0" + text(client_id) + text("ann"))
                client.protocol.data_received(login + messages * delayed_by(0))
        return numbers

    assert await draw(["a", "a-1"], 1) == await draw(["a"], 2)
