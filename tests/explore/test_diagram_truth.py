"""Test that the diagram of a failure is true to its run, by comparing it with a log of all events."""

import asyncio
import contextlib
import json
import re
import tracemalloc
from collections import Counter, deque
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal._explore import trace_page
from vicinal._explore.reporting import trace as trace_module
from vicinal._explore.reporting.trace import Trace
from vicinal.agents import KeyValue, Operation, check_linearizable, linearizable

ROW = re.compile(r"  (?:Note over ([^:]+)|(\w+)(->>|-x|--\))(\w+)): ([\d.]+) (.*)")
HISTORY = {"eventually": [linearizable(KeyValue())]}
STAR = {"client": ["primary", "backup"]}
FAULTS = [
    {},
    {"loss": 0.1, "delay": [0, 0.05]},
    {
        "event": [
            {"kind": "crash", "at": 0.3, "agents": ["primary"], "down": 0.1},
            {"kind": "hold", "at": 0.1, "links": [["primary", "backup"]], "lasts": 0.5},
            {"kind": "pause", "at": 1.4, "agents": ["backup"], "lasts": 0.05},
        ]
    },
]


def fail(graph, agent, **options):
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(graph, agent, **options).run()
    return caught.value


def list_texts(failure):
    return [row[6] for row in ROW.finditer(failure.diagram)]


async def replicated(node):
    """The primary does not wait for its copy to reach the backup, and clients read from either."""

    async def beat():
        while True:
            await asyncio.sleep(0.03)
            node.send("backup", ("beat",))

    if node.id in ("primary", "backup"):
        node.state["beats"] = node.id == "primary" and bool(asyncio.create_task(beat()))
        async for message in node:
            kind, *value = message.body
            if kind in ("put", "copy"):
                node.state["x"] = value[0]
            if kind == "put":
                asyncio.get_running_loop().call_later(0.03, node.send, "backup", ("copy", *value))
            if kind in ("put", "get"):
                node.reply(message, node.state.get("x") if kind == "get" else "ok")
    for number in range(1000):
        await asyncio.sleep(node.random.uniform(0, 0.02))
        request = ("write", "x", f"{node.id}{number}") if node.random.random() < 0.3 else ("read", "x")
        with contextlib.suppress(TimeoutError), node.operation(*request) as op:
            async with asyncio.timeout(0.2):
                if request[0] == "write":
                    await node.call("primary", ("put", request[2]))
                else:
                    op.result = await node.call(node.random.choice(["primary", "backup"]), ("get",))


@pytest.mark.parametrize("faults", FAULTS, ids=["none", "rates", "events"])
@pytest.mark.parametrize("seed", range(4))
def test_each_event_has_a_row_in_its_place_or_is_counted(seed, faults, monkeypatch):
    log = []
    add = Trace.add

    def add_to_log(trace, time, kind, agent, sender, *rest, **options):
        log.append((f"{time:.3f}", kind, agent, sender))
        add(trace, time, kind, agent, sender, *rest, **options)

    monkeypatch.setattr(Trace, "add", add_to_log)
    graph = nx.complete_graph(["primary", "backup", "ann", "bob"])
    failure = fail(graph, replicated, seed=seed, faults=faults, duration=3, **HISTORY)

    alone = list_unfolded_events(failure.diagram, log)
    for began, ended, agent in re.findall(r"([\d.]+) to ([\d.]+): (\w+) ", failure.reason):
        own = [x for x in log if agent in x[2:] and float(began) < float(x[0]) < float(ended)]
        assert set(own) <= set(alone)
        assert f"Note over {agent}: {began} begins " in failure.diagram
    faults_before_cause = [x for x in log if x[1] in ("crash", "pause") and float(x[0]) < failure._cause[0]]
    assert set(faults_before_cause) <= set(alone)


