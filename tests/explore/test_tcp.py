"""Test simulated TCP under each fault, and in searches."""

import asyncio
import contextlib
import errno
import gc
import random
import socket

import pytest

from vicinal import Failure, Simulation, explore
from vicinal._explore.interception import collector
from vicinal._explore.searching.disturbances import list_disturbances

PAIR = [("client", "server")]


def simulate(client, handle, events=(), faults=None, duration=2000, **options):
    """Return a simulation of ``client(node)`` beside a server. An ``OSError`` becomes its result."""

    async def agent(node):
        if node.id == "server":
            await asyncio.start_server(handle, port=7000)
            await asyncio.Event().wait()
        try:
            return await client(node)
        except OSError as error:
            return errno.errorcode[error.errno], round(node.time())

    faults = {"event": list(events), **(faults or {})}
    return Simulation(PAIR, agent, intercept=True, faults=faults, duration=duration, **options)


@pytest.fixture
def no_full_collection(monkeypatch):
    """Keep a simulation that is run step by step from thawing and collecting all objects of pytest."""
    for name in ("freeze", "unfreeze", "collect"):
        monkeypatch.setattr(gc, name, lambda: None)


def result_of(*args, **options):
    return simulate(*args, **options).run().results["client"]


@contextlib.asynccontextmanager
async def connection(host="server", port=7000):
    reader, writer = await asyncio.open_connection(host, port)
    with contextlib.closing(writer):
        yield reader, writer


async def echo(reader, writer):
    with contextlib.closing(writer):
        while data := await reader.read(100_000):
            writer.write(data)


async def never_read(reader, writer):
    writer.transport.pause_reading()
    await asyncio.Event().wait()


async def ask(node):
    """Connect after one second, and write after two."""
    await asyncio.sleep(1)
    async with connection() as (reader, writer):
        await asyncio.sleep(2 - node.time())
        writer.write(b"hello\n")
        return (await reader.readline()).decode(), round(node.time())


def partition(at, lasts):
    return {"kind": "partition", "at": at, "lasts": lasts, "groups": [["client"]]}


def crash(at, down=100):
    return {"kind": "crash", "at": at, "down": down, "agents": ["server"]}


FAULTS = {
    "none": (echo, [], ("hello\n", 2)),
    "stall": (echo, [partition(1.5, 10)], ("hello\n", 12)),
    "pause": (echo, [{"kind": "pause", "at": 0.5, "lasts": 9.5, "agents": ["server"]}], ("hello\n", 10)),
    "no answer": (echo, [partition(0, 1500)], ("ETIMEDOUT", 128)),
    "one way": (
        echo,
        [{"kind": "cut", "at": 0, "lasts": 1500, "links": [["server", "client"]]}],
        ("ETIMEDOUT", 128),
    ),
    "long partition": (echo, [partition(1.5, 1500)], ("ETIMEDOUT", pytest.approx(927.5, abs=0.5))),
    "down": (echo, [crash(0.5)], ("ECONNREFUSED", 1)),
    "killed": (echo, [crash(1.5)], ("", 2)),
    "killed with unread bytes": (never_read, [crash(3)], ("ECONNRESET", 3)),
    "lost machine": (echo, [partition(1.2, 0.2), crash(1.3, 0.01)], ("ECONNRESET", 2)),
}


@pytest.mark.parametrize(("handle", "events", "expected"), FAULTS.values(), ids=FAULTS)
def test_a_client_sees_each_fault_as_documented(handle, events, expected):
    assert result_of(ask, handle, events) == expected


@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("seed", range(3))
def test_bytes_arrive_once_and_in_order(seed):
    rng = random.Random(seed)
    writes = [rng.randbytes(rng.choice([1, 1448, 1449, 300_000])) for _ in range(12)]

    async def client(node):
        async with connection() as (reader, writer):
            for data in writes:
                writer.write(data)
            writer.write_eof()
            return await reader.read() == b"".join(writes)

    assert result_of(client, echo, faults={"loss": 0.3, "duplicate": 0.3}, seed=seed) is True


def test_a_long_write_arrives_in_two_parts():
    async def greet(reader, writer):
        writer.write(bytes(5000))
        writer.close()

    async def client(node):
        async with connection() as (reader, _):
            return [len(await reader.read(9999)) for _ in range(3)]

    assert result_of(client, greet, fifo=True) == [1448, 3552, 0]


def test_a_full_socket_waits_until_a_lost_machine_answers():
    async def client(node):
        async with connection() as (_, writer):
            writer.write(bytes(1 << 20))
            node.state["waiting"] = writer.transport.get_write_buffer_size()
            await writer.drain()

    net = simulate(client, never_read, [partition(5, 0.5), crash(5.2)]).run()
    assert net.states["client"]["waiting"] == 768 << 10
    assert net.results["client"] == ("ECONNRESET", 6)


@pytest.mark.parametrize(("host", "error"), [("server", "ECONNREFUSED"), ("nobody", "EHOSTUNREACH")])
def test_a_wrong_address_is_an_error(host, error, caplog):
    assert result_of(lambda node: asyncio.open_connection(host, 1), echo) == (error, 0)
    assert ("agent client connects to ('nobody', 1), but has no link" in caplog.text) == (host == "nobody")


