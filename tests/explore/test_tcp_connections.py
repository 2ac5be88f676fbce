"""Test the ends and the timers of simulated TCP directly, without sockets."""

import errno

import pytest

from tests.explore.test_strikes import LATENCY, create_world, rule
from vicinal._explore.interception.segments import Segment
from vicinal._explore.interception.tcp_state import WINDOW_BYTES, TcpState
from vicinal._explore.simulating.seeded_run import SeededRun

HANDSHAKE = ["connect", "accept", "connected"]


def carry(sender, receiver, *, listening=True):
    """Deliver the segments that are due, and return their actions."""
    segments = sender.take_segments()
    for segment in segments:
        receiver.receive(segment, listening=listening)
    return [segment.action for segment in segments]


@pytest.fixture
def ends():
    client = TcpState(1, 5000, 80)
    server = TcpState(1, 80, 5000)
    client.connect()
    assert describe(client) == ""
    assert carry(client, server) + carry(server, client) + carry(client, server) == HANDSHAKE
    return client, server


def describe(state):
    return " ".join(name for name in ("connected", "readable", "writable") if getattr(state, f"is_{name}"))


def test_bytes_wait_for_earlier_ones_and_arrive_once(ends):
    client, server = ends
    client.write(bytes(1448) + b"x", "put")
    first, second = client.take_segments()
    assert (second.word, second.data, server.is_early(first), server.is_early(second)) == (
        "put",
        b"x",
        False,
        True,
    )
    server.receive(second, listening=False)
    assert (server.has_received(first), server.has_received(second), server.unread) == (False, True, b"")
    for segment in (first, first, second):
        server.receive(segment, listening=False)
    assert (server.has_received(first), server.unread) == (True, bytes(1448) + b"x")


def test_a_full_connection_gets_back_the_room_that_the_reader_makes(ends):
    client, server = ends
    client.write(bytes(WINDOW_BYTES - 1), None)
    assert client.is_writable
    client.write(b"x", None)
    carry(client, server)
    assert (describe(client), describe(server)) == ("connected", "connected readable writable")
    for size, room in [(1, 0), (WINDOW_BYTES - 1, WINDOW_BYTES)]:
        server.consume(size)
        carry(server, client)
        assert client.room == room
    assert not server.unread


def test_each_direction_is_closed_by_itself(ends):
    client, server = ends
    client.write_eof()
    client.write_eof()
    assert carry(client, server) == ["close"]
    assert (describe(client), describe(server)) == ("connected writable", "connected readable writable")
    server.write(bytes(WINDOW_BYTES), None)
    server.close()
    carry(server, client)
    assert describe(client) == describe(server) == "readable writable"
    assert client.take_error() == 0


@pytest.mark.parametrize(("data", "reset"), [(b"", True), (b"unread", False)])
def test_closing_resets_on_request_or_with_unread_bytes(ends, data, reset):
    client, server = ends
    client.write(data, None)
    carry(client, server)
    server.close(reset=reset)
    carry(server, client)
    assert describe(client) == describe(server) == "readable writable"
    client.time_out()
    client.close()
    assert (client.take_error(), client.take_error(), client.take_segments()) == (errno.ECONNRESET, 0, [])


def test_writing_to_a_closed_end_breaks_the_pipe(ends):
    client, server = ends
    server.close()
    client.write(b"x", None)
    assert carry(client, server) + carry(server, client) == ["data", "close", "reset"]
    assert client.take_error() == errno.EPIPE


def test_the_reset_of_an_end_that_has_given_up_does_not_wait_for_its_lost_bytes(ends):
    client, server = ends
    server.write(b"lost", None)
    server.take_segments()
    server.time_out()
    client.probe()
    carry(client, server)
    (reset,) = server.take_segments()
    assert not client.has_received(reset)
    client.receive(reset, listening=False)
    assert (client.has_received(reset), client.take_error()) == (True, errno.ECONNRESET)


