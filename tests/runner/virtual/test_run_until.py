"""Test ``Network.run_until`` without a condition."""

import networkx as nx

from tests.harness.network import Network, parts_of
from vicinal.mechanisms import Say


def test_none_waits_until_every_agent_has_finished(caplog):
    def protocol(config):
        yield Say(1.0, kind="hello")
        return 42

    network = Network(parts_of(nx.path_graph(2)), protocol)
    network.run_until(None)
    assert [agent.result for agent in network.agents.values()] == [42, 42]
    assert "not checked" not in caplog.text
