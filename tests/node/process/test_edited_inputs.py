"""Test that an agent that restarts with edited inputs does not resume from the state that it saved
earlier.
"""

import sys
from contextlib import ExitStack, closing
from dataclasses import replace

import networkx as nx
import pytest

from tests.harness.network import Network
from vicinal.interface.registry import protocol_of
from vicinal.node._driver.store import DiskStore, StoredState
from vicinal.node._process.stores import open_store
from vicinal.node._values.nodes import Nodes, tell_nodes
from vicinal.node.protocol import AgentConfig
from vicinal.topologies._python_api.from_python import scenario_from_arguments

# An agent's crash-recovery files as version 0.1 wrote them, in hexadecimal.
FORMAT_2 = {
    "log": "04000000e935f2e29302014008000000b265ee5591c4056865617264",
    "snapshot": "18000000ff4c13229302a572756e2f61970140c4057374617465c0c09091a163",
    "life": "0a000000936f24dd9302a572756e2f619104",
}


@pytest.mark.extended(only=["a-13.0-1-shares1"])
@pytest.mark.parametrize(
    ("agent", "sigma", "epoch", "shares"),
    [("d", 13.0, 1, [1, 2, 3, 7, 2, 3]), ("a", 13.0, 1, [7, 2, 3, 1, 2, 3]), ("d", 7.0, 0, [2, 3, 4] * 2)],
)
def test_only_an_edited_utility_opens_a_new_epoch(agent, sigma, epoch, shares, tmp_path):
    wants = {i: {"theta": -0.5, "sigma": 7.0 + k % 3} for k, i in enumerate("abcdef")}
    configs = scenario_from_arguments(
        nx.cycle_graph(wants), utilities=wants, capacities=[18.0], agent="summary"
    ).parts("run")
    with ExitStack() as stack:

        def store(name):
            return stack.enter_context(closing(open_store(configs[name], tmp_path / name, sync=False)))

        network = Network(configs, protocol_of, store=store)
        network.run_until(lambda: agent in network.agents and network.agents[agent].result is not None)
        network.kill(agent)
        configs[agent] = replace(configs[agent], private={**configs[agent].private, "sigma": [sigma]})
        network.configs[agent], network.world.stores[agent] = configs[agent], store(agent)
        network.advance(2.0)
        results = network.run()
    assert [results[i].allocation[0] for i in wants] == pytest.approx(shares, rel=1e-5)
    assert {driver.epoch for driver in network.agents.values()} == {epoch}


def test_other_neighbours_and_edited_code_discard_the_saved_state(tmp_path, monkeypatch):
    module = tmp_path / "edited_comfort.py"
    module.write_text("class Comfort: slope = 1")
    monkeypatch.syspath_prepend(tmp_path)
    part = AgentConfig(
        "a", "run", ("b",), ("b",), {"family": "custom", "class": "edited_comfort:Comfort"}, {}
    )
    with closing(open_store(part, tmp_path, sync=False)) as store:
        store.begin(0)
        store.reset(StoredState(3))
    assert open_store(part, tmp_path, sync=False).load() == (0, StoredState(3))
    assert open_store(replace(part, in_neighbours=("c",)), tmp_path, sync=False).load() == (0, None)
    module.write_text("class Comfort: slope = 2")
    assert open_store(part, tmp_path, sync=False).load() == (0, None)
    del sys.modules["edited_comfort"]


def test_a_store_of_format_2_opens_whole_and_adopts_the_inputs(tmp_path):
    for name, content in FORMAT_2.items():
        (tmp_path / name).write_bytes(bytes.fromhex(content))
    saved = StoredState(1, 64, b"state", absent=("c",), log=[(b"heard",)])
    with closing(DiskStore(tmp_path, "run/a", sync=False, inputs="first")) as store:
        assert store.load() == (4, saved)
        store.begin(5)
        store.append([b"more"])
        assert store.load() == (5, replace(saved, log=[(b"heard",), (b"more",)]))
    assert DiskStore(tmp_path, "run/a", sync=False, inputs="edited").load() == (5, None)


@pytest.mark.parametrize("is_read", [False, True])
def test_a_state_outlives_other_attributes_only_if_none_were_read(is_read, tmp_path):
    def configure(load):
        attributes = {"nodes": {"a": {"load": load}}, "edges": {}}
        return tell_nodes({"a": AgentConfig("a", tmp_path.name, (), (), {}, {})}, {"a": "a"}, attributes)["a"]

    config = configure(1)
    with closing(open_store(config, tmp_path, sync=False)) as store:
        store.begin(0)
        store.reset(StoredState(3))
        if is_read:
            assert Nodes(config._nodes).show_config(config).attributes == {"load": 1}
    assert open_store(config, tmp_path, sync=False).load() == (0, StoredState(3))
    assert open_store(configure(2), tmp_path, sync=False).load() == (0, None if is_read else StoredState(3))
