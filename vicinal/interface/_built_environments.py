"""Call an environment's ``graph`` and ``build``, or their forms that work on a whole ``BuiltGraph``.

None of this is in ``Environment``, because a user's subclass may well have helpers with these names.

The public hooks take and return a bare graph. A user's subclass may override one and call ``super()``, so the
rest of the ``BuiltGraph``, such as the agents' names, passes that override in a context variable.
"""

from contextvars import ContextVar
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface._built_graph import BuiltGraph
from vicinal.interface.environment import Environment

if TYPE_CHECKING:
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.game import PrivateInput
    from vicinal.node.protocol import AgentId
    from vicinal.topologies.model import Scenario

# During ``load_graph``, the graphs that a ``GraphBuilder`` has built so far.
_BUILT_GRAPHS: ContextVar[list[BuiltGraph]] = ContextVar("built_graphs")
# During ``load_inputs``, the scenario's graph.
_GIVEN_GRAPH: ContextVar[BuiltGraph] = ContextVar("given_graph")


class GraphBuilder(Environment):
    """An environment whose own graph may come with names for the agents, or with notices."""

    def graph(self, spec: Scenario, folder: Path) -> tuple[nx.DiGraph, bool]:
        built = self._build_graph(spec, folder)
        _BUILT_GRAPHS.get([]).append(built)
        return built.graph, built.directed

    def _build_graph(self, spec: Scenario, folder: Path) -> BuiltGraph:
        raise NotImplementedError


class InputBuilder(Environment):
    """An environment that reads the agents' names to build their inputs, or adds names or notices."""

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[AgentId, PrivateInput]:
        built = _GIVEN_GRAPH.get(BuiltGraph(graph))
        if built.graph is not graph:
            built = replace(built, graph=graph)
        return self._build_inputs(spec, built, folder)

    def _build_inputs(self, spec: Scenario, built: BuiltGraph, folder: Path) -> dict[AgentId, PrivateInput]:
        raise NotImplementedError


def load_graph(environment: Environment, spec: Scenario, folder: Path) -> BuiltGraph | None:
    """Return an environment's own graph, or None if it uses ``[topology]``."""
    built_graphs: list[BuiltGraph] = []
    with _BUILT_GRAPHS.set(built_graphs):
        own = environment.graph(spec, folder)
    if own is None:
        return None
    graph, directed = own
    if built_graphs and set(built_graphs[-1].graph) == set(graph):  # the names fit only the same agents
        return replace(built_graphs[-1], graph=graph, directed=directed)
    return BuiltGraph(graph, directed)


def load_inputs(
    environment: Environment, spec: Scenario, built: BuiltGraph, folder: Path
) -> dict[AgentId, PrivateInput]:
    """Return each agent's private input. The environment may replace fields of ``built``."""
    with _GIVEN_GRAPH.set(built):
        return environment.build(spec, built.graph, folder)
