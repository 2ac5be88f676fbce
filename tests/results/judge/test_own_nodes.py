"""Test that a result lists agents by the user's nodes and in their order, while its file keeps ids."""

import asyncio
import json
import pickle
from pathlib import Path

import networkx as nx
import pytest

import vicinal

NODES = [10, 9, 2, 30, 4]


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def count_rounds(config):
    for _ in range(3):
        yield vicinal.Say(1)
    return 3


async def wait(node):
    await asyncio.sleep(2)
    return 3


@pytest.mark.parametrize("agent", [count_rounds, wait, "consensus"])
def test_departures_and_components_have_the_nodes_in_the_graphs_order(agent):
    events = [{"kind": "leave", "at": 0.001, "agents": [30, 9]}]
    options = {"private": dict.fromkeys(NODES, 1.0)} if agent == "consensus" else {}
    result = vicinal.run(
        nx.complete_graph(NODES),
        agent,
        virtual=True,
        plot=False,
        out="run",
        faults={"event": events},
        overrides={} if agent is wait else {"recovery.on_down": "continue"},
        **options,
    )
    stored = json.loads(Path("run/result.json").read_text())
    assert list(stored["left"]) == ["30", "9"]
    for each in (result, vicinal.open_run("run"), pickle.loads(pickle.dumps(result))):
        assert list(each.left) == [9, 30]
        assert [component.reported for component in each.components] == [(10, 2, 4)]
        assert list(each.component_size) == list(each.values) == [10, 2, 4]
        assert "9, 30" in each.report()
        for key in ("left", "components", "component_size"):
            assert each.as_dict()[key] == stored[key]
