"""The calls that could block, and that a simulation answers at once: ``connect``, ``select`` and ``poll``."""

import asyncio
import contextlib
import select
import socket
import sys
import time

import pytest

from vicinal import Failure, Simulation, search
from vicinal._explore.scheduling import loop as loop_module
from vicinal.agents import Nondeterministic

needs_poll = pytest.mark.skipif(
    sys.platform != "linux", reason="other systems lack poll, or answer otherwise"
)


async def echo_once(reader, writer):
    with contextlib.closing(writer):
        writer.write(await reader.read(1))


def run(client, server="server", intercept="full"):
    async def agent(node):
        if node.id != "client":
            await (await asyncio.start_server(echo_once, port=7000)).serve_forever()
        return await client()

    return Simulation({server: ["client"]}, agent, intercept=intercept, duration=5).run().results["client"]


@pytest.mark.parametrize("host", ["server", "localhost", "127.0.0.1", "broker.example.org"])
def test_a_blocking_connect_reaches_the_neighbour_that_has_the_name_of_its_host(host):
    async def client():
        loop = asyncio.get_running_loop()
        with socket.create_connection((host, 7000)) as sock:
            sock.setblocking(False)
            await loop.sock_sendall(sock, b"x")
            return (await loop.sock_recv(sock, 1)).decode()

    assert run(client, host, intercept=True) == "x"


@pytest.mark.parametrize("call", [lambda sock: sock.sendall(bytes(1 << 20)), lambda sock: sock.recv(1)])
def test_what_would_wait_after_it_stays_refused(call):
    async def client():
        with socket.create_connection(("server", 7000)) as sock:
            call(sock)

    with pytest.raises(Nondeterministic, match="uses a socket that blocks"):
        run(client)


@pytest.mark.parametrize(("ending", "expected"), [("close", ["ab"]), ("shutdown", ["ab"]), ("crash", [])])
def test_what_is_written_before_the_handshake_follows_it_unless_the_agent_crashes(ending, expected):
    received = []

    async def read_all(reader, writer):
        with contextlib.closing(writer):
            received.append((await reader.read()).decode())

    async def agent(node):
        if node.id == "server":
            await (await asyncio.start_server(read_all, port=7000)).serve_forever()
        await asyncio.sleep(1)
        with socket.create_connection(("server", 7000)) as sock:
            sock.sendall(b"a")
            sock.sendall(b"b")
            if ending == "shutdown":
                sock.shutdown(socket.SHUT_WR)
            if ending != "close":
                await asyncio.sleep(10)

    events = [{"kind": "partition", "at": 0.5, "groups": [["client"]], "lasts": 2}]
    if ending == "crash":
        events.append({"kind": "crash", "at": 2, "agents": ["client"], "down": "forever"})
    Simulation({"server": ["client"]}, agent, intercept=True, duration=5, faults={"event": events}).run()
    assert received == expected


def test_an_audited_run_refuses_time_sleep_before_it_sleeps():
    woke = []

    async def client():
        time.sleep(0)  # noqa: ASYNC251
        woke.append(True)

    with pytest.raises(Nondeterministic, match=r"uses time.sleep \(.*test_blocking_calls.py"):
        run(client)
    assert not woke


def test_a_search_names_time_sleep_at_the_first_call(caplog):
    named = []

    async def agent(node):
        time.sleep(0)  # noqa: ASYNC251
        named.append(caplog.text.count("calls time.sleep"))

    with pytest.raises(Nondeterministic, match=r"uses time\.sleep"):
        search([("a", "b")], agent, intercept=True)
    assert named == [1, 1]


def test_a_refusal_in_an_executor_takes_time_so_that_retries_do_not_spin():
    async def client():
        await asyncio.sleep(1)
        for _ in range(10):
            with pytest.raises(ConnectionRefusedError):
                await asyncio.to_thread(socket.create_connection, ("server", 7001))
        return asyncio.get_running_loop().time()

    assert run(client) == pytest.approx(1.2)


def test_an_idle_writer_on_such_a_socket_lets_time_pass_and_sees_later_work():
    async def client():
        loop = asyncio.get_running_loop()
        outbox = []
        with socket.create_connection(("server", 7000)) as sock:
            sock.setblocking(False)
            loop.add_writer(sock, lambda: outbox and sock.send(outbox.pop()))
            await asyncio.sleep(1)
            for _ in range(5):
                await asyncio.sleep(0)
            outbox.append(b"x")
            return (await loop.sock_recv(sock, 1)).decode()

    assert run(client) == "x"


def test_an_idle_writer_on_another_socket_is_named_in_the_spin(monkeypatch):
    monkeypatch.setattr(loop_module, "MAX_CALLBACKS_PER_INSTANT", 300)

    def flush_nothing():
        pass

    async def client():
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            asyncio.get_running_loop().add_writer(sock, flush_nothing)
            await asyncio.sleep(1)

    with pytest.raises(
        Failure, match=r"flush_nothing \(.*, line \d+\), because its socket stays ready for writ"
    ):
        run(client)


async def poll_through_a_connection(address):
    """Return what both calls say while it is idle, has a byte, has ended, and has been reset."""
    loop = asyncio.get_running_loop()
    answers = []
    with socket.socket() as sock:
        sock.setblocking(False)
        await loop.sock_connect(sock, address)
        poll = select.poll()
        poll.register(sock, select.POLLOUT)
        poll.modify(sock, select.POLLIN | select.POLLOUT | select.POLLRDHUP)

        async def look_once(events):
            while not poll.poll(0)[0][1] & events:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            answers.append([poll.poll(0)[0][1], *map(len, select.select([sock], [sock], [sock], 0))])

        await look_once(select.POLLOUT)
        sock.send(b"x")
        await look_once(select.POLLRDHUP)
        sock.recv(1)
        await look_once(select.POLLIN)
        sock.send(b"y")
        await look_once(select.POLLHUP)
        poll.unregister(sock)
        return [*answers, poll.poll(0)]


@needs_poll
def test_full_interception_answers_as_real_sockets_do(caplog):
    async def on_loopback():
        async with await asyncio.start_server(echo_once, "127.0.0.1", 0) as server:
            return await poll_through_a_connection(server.sockets[0].getsockname())

    assert run(lambda: poll_through_a_connection(("server", 7000))) == asyncio.run(on_loopback())
    assert not caplog.text


@pytest.mark.parametrize("name", ["select", pytest.param("poll", marks=needs_poll)])
def test_a_poll_that_would_wait_is_refused(name):
    async def client():
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            if name == "select":
                select.select([sock], [], [], 1)
            poll = select.poll()
            poll.register(sock, select.POLLIN)
            poll.poll()

    with pytest.raises(Nondeterministic, match=rf"uses a socket that blocks \({name}\)"):
        run(client)
