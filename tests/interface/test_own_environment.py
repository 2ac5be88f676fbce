"""A user's environment class is called through ``graph`` and ``build``, whatever else it defines."""

from typing import ClassVar

import networkx as nx
import pytest

import vicinal
from vicinal.mechanisms import Environment, Mechanism, OutcomeSpec


class Lengths(Environment):
    """Its helpers have the names that come to mind first."""

    def build(self, spec, graph, folder):
        return self._build_inputs(self._load_inputs(self._build_graph(graph)))

    def _build_graph(self, graph):
        return graph.to_undirected()

    def _load_inputs(self, graph):
        return {agent: len(agent) for agent in graph}

    def _build_inputs(self, lengths):
        return {agent: {"length": length} for agent, length in lengths.items()}


class LengthsOnOwnGraph(Lengths):
    def graph(self, spec, folder):
        return self._load_graph(), False

    def _load_graph(self):
        return nx.DiGraph([("a", "ccc"), ("ccc", "a")])


def report_length(config, resume):
    yield vicinal.Say(None)
    return {"allocation": [config.private["length"]]}


class Reporting(Mechanism):
    environments = (f"{__name__}:Lengths", f"{__name__}:LengthsOnOwnGraph")
    protocols: ClassVar = {"rounds": f"{__name__}:report_length"}
    outcome = OutcomeSpec(payment=None)

    def _check_attributes(self):
        raise AssertionError("this helper is no hook either")


@pytest.mark.parametrize(
    ("kind", "lengths"), [("Lengths", {"a": 1, "bb": 2}), ("LengthsOnOwnGraph", {"a": 1, "ccc": 3})]
)
def test_helpers_of_an_environment_are_not_taken_for_hooks(kind, lengths):
    scenario = {
        "topology": {"nodes": ["a", "bb"], "edges": [["a", "bb"]]},
        "environment": {"kind": f"{__name__}:{kind}"},
        "mechanism": {"name": f"{__name__}:Reporting"},
    }
    result = vicinal.run(scenario, lockstep=True, out=False)
    assert {agent: length for agent, (length,) in result.allocation.items()} == lengths