@pytest.mark.parametrize(("reset", "answers"), [(False, ["close"]), (True, ["reset"])])
def test_ends_that_close_at_the_same_time_do_not_answer_each_other(ends, reset, answers):
    client, server = ends
    for end in ends:
        end.close(reset=reset)
    assert carry(client, server) == carry(server, client) == answers


@pytest.mark.parametrize("crashes", [False, True])
def test_an_ordinary_reset_and_the_close_of_a_killed_process_wait_for_earlier_bytes(ends, crashes):
    client, server = ends
    server.write(b"x", None)
    server.abandoned = crashes
    server.close(reset=not crashes)
    client.receive(server.take_segments()[-1], listening=False)
    assert describe(client) == "connected writable"


def test_a_client_that_has_stopped_connecting_resets_the_answer():
    client = TcpState(1, 5000, 80)
    server = TcpState(1, 80, 5000)
    client.connect()
    client.close()
    assert carry(client, server) + carry(server, client) + carry(client, server) == [
        "connect",
        "accept",
        "reset",
    ]


def test_a_segment_is_described_by_its_action_and_its_first_line():
    def describe_segment(action, data=b"", number=1, word=None):
        return Segment(word or action, 5000, 80, data, action, 7, number).describe()

    assert "port 80" in describe_segment("connect", number=0)
    texts = [describe_segment(action, number=k) for action, k in [("reset", 0), ("reset", 1), ("accept", 0)]]
    assert [text.split()[0] for text in texts] == ["refuse", "reset", "accept"]
    assert "'get'" in describe_segment("data", b"x", word="get")
    endings = {
        b"GET\r\n": "GET",
        b"GET\nx": "GET ...",
        b"\nx": "2 bytes",
        b"\xe9x": "2 bytes",
        b"\0x": "2 bytes",
    }
    for data, ending in endings.items():
        assert describe_segment("data", data).endswith(f", {ending}")


class Connection:
    """A connection from agent a to agent b, which begins at time zero."""

    def __init__(self, world, *, listens=True):
        self.world = world
        self.accepted = []
        self.changes = []  # the times at which the client's socket would wake up
        if listens:
            world.tcp.listeners["b", 80] = self.accepted.append
        self.client = world.tcp.connect(("a", 5000), ("b", 80))
        self.client.on_change = lambda: self.changes.append(world.clock.now)

    def write(self, data):
        self.client.state.write(data, None)
        self.world.tcp.flush(self.client)

    def close(self, end, *, crashed=False):
        end.state.abandoned = crashed
        end.state.close()
        self.world.tcp.flush(end)

    def list_rows(self):
        return [(event.kind, event.text) for event in self.world.trace.last_events(99) if event.sender]


@pytest.fixture
def connect(request):
    def open_connection(*events, listens=True, wait=1, **faults):
        model = create_world(sends={"a": []}, faults={"event": events, **faults})
        world = SeededRun(model.setup, 0, model.faults)
        request.addfinalizer(world.close)
        connection = Connection(world, listens=listens)
        world.advance(wait)
        return connection

    return open_connection


def cut(at, lasts, link=("a", "b")):
    return {"kind": "cut", "at": at, "lasts": lasts, "links": [link]}


def test_an_agent_that_is_down_refuses_a_connection(connect):
    link = connect({"kind": "leave", "at": 0, "agents": ["b"]}, listens=False)
    assert (link.changes, link.client.state.take_error()) == ([2 * LATENCY], errno.ECONNREFUSED)
    assert describe(link.client.state) == "readable writable"
    link.close(link.client)
    assert link.world.tcp.connections == {}