def list_unfolded_events(diagram, log):
    """Follow the log along the rows, and return the events that have a row of their own.

    Each other event must be counted, by a folded row on its link or by the note on its stretch.
    """
    left = deque(log)
    folded = Counter()  # kind, agent and sender -> the events that folded rows have yet to account for
    alone = []

    def skip_folded(until=None):
        while left and left[0] != until and folded[left[0][1:]]:
            folded[left.popleft()[1:]] -= 1

    for over, sender, arrow, receiver, time, text in ROW.findall(diagram):
        if omitted := re.match(r"omitted ([\d,]+) (earlier|later) event", text):
            skip_folded()
            for _ in range(int(omitted[1].replace(",", ""))):
                left.popleft()
        elif arrow != "--)" and not text.startswith(("rates", "begins", "ends", "failure", "omitted")):
            if arrow:
                event = (time, "delivered" if arrow == "->>" else "lost", receiver, sender)
            elif text.startswith("hold"):
                event = (time, "hold", "backup", over)
            else:
                event = (time, text.split()[0], None if "," in over else over, None)
            skip_folded(until=event)
            assert left.popleft() == event
            if copies := re.search(r"\((?:(\d+) times|and (\d+) similar) until [\d.]+\)$", text):
                folded[event[1:]] += int(copies[1]) - 1 if copies[1] else int(copies[2])
            else:
                alone.append(event)
    assert (list(left), folded.total()) == ([], 0)
    return alone


async def stale_read(node):
    """The client writes to the primary and later reads from the backup, with pings in and between both."""

    async def ping(count):
        for number in range(count):
            await node.call("primary", ("ping", number))

    if node.id != "client":
        async for message in node:
            node.reply(message, None if message.body == ("get",) else "ok")
    await ping(node.rules.get("before", 0))
    with node.operation("write", "x", 1):
        await ping(node.rules.get("within", 0))
        await node.call("primary", ("put", 1))
    await ping(node.rules.get("between", 0))
    with node.operation("read", "x") as op:
        op.result = await node.call("backup", ("get",))
    await ping(node.rules.get("after", 0))


@pytest.mark.extended("a large instance")
def test_operations_keep_their_rows_amid_thousands_of_other_events():
    rules = {"before": 510, "between": 510, "after": 510}
    texts = list_texts(fail(STAR, stale_read, rules=rules, duration=60, **HISTORY))
    write = texts.index("begins write('x', 1)")
    assert texts[write + 1 : write + 4] == ["call ('put', 1)", "reply 'ok'", "ends write('x', 1) with None"]
    assert texts[-6:] == [
        "begins read('x')",
        "call ('get',)",
        "reply None",
        "failure read('x') ends with None, which is impossible",
        "call ('ping', 0) (still on its way, sent at 20.871)",
        "omitted 1,021 later events, until 60.000",  # 510 calls, their replies and the client's return
    ]


@pytest.mark.extended("a large instance")
def test_a_run_with_operations_does_not_keep_the_bodies_of_its_old_messages():
    async def agent(node):
        if node.id == "backup":
            async for _ in node:
                pass
        for number in range(6000):
            with node.operation("write", "x", number):
                node.send("backup", [number, "x" * 12_000])
                await asyncio.sleep(0.001)

    simulation = vicinal.Simulation([("server", "backup")], agent, duration=7)
    tracemalloc.start()
    try:
        simulation.run()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 45e6  # of 72 MB sent, the first and last thousand messages take 24, and old ones 4


def test_abridged_messages_give_the_same_diagram(monkeypatch):
    async def agent(node):
        if node.id != "client":
            async for message in node:
                if message.body[0] != "news":
                    node.reply(message, None if message.body[0] == "get" else "ok")
        with node.operation("write", "x", 1):
            for number in range(4):
                node.send("backup", ("news", number, "x" * 500))
            await node.call("primary", ("put", {1: "x" * 500}))
        with node.operation("read", "x") as op:
            op.result = await node.call("backup", ("get", "x" * 500))
            node.send("primary", ("news", 4, "x" * 500))
        for _ in range(30):
            await node.call("primary", ("ping",))

    monkeypatch.setattr(trace_module, "KEPT_EVENTS", 20)
    whole = fail(STAR, agent, **HISTORY).diagram
    assert all(part in whole for part in ("call ('put', {1: 'xxx", "(overtaken)", "still on its way"))
    monkeypatch.setattr(trace_module, "_KEPT_OLD_BYTES", 0)
    assert fail(STAR, agent, **HISTORY).diagram == whole


