"""Test what a host tells its runner and the recorder, and when it ends. All time is virtual."""

import asyncio
import json
from dataclasses import replace

import numpy as np
import pytest

from tests.node.process.memory_broker import RunningHost, configs_of
from tests.node.process.virtual_time import elapsed, in_virtual_time
from vicinal.broker.transport import BrokerUnreachable
from vicinal.node._arrays.references import load_arrays
from vicinal.node._arrays.returned import attach_arrays, detach_arrays
from vicinal.node._driver.status import decode_status
from vicinal.node._driver.store import MemoryStore
from vicinal.node._process.announcer import MAX_ANNOUNCEMENT_DELAY
from vicinal.node._process.host import DEPARTURE_TIMEOUT, RECORDER_ACK_TIMEOUT, TELEMETRY_INTERVAL
from vicinal.node._values.plain import to_plain
from vicinal.node.protocol import Say
from vicinal.node.protocol._measuring.long_estimate import LongEstimate
from vicinal.node.protocol.errors import AgentError

LISTENING = {"type": "recorder", "state": "listening"}
STOPPED = {"type": "recorder", "state": "stopped"}


def acknowledge(running, agents, rows):
    running.host.handle_recorder_message({"type": "recorded", "marks": [(i, 0, 0, rows) for i in agents]})


@pytest.mark.parametrize(("start", "connections"), [({}, 1), ({"shared": None}, 3)])
@pytest.mark.parametrize("tick", [None, 0.05])
@in_virtual_time
async def test_each_result_is_reported_once_and_the_host_stays_until_released(
    broker, start, connections, tick
):
    running = RunningHost(configs=configs_of(tick=tick), **start)
    assert not await running.ends_within(1)
    reports = [(x["agent"], x["rounds"], x["component_size"]) for x in running.told("result")]
    assert sorted(reports) == [("a", 3, 2), ("b", 3, 3), ("c", 3, 2)]
    assert running.progress("b")["state"] == "gone"
    assert len(broker.clients) == connections
    running.host.allow_exit()
    assert await running.ends_within(0.3)
    assert broker.clients == broker.batches_of("a") == running.told("warning") == []
    assert running.host.outlets["a"][0].telemetry["a"].all_acknowledged
    assert asyncio.all_tasks() == {asyncio.current_task()}


@in_virtual_time
async def test_a_released_host_stays_for_its_last_agent():
    configs = configs_of(["ab", "cd"])
    running = RunningHost("abc", configs, released=True)
    assert not await running.ends_within(1)
    assert list(running.results()) == ["a", "b"]
    RunningHost("d", configs)
    assert await running.ends_within(1)


@in_virtual_time
async def test_a_host_ends_once_the_recorder_has_the_end_of_every_agents_measurements(broker):
    running = RunningHost(recorded=True)
    await asyncio.sleep(1)
    assert [(len(batch.rounds), batch.last) for batch in broker.batches_of("c")] == [(3, False)]
    acknowledge(running, "abc", 3)
    running.host.allow_exit()
    assert not await running.ends_within(1)
    assert broker.batches_of("c")[-1].last
    acknowledge(running, "ab", 4)
    assert not await running.ends_within(1)
    acknowledge(running, "c", 4)
    assert await running.ends_within(0.3)


@in_virtual_time
async def test_a_finished_host_does_not_sleep_through_the_runners_last_messages(broker):
    running = RunningHost(recorded=True)
    await asyncio.sleep(1)
    running.host.allow_exit()
    assert not await running.ends_within(0.001)
    assert broker.batches_of("c")[-1].last
    acknowledge(running, "abc", 4)
    assert await running.ends_within(0.001)


@pytest.mark.parametrize("tick", [None, 0.05])
@pytest.mark.parametrize(
    ("connects_at", "step_timeout", "starts_at"),
    [(3, None, 3), (12, None, MAX_ANNOUNCEMENT_DELAY), (3, 8, 2)],
)
@in_virtual_time
async def test_agents_stay_silent_for_a_limited_time_until_all_of_their_host_are_connected(
    broker, tick, connects_at, step_timeout, starts_at
):
    broker.delays = [connects_at]
    running = RunningHost(configs=configs_of(tick=tick), shared=None, step_timeout=step_timeout)
    await asyncio.sleep(connects_at + 1)
    assert broker.published[0][0] == starts_at
    assert sorted(running.results()) == ["a", "b", "c"]


@in_virtual_time
async def test_a_silent_recorder_is_awaited_for_a_limited_time():
    running = RunningHost(recorded=True, released=True)
    assert not await running.ends_within(RECORDER_ACK_TIMEOUT)
    assert await running.ends_within(1)


@in_virtual_time
async def test_a_recorder_with_a_backlog_is_awaited_while_it_answers():
    running = RunningHost(recorded=True, released=True)
    for _ in range(3):
        assert not await running.ends_within(RECORDER_ACK_TIMEOUT - 1)
        running.host.handle_recorder_message({"type": "recorded", "marks": []})
    assert await running.ends_within(RECORDER_ACK_TIMEOUT + 1)


