"""Validation of consensus scenarios and their graphs, and generation of the private values."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

import networkx as nx
import numpy as np

from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid, Problem, invalid, listed, not_everybody, shown
from vicinal.mechanisms.consensus import environment
from vicinal.mechanisms.consensus.sections import ConsensusEnvironment
from vicinal.node.consensus.robustness import find_cut
from vicinal.node.consensus.run import FREE
from vicinal.topologies.families import QuadraticFamily
from vicinal.topologies.values import Uniform

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from vicinal.interface.game import PrivateInput
    from vicinal.interface.section import Section
    from vicinal.node.consensus.robustness import Cut
    from vicinal.topologies.model import Scenario

AVERAGES = ("ratio", "metropolis", "flow", "trimmed")
# These primitives need edges in both directions and give wrong results on directed graphs.
UNDIRECTED = ("ratio", "metropolis", "flow", "tree", "set")
# A given diameter is verified before the run for up to this many agents, which takes about a second. On
# larger graphs only the agents verify it.
MOST_MEASURED = 2000


def check_rules(spec: Scenario) -> None:
    """Check that the sections of a consensus scenario are consistent.

    Raises:
        Invalid: naming the offending key.
    """
    environment, mechanism = spec.environment, spec.mechanism
    if spec.utilities != QuadraticFamily():
        given = spec.utilities.model_dump(mode="json", exclude_none=True)
        raise invalid(
            "utilities", f"got {shown(given)}", "no such section; environment.values takes its place"
        )
    if spec.learning.dynamics != "cournot":
        raise invalid(
            "learning.dynamics",
            f"got {shown(spec.learning.dynamics)}",
            'no such section, because mechanism.name = "consensus": consensus has no learning dynamics',
        )
    if spec.stopping.scale is not None:
        raise invalid(
            "stopping.scale",
            f"got {shown(spec.stopping.scale)}",
            "no such key; set stopping.tolerance, which is absolute for consensus",
        )
    exact = mechanism.primitive not in AVERAGES
    if spec.stopping.rule not in (("counters",) if exact else ("counters", "windows")):
        raise invalid(
            "stopping.rule",
            f"got {shown(spec.stopping.rule)}",
            f"no such key; {mechanism.primitive} is exact and ends after a fixed number of rounds"
            if exact
            else '"counters" or "windows"',
        )
    if spec.synchrony.mode == "free" and mechanism.primitive not in FREE:
        raise invalid(
            "synchrony.mode",
            'got "free"',
            f'"rounds", because mechanism.primitive = {shown(mechanism.primitive)}; '
            f"asynchronous mode supports {', '.join(FREE)}",
        )
    if mechanism.primitive == "trimmed" and spec.stopping.max_rounds is None:
        raise invalid(
            "stopping.max_rounds",
            "missing",
            "a whole number >= 1: trimmed averaging runs a fixed number of rounds, because "
            "Byzantine agents could block a stopping rule",
        )
    if mechanism.primitive in AVERAGES and not isinstance(environment.values, Uniform):
        wide = [a for a, v in environment.values.items() if isinstance(v, tuple) and len(v) != 1]
        if wide:
            raise invalid(
                f"environment.values.{wide[0]}",
                f"got {shown(environment.values[wide[0]])}",
                f"one number; {mechanism.primitive} averages one number per agent",
            )


def check_graph(spec: Scenario, graph: nx.DiGraph, directed: bool) -> None:
    """Check that the primitive is correct on this graph.

    Raises:
        Invalid: if the primitive needs an undirected graph, if the graph cannot tolerate ``f`` Byzantine
            agents (the message shows a cut), or if the given diameter is too small.
    """
    mechanism = spec.mechanism
    if directed and mechanism.primitive in UNDIRECTED:
        raise invalid(
            "topology",
            "has directed edges",
            f"an undirected graph; {mechanism.primitive} sends messages both ways on every edge",
        )
    if mechanism.diameter is not None and len(graph) <= MOST_MEASURED:
        diameter = nx.diameter(graph)
        if mechanism.diameter < diameter:
            raise invalid(
                "mechanism.diameter",
                f"got {mechanism.diameter}",
                f"at least the diameter of the graph, which is {diameter}",
            )
    if mechanism.primitive == "trimmed" and mechanism.f:
        need, (cut, _) = robustness(mechanism.f, graph)
        if cut is not None:
            raise invalid(
                "topology",
                f"is not {need}-robust: no agent in {{{listed(cut[0])}}} has {need} in-neighbours "
                f"outside that set, and the same holds for {{{listed(cut[1])}}}",
                f"a (2f+1)-robust graph for mechanism.f = {mechanism.f}",
            )


def robustness(f: int, graph: nx.DiGraph) -> tuple[int, tuple[Cut | None, bool]]:
    """Return the robustness needed for ``f`` Byzantine agents, and the result of ``find_cut`` for it."""
    need = 2 * f + 1
    return need, find_cut({agent: sorted(graph.successors(agent)) for agent in graph}, need)


def draw_values(
    environment: ConsensusEnvironment, agents: Sequence[str], seed: int
) -> dict[str, dict[str, Any]]:
    """Return each agent's private input, ``{"family": "value", "value": [numbers]}``.

    Random values come from ``numpy.random.default_rng(seed)``, one per agent in order of id.

    Raises:
        Invalid: for unknown agents, agents without a value, and values of different lengths.
    """
    if isinstance(environment.values, Uniform):
        rng = np.random.default_rng(seed if environment.seed is None else environment.seed)
        drawn = rng.uniform(*environment.values.uniform, len(agents)).tolist()
        return {a: {"family": "value", "value": [v]} for a, v in zip(agents, drawn, strict=True)}
    given = {a: list(v) if isinstance(v, tuple) else [v] for a, v in environment.values.items()}
    problems = not_everybody("environment.values", given, agents, "a value")
    if not problems:
        width = len(given[agents[0]])
        problems = [
            Problem(f"environment.values.{a}", f"got {len(v)} numbers", f"{width}, as for agent {agents[0]}")
            for a, v in given.items()
            if len(v) != width
        ]
    if problems:
        raise Invalid(*problems)
    return {a: {"family": "value", "value": given[a]} for a in agents}


def contract(spec: Scenario) -> dict[str, Any]:
    """Return the public rules. ``rho``, ``f``, ``diameter`` and ``max_rounds`` appear only if set."""
    mechanism, stopping = spec.mechanism, spec.stopping
    optional = ("rho", "f", "diameter")
    extra = {key: value for key in optional if (value := getattr(mechanism, key)) is not None}
    limit = {"max_rounds": stopping.max_rounds} if stopping.max_rounds is not None else {}
    if _converges(spec):
        limit["detect_stall"] = True
    if _has_relative_tolerance(spec):
        limit["relative"] = True
    return {
        "mechanism": "consensus",
        "primitive": mechanism.primitive,
        **extra,
        "stopping": {"rule": stopping.rule, "tolerance": stopping.tolerance, **limit},
    }


def _converges(spec: Scenario) -> bool:
    """Return whether the scenario iterates to a tolerance, under the current defaults."""
    primitive = spec.mechanism.primitive if spec.mechanism.name == "consensus" else None
    return spec.defaults > 1 and primitive in ("ratio", "metropolis", "flow")


def _has_relative_tolerance(spec: Scenario) -> bool:
    """Return whether the tolerance is the default, a fraction of the range of the inputs."""
    return _converges(spec) and "tolerance" not in spec.stopping.model_fields_set


class PrivateValues(Environment):
    """An environment in which each agent holds one or more private numbers."""

    kind = "consensus"
    agent_table = "environment.values"
    section: ClassVar[type[Section]] = ConsensusEnvironment
    mechanism = "consensus"

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, PrivateInput]:
        """Return each agent's values, either sampled or as listed in the scenario."""
        return environment.draw_values(spec.environment, tuple(graph), spec.seed)

    def resolve(self, spec: Scenario, own: Mapping[str, PrivateInput]) -> dict[str, Any]:
        """Return scenario sections that list every agent's values explicitly."""
        sections = {"environment": {"kind": self.kind, "values": {i: o["value"] for i, o in own.items()}}}
        # Omit the default tolerance: an explicit one would be read back as absolute.
        if environment._has_relative_tolerance(spec):
            sections["stopping"] = spec.stopping.model_dump(exclude_none=True, exclude={"tolerance"})
        return sections

    def described(self, own: PrivateInput) -> tuple[str, Mapping[str, Any]]:
        """Return a heading and the agent's value for display."""
        return "[environment.values]  private", {"value": own["value"]}
