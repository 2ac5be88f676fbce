"""What a protocol function sends and how long it takes, against values worked out by hand."""

import asyncio
import inspect
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.costs import read_costs
from tests.runner.user_module import user_module  # noqa: F401
from vicinal import Simulation
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.run_files.timeline import read_virtual_start
from vicinal._show.result_table import result_sections
from vicinal.mechanisms import Say
from vicinal.node._driver.store import DiskStore, StoredState
from vicinal.node.protocol import AgentConfig
from vicinal.node.protocol._measuring.send_log import SendLog, unpack_costs

PATH = [("a", "b"), ("b", "c")]
# A healthy link takes 0.5 to 20 ms, and the agents start within 50 ms.
LONGEST_DELAY = 0.02
LATEST_START = 0.05 + 2 * LONGEST_DELAY


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(protocol, graph=PATH, **options):
    return vicinal.run(graph, protocol, **options)


def list_costs(result):
    """Return agent -> (messages, bytes) of each round, from round 0."""
    costs = read_costs(Path(result.run_dir))
    by_agent = {}
    for k, agent in enumerate(costs.agents):
        own = costs.agent == k
        assert costs.round[own].tolist() == list(range(own.sum()))
        by_agent[agent] = list(zip(costs.messages[own].tolist(), costs.bytes[own].tolist(), strict=True))
    return by_agent


def send_various(config):
    yield Say(1.5)  # a marker and 8 bytes
    yield Say()
    yield Say(np.zeros(10))  # 3 bytes for the extension, 5 for the shape, and 80
    yield Say(to=dict.fromkeys(config.out_neighbours[:1], "abc"))  # a marker and 3 bytes
    yield Say(7, to=dict.fromkeys(config.out_neighbours[:1], (1, 2)))  # 1 byte, and 3


@pytest.mark.extended(but=["mode0"])
@pytest.mark.parametrize(
    "mode",
    [
        {"lockstep": True},
        {"virtual": True},
        {"virtual": True, "overrides": {"faults.loss": 0.3, "faults.duplicate": 0.3}},
        pytest.param({"hosts": 2}, marks=pytest.mark.processes),
    ],
)
def test_every_mode_counts_bodies_once_for_each_receiver(mode, user_module):  # noqa: F811
    graph = nx.DiGraph([("a", "b"), ("a", "c"), ("b", "c"), ("c", "a")])
    result = run(user_module(inspect.getsource(send_various)).send_various, graph, **mode)
    to_one = [(1, 9), (0, 0), (1, 88), (1, 4), (2, 4)]
    to_two = [(2, 18), (0, 0), (2, 176), (1, 4), (3, 5)]
    assert list_costs(result) == {"a": to_two, "b": to_one, "c": to_one}
    assert '"costs"' not in Path(result.run_dir, "accounts.jsonl").read_text()


def send_growing(config, resume=None):
    for done in range(resume or 0, 80):
        yield Say(bytes(done), snapshot=done, takes=0.1)  # 2 bytes for the length


@pytest.mark.extended(but=["crash-8.0"])
@pytest.mark.parametrize(("kind", "at"), [("crash", 2.0), ("crash", 8.0), ("amnesia", 2.0)])
def test_a_restart_counts_no_round_twice_and_loses_none(kind, at):
    # A round takes 0.10 to 0.12 s, so at 8 s the agent has saved its snapshot of round 64.
    event = {"kind": kind, "at": at, "agents": ["b"], "down": 0.5}
    overrides = {"recovery.restart": True, "recovery.durable": "snapshot", "faults.event": [event]}
    result = run(send_growing, virtual=True, overrides=overrides)
    assert result.restarts == 1
    assert list_costs(result)["b"] == [(2, 2 * (2 + done)) for done in range(80)]


def test_a_store_on_disk_keeps_the_log_with_its_snapshot(tmp_path):
    store = DiskStore(tmp_path, "run/a", sync=False, inputs="digest")
    for sent in (b"log", None):
        store.reset(StoredState(0, 64, b"state", sent=sent))
        store.begin(1)
        assert store.load() == (1, StoredState(0, 64, b"state", sent=sent))
    store.close()


