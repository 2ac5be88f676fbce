"""Test the messages that the async agents of one host pass to each other in memory. All time is virtual."""

import asyncio
import random
import signal

import pytest

from tests.node.process.memory_broker import RunningHost, configs_of
from tests.node.process.virtual_time import UNIX_START, in_virtual_time
from vicinal.node._async import limits
from vicinal.node._process.async_agents.deliveries import KEPT_DELIVERIES, DiagramWindow
from vicinal.node.protocol._rules.async_rules import ASYNC_DRIVER

MAX_INBOX_MESSAGES = 1024
BURST = 5 * MAX_INBOX_MESSAGES


@pytest.fixture(autouse=True)
def restore_signal_handler():
    before = signal.getsignal(signal.SIGVTALRM)
    yield
    signal.signal(signal.SIGVTALRM, before)


def async_configs(function, **changes):
    rules = {"mechanism": "async", "function": f"{__name__}:{function.__name__}", "rules": {}, **ASYNC_DRIVER}
    rules |= {"duration": 2.0, "tick": 0.5, "seed": 0}
    return configs_of(rules=rules, private={"value": {}}, **changes)


async def run(function, shares, *, is_local=True, **start):
    """Run the path a - b - c in these hosts, and return the final reports."""
    configs = async_configs(function)
    hosts = [RunningHost(share, configs, began=None, local_delivery=is_local, **start) for share in shares]
    await asyncio.sleep(0.5)
    for running in hosts:
        running.host.begin_at(UNIX_START + 0.5)
    await asyncio.sleep(3)
    return {agent: report for running in hosts for agent, report in running.results().items()}


async def spoil_a_broadcast(node):
    if node.id == "b":
        node.broadcast(body := {"owner": "b"})
        body["owner"] = "changed"
        return None
    body = (await node.receive()).body
    owner, body["owner"] = body["owner"], node.id
    return owner


@pytest.mark.parametrize("shares", [["abc"], ["ab", "c"], ["ac", "b"]])
@pytest.mark.parametrize("is_local", [True, False])
@in_virtual_time
async def test_each_receiver_gets_one_copy_of_its_own(broker, shares, is_local):
    reports = await run(spoil_a_broadcast, shares, is_local=is_local)
    assert [(reports[i]["result"]["value"], reports[i]["received"]) for i in "ac"] == [("b", 1)] * 2
    through_broker = [topic for _, topic, _ in broker.published if topic == "test/b/say"]
    assert len(through_broker) == (0 if is_local and len(shares) == 1 else 1)


@in_virtual_time
async def test_without_a_runner_the_agents_greet_over_the_broker_and_then_talk_in_memory(broker):
    root = {"parent": None, "children": []}
    running = RunningHost("abc", async_configs(spoil_a_broadcast), local_delivery=True, start_tree=root)
    await asyncio.sleep(1)
    assert [running.results()[i]["result"]["value"] for i in "ac"] == ["b", "b"]
    assert {topic.split("/")[2] for _, topic, _ in broker.published} == {"status"}


@in_virtual_time
async def test_a_cut_blocks_only_its_link():
    reports = await run(spoil_a_broadcast, ["abc"], cut=[["a", "b"]])
    assert [reports[i]["received"] for i in "ac"] == [0, 1]


@pytest.fixture(autouse=True)
def _small_inbox(monkeypatch):
    monkeypatch.setattr("vicinal.node._async.port.MAX_INBOX_MESSAGES", MAX_INBOX_MESSAGES)


async def send_a_burst(node):
    if node.id == "b":
        for k in range(BURST):
            node.send("a", k) if k % 2 else node.broadcast(k)
    elif node.id == "a":
        return [(await node.receive()).body for _ in range(BURST)] == list(range(BURST))
    else:
        await asyncio.sleep(1)


@in_virtual_time
async def test_a_burst_reaches_a_reader_in_order_and_floods_only_an_agent_that_does_not_read():
    reports = await run(send_a_burst, ["abc"])
    assert (reports["a"]["result"]["value"], reports["a"]["rejected"]) == (True, {})
    assert reports["c"]["rejected"] == {"inbox-full": BURST // 2 - MAX_INBOX_MESSAGES}


async def send_faster_than_delivery(node):
    while node.id == "a":
        await node.receive()
    for _ in range(3 if node.id == "b" else 0):
        for k in range(BURST):
            node.send("a", k)
        await asyncio.sleep(0)


@in_virtual_time
async def test_a_backlog_is_limited_and_its_losses_are_counted(monkeypatch):
    monkeypatch.setattr(limits, "MAX_MESSAGES_PER_INSTANT", BURST)
    report = (await run(send_faster_than_delivery, ["abc"]))["a"]
    assert report["rejected"]["inbox-full"] == 3 * BURST - report["received"]


async def send_then_store(node):
    if node.id == "b":
        node.send("a", "promise")
        node.store["promised"] = True
        await asyncio.sleep(1)
    elif node.id == "a":
        await node.receive()
        return b"promised" in send_then_store.file.read_bytes()


@in_virtual_time
async def test_the_store_is_on_disk_before_a_neighbour_hears_of_it(tmp_path, monkeypatch):
    monkeypatch.setattr(send_then_store, "file", tmp_path / "values", raising=False)
    reports = await run(send_then_store, ["abc"], stores={"b": str(tmp_path)})
    assert reports["a"]["result"]["value"] is True


async def record_and_wait(node):
    node.record(x=7)
    await asyncio.sleep(10)


@in_virtual_time
async def test_an_unrecorded_agent_still_shows_its_measurements_and_ends_on_time():
    configs = async_configs(record_and_wait, record_every=0)
    running = RunningHost("abc", configs, began=UNIX_START, local_delivery=True)
    await asyncio.sleep(1)
    assert running.progress("b")["record"] == {"x": 7}
    await asyncio.sleep(1.1)
    assert running.results()["b"]["result"]["ended_at"] == 2.0


def test_the_agents_of_a_large_host_keep_fewer_messages():
    assert [DiagramWindow(agents).create_log().maxlen for agents in (1, 50, 100, 5000)] == [40, 40, 20, 8]


def test_final_reports_leave_out_only_the_messages_that_the_diagram_cannot_show():
    rng, window = random.Random(0), DiagramWindow()
    agents = [[(rng.random(), "a", b"") for _ in range(rng.randrange(KEPT_DELIVERIES))] for _ in range(30)]
    every = sorted(arrival for arrivals in agents for arrival in arrivals)
    kept = sorted(arrival for arrivals in agents for arrival in window.select(arrivals))
    assert kept[-KEPT_DELIVERIES:] == every[-KEPT_DELIVERIES:]
    assert len(kept) < len(every) / 2
