"""Test that every field which names agents takes the graph's nodes."""

from types import UnionType
from typing import Annotated, Union, get_args, get_origin

import networkx as nx
import pytest
from pydantic import BaseModel

import vicinal
from vicinal.interface import plugins
from vicinal.topologies._loading.agent_fields import NodeTranslator
from vicinal.topologies._sections.value_types import AgentId

NODES = [[0, 1, 2, 3], ["New York", "São Paulo", "a b", "c"], [(0, 0), (0, 1), (1, 0), (1, 1)]]
MODELS = [*plugins.section_models("environment"), *plugins.section_models("mechanism")]
# These take any text, and their code looks up names itself.
LOOKED_UP = {"agents", "coefficients", "endowments", "forbidden", "expected_except", "values"}


def list_places(annotation, node):
    """Yield a value with the node for each place in a type that takes an id."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated and get_args(AgentId)[1] in arguments:
        yield node
    elif origin is dict:
        yield from ({str(key): None} for key in list_places(arguments[0], node))
        yield from ({"key": value} for value in list_places(arguments[1], node))
    elif isinstance(annotation, type) and issubclass(annotation, BaseModel):
        for name, field in annotation.model_fields.items():
            yield from ({field.alias or name: x} for x in list_places(field.rebuild_annotation(), node))
    else:
        for argument in arguments:
            for value in list_places(argument, node):
                yield value if origin in (Annotated, Union, UnionType) else [value]


def list_fields(annotation):
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        for name, field in annotation.model_fields.items():
            yield name, field
            yield from list_fields(field.annotation)
    for argument in get_args(annotation):
        yield from list_fields(argument)


@pytest.mark.parametrize(("node", "agent"), [(7, "7"), ("New York", "New_York"), ((0, 1), "0_1")])
def test_every_id_in_the_schema_is_translated(node, agent):
    translator = NodeTranslator(lambda: {agent: node})
    found = [translator.translate(value, model) for model in MODELS for value in list_places(model, node)]
    assert {"links": {"key": {"relays": [agent]}}} in found
    assert found == [value for model in MODELS for value in list_places(model, agent)]


def test_a_field_that_lists_agents_has_the_type_of_an_id():
    words = ("agent id", "agent =", "list of agents", "id of the agent")
    untyped = {
        name
        for model in MODELS
        for name, field in list_fields(model)
        if any(word in (field.description or "") for word in words)
        and not list(list_places(field.rebuild_annotation(), "a"))
    }
    assert untyped <= LOOKED_UP


def run(nodes, **arguments):
    return vicinal.run(nx.complete_graph(nodes), lockstep=True, plot=False, **arguments)


@pytest.mark.extended("runs three mechanisms")
@pytest.mark.parametrize("nodes", NODES, ids=["integers", "names", "tuples"])
def test_links_floors_and_partners_are_given_as_nodes(nodes):
    a, b, c, d = nodes
    utilities = {node: {"w": w, "s": 0} for w, node in enumerate(nodes, 1)}  # shares go by w
    links = {"wire": {"capacity": 10, "agents": nodes}}
    result = run(nodes, utilities=utilities, agent="unicast", environment={"links": links})
    assert [result.allocation[node][0] for node in nodes] == pytest.approx([1, 2, 3, 4], rel=1e-4)
    result = run(nodes, utilities=utilities, capacities=[14], environment={"floors": {a: 5}})
    assert [result.allocation[node][0] for node in nodes] == pytest.approx([5, 2, 3, 4], rel=1e-4)
    partners = {"kind": "partners", "side": [a, b], "forbidden": {a: [c]}, "alone": {d: 0}}
    partners["scores"] = {node: [1, 1] for node in nodes}
    result = run(nodes, environment=partners)
    assert result.passed
    assert result.allocation[a][:2] == pytest.approx([0, 1])  # its chances of c and of d


@pytest.mark.parametrize("nodes", NODES, ids=["integers", "names", "tuples"])
def test_a_node_that_the_graph_lacks_is_named(nodes):
    links = {"wire": {"capacity": 10, "agents": [*nodes, 99]}}
    with pytest.raises(vicinal.ScenarioError, match="99"):
        run(nodes, agent="unicast", environment={"links": links})


HUB = {"topology": {"links": "hub"}}


@pytest.mark.extended("runs a mechanism")
@pytest.mark.parametrize("graph", [HUB, [("flow 1", "flow/1")]], ids=["hub", "edges"])
def test_flows_and_links_have_any_names(graph):
    utilities = {"flow/1": {"w": 1, "s": 0}, "flow 1": {"w": 3, "s": 0}}  # shares go by w
    links = {"main line": {"capacity": 8, "agents": list(utilities)}}
    problem = {"utilities": utilities, "environment": {"links": links}, "agent": "unicast"}
    result = vicinal.run(graph, **problem, lockstep=True, plot=False)
    assert [result.allocation[name][0] for name in utilities] == pytest.approx([2, 6], rel=1e-4)
    assert result.link_prices == pytest.approx({"main line": 1 / 2})
    assert not result.notices


@pytest.mark.extended("runs a mechanism")
@pytest.mark.parametrize("nodes", NODES, ids=["integers", "names", "tuples"])
def test_a_network_market_has_any_names(nodes):
    players = {"Zoë": {"source": nodes[0], "sink": nodes[1], "valuation": lambda d: 1.5 * d}}
    players |= {
        f"firm {k}": {"edge": "toll road", "capacity": 1.0, "cost": lambda s: s**2 / 2} for k in (1, 2)
    }
    problem = {"utilities": players, "environment": {"edges": {"toll road": nodes[:2]}}}
    result = vicinal.run(HUB, **problem, agent="proportional-network", lockstep=True, plot=False)
    # 1.5 (1 - d/2) = p = s (1 + s), with d = 2s
    assert result.allocation["Zoë"] == pytest.approx([1], rel=1e-4)
    assert result.prices["toll road"] == pytest.approx(0.75, rel=1e-4)


def test_a_name_and_its_likely_id_are_two_links():
    environment = {"links": {"a b": 1, "a_b": 2}, "needs": {"x": ["a b"], "y": ["a_b"], "z": ["a b", "a_b"]}}
    result = vicinal.run(HUB, environment=environment, agent="trading-post", lockstep=True, out=False)
    assert result.used == pytest.approx({"a b": 1, "a_b": 1}, rel=1e-3)
    assert result.allocation["x"][0] + result.allocation["z"][0] == pytest.approx(1, rel=1e-3)


@pytest.mark.extended("runs a mechanism")
@pytest.mark.parametrize("nodes", NODES, ids=["integers", "names", "tuples"])
def test_a_backbone_has_any_nodes(nodes):
    a, b, c, _ = nodes
    flows = {"long": {"from": a, "to": c}, "left": {"from": a, "to": b}, "right": {"from": b, "to": c}}
    environment = {"backbone": {"edges": [(a, b, 3), (b, c, 3)]}, "flows": flows}
    problem = {"utilities": {flow: {"w": 1, "s": 0} for flow in flows}, "environment": environment}
    result = vicinal.run(HUB, **problem, agent="unicast", lockstep=True, plot=False)
    # The long flow pays two prices, so it takes half as much.
    assert [result.allocation[flow][0] for flow in flows] == pytest.approx([1, 2, 2], rel=1e-4)


@pytest.mark.parametrize(
    ("annotation", "value"), [(AgentId | int, 3), (list[AgentId] | list[float], [3]), (AgentId | str, "a b")]
)
def test_a_value_that_need_not_be_an_agent_stays(annotation, value):
    assert NodeTranslator(lambda: {"3": 3, "a_b": "a b"}).translate(value, annotation) == value
