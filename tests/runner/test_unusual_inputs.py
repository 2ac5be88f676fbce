"""Test inputs that are unusual, but right."""

import numpy as np
import pytest

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding


class ListedSlots(DirectMechanism[float]):
    clicks: list[float] = np.array([1.0, 0.5])

    def protocol(self, agent, value, routes):
        reports = yield from set_flooding(agent, (value,), routes.neighbours, routes.diameter)
        return Allocation([self.clicks[sorted(reports, key=reports.get, reverse=True).index(agent)]])

    def utility(self, value, allocation):
        return value * allocation[0]


class FixedSlots(ListedSlots):
    clicks: tuple[float, ...] = np.array([1.0, 0.5])


@pytest.mark.parametrize("mechanism", [ListedSlots, FixedSlots])
def test_a_setting_whose_default_is_an_array_can_be_set(mechanism, tmp_path):
    problem = {"agent": mechanism, "private": {"a": 1.0, "b": 2.0}, "rules": {"clicks": [0.8, 0.2]}}
    vicinal.run([("a", "b")], lockstep=True, plot=False, out=tmp_path / "run", **problem)
    assert {agent: list(x) for agent, x in vicinal.open_run(tmp_path / "run").allocation.items()} == {
        "a": [0.2],
        "b": [0.8],
    }


def test_consensus_reads_a_number_named_value_on_every_node(tmp_path):
    import networkx as nx  # agents import this module for its mechanism

    graph = nx.cycle_graph(4)
    nx.set_node_attributes(graph, dict(enumerate([18.0, 22, 24.0, 20.0])), "value")
    mechanism = {"name": "consensus", "primitive": "ratio"}
    result = vicinal.run(graph, agent=mechanism, lockstep=True, plot=False, out=tmp_path / "run")
    assert result.values[0] == pytest.approx(21.0, abs=1e-4)


@pytest.mark.parametrize("half", [np.triu, np.tril])
def test_a_triangular_matrix_is_an_undirected_graph(half):
    ring = np.roll(np.eye(4), 1, axis=0) + np.roll(np.eye(4), -1, axis=0)
    result = vicinal.run(half(ring), "consensus", private=[0.0, 1.0, 2.0, 5.0], lockstep=True, out=False)
    assert list(result.values.values()) == pytest.approx([2] * 4, abs=1e-4)
