"""Test that every field which names agents takes the graph's nodes."""

from types import UnionType
from typing import Annotated, Union, get_args, get_origin

import networkx as nx
import pytest
from pydantic import BaseModel

import vicinal
from vicinal.interface import plugins
from vicinal.topologies._agent_fields import NodeTranslator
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
    result = run(nodes, utilities=utilities, mechanism="unicast", environment={"links": links})
    assert [result.allocation[node][0] for node in nodes] == pytest.approx([1, 2, 3, 4], rel=1e-4)
    result = run(nodes, utilities=utilities, capacities=[14], environment={"floors": {a: 5}})
    assert [result.allocation[node][0] for node in nodes] == pytest.approx([5, 2, 3, 4], rel=1e-4)
    partners = {"kind": "partners", "side": [a, b], "forbidden": {a: [c]}, "alone": {d: 0}}
    result = run(nodes, environment=partners)
    assert result.passed


@pytest.mark.parametrize("nodes", NODES, ids=["integers", "names", "tuples"])
def test_a_node_that_the_graph_lacks_is_named(nodes):
    links = {"wire": {"capacity": 10, "agents": [*nodes, 99]}}
    with pytest.raises(vicinal.ScenarioError, match="99"):
        run(nodes, mechanism="unicast", environment={"links": links})
