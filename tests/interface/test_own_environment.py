"""A user's environment class is called through ``graph`` and ``build``, whatever else it defines."""

from typing import ClassVar

import networkx as nx
import pytest

import vicinal
from vicinal.mechanisms import Environment, Mechanism, OutcomeSpec
from vicinal.mechanisms.apex.mechanism import ItemAllocation
from vicinal.mechanisms.environments import Items, SharedLinks
from vicinal.mechanisms.network.mechanism import UnicastMechanism
from vicinal.topologies import load_scenario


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


class Rooms(Items):
    class section(Items.section):
        kind: str

    def build(self, spec, graph, folder):
        return super().build(spec, graph, folder)


class RoomAllocation(ItemAllocation):
    class section(ItemAllocation.section):
        name: str

    environments = (f"{__name__}:Rooms",)


def allocate_rooms(folder, graph, **keys):
    scores = folder / "scores.csv"
    scores.write_text("name,attic,cellar\nJörg,9,6\nAnna B,3,7\n", encoding="utf-8")
    environment = {"kind": f"{__name__}:Rooms", "file": str(scores), **keys}
    mechanism = {"name": f"{__name__}:RoomAllocation", "rounds": 10}
    return vicinal.run(graph, mechanism, environment=environment, lockstep=True, out=False)


def test_an_inherited_build_knows_the_agents_names(tmp_path):
    result = allocate_rooms(tmp_path, [("Anna B", "Jörg")], forbidden={"Jörg": ["attic"]})
    assert result.drawn_names == {"Anna B": "attic", "Jörg": "cellar"}


def test_an_inherited_build_gives_its_names_and_notices(tmp_path):
    result = allocate_rooms(tmp_path, {"topology": {"generator": "path", "agents": 2}})
    assert "Jörg" in result.report()
    assert any("names the voters" in notice for notice in result.notices)


class CopiedLinks(SharedLinks):
    class section(SharedLinks.section):
        kind: str

    def graph(self, spec, folder):
        graph, directed = super().graph(spec, folder)
        return graph.copy(), directed


class OwnUnicast(UnicastMechanism):
    environments = (f"{__name__}:CopiedLinks",)


def test_an_inherited_graph_keeps_its_labels(tmp_path):
    scenario = tmp_path / "flows.toml"
    scenario.write_text(
        f"""
        topology.links = "hub"
        mechanism.name = "{__name__}:OwnUnicast"

        [environment]
        kind = "{__name__}:CopiedLinks"
        backbone = {{ edges = [["A", "B"]], capacity = 9.0 }}
        valuations = {{ families = ["log"], w = 10.0, s = 1.0 }}
        flows = {{ call = {{ from = "A", to = "B" }}, video = {{ from = "A", to = "B" }} }}
        """,
        encoding="utf-8",
    )
    assert load_scenario(scenario).labels == {"call": "A to B", "video": "A to B"}
