"""Test an agent's own sockets and look-ups, and that it reaches no real socket."""

import asyncio
import contextlib
import functools
import gc
import itertools
import logging.handlers
import queue
import select
import socket
import ssl
import sys
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from vicinal import Failure, Simulation, explore, search
from vicinal.agents import Nondeterministic

PAIR = [("a", "b")]
ALONE = {"a": []}


def run(agent, graph=ALONE, **options):
    return Simulation(graph, agent, intercept=True, **options).run().results


@pytest.fixture
def listener():
    """A real socket that can send to itself."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind(("127.0.0.1", 0))
        sock.settimeout(30)
        yield sock


def list_arrivals(listener):
    listener.sendto(b"end", listener.getsockname())
    return list(iter(lambda: listener.recv(9999), b"end"))


def test_a_new_socket_is_simulated_also_after_a_restart(listener):
    address = listener.getsockname()

    async def agent(node):
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.sendto(b"started", address)
        await asyncio.sleep(5)

    tried = explore(PAIR, agent, intercept=True, duration=2, steps=1500, always=[lambda net: True])
    assert tried.faults["crash"]
    assert list_arrivals(listener) == []


@pytest.mark.parametrize("how", ["directly", "thread", "import"])
def test_a_real_socket_is_refused_before_it_sends(how, listener, tmp_path, monkeypatch):
    address = listener.getsockname()
    source = f"from socket import *\nwith socket(type=SOCK_DGRAM) as sock: sock.sendto(b'x', {address})"
    (tmp_path / "sends_on_import.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)

    async def agent(node):
        with contextlib.suppress(BaseException):
            if how == "directly":
                listener.sendto(b"x", address)
            elif how == "thread":
                with ThreadPoolExecutor() as pool:
                    for _ in range(2):
                        pool.submit(lambda: listener.sendto(b"x", address))
            else:
                __import__("sends_on_import")

    with pytest.raises(Nondeterministic, match=r"uses a socket.*\.py, line \d"):
        search(ALONE, agent, intercept=True)
    assert list_arrivals(listener) == []


def test_a_refusal_at_shutdown_gives_a_notice(listener, caplog):
    address = listener.getsockname()

    async def agent(node):
        try:
            await asyncio.Event().wait()
        finally:
            listener.sendto(b"leaving", address)

    run(agent)
    assert f"stopped, agent a uses a socket that is not simulated (sendto) ({__file__}, line" in caplog.text
    assert list_arrivals(listener) == []


def test_logging_conditions_and_other_threads_keep_the_real_sockets(listener):
    address = listener.getsockname()
    asked = threading.Event()
    logger = logging.Logger("library")
    logger.addHandler(handler := logging.handlers.DatagramHandler(*address))

    def send(*args):
        assert asked.wait(30)
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            return sock.sendto(b"x", address)

    async def agent(node):
        logger.warning("hello")
        asked.set()
        thread.join()

    thread = threading.Thread(target=send)
    thread.start()
    with contextlib.closing(handler):
        run(agent, eventually=[send])
    assert len(list_arrivals(listener)) == 3


def test_everything_is_restored_after_a_failure():
    async def agent(node):
        await asyncio.open_connection("a", 7000)

    owners = [socket, socket.socket, ssl.SSLSocket, ssl.SSLContext, threading.Thread, threading.Condition]
    owners += [ssl.SSLObject, select]
    before = [dict(vars(owner)) for owner in owners]
    with pytest.raises(Failure, match="ConnectionRefusedError"):
        run(agent)
    assert [dict(vars(owner)) for owner in owners] == before


OUTSIDE = {
    "a socket that blocks": lambda: socket.socket(type=socket.SOCK_DGRAM).recv(1),
    "a socket with TLS": lambda: ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).wrap_socket(socket.socket()),
    "a socket with IPv6": lambda: asyncio.start_server(print, "::1", 7000),
    "a thread that waits": lambda: asyncio.to_thread(lambda: queue.Queue().get()),
    "time.sleep": lambda: asyncio.to_thread(lambda: time.sleep(1000)),
}


@pytest.mark.parametrize("description", OUTSIDE)
def test_what_is_not_simulated_is_refused_with_its_line(description):
    async def agent(node):
        await OUTSIDE[description]()

    with pytest.raises(Nondeterministic, match=f"uses {description} .*test_sockets.py, line"):
        search(ALONE, agent, intercept=True)


def test_a_thread_of_compiled_code_is_reported_without_raising_into_it():
    started = []

    async def agent(node):
        thread = threading.Thread(target=started.append, args=(True,))
        thread.start()
        thread.join()

    with pytest.raises(Nondeterministic, match="uses a thread"):
        run(agent)
    assert started


def test_look_ups_have_simulated_answers():
    async def agent(node):
        assert socket.gethostname() == socket.getfqdn() == node.id
        assert socket.gethostbyaddr("198.18.0.2") == socket.gethostbyname_ex("b") == ("b", [], ["198.18.0.2"])
        assert await asyncio.get_running_loop().getnameinfo(("198.18.0.2", 80)) == ("b", "80")
        return socket.getaddrinfo(node.id, "80", type=socket.SOCK_STREAM)[0][4]

    assert run(agent, [("b", "a")]) == {"a": ("198.18.0.1", 80), "b": ("198.18.0.2", 80)}


@pytest.mark.parametrize("flags", [0, socket.AI_PASSIVE])
def test_a_look_up_without_a_type_offers_datagrams_and_a_stream(flags):
    async def agent(node):
        return [int(row[1]) for row in await asyncio.get_running_loop().getaddrinfo(None, 7000, flags=flags)]

    assert run(agent) == {"a": [socket.SOCK_DGRAM, socket.SOCK_STREAM]}


def test_a_look_up_for_tcp_causes_no_notice_about_datagrams(caplog):
    async def agent(node):
        loop = asyncio.get_running_loop()
        await loop.getaddrinfo(node.neighbours[0], 7000, type=socket.SOCK_STREAM)
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.setblocking(False)
            sock.bind(("", 7000))
            sock.sendto(b"hello", (node.neighbours[0], 7000))
            return len(await loop.sock_recv(sock, 99))

    assert run(agent, PAIR) == {"a": 5, "b": 5}
    assert not caplog.text


@pytest.mark.skipif(sys.platform != "linux", reason="other systems lack poll, or may answer differently")
def test_polling_a_simulated_socket_gives_a_notice_and_the_systems_answer(caplog):
    async def agent(node):
        with socket.socket() as sock:
            poll = select.poll()
            poll.register(sock.fileno(), select.POLLIN)
            return poll.poll(0)[0][1]

    assert run(agent, PAIR)["a"] == select.POLLNVAL
    assert caplog.text.count(f"to select or poll ({__file__}, line") == 1


def test_select_raises_its_usual_error_for_what_is_no_file():
    async def agent(node):
        try:
            select.select([None], [], [], 0)
        except TypeError:
            return "refused"

    assert run(agent, PAIR)["a"] == "refused"


def test_select_gives_a_notice_only_for_a_simulated_socket(listener, caplog):
    async def agent(node):
        assert select.select([], iter([listener]), [], 0) == ([], [listener], [])
        assert not caplog.text
        with socket.socket() as sock, contextlib.suppress(OSError, ValueError):
            select.select([sock], [], [], 0)

    run(agent)
    assert "never reuses a connection" in caplog.text


@pytest.mark.parametrize("in_handler", [False, True])
def test_only_the_failure_of_a_handler_says_that_asyncio_would_log_it(in_handler):
    async def handle(reader, writer):
        writer.close()
        assert not in_handler

    async def agent(node):
        await asyncio.start_server(handle, port=7000)
        _, writer = await asyncio.open_connection("a", 7000)
        writer.close()
        await asyncio.sleep(1)
        raise KeyError

    with pytest.raises(Failure) as found:
        run(agent)
    assert ("If it is harmless, catch it" in str(found.value)) == in_handler
    assert "harmless" not in found.value.reason


@pytest.mark.parametrize("follows_advice", [False, True])
def test_a_reply_from_another_address_than_was_resolved_gives_a_notice(follows_advice, caplog):
    async def agent(node):
        loop = asyncio.get_running_loop()
        host = socket.gethostbyname(node.neighbours[0]) if follows_advice else node.neighbours[0]
        peer = (await loop.getaddrinfo(host, 7000))[0][4]
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.setblocking(False)
            sock.bind(("", 7000))
            sock.sendto(b"hello", peer)
            return (await loop.sock_recvfrom(sock, 99))[1] == peer

    assert run(agent, [("a", "b")])["a"] == follows_advice
    assert caplog.text.count("give it socket.gethostbyname(") == (0 if follows_advice else 1)


def test_an_endpoint_sees_an_ip_address_if_the_sender_has_used_one():
    async def agent(node):
        class Listener(asyncio.DatagramProtocol):
            def datagram_received(self, data, address):
                node.state[data.decode()] = address[0]

        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Listener, ("0.0.0.0", 1))
        if node.id == "a":
            for host in ("b", "198.18.0.2"):
                transport.sendto(host.encode(), (host, 1))
        await asyncio.sleep(1)
        return node.state

    assert run(agent, PAIR)["b"] == {"b": "a", "198.18.0.2": "198.18.0.1"}


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
def test_a_port_is_in_use_until_its_socket_is_dropped(kind):
    async def agent(node):
        first = socket.socket(type=kind)
        second = socket.socket(type=kind)
        first.bind(("", 7000))
        with pytest.raises(OSError, match="in use"):
            second.bind(("", 7000))
        del first
        second.bind(("", 7000))
        return second.getsockname()

    assert run(agent) == {"a": ("198.18.0.1", 7000)}


def test_a_library_that_is_imported_inside_the_agent_keeps_the_simulated_clock(tmp_path, monkeypatch):
    (tmp_path / "keeps_clock.py").write_text("import time\ndef now(clock=time.monotonic): return clock()")
    monkeypatch.syspath_prepend(tmp_path)

    async def agent(node):
        import keeps_clock

        await asyncio.sleep(3)
        return keeps_clock.now()

    assert run(agent) == run(agent) == {"a": 3}
    del sys.modules["keeps_clock"]


def test_a_failure_that_does_not_replay_is_still_named():
    counter = (k for k in itertools.count())  # which cannot be copied

    async def agent(node):
        node.broadcast(bytes(100) + next(counter).to_bytes(4))  # a report shows only the start
        await asyncio.sleep(1)
        raise KeyError("the bug")

    with pytest.raises(Nondeterministic, match=r"(?s)different contents.*failed KeyError.*the bug"):
        explore(PAIR, agent, intercept=True, duration=2)


def test_a_thread_that_the_audit_does_not_meet_runs_with_a_notice(caplog):
    @functools.cache
    def build_table():
        with ThreadPoolExecutor(2) as pool:
            return list(pool.map(abs, [-1, -2]))

    async def agent(node):
        return build_table()

    search(ALONE, agent, seeds=[0, 1], intercept=True, eventually=[lambda net: net.results["a"] == [1, 2]])
    assert caplog.text.count(f"agent a starts a thread ({__file__}, line") == 1


def test_an_audited_run_refuses_a_thread_before_it_starts():
    thread = threading.Thread()

    async def agent(node):
        thread.start()

    with pytest.raises(Nondeterministic, match="uses a thread"):
        run(agent)
    assert thread.ident is None


def test_a_thread_that_outlasts_its_run_is_stopped_before_it_sends(listener, caplog):
    has_ended = threading.Event()

    def send_later():
        has_ended.wait(30)
        listener.sendto(b"x", listener.getsockname())

    async def agent(node):
        try:
            await asyncio.Event().wait()
        finally:
            pool.submit(send_later)

    with ThreadPoolExecutor() as pool:
        run(agent)
        has_ended.set()
    assert "uses a socket in a thread (sendto)" in caplog.text
    assert list_arrivals(listener) == []


@pytest.mark.parametrize(
    "patch",
    [
        mock.patch("threading.Thread"),
        mock.patch("threading.Thread.start"),
        mock.patch("threading.Thread.start", lambda self: None),  # noqa: PT008 - a replacement that is no mock
    ],
)
def test_a_test_can_replace_the_thread_of_a_library(patch, caplog):
    async def agent(node):
        threading.Thread().start()
        return "done"

    with patch:
        assert run(agent) == {"a": "done"}
    assert "thread" not in caplog.text


def test_a_condition_that_always_holds_keeps_the_real_sockets(listener):
    address = listener.getsockname()

    async def agent(node):
        await asyncio.sleep(1)

    run(agent, always=[lambda net: listener.sendto(b"x", address) == 1])
    assert len(list_arrivals(listener)) >= 2


def test_a_library_without_sockets_may_log_an_exception_through_the_loop():
    async def agent(node):
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(asyncio.DatagramProtocol, ("a", 1))
        loop.call_exception_handler({"message": "stale", "exception": KeyError(), "transport": transport})
        return "done"

    assert run(agent) == {"a": "done"}


@pytest.mark.extended("collects all objects of pytest; test_collector.py has the same rules")
def test_garbage_is_collected_after_an_open_simulation_is_dropped():
    async def agent(node):
        socket.socket().close()

    agent.cycle = agent
    reference = weakref.ref(agent)
    Simulation(ALONE, agent, intercept=True).advance(1)
    del agent
    gc.collect()
    assert reference() is None


def test_a_simulation_leaves_its_callers_locals_alone():
    async def agent(node):
        return 1

    held = locals()
    Simulation(ALONE, agent).run()
    assert held["agent"] is agent
