"""Find the agents' utilities among the node attributes of a networkx graph."""

from __future__ import annotations

from numbers import Real
from typing import TYPE_CHECKING, Any

from vicinal.interface.plugins import names_async_agents
from vicinal.topologies._sections.utility_families import FAMILY_PARAMETER_MODELS, UtilityFamily
from vicinal.topologies._table_insertion import parameter_table_models
from vicinal.topologies._validation_errors import fields_by_key

if TYPE_CHECKING:
    from collections.abc import Hashable, Mapping

    import networkx as nx
    from pydantic import BaseModel

    from vicinal.interface.environment import Environment

# These keys of a scenario's [environment] section say how to read or sample the agents' preferences.
_PREFERENCE_SOURCE_KEYS = frozenset({"file", "draw", "counts", "seed"})


def lacks_utilities(data: Mapping[str, Any], kind: Environment) -> bool:
    """Return whether the scenario neither gives the agents' preferences nor specifies how to sample them."""
    if kind.plugin_hooks.agent_table is None or "utilities" in data:
        return False
    name = data["mechanism"].get("name") if isinstance(data.get("mechanism"), dict) else None
    if name == "protocol" or names_async_agents(name):
        return False  # a bare protocol's inputs are optional, and are never drawn
    section, *keys = kind.plugin_hooks.agent_table.split(".")
    if section != "environment":
        return section not in data
    return not data[section].keys() & {*keys[:1], *_PREFERENCE_SOURCE_KEYS}


def read_node_preferences(
    graph: nx.Graph, kind: Environment
) -> tuple[dict[Hashable, dict[str, object]], list[str]]:
    """Read the agents' preferences from a graph's node attributes. Return the preferences by node and the
    names of the attributes used. Both are empty if no attributes match the environment's parameters.

    Graphs carry unrelated attributes such as ``width`` or ``family``, so parameters count only if some node
    has a complete set of them.
    """
    assert kind.plugin_hooks.agent_table is not None
    keys, nodes = kind.plugin_hooks.agent_table.split(".")[1:], dict(graph.nodes(data=True))
    models: list[type[BaseModel]]
    if kind.takes_utilities:
        models = [model for model in FAMILY_PARAMETER_MODELS.values() if not issubclass(model, UtilityFamily)]
    else:
        models = parameter_table_models(kind.section, keys)
    if not models:
        name, single = keys[-1], kind._number_attribute
        if single and all(name not in own and isinstance(own.get(single), Real) for own in nodes.values()):
            name = single
        entries = {node: own[name] for node, own in nodes.items() if name in own}
        return entries, [name] if entries else []
    patterns = {frozenset(str(name).partition(".")[0] for name in own) for own in nodes.values()}
    known = {
        key
        for model in models
        if any(_has_required_attributes(model, p) for p in patterns)
        for key in fields_by_key(model)
    }
    if (
        known
        and kind.takes_utilities
        and any(str(own.get("family")) in FAMILY_PARAMETER_MODELS for own in nodes.values())
    ):
        known.add("family")
    rows = {
        node: row
        for node, own in nodes.items()
        if (row := {name: x for name, x in own.items() if str(name).partition(".")[0] in known})
    }
    return rows, sorted({name for row in rows.values() for name in row})


def _has_required_attributes(model: type[BaseModel], names: frozenset[str]) -> bool:
    """Return whether a graph node has the attributes needed to fill in the pydantic model.

    It needs every required field, and at least one field other than ``family``.
    """
    fields = fields_by_key(model)
    required = {key for key, info in fields.items() if info.is_required()}
    return required <= names and bool(fields.keys() & names - {"family"})