def test_a_connection_is_accepted_once_and_lasts_until_both_ends_are_closed(connect):
    link = connect(wait=2 * LATENCY, duplicate=0.9)
    link.write(b"hello")
    link.close(link.client)
    link.world.advance(1)
    (server,) = link.accepted
    assert (server.state.unread, server.state.received_eof) == (b"hello", True)
    assert [text.split()[0] for _, text in link.list_rows()] == ["connect", "accept", "write", "close"]
    link.close(server)
    link.world.advance(1)
    assert link.world.tcp.connections == {}


@pytest.mark.parametrize(("lasts", "least", "most"), [(0.1, 0.2, 0.2), (0.4, 0.4, 1), (30, 30, 31)])
def test_lost_segments_are_repeated_after_a_fifth_of_a_second_to_a_second(connect, lasts, least, most):
    link = connect(cut(1, lasts), latency=0.001)
    arrivals = []
    link.accepted[0].on_change = lambda: arrivals.append(link.world.clock.now - 1)
    link.write(b"x")
    link.write(b"y")
    link.world.advance(40)
    assert link.accepted[0].state.unread == b"xy"
    assert least + 0.001 < arrivals[0] == arrivals[-1] < most + 0.003
    assert [kind for kind, _ in link.list_rows()[2:]] == ["lost", "lost", "delivered", "delivered"]


def test_a_segment_that_overtakes_a_lost_one_is_marked(connect):
    link = connect(cut(1, 0.05))
    for data, wait in [(b"x", 0.1), (b"y", 1)]:
        link.write(data)
        link.world.advance(wait)
    assert ["waits" in text for _, text in link.list_rows()[2:]] == [False, True, False]


def test_all_bytes_pass_a_lossy_link_as_long_as_it_makes_progress(connect, monkeypatch):
    monkeypatch.setattr("vicinal._explore.interception.tcp._SEND_TIMEOUT", 5)
    link = connect(loss=0.5, wait=20)
    for number in range(60):
        link.write(bytes([number]))
        link.world.advance(0.2)
    link.world.advance(20)
    assert link.accepted[0].state.unread == bytes(range(60))


def test_sending_times_out_after_925_seconds_without_progress(connect):
    link = connect(cut(1, 2000), wait=100)
    link.write(b"x")
    link.world.advance(1000)
    assert link.client.state.take_error() == errno.ETIMEDOUT
    assert 1025 < link.changes[-1] <= 1026 + LATENCY


def test_a_connection_that_nobody_can_accept_any_more_is_forgotten(connect):
    unanswered = connect(cut(0, 99))
    too_late = connect(wait=2 * LATENCY)
    for link in (unanswered, too_late):
        link.world.tcp.listeners.clear()
        link.close(link.client)
        link.world.advance(1)
        assert (link.accepted, link.world.tcp.connections) == ([], {})


def test_a_crashed_end_does_not_repeat_its_bytes(connect):
    link = connect(cut(1, 0.1))
    link.write(b"x")
    link.close(link.client, crashed=True)
    link.world.advance(5)
    assert describe(link.accepted[0].state) == "connected writable"


@pytest.mark.parametrize(("is_full", "error"), [(True, errno.ECONNRESET), (False, 0)])
def test_only_a_full_sender_notices_a_lost_machine_by_itself(connect, is_full, error):
    link = connect()
    (server,) = link.accepted
    link.write(bytes(WINDOW_BYTES))
    link.world.advance(0.5)
    delivered = link.world.delivered
    link.world.advance(3)
    assert link.world.delivered == delivered
    if not is_full:
        server.state.consume(WINDOW_BYTES)
        link.world.tcp.flush(server)
    server.state.time_out()
    link.world.advance(2)
    assert link.client.state.take_error() == error


def test_a_connection_in_a_struck_run_is_repeated_by_the_table_of_faults():
    world = create_world(rule("isolate", family=bool, mute=True), strikes=1)
    link = Connection(world)
    world.run_plan(100)
    replay = Connection(SeededRun(world.setup, world.seed, world.faults))
    replay.world.run()
    assert (len(link.accepted), link.changes) == (1, replay.changes)
