"""Test that agents which share a driver are reported as if each had its own. All time is virtual."""

import asyncio
from dataclasses import replace

import pytest

from tests.harness.network import parts_of
from tests.node.process.memory_broker import RunningHost, configs_of, count_rounds
from tests.node.process.virtual_time import in_virtual_time
from vicinal._results.record.recording.recorder_task import FLUSH_EVERY
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.runner._launch.hosts.host_groups import VECTORISED_FACTORY

HOMES = {"a": "ab", "b": "ab", "c": "cd", "d": "cd", "e": "e"}
EDGES = ["ab", "bc", "cd", "be"]


def start_groups(configs, protocol=count_rounds, **start):
    groups = []
    for host in ("ab", "cd", "e"):
        neighbours = {j for i in host for j in configs[i].in_neighbours + configs[i].out_neighbours}
        homes = {j: HOMES[j] for j in neighbours if j not in host}
        party = {"host": host, "homes": homes, "hosts": 3, "block": VECTORISED_FACTORY}
        groups.append(RunningHost(host, configs, protocol, party=party, **start))
    return groups


def rows_of(broker, agent):
    return [
        (batch.epoch, round_, value)
        for batch in broker.batches_of(agent)
        for round_, [value] in zip(batch.rounds, batch.values, strict=True)
    ]


@in_virtual_time
async def test_members_report_the_results_and_counts_of_single_agents():
    configs = parts_of(
        [tuple(edge) for edge in ("ab", "ba", "bc", "cb", "cd", "da", "eb", "ae")], directed=True
    )
    single = RunningHost("abcde", configs, released=True)
    assert await single.ends_within(1)
    groups = start_groups({name: replace(config, seal="again") for name, config in configs.items()})
    await asyncio.sleep(1)
    reports = {name: report for group in groups for name, report in group.results().items()}
    for key in ("result", "rounds", "neighbours", "absent", "stranded", "sent", "received", "heard_from"):
        assert {i: x[key] for i, x in reports.items()} == {i: x[key] for i, x in single.results().items()}
    assert [name for name, report in reports.items() if report["sent_bytes"]] == ["a", "c", "e"]


def measure_now_and_then(config):
    for k in range(4):
        yield Say(kind="count", record=None if k == 2 else {"k": k})


@in_virtual_time
async def test_members_are_recorded_under_their_own_names_and_again_after_a_reconnection(broker):
    configs = configs_of(EDGES)
    configs["b"] = replace(configs["b"], record_every=0)
    group, *_ = start_groups(configs, measure_now_and_then, recorded=True)
    await asyncio.sleep(1)
    broker.disconnect(1)
    await asyncio.sleep(1)
    assert rows_of(broker, "a") == [(0, 0, 0), (0, 0, 1), (0, 2, 3)] * 2
    assert rows_of(broker, "b") == []
    assert [group.progress(name)["record"] for name in "ab"] == [{"k": 3}, {}]
    assert group.progress("a")["kind"] == "count"


@in_virtual_time
async def test_a_departed_host_is_absent_for_its_neighbours_and_the_record_starts_over(broker):
    group, _, leaver = start_groups(configs_of(EDGES, {"rounds": 9}), recorded=True)
    await asyncio.sleep(0.05)
    leaver.host.remove_agents()
    await asyncio.sleep(1)
    report = group.results()["b"]
    assert (report["neighbours"], list(report["absent"]), report["epoch"]) == (("a", "c"), ["e"], 1)
    assert group.results()["a"]["absent"] == {}
    assert [epoch for epoch, _, value in rows_of(broker, "a") if value == 0] == [0, 1]


@in_virtual_time
async def test_a_members_messages_are_those_of_the_last_epoch():
    group, *_ = start_groups(configs_of(EDGES))
    await asyncio.sleep(1)
    group.host.outlets["b"][0].driver.open_epoch()
    await asyncio.sleep(1)
    counts = [(x["epoch"], x["sent"]) for x in group.told("result") if x["agent"] == "b"]
    assert counts == [(0, 2 + 3), (1, 2 + 3)]  # two broadcasts, and a message for each neighbour


@pytest.mark.parametrize(("link", "silent"), [("bc", ["c"]), ("ab", ["c", "e"])])
@in_virtual_time
async def test_a_cut_between_members_cuts_their_hosts(link, silent):
    group, *_ = start_groups(configs_of(EDGES, {"rounds": 9}))
    await asyncio.sleep(0.03)
    group.host.set_blocked_links([link])
    await asyncio.sleep(4)
    assert list(group.progress("b")["suspects"]) == group.progress("b")["waiting_for"] == silent
    assert group.progress("a")["waiting_for"] == []


def give_up(config):
    yield Say()
    raise ComponentTooSmall("too few")


@in_virtual_time
async def test_a_stranded_member_has_a_reason_and_no_result():
    group, *_ = start_groups(configs_of(EDGES), give_up)
    await asyncio.sleep(1)
    report = group.results()["b"]
    assert (report["result"], report["stranded"], report["rounds"]) == (None, "too few", 1)


@in_virtual_time
async def test_hosts_go_on_until_news_of_the_end_has_crossed_their_path_twice():
    group, *_ = start_groups(configs_of(EDGES))
    await asyncio.sleep(1)
    assert group.progress("a")["round"] >= group.results()["a"]["rounds"] + 2 * 2


@in_virtual_time
async def test_members_that_a_departure_separates_are_each_recorded_once(broker):
    group, _, leaver = start_groups(configs_of(["ae", "be", "bc", "cd"]), recorded=True)
    await asyncio.sleep(0.001)
    leaver.host.remove_agents()
    await asyncio.sleep(1)
    assert [group.results()[name]["neighbours"] for name in "ab"] == [(), ("c",)]
    for name, report in group.results().items():
        assert [k for epoch, _, k in rows_of(broker, name) if epoch == report["epoch"]] == [0, 1, 2]


@in_virtual_time
async def test_the_rows_of_a_large_group_are_due_on_the_disk_within_a_second(broker):
    members = [f"m{k}" for k in range(400)]
    rules = {"mechanism": "protocol", "function": f"{count_rounds.__module__}:count_rounds"}
    configs = configs_of([(member, "hub") for member in members], rules, _is_user_protocol=True)
    for host, agents, homes in (
        ("many", members, {"hub": "one"}),
        ("one", ["hub"], dict.fromkeys(members, "many")),
    ):
        party = {"host": host, "homes": homes, "hosts": 2, "block": VECTORISED_FACTORY}
        RunningHost(agents, configs, party=party, recorded=True)
    await asyncio.sleep(1 - FLUSH_EVERY)
    assert {len(rows_of(broker, member)) for member in members} == {3}