@pytest.mark.parametrize(("news", "batches", "ends"), [(LISTENING, 2, False), (STOPPED, 1, True)])
@in_virtual_time
async def test_measurements_are_repeated_for_a_new_recorder_and_dropped_without_one(
    broker, news, batches, ends
):
    running = RunningHost(recorded=True)
    await asyncio.sleep(1)
    running.host.handle_recorder_message(news)
    await asyncio.sleep(1)
    assert len(broker.batches_of("a")) == batches
    running.host.allow_exit()
    assert await running.ends_within(1) == ends


def measure_much(config):
    for _ in range(config.rules["rounds"]):
        yield Say(record={"estimate": LongEstimate.copy_of(np.ones(3), 2**20) if config.rules["long"] else 1})


@pytest.mark.parametrize(
    ("rounds", "long", "early"), [(3, False, False), (200, False, True), (1, True, True)]
)
@in_virtual_time
async def test_many_rows_and_long_estimates_are_published_ahead_of_the_interval(broker, rounds, long, early):
    configs = configs_of(rules={"rounds": rounds, "long": long}, in_neighbours=(), out_neighbours=())
    RunningHost("a", configs, measure_much, recorded=True)
    await asyncio.sleep(1)
    [at] = [at for at, topic, _ in broker.published if topic.endswith("telemetry")]
    assert (at < TELEMETRY_INTERVAL) == early


def fail_in_round_one(config):
    yield Say(record={"x": 1})
    raise KeyError("the cause")


@pytest.mark.parametrize(
    ("unheard", "every", "news_at", "ends_at"),
    [(False, 1, 9, 0), (True, 0, 9, 0), (True, 1, 2, 2), (True, 1, 9, RECORDER_ACK_TIMEOUT)],
)
@in_virtual_time
async def test_a_failure_waits_for_a_starting_recorder_to_take_the_measurements(
    broker, unheard, every, news_at, ends_at
):
    configs = configs_of(["ab", "cd"], record_every=every)
    running = RunningHost("abc", configs, fail_in_round_one, recorded=True, unheard=unheard)
    asyncio.get_running_loop().call_later(news_at, running.host.handle_recorder_message, LISTENING)
    with pytest.raises(AgentError, match="the cause"):
        await running.ends_within(8)
    assert round(elapsed()) == ends_at
    assert [batch.last for batch in broker.batches_of("a")] == [False, True] * every
    assert broker.batches_of("c") == []  # it never started


@in_virtual_time
async def test_agents_leave_one_by_one_and_the_last_ends_the_host():
    running = RunningHost("ab")
    await asyncio.sleep(0.5)
    running.host.remove_agents(["b"])
    assert not await running.ends_within(0.02)
    running.host.remove_agents()
    assert await running.ends_within(0.02)
    assert [message["agent"] for message in running.told("left")] == ["b", "a"]
    assert [(x["agent"], x["epoch"], x["neighbours"]) for x in running.told("result")] == [("a", 1, ())]


@pytest.mark.parametrize(("refusals", "state"), [(3, "quit"), (99, "gone")])
@in_virtual_time
async def test_a_departure_waits_some_time_for_every_connection(broker, refusals, state):
    running = RunningHost(shared=None)
    await asyncio.sleep(0.5)
    broker.refusals = [BrokerUnreachable()] * refusals
    broker.disconnect(1)
    await asyncio.sleep(0.01)
    running.host.remove_agents()
    assert await running.ends_within(DEPARTURE_TIMEOUT + 1)
    assert decode_status(broker.retained["test/a/status"]).state == state


@pytest.mark.parametrize("link", ["ab", "ba"])
@in_virtual_time
async def test_a_cut_link_is_silent_in_both_directions_until_it_heals(link):
    running = RunningHost(cut=[link])
    await asyncio.sleep(1)
    assert [running.progress(name)["waiting_for"] for name in "ab"] == [("b",), ("a",)]
    assert [running.progress(name)["state"] for name in "abc"] == ["joining", "joining", "playing"]
    running.host.set_blocked_links([])
    await asyncio.sleep(1)
    assert len(running.results()) == 3


@pytest.mark.parametrize(
    ("start", "suspects"),
    [({}, []), ({"lossy": True}, ["b"]), ({"cut": ["bc"]}, ["b"]), ({"lossy": True, "crowd": 5000}, [])],
)
@in_virtual_time
async def test_agents_of_one_host_suspect_each_other_only_under_injected_faults(broker, start, suspects):
    running = RunningHost("ab", **start)
    await asyncio.sleep(0.1)
    broker.size_limit = 0
    await asyncio.sleep(4)
    assert list(running.progress("a")["suspects"]) == suspects


