"""Build the configurations of agents from the nodes of a graph, for simulations without a scenario."""

from collections import Counter
from collections.abc import Collection, Hashable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.interface.game import Game
from vicinal.topologies._files.naming import assign_agent_ids

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId

RUN = "test"


def assign_node_ids(nodes: Collection[Hashable]) -> dict[Hashable, AgentId]:
    """Return the agent id of each node, or raise ``ValueError`` if two nodes have one name."""
    names = Counter(map(str, nodes))
    if twice := [name for name, count in names.items() if count > 1]:
        raise ValueError(f"edges: two nodes are both named {twice[0]!r}; rename one of them")
    ids = assign_agent_ids(names)
    return {node: ids[str(node)] for node in nodes}


def configure_unlinked_agents(
    ids: Mapping[Hashable, AgentId], rules: Mapping[str, Any], private: Mapping[Any, Any]
) -> dict[AgentId, AgentConfig]:
    """Return each agent's configuration by id, without neighbours. ``private`` is keyed by node or by id."""
    inputs = {i: private.get(node, private.get(i, {})) for node, i in ids.items()}
    copies = {i: dict(value) if isinstance(value, Mapping) else value for i, value in inputs.items()}
    # These rules are the user's own, so no key of theirs may turn on a feature of `Game`.
    game = Game({}, {i: {} for i in inputs}, nx.empty_graph(list(inputs), nx.DiGraph))
    rules = dict(rules)
    return {i: replace(config, rules=rules, private=copies[i]) for i, config in game.parts(RUN).items()}