def test_an_operation_with_too_many_messages_keeps_its_first_and_last():
    texts = list_texts(fail(STAR, stale_read, rules={"within": 200, "between": 50}, duration=20, **HISTORY))
    end = texts.index("ends write('x', 1) with None")
    assert texts[:2] == ["begins write('x', 1)", "call ('ping', 0)"]
    assert texts[end - 2 : end] == ["call ('put', 1)", "reply 'ok'"]
    (omitted,) = [int(text.split()[1]) for text in texts[:end] if text.startswith("omitted")]
    assert omitted + (end - 2) == 2 * 201  # two of the rows are notes


def test_the_heartbeats_of_others_fold_during_an_operation():
    async def agent(node):
        if node.id == "client":
            with node.operation("write", "x", 1):
                await asyncio.sleep(0.8)
                await node.call("backup", "put")
            with node.operation("read", "x") as op:
                op.result = await node.call("backup", "get")
        elif node.id == "primary":
            for _ in range(70):
                await asyncio.sleep(0.01)
                node.send("backup", "beat")
            await asyncio.sleep(1)
        else:
            async for message in node:
                if message.body != "beat":
                    node.reply(message, None)

    texts = list_texts(fail(nx.path_graph(["client", "backup", "primary"]), agent, duration=1, **HISTORY))
    (beats,) = [text for text in texts if "beat" in text]
    assert beats.startswith("'beat' (70 times")
    own = [text for text in texts if text.startswith(("call", "reply"))]
    assert own == ["call 'put'", "reply None", "call 'get'", "reply None"]


@pytest.mark.parametrize("is_numbered", [False, True])
def test_equal_answers_share_a_row_only_if_their_questions_are_equal(is_numbered):
    async def agent(node):
        if node.id == "server":
            async for message in node:
                node.reply(message, "ok")
        for number in range(25):
            await node.call("server", ("write", number if is_numbered else 0))
        raise KeyError("lost")

    texts = list_texts(fail([("client", "server")], agent))
    if is_numbered:
        assert texts[-21:-1] == [x for k in range(15, 25) for x in (f"call ('write', {k})", "reply 'ok'")]
    else:
        assert texts[1].startswith("reply 'ok' (24 times")


def test_a_diagram_begins_ten_rows_before_its_first_fault():
    async def agent(node):
        if node.id == "follower":
            count = 0
            async for sender, _ in node:
                count += 1
                node.send(sender, ("seen", count))
        for number in range(1, 100):
            await asyncio.sleep(0.1)
            node.send("follower", ("beat", number))
            assert (await node.receive()).body == ("seen", number)

    faults = {
        "event": [{"kind": "crash", "at": 6.05, "agents": ["follower"], "down": 0.01}],
        "latency": 0.001,
    }
    texts = list_texts(fail([("leader", "follower")], agent, faults=faults, duration=10))
    # An exchange takes 0.102 s, so 59 precede the crash.
    exchanges = [f"({word!r}, {number})" for number in range(55, 60) for word in ("beat", "seen")]
    assert texts[1:13] == ["omitted 108 earlier events", *exchanges, "crash for 0.01 s"]


def test_a_condition_that_checks_the_history_itself_gets_the_same_diagram():
    def own_check(net):
        check_linearizable(net.history, KeyValue())

    options = {"rules": {"between": 30, "after": 30}, "duration": 5}
    own = fail(STAR, stale_read, eventually=[own_check], **options)
    assert own.diagram == fail(STAR, stale_read, **HISTORY, **options).diagram


@pytest.mark.parametrize("agent", ["client", "nobody"])
def test_operations_that_a_condition_has_made_up_get_no_rows(agent):
    def made_up(net):
        check_linearizable([Operation(agent, "read", ("x",), 0.1, 0.2, 5)], KeyValue())

    assert list_texts(fail(STAR, stale_read, eventually=[made_up], duration=1))[-1] == "return"


def test_the_page_has_and_names_the_impossible_operation_of_a_long_run(monkeypatch):
    monkeypatch.setattr(trace_page, "DEFAULT_ENTRIES", 40)
    failure = fail(STAR, stale_read, rules={"before": 30, "after": 30}, duration=5, **HISTORY)
    failure.save_page("run.html")
    trace = json.loads(re.search(r'id="saved">(.*?)</script>', Path("run.html").read_text("utf-8"))[1])[
        "trace"
    ]
    assert f"to {trace['failed_at']:.3f}: client read" in failure.reason
    assert trace["failed_agent"] == "client"
    assert any("get" in event[6] for event in trace["events"] if event[3] == "send")
    assert "the events after" in trace["notice"]


