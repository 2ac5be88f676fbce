"""Call an environment's ``graph`` and ``build``, or their forms that work on a whole ``BuiltGraph``.

None of this is in ``Environment``, because a user's subclass may well have helpers with these names.
"""

from typing import TYPE_CHECKING

from vicinal.interface._built_graph import BuiltGraph
from vicinal.interface.environment import Environment

if TYPE_CHECKING:
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.game import PrivateInput
    from vicinal.node.protocol import AgentId
    from vicinal.topologies.model import Scenario


class GraphBuilder(Environment):
    """An environment whose own graph may come with names for the agents, or with notices."""

    def graph(self, spec: Scenario, folder: Path) -> tuple[nx.DiGraph, bool]:
        built = self._build_graph(spec, folder)
        return built.graph, built.directed

    def _build_graph(self, spec: Scenario, folder: Path) -> BuiltGraph:
        raise NotImplementedError


class InputBuilder(Environment):
    """An environment that reads the agents' names to build their inputs, or adds names or notices."""

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[AgentId, PrivateInput]:
        return self._build_inputs(spec, BuiltGraph(graph), folder)

    def _build_inputs(self, spec: Scenario, built: BuiltGraph, folder: Path) -> dict[AgentId, PrivateInput]:
        raise NotImplementedError


def load_graph(environment: Environment, spec: Scenario, folder: Path) -> BuiltGraph | None:
    """Return an environment's own graph, or None if it uses ``[topology]``."""
    if isinstance(environment, GraphBuilder) and type(environment).graph is GraphBuilder.graph:
        return environment._build_graph(spec, folder)
    own = environment.graph(spec, folder)
    return None if own is None else BuiltGraph(*own)


def load_inputs(
    environment: Environment, spec: Scenario, built: BuiltGraph, folder: Path
) -> dict[AgentId, PrivateInput]:
    """Return each agent's private input. The environment may replace fields of ``built``."""
    if isinstance(environment, InputBuilder) and type(environment).build is InputBuilder.build:
        return environment._build_inputs(spec, built, folder)
    return environment.build(spec, built.graph, folder)