def test_packed_costs_are_unpacked_and_malformed_ones_refused():
    log = SendLog(AgentConfig("a", "run", ("b",), ("b",), {}, {}))
    rows = [[64, 1, 9], [65, 1, 9], [66, 0, 0], [67, 1, 9]]
    for row in rows:
        log.add_costs(*row)
    assert unpack_costs(log.pack_costs(), 68).tolist() == rows
    with pytest.raises(ValueError, match="not the costs of 67 rounds"):
        unpack_costs(log.pack_costs(), 67)
    with pytest.raises(ValueError, match="decompressing"):
        unpack_costs("AAAA", 68)


def diverge(config):
    yield Say(1.0)
    yield Say(1.0)
    raise OverflowError


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_failed_run_keeps_its_costs(mode, tmp_path):
    with pytest.raises(vicinal.RunFailed):
        run(diverge, [("a", "b")], out=tmp_path / "run", **{mode: True})
    assert read_costs(tmp_path / "run").bytes.tolist() == [9] * 4


def average(config):
    x = np.full(124, float(ord(config.agent)))  # 4 bytes for the extension, 5 for the shape, and 992
    for _ in range(4):
        heard = yield Say(x, record={"x": x[0]}, takes=config.private or 0.0)
        x = (x + sum(heard.messages.values())) / (1 + len(heard.messages))
    return x[0]


AVERAGE_BYTES = 1001


def assert_rounds_end_at(result, agent, expected):
    """Assert when an agent ended its first three rounds, apart from the delays of healthy links."""
    lateness = list_round_ends(result, agent)[-3:] - expected
    assert (lateness > 0).all(), lateness
    assert (lateness < LATEST_START + 3 * LONGEST_DELAY).all(), lateness


def test_a_straggler_sets_the_pace_and_changes_no_result():
    # The steps of a are longer than the time after which a silent agent would be left out.
    steps = {"a": 20, "b": 1.0, "c": 0.0}
    result = run(average, private=steps, virtual=True, overrides={"recovery.on_down": "continue"})
    assert_rounds_end_at(result, "a", [20, 40, 60])
    assert_rounds_end_at(result, "b", [20, 40, 60])
    assert_rounds_end_at(result, "c", [1, 21, 41])
    assert result.values == run(average, private=steps, lockstep=True).values


@pytest.mark.extended("takes over a quarter of a second")
def test_a_step_delays_the_next_tick_in_asynchronous_mode():
    overrides = {"synchrony.mode": "free", "synchrony.tick": 0.001}
    result = run(average, private={"a": 2.0, "b": 1.0, "c": 0.0}, virtual=True, overrides=overrides)
    assert_rounds_end_at(result, "a", [2, 4, 6])
    assert_rounds_end_at(result, "b", [1, 2, 3])


@pytest.mark.parametrize("takes", [-1.0, "1"])
def test_a_step_must_take_a_duration(takes):
    with pytest.raises(vicinal.RunFailed, match=r"agent \w, round 0.*Say\(takes=.*expected a finite number"):
        run(average, private=dict.fromkeys("abc", takes), virtual=True)


def test_a_message_takes_its_bytes_divided_by_the_bandwidth():
    result = run(average, virtual=True, overrides={"faults.bandwidth": AVERAGE_BYTES / 2})
    assert_rounds_end_at(result, "b", [2, 4, 6])


@pytest.mark.parametrize("body", [[1.0, 2.0], {"a": [1], "b": ([2],)}, {1, 2}, {1: 2.0}], ids=repr)
@pytest.mark.parametrize("is_direct", [False, True])
def test_the_tags_that_keep_a_type_take_no_bandwidth(body, is_direct):
    def send(config):
        yield Say(to=dict.fromkeys(config.neighbours, body)) if is_direct else Say(body)

    def say_nothing(config):
        yield Say()

    options = {"virtual": True, "faults": {"bandwidth": 10, "latency": 0.5}}
    result = run(send, [("a", "b")], **options)
    ((_, size),) = list_costs(result)["a"]
    assert result.seconds - run(say_nothing, [("a", "b")], **options).seconds == pytest.approx(size / 10)