@pytest.mark.parametrize(("lossy", "warnings"), [(False, ["connection"]), (True, [])])
@in_virtual_time
async def test_an_unstable_connection_is_reported_unless_faults_are_injected(broker, lossy, warnings):
    running = RunningHost(lossy=lossy)
    for _ in range(4):
        await asyncio.sleep(1)
        broker.disconnect()
    assert [warning["kind"] for warning in running.told("warning")] == warnings


def measure_under_a_bad_name(config):
    yield Say(record={"two\nlines": 1})


@in_virtual_time
async def test_a_measurement_that_is_left_out_is_reported_once():
    running = RunningHost(protocol=measure_under_a_bad_name)
    await asyncio.sleep(1)
    [warning] = running.told("warning")
    assert "two" in warning["text"]


AT_WORK = [(k for k in ())]


def share_a_variable(config):
    AT_WORK.append(len(AT_WORK))
    yield Say(len(AT_WORK))


@pytest.mark.parametrize(("shares", "warnings"), [(["ab"], 1), (["a", "b"], 0)])
@in_virtual_time
async def test_a_variable_that_cannot_be_copied_is_reported_if_two_agents_share_it(shares, warnings):
    configs = configs_of(["ab"], {"function": f"{__name__}:share_a_variable"})
    for running in [RunningHost(agents, configs, share_a_variable, released=True) for agents in shares]:
        assert await running.ends_within(1)
        assert ["AT_WORK" in warning["text"] for warning in running.told("warning")] == [True] * warnings


def double_the_input(config):
    yield Say()
    return to_plain({"x": 2 * load_arrays(config.private)["x"]})[0]


@in_virtual_time
async def test_arrays_travel_inside_the_configuration_and_the_result(tmp_path):
    configs = configs_of(private=attach_arrays(to_plain({"x": np.array([1, -3])})[0]))
    running = RunningHost("abc", configs, double_the_input, arrays_in=str(tmp_path), released=True)
    assert await running.ends_within(1)
    result = json.loads(json.dumps(running.results()["a"]["result"]))
    assert load_arrays(detach_arrays(result))["x"].tolist() == [2, -6]


@in_virtual_time
async def test_agents_of_one_host_must_agree_on_the_rules():
    configs = configs_of()
    configs["c"] = replace(configs["c"], rules={"rounds": 4})
    with pytest.raises(AgentError, match="rules"):
        await RunningHost("abc", configs).ends_within(1)


@pytest.mark.parametrize(("life", "epoch"), [(0, 0), (1, 1)])
@in_virtual_time
async def test_a_restarted_host_without_a_store_opens_a_new_epoch(life, epoch):
    running = RunningHost("ab", released=True)
    RunningHost("c", life=life)
    assert await running.ends_within(1)
    assert running.results()["a"]["epoch"] == epoch


@in_virtual_time
async def test_a_restarted_host_takes_its_agents_state_from_the_store(monkeypatch):
    store = MemoryStore()
    monkeypatch.setattr("vicinal.node._process.host.open_store", lambda config, folder, sync: store)
    RunningHost("ab")
    for life in range(2):
        running = RunningHost("c", life=life, stores={"c": "in memory"}, sync=False, released=True)
        assert await running.ends_within(1)
    report = running.results()["c"]
    assert (report["incarnation"], report["epoch"], report["replayed"]) == (1, 0, 3)


@pytest.mark.parametrize(("tick", "seconds"), [(None, 4), (0.2, 1)])
@in_virtual_time
async def test_a_message_that_an_external_broker_drops_ends_the_run_with_the_limit(broker, tick, seconds):
    broker.size_limit = 600
    running = RunningHost("abc", configs_of(rules={"bytes": 700, "rounds": 99}, tick=tick), external=True)
    with pytest.raises(AgentError, match="600"):
        await running.ends_within(9)
    assert elapsed() == seconds


@in_virtual_time
async def test_the_size_limit_is_not_tested_while_the_rounds_advance(broker):
    configs = configs_of(["ab"], {"bytes": 700, "rounds": 999}, record_every=0)
    assert not await RunningHost("ab", configs, external=True).ends_within(4.5)
    assert broker.probed == []


@pytest.mark.parametrize(("agents", "fails"), [("ab", False), ("abc", True)])
@in_virtual_time
async def test_oversized_telemetry_that_breaks_connections_is_fatal_only_before_the_end(
    broker, agents, fails
):
    broker.size_limit = 300
    running = RunningHost(agents, configs_of(["ab", "cd"], {"rounds": 15}), external=True, recorded=True)
    for _ in range(3):
        await asyncio.sleep(0.3)
        broker.disconnect()
    await asyncio.sleep(1)
    assert (running.task.done() and "300" in str(running.task.exception())) == fails
    assert ("size" in [warning["kind"] for warning in running.told("warning")]) != fails


@in_virtual_time
async def test_an_agent_named_status_gets_its_direct_messages():
    running = RunningHost(["b", "status"], configs_of([("b", "status")]), released=True)
    assert await running.ends_within(1)
    assert running.results()["status"]["rejected"] == {}
