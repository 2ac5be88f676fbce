"""Tests of a local cluster of three nats-servers."""

import asyncio
import os
import signal
import socket
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import pytest

from tests.broker.conftest import RUN, WAIT
from vicinal.broker import access, topics
from vicinal.broker.cluster import ClusterServer
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import Address, BrokerError
from vicinal.node._process.connection import ReconnectingConnection

pytestmark = [pytest.mark.broker, pytest.mark.processes]


def reserve_places(stack, count):
    """Return addresses for servers. On Linux, no other test is given their ports until ``stack`` closes."""
    held = [stack.enter_context(socket.socket()) for _ in range(count)]
    for sock in held:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(("127.0.0.1", 0))
    places = [sock.getsockname() for sock in held]
    if sys.platform != "linux":  # only there may a server share the port of a socket that does not listen
        for sock in held:
            sock.close()
    return places


@asynccontextmanager
async def cluster(grants):
    async with AsyncExitStack() as stack:
        password, places = access.new_password(), reserve_places(stack, 3)
        servers = [
            EmbeddedBroker(list(grants.values()), member=ClusterServer(k, places, password)) for k in range(3)
        ]
        async with asyncio.TaskGroup() as starting:
            for server in servers:
                stack.push_async_callback(server.stop)
                starting.create_task(server.start())
        yield servers


@pytest.fixture
def library():
    return "builtin"


def is_leader(server):
    """Return whether this server's log shows it as a leader in the NATS cluster.

    This matters because stopping a leader blocks new connections for up to 9 s.
    """
    return "Self is new JetStream cluster metadata leader" in server.log or "$MQTT_sess'" in server.log


@pytest.mark.extended("starts real processes")
async def test_only_neighbours_exchange_messages_across_servers(grants, make):
    async with cluster(grants) as servers:
        a, b, c = [
            make(replace(server.address, user=grants[name].user, password=grants[name].password))
            for name, server in zip("abc", servers, strict=True)
        ]
        for client in (a, b, c):
            await client.transport.open(WAIT)
        await b.transport.subscribe([topics.say(RUN, "a"), topics.say(RUN, "c")], WAIT)
        with pytest.raises(BrokerError):
            # The broker refuses this subscription, because the graph has no link from agent a to agent c.
            await c.transport.subscribe([topics.say(RUN, "a")], WAIT)
        # Publish repeatedly, because a server acknowledges a subscription before the other servers in the
        # cluster know about it.
        while not b.received:
            a.transport.publish(topics.say(RUN, "b"), b"as b")
            a.transport.publish(topics.say(RUN, "a"), b"as a")
            await asyncio.sleep(0.01)
        assert set(b.received) == {(topics.say(RUN, "a"), b"as a")}
        assert c.received == []


async def test_clients_of_a_server_that_is_killed_move_to_another(grants):
    async with cluster(grants) as servers:
        servers.sort(key=is_leader)
        first, *others = [server.address for server in servers]
        where = replace(first, others=tuple((other.host, other.port) for other in others))
        assert Address.at(where.place(), None, None) == where
        heard, opened = asyncio.Queue(), asyncio.Queue()

        def kept(name):
            address = replace(where, user=grants[name].user, password=grants[name].password)
            connection = ReconnectingConnection(
                "builtin", address, name, lambda topic, payload: heard.put_nowait(payload)
            )
            listens = [topics.say(RUN, "a")] if name == "b" else []
            return connection, connection.keep(listens, lambda: opened.put_nowait(name))

        (a, keep_a), (b, keep_b) = kept("a"), kept("b")
        async with asyncio.timeout(WAIT), asyncio.TaskGroup() as group:
            tasks = [group.create_task(keep_a), group.create_task(keep_b)]
            assert {await opened.get(), await opened.get()} == {"a", "b"}
            os.kill(servers[0].pid, signal.SIGKILL)
            assert {await opened.get(), await opened.get()} == {"a", "b"}
            while heard.empty():
                a.publish(topics.say(RUN, "a"), b"still here")
                await asyncio.sleep(0.01)
            assert (a.losses, b.losses) == (1, 1)
            for task in tasks:
                task.cancel()
        await a.close()
        await b.close()
