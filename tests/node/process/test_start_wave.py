"""Test how async agents without a runner agree on the start. All time is virtual."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.node.process.memory_broker import RunningHost, configs_of
from tests.node.process.test_async_agents import async_configs
from tests.node.process.test_async_agents import restore_signal_handler as restore_signal_handler
from tests.node.process.virtual_time import in_virtual_time
from vicinal.runner._launch.hosts.start_tree import plan_start_tree

WITHOUT_FAULTS = SimpleNamespace(_has_async_agents=True, spec=SimpleNamespace(faults=None))


async def greet_once(node):
    node.broadcast("hello")
    await asyncio.sleep(0.5)


async def run_hosts(edges, shares, late, **start):
    """Start the host ``late`` a second after the others, and return all final reports."""
    rules = async_configs(greet_once)["a"].rules | {"function": f"{__name__}:greet_once"}
    configs = configs_of(edges, rules, private={"value": {}})
    tree = plan_start_tree(WITHOUT_FAULTS, configs, shares)
    hosts = []
    for share in sorted(shares, key=lambda share: share == late):
        if share == late:
            await asyncio.sleep(1)
        hosts.append(RunningHost(share, configs, start_tree=tree[shares.index(share)], **start))
    await asyncio.sleep(7)
    return {agent: report for host in hosts for agent, report in host.results().items()}


@pytest.mark.parametrize("start", [{}, {"start_wait": 30}], ids=["machines", "containers"])
@pytest.mark.parametrize("late", "abd")
@in_virtual_time
async def test_no_first_message_is_lost_whoever_comes_last(late, start):
    reports = await run_hosts(["ab", "bc", "cd"], "abcd", late, **start)
    assert {i: report["received"] for i, report in reports.items()} == {"a": 1, "b": 2, "c": 2, "d": 1}
    assert not any("late" in report for report in reports.values())


@in_virtual_time
async def test_a_complete_island_does_not_start_the_other_agents_of_its_process():
    reports = await run_hosts(["ab", "cd"], ["abc", "d"], "d")
    assert reports["d"]["received"] == 1


@pytest.mark.parametrize("late", "abd")
@in_virtual_time
async def test_containers_begin_without_one_that_is_too_late_and_it_says_so(late):
    reports = await run_hosts(["ab", "bc", "cd"], "abcd", late, start_wait=0.3)
    assert len(reports) == 4
    assert [agent for agent, report in reports.items() if report.get("late")] == [late]


@in_virtual_time
async def test_an_agents_statuses_do_not_grow_with_the_diameter(broker):
    names = "abcdefghijklmnop"
    await run_hosts([names[k : k + 2] for k in range(len(names) - 1)], names, None)
    # Subscribed, ready, begun and ended: the last is repeated three times, and the others once at most.
    assert 4 <= sum(topic == "test/h/status" for _, topic, _ in broker.published) <= 10
