"""One search tests a live mean, a function in rounds and two of the example Rafts on the same nodes."""

import asyncio

import networkx as nx
import pytest

from docs.examples.agents import raft
from tests.explore.test_channels import find_peak
from vicinal import Failure, explore
from vicinal.agents import live_average

pytestmark = [pytest.mark.extended("a search"), pytest.mark.shared_state]
READINGS = {"s1": 1, "s2": 2, "s3": 3, "client": 10}
RAFTS = ["orders", "stock"]


async def station(node):
    node.channel("mean").rules = {"period": 0.2, "patience": 0.7}
    if node.rules["stock_forgets"] and not raft.is_client(node.id):
        node.channel("stock").store.clear()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(live_average(node.channel("mean")))
        tasks.create_task(find_peak(node.channel("peak"), every=1))
        for name in RAFTS:
            tasks.create_task(raft.raft(node.channel(name)))


def all_four_work(net):
    for state in net.states.values():
        assert (state["mean"], state["peak"]) == ({"estimate": 4}, {"value": 10})
    assert all(net.states["client"][name]["completed"] for name in RAFTS)


def one_leader_per_term(net):
    for name in RAFTS:
        for server, state in net.states.items():
            if state.get(name, {}).get("role") == "leader":
                first = net.memory.setdefault((name, state[name]["term"]), server)
                assert first == server, f"[{name}] has two leaders"


def search(*, stock_forgets, **options):
    return explore(
        nx.complete_graph(READINGS),
        station,
        private=READINGS,
        rules={"stock_forgets": stock_forgets},
        duration=6,
        always=[one_leader_per_term],
        eventually=[raft.consistent, all_four_work],
        **options,
    )


def test_explore_passes_four_protocols_on_one_node():
    assert search(stock_forgets=False, steps=30_000).runs >= 10


def test_explore_finds_the_raft_that_forgets_its_store():
    with pytest.raises(Failure, match=r"\[stock\] (has two leaders|read.* <- impossible)"):
        search(stock_forgets=True, shrink=False)
