"""A user's environment class is called through ``graph`` and ``build``, whatever else it defines."""

import json
from typing import ClassVar

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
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


class FavouredRooms(Items):
    """It has a key of its own, and its change of the inputs must not be made twice."""

    class section(Items.section):
        kind: str
        bonus: int

    def build(self, spec, graph, folder):
        inputs = super().build(spec, graph, folder)
        for own in inputs.values():
            own["scores"] = [own["scores"][0] + spec.environment.bonus, *own["scores"][1:]]
        return inputs


class ListedRooms(Items):
    """It makes the inputs from a key of its own, so the inherited ``build`` alone would refuse."""

    class section(Items.section):
        kind: str
        favourites: dict[str, int]

    def build(self, spec, graph, folder):
        scores = {i: [int(k == best) for k in range(2)] for i, best in spec.environment.favourites.items()}
        section = spec.environment.model_copy(update={"scores": scores})
        return super().build(spec.model_copy(update={"environment": section}), graph, folder)


class AnyRoomAllocation(RoomAllocation):
    environments = tuple(f"{__name__}:{name}" for name in ("Rooms", "FavouredRooms", "ListedRooms"))


def describe_rooms(kind, **keys):
    return {
        "topology": {"edges": [["a", "b"]]},
        "environment": {"kind": f"{__name__}:{kind}", **keys},
        "mechanism": {"name": f"{__name__}:AnyRoomAllocation", "rounds": 10},
    }


SCORES = {"a": [1, 5, 9], "b": [3, 7, 2]}
FLOWS = {
    "topology": {"edges": [["a", "b"]]},
    "environment": {
        "kind": f"{__name__}:CopiedLinks",
        "links": {"cable": {"capacity": 9.0, "agents": ["a", "b"]}},
        "valuations": {"families": ["log"], "w": 10.0, "s": 1.0},
    },
    "mechanism": {"name": f"{__name__}:OwnUnicast"},
}


@pytest.mark.extended("checks a run")
@pytest.mark.parametrize(
    "scenario",
    [
        describe_rooms("Rooms", scores=SCORES),
        describe_rooms("FavouredRooms", scores=SCORES, bonus=3),
        describe_rooms("ListedRooms", favourites={"a": 0, "b": 1}),
        FLOWS,
    ],
    ids=lambda scenario: scenario["environment"]["kind"].partition(":")[2],
)
def test_the_run_of_a_subclass_is_loaded_with_its_inputs_and_passes_the_check(scenario, tmp_path, capsys):
    assert vicinal.run(scenario, lockstep=True, out=tmp_path / "run", plot=False).passed
    given, stored = (load_scenario(tmp_path / "run" / name) for name in ("scenario.json", "resolved.json"))
    assert (type(stored.environment), stored.private) == (type(given.environment), given.private)
    capsys.readouterr()
    assert main(["check", str(tmp_path / "run"), "--json"]) == 0
    checks = {check["name"]: check["verdict"] for check in json.loads(capsys.readouterr().out)["lines"]}
    assert checks["stored-result"] == "pass"