@pytest.mark.usefixtures("no_full_collection")
def test_the_diagram_has_no_acknowledgements_or_retransmissions():
    faults = {"duplicate": 0.9}
    with simulate(ask, echo, [partition(1.5, 10)], faults, datagram_kind=lambda data: "greeting") as sim:
        sim.advance(20)
        arrows = [
            line.split(" (sent")[0].split(None, 2)[::2]
            for line in sim.diagram().splitlines()
            if "connection" in line
        ]
    assert arrows == [
        ["client->>server:", "connect to port 7000, as connection 1"],
        ["server->>client:", "accept connection 1"],
        ["client-xserver:", "write 'greeting' on connection 1, hello"],
        ["client->>server:", "write 'greeting' on connection 1, hello"],
        ["server->>client:", "write 'greeting' on connection 1, hello"],
        ["client->>server:", "close connection 1"],
    ]


@pytest.mark.parametrize(("events", "is_seen"), [([], True), ([partition(0.9, 0.2)], False)])
@pytest.mark.usefixtures("no_full_collection")
def test_the_diagram_says_if_a_close_waits_for_a_lost_write(events, is_seen):
    async def greet(reader, writer):
        await asyncio.sleep(1)
        writer.write(b"hello")
        await reader.read()

    async def client(node):
        async with connection() as (reader, _):
            await reader.read()
            return True

    with simulate(client, greet, [*events, crash(1.15)]) as sim:
        sim.advance(10)
        arrows = [line for line in sim.diagram().splitlines() if "server->>client" in line]
        remark = "" if is_seen else " (waits for an earlier segment)"
        assert arrows[-1].endswith(f"close connection 1{remark} (sent at 1.150)")  # at the crash
        assert sim.run().results.get("client", False) == is_seen


@pytest.mark.usefixtures("no_full_collection")
def test_a_write_can_be_held_by_its_kind():
    sim = simulate(ask, echo, datagram_kind=lambda data: data.decode().strip())
    held = sim.hold("server", match="hello")
    sim.advance(50)
    held.release()
    assert sim.run().results["client"] == ("hello\n", 50)


def test_shrinking_can_turn_lost_segments_into_events():
    world = simulate(ask, echo, faults={"loss": 0.6})._world
    events = list_disturbances(world.setup, world.seed, world.faults)
    world.run()
    rewritten = simulate(ask, echo, events)
    rewritten.run()
    assert rewritten._world.first_losses == world.first_losses != []


async def subscriber(node):
    async def publish(reader, writer):
        while True:
            writer.write(b"tick\n")
            await writer.drain()
            await asyncio.sleep(0.5)

    if node.id == "server":
        await (await asyncio.start_server(publish, port=7000)).serve_forever()
    while True:
        await asyncio.sleep(0.2)
        with contextlib.suppress(OSError):
            async with connection() as (reader, _):
                while await asyncio.wait_for(reader.readline(), node.rules["timeout"]):
                    node.state["heard"] = node.time()


def is_current(net):
    return net.states["client"].get("heard", 0) > net.now - 2


SEARCH = {"intercept": True, "duration": 10, "eventually": [is_current]}


@pytest.mark.extended("takes over a second")
def test_a_half_open_connection_is_found_shrunk_and_replayed():
    with pytest.raises(Failure) as caught:
        explore(PAIR, subscriber, rules={"timeout": None}, **SEARCH)
    found = caught.value
    assert len(found.faults["event"]) == 2
    assert "crash" in found.diagram
    with pytest.raises(Failure) as replayed:
        Simulation(
            PAIR, subscriber, rules={"timeout": None}, seed=found.seed, faults=found.faults, **SEARCH
        ).run()
    assert replayed.value.digest == found.digest


@pytest.mark.extended("a further scenario of TCP clients under faults")
def test_a_subscriber_with_a_timeout_passes():
    assert explore(PAIR, subscriber, rules={"timeout": 1}, steps=4000, **SEARCH).runs > 20


@pytest.mark.usefixtures("no_full_collection")
def test_finished_connections_are_forgotten():
    async def client(node):
        for port in [7000, 1] * 10:
            with contextlib.suppress(OSError):
                async with asyncio.timeout(0.1), connection(port=port) as (_, writer):
                    writer.write(b"hello")

    with simulate(client, echo, faults={"loss": 0.2, "duplicate": 0.2}) as sim:
        sim.advance(60)
        assert "connection 20" in sim.diagram()
        assert sim._world.tcp.connections == {}


@pytest.mark.usefixtures("no_full_collection")
def test_a_collection_after_enough_work_wakes_the_agent_whose_garbage_it_finds(monkeypatch):
    monkeypatch.setattr(collector, "_CALLBACKS_PER_COLLECTION", 100)

    async def client(node):
        finalized = asyncio.Event()
        monkeypatch.setattr(gc, "collect", finalized.set)
        await asyncio.sleep(1)
        for _ in range(100):
            await asyncio.sleep(0)
        return await finalized.wait()

    assert result_of(client, echo) is True


@pytest.mark.extended("collects all objects of pytest; test_collector.py has the same rules")
def test_the_seed_decides_when_garbage_closes_a_connection(monkeypatch):
    monkeypatch.setattr(collector, "_CALLBACKS_PER_COLLECTION", 100)

    async def client(node):
        cycle = [socket.socket()]
        cycle.append(cycle)
        cycle[0].setblocking(False)
        await asyncio.get_running_loop().sock_connect(cycle[0], ("server", 7000))
        del cycle
        for _ in range(60):
            await asyncio.sleep(1)

    stepped = simulate(client, echo)
    stepped.advance(5)
    assert gc.isenabled()
    gc.collect()
    stepped.advance(5)
    assert "close" not in stepped.diagram()
    stepped.advance(45)
    assert "close" in stepped.diagram()
    assert stepped.run().digest == simulate(client, echo).run().digest
    assert gc.isenabled()
