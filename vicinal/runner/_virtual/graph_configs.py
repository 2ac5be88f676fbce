"""Build the configurations of agents from a graph in Python, for tests and simulations without a scenario."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.broker import codec
from vicinal.interface.errors import ScenarioError
from vicinal.interface.game import Game
from vicinal.node._driver.failure_detector import SUSPICION_GRACE_SECONDS
from vicinal.topologies._files.naming import assign_agent_ids
from vicinal.topologies._python_api.from_python import to_simple_graph

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId


RUN = "test"
_TYPED_FORMAT = codec.WireFormat(typed_arrays=True)
# The default number of seconds between two steps (ticks) of an agent in asynchronous mode.
TICK = 0.05


def to_directed_graph(source: object, directed: bool) -> tuple[nx.DiGraph, dict[Hashable, AgentId]]:
    """Convert a networkx graph, a dict of neighbours or a list of edges to a directed graph. Return that
    graph and the agent id of each node.
    """
    try:
        if directed and not isinstance(source, nx.Graph):
            source = nx.DiGraph(source)
        graph = to_simple_graph(source).to_directed()
    except (ScenarioError, nx.NetworkXError):
        raise ValueError(
            f"edges: got {source!r:.100}; expected a networkx graph, a dict of neighbours or a list of edges"
        ) from None
    names = Counter(map(str, graph))
    if twice := [name for name, count in names.items() if count > 1]:
        raise ValueError(f"edges: two nodes are both named {twice[0]!r}; rename one of them")
    ids = assign_agent_ids(names)
    return graph, {node: ids[str(node)] for node in graph}


def parts_of(
    edges: Any,
    *,
    directed: bool = False,
    contract: Mapping[str, Any] | None = None,
    private: Mapping[Any, Any] | None = None,
    synchrony: str = "rounds",
    tick: float = TICK,
    on_down: str = "wait",
    grace: float = SUSPICION_GRACE_SECONDS,
    rules: Mapping[str, Any] | None = None,
    on_state_loss: str = "restart",
    typed_arrays: bool = False,
) -> dict[AgentId, AgentConfig]:
    """Return the configuration of every agent in a graph, by agent id.

    Args:
        edges: a networkx graph, a dict of neighbours or a list of edges. Nodes are converted to agent ids as
            in ``vicinal.run``. A directed edge (i, j) means that i receives messages from j.
        directed: whether a list or dict describes directed edges. A networkx graph keeps its own type.
        contract: another name for ``rules``.
        private: node or agent id -> the agent's private input.
        synchrony: ``rounds``, or ``free`` for asynchronous mode.
        tick: seconds between two ticks in asynchronous mode.
        on_down: whether to ``wait`` for a neighbour that is down, or ``continue`` without it.
        grace: seconds for which a neighbour must be suspected before it counts as down.
        rules: the public rules, which every agent receives.
        on_state_loss: whether all agents ``restart`` when one has lost its state, or that agent starts over
            alone to ``rejoin`` the others. Rejoining needs asynchronous mode.
        typed_arrays: whether messages may hold float32 and integer arrays. Those of a protocol function may,
            and those of a mechanism may not.
    Raises:
        ValueError: if the graph, ``synchrony``, ``on_down`` or ``on_state_loss`` is invalid.
    """
    if on_down not in ("wait", "continue"):
        raise ValueError(f"on_down {on_down!r}: expected 'wait' or 'continue'")
    if synchrony not in ("rounds", "free"):
        raise ValueError(f"synchrony {synchrony!r}: expected 'rounds' or 'free'")
    if on_state_loss not in ("restart", "rejoin"):
        raise ValueError(f"on_state_loss {on_state_loss!r}: expected 'restart' or 'rejoin'")
    if on_state_loss == "rejoin" and synchrony != "free":
        raise ValueError("on_state_loss 'rejoin' needs synchrony='free'; in rounds, all agents must restart")
    if rules is not None and contract is not None:
        raise ValueError("rules and contract are two names for one argument; pass only rules")
    graph, ids = to_directed_graph(edges, directed)
    private_by_node = {} if private is None else private
    inputs = {i: private_by_node.get(node, private_by_node.get(i, {})) for node, i in ids.items()}
    private_inputs = {i: dict(value) if isinstance(value, Mapping) else value for i, value in inputs.items()}
    game = Game(dict(rules or contract or {}), {i: {} for i in private_inputs}, nx.relabel_nodes(graph, ids))
    ticks = tick if synchrony == "free" else None
    configs = game.parts(RUN, tick=ticks, on_down=on_down, grace=grace, on_state_loss=on_state_loss)
    wire = _TYPED_FORMAT if typed_arrays else None
    return {i: replace(config, utility=private_inputs[i], _wire_format=wire) for i, config in configs.items()}
