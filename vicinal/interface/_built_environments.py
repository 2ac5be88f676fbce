"""Call an environment's ``graph`` and ``build``, or their forms that work on a whole ``BuiltGraph``, and its
``resolve``.

None of this is in ``Environment``, because a user's subclass may well have helpers with these names.

The public hooks take and return a bare graph. A user's subclass may override one and call ``super()``, so the
rest of the ``BuiltGraph``, such as the agents' names, passes that override in a context variable.
"""

from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.interface._built_graph import BuiltGraph
from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid
from vicinal.node._user_code.source_files import is_bundled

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


def resolve_sections(
    environment: Environment,
    spec: Scenario,
    built: BuiltGraph,
    folder: Path,
    inputs: Mapping[AgentId, PrivateInput],
) -> dict[str, Any]:
    """Return the sections that an environment writes out, so that loading them gives ``inputs`` again.

    A bundled ``resolve`` knows only its own class, so this adds what it misses about a user's subclass.
    """
    own = type(environment)
    base = next(cls for cls in own.__mro__ if issubclass(cls, Environment) and is_bundled(cls))
    if base is own or base.resolve is Environment.resolve:
        return environment.resolve(spec, inputs)
    if own.resolve is base.resolve and own.build is not base.build:
        # The subclass changes the inputs again when they are loaded, so write those before its change.
        try:
            with _GIVEN_GRAPH.set(replace(built)):
                inputs = base.build(environment, spec, built.graph, folder)
        except Invalid:  # the subclass has built the inputs from keys of its own
            return {}
    sections = environment.resolve(spec, inputs)
    if "environment" not in sections:
        return sections
    inherited = set(base.section.model_fields)
    added = spec.environment.model_dump(mode="json", exclude_none=True, exclude=inherited)
    return sections | {"environment": added | sections["environment"] | {"kind": spec.environment.kind}}
