"""Both clients notice a connection that has gone silent, and keep one that is only slow."""

import asyncio
import contextlib
import socket
import sys
import time

import pytest

from tests.broker.conftest import WAIT, fake_server
from tests.broker.limited import LimitedBroker
from vicinal.broker import access
from vicinal.broker.transport import Address, BrokerUnreachable
from vicinal.broker.workload import Workload

pytestmark = pytest.mark.broker

CONNACK = b"\x20\x02\x00\x00"


async def open_client(make, address, silence_seconds):
    client = make(address)
    client.transport.workload = Workload(silence_seconds=silence_seconds)
    await client.transport.open(WAIT)
    return client


@pytest.mark.parametrize(("step", "limit"), [(None, 30), (8, 4), (600, 300), (0.5, 2)])
def test_silence_may_last_for_half_a_step(step, limit):
    assert Workload(step_seconds=step).silence_limit == limit
    assert Workload(step_seconds=step, silence_seconds=15).silence_limit == 15


def test_by_default_the_broker_waits_a_whole_step_for_a_reader():
    assert access.nats_limits(Workload())["write_deadline"] == "60s"


async def test_a_broker_that_reads_but_never_answers_is_given_up(make):
    async with fake_server(CONNACK) as address:
        client = await open_client(make, address, 0.1)
        await client.until(lambda: client.lost)
    (reason,) = client.lost
    assert "not answered for 0.06 s" in reason


@pytest.mark.extended("blocks the loop")
async def test_the_time_of_a_blocking_step_is_no_silence(make):
    async with LimitedBroker() as broker:
        client = await open_client(make, broker.address, 0.5)
        await client.transport.subscribe(["t"], WAIT)
        for payload in (b"first", b"second"):
            time.sleep(0.6)  # noqa: ASYNC251
            client.transport.publish("t", payload)
            await client.until_received("t", payload)
        assert not client.lost


@pytest.mark.extended("waits for a time limit")
async def test_a_subscription_keeps_its_own_longer_time_limit(make):
    async with fake_server(CONNACK) as address:
        client = await open_client(make, address, 0.1)
        with pytest.raises(BrokerUnreachable, match=r"unanswered|timed out"):
            await client.transport.subscribe(["t"], 0.4)
        await client.until(lambda: client.lost)


@pytest.mark.extended("sends over a slow link")
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells of an upload's progress")
async def test_a_slow_upload_is_no_silence(make):
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16_384)
        listener.setblocking(False)
        opening = asyncio.create_task(open_client(make, Address(*listener.getsockname()), 0.5))
        peer, _ = await loop.sock_accept(listener)
        with contextlib.closing(peer):
            await loop.sock_recv(peer, 1024)
            await loop.sock_sendall(peer, CONNACK)
            client = await opening
            client.transport.publish("t", bytes(4 << 20))
            for _ in range(100):  # twice the limit
                await asyncio.sleep(0.01)
                await loop.sock_recv(peer, 16_384)
            assert not client.lost
            await client.until(lambda: client.lost)  # the peer has stopped reading