@pytest.mark.parametrize("raises", [False, True])
def test_a_step_that_a_timer_began_has_a_row(raises):
    async def agent(node):
        await asyncio.sleep(0.5 if node.id == 1 else 1)
        node.state["writes"] = True
        if raises:
            raise KeyError("lease")
        await asyncio.sleep(1)

    def nobody_writes(net):
        return not any(net.states.values())

    failure = fail([(0, 1)], agent, always=[nobody_writes])
    assert failure.diagram.splitlines()[-1].startswith(
        f"  Note over 1: {failure.time:.3f} failure {failure.check}"
    )


def test_a_message_says_when_it_was_sent_only_if_its_sender_has_crashed_since():
    async def agent(node):
        await asyncio.sleep(0.1)
        if node.id == 0:
            node.send(1, "commit")
        await asyncio.sleep(1)

    faults = {"latency": 0.01, "event": [{"kind": "crash", "at": 0.105, "agents": [0], "down": 0.1}]}
    texts = list_texts(fail([(0, 1)], agent, faults=faults, duration=1, eventually=[lambda net: False]))
    assert texts[1:] == [
        "crash for 0.1 s",
        "'commit' (sent at 0.100, before the crash)",
        "restart",
        "'commit'",
    ]


def test_an_agent_that_has_left_has_not_crashed():
    async def agent(node):
        if node.id == 0:
            node.send(1, "hello")
        await asyncio.sleep(1)

    faults = {"delay": [0.2, 0.2], "event": [{"kind": "leave", "at": 0.1, "agents": [0]}]}
    texts = list_texts(fail([(0, 1)], agent, faults=faults, duration=1, eventually=[lambda net: False]))
    assert re.fullmatch(r"'hello' \(sent at 0\.00\d\)", texts[2])


def test_a_message_without_a_repr_has_a_row():
    async def agent(node):
        node.broadcast(7**6000)  # Python prints at most 4,300 digits
        await asyncio.sleep(1)

    texts = list_texts(fail([(0, 1)], agent, eventually=[lambda net: False]))
    assert texts[0].endswith(" bytes, whose repr raises ValueError")


def test_consecutive_releases_share_a_row():
    async def agent(node):
        if node.id == 0:
            node.broadcast("one")
            node.send(1, "two")
        await asyncio.sleep(1)

    holds = [{"kind": "hold", "at": 0, "links": [[0, k]], "lasts": 0.5, "count": 2} for k in (1, 2, 3)]
    options = {"faults": {"event": holds}, "eventually": [lambda net: False]}
    texts = list_texts(fail(nx.star_graph(3), agent, **options))
    assert [text for text in texts if "release" in text] == ["release of 4 held (3 holds end by 0.500)"]


@pytest.mark.parametrize(
    ("loss", "reason"), [(0, "its receiver had returned"), (1, "the network dropped it")]
)
def test_a_dropped_message_is_not_blamed_on_a_receiver_that_has_returned(loss, reason):
    async def agent(node):
        if node.id == 0:
            await asyncio.sleep(0.1)
            node.send(1, "late")

    cuts = [{"kind": "cut", "at": 0, "links": [[0, 1]], "lasts": 1}] * loss
    failure = fail([(0, 1)], agent, faults={"event": cuts}, trace=True, eventually=[lambda net: False])
    assert reason in "".join(failure._traced.trace)
    assert ("its receiver had returned" in failure.diagram) == (not loss)


@pytest.mark.parametrize("returns_at", [0, 0.15], ids=["before it is sent", "while it travels"])
def test_a_diagram_says_that_a_message_was_unused_because_its_receiver_had_returned(returns_at):
    async def agent(node):
        await asyncio.sleep(0.1 if node.id == 0 else returns_at)
        if node.id == 0:
            node.send(1, "late")
            await asyncio.sleep(1)

    failure = fail([(0, 1)], agent, faults={"latency": 0.1}, eventually=[lambda net: False])
    (text,) = [text for text in list_texts(failure) if text.startswith("'late'")]
    assert text.endswith("(unused: its receiver had returned)")