def test_a_list_takes_as_long_as_a_tuple_beside_a_stopping_rule():
    def send(config):
        while not config.all_settled(True):
            yield Say([1.0, 2.0] if config.rules["is_list"] else (1.0, 2.0))

    faults = {"bandwidth": 100, "latency": 0.5}
    lists, tuples = (run(send, rules={"is_list": x}, virtual=True, faults=faults) for x in (True, False))
    assert lists.seconds == tuples.seconds


def test_a_slow_link_delays_its_direction_and_changes_no_result():
    link = {"links": [["a", "b"]], "bandwidth": AVERAGE_BYTES / 20}
    result = run(average, virtual=True, overrides={"faults.link": [link], "recovery.on_down": "continue"})
    assert_rounds_end_at(result, "b", [20, 40, 60])
    assert_rounds_end_at(result, "a", [0, 20, 40])
    assert result.values == run(average, lockstep=True).values


def shrink(config):
    x = 1.0
    for takes, has_body in config.rules["steps"]:
        yield Say(x if has_body else None, record={"estimate": x}, takes=takes)  # 9 bytes, or none
        x /= 10
    return x


def list_round_ends(result, agent):
    record = read_record(Path(result.run_dir))
    seconds = record.time[record.agent == record.agents.index(agent)]
    return np.sort(seconds) - read_virtual_start(Path(result.run_dir))


def test_a_round_ends_at_the_second_worked_out_by_hand():
    # A body needs 0.25 s from b to a, and 0.5 + 0.25 + 0.125 s from a to b. An empty round saves the 0.5 s.
    #   round   a sends   b sends   a ends    b ends
    #   0       1         1         1.25      1.875
    #   1       11.25     11.875    12.125    11.875
    #   2       112.125   111.875   112.125   113
    link = {"links": [["a", "b"]], "bandwidth": 18, "delay": [0.125, 0.125]}
    result = run(
        shrink,
        [("a", "b")],
        rules={"steps": [(1, True), (10, False), (100, True), (1000, True)]},
        expected=0.0,
        virtual=True,
        overrides={"faults.latency": 0.25, "faults.link": [link], "stopping.tolerance": 0.05},
    )
    assert list_round_ends(result, "a") == pytest.approx([1.25, 12.125, 112.125], abs=1e-6)
    assert list_round_ends(result, "b") == pytest.approx([1.875, 11.875, 113], abs=1e-6)
    assert result.seconds_to_tolerance == 12.125
    for brief in (False, True):
        printed = {row.name: row.value for _, rows in result_sections(result, brief=brief) for row in rows}
        assert [printed[f"{x} to tolerance"] for x in ("rounds", "bytes", "seconds")] == ["2", "18", "12.125"]


def record_much(config):
    for k in range(3000):
        yield Say(record={"x": np.full(64, float(k))})


@pytest.mark.extended("takes over a quarter of a second")
def test_a_short_latency_loses_no_recorded_round():
    result = run(record_much, [("a", "b")], virtual=True, overrides={"faults.latency": 1e-6})
    assert np.unique(read_record(Path(result.run_dir)).round).size == 2999


@pytest.mark.parametrize("key", ["faults.bandwidth", "faults.latency"])
def test_lockstep_says_that_the_timing_of_links_has_no_effect(key):
    (notice,) = run(average, lockstep=True, overrides={key: 1000}).notices
    assert notice.startswith(f"{key} has no effect in lockstep")


def test_the_messages_of_async_agents_queue_on_a_link():
    async def agent(node):
        for _ in range(2):
            node.broadcast(bytes(98))
        arrivals = []
        for _ in range(2):
            await node.receive()
            arrivals.append(asyncio.get_running_loop().time())
        return arrivals

    final = Simulation([("a", "b")], agent, faults={"bandwidth": 100}).run()
    np.testing.assert_allclose(final.results["a"], [1, 2], atol=0.01 + LONGEST_DELAY)
    final = Simulation([("a", "b")], agent, faults={"bandwidth": 100, "latency": 0.25}).run()
    assert final.results["a"] == pytest.approx([1.25, 2.25])
