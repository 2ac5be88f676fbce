"""The data that a mechanism exchanges with the runner: games, finished runs and workloads."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from vicinal.interface._members_share import component_rules

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal.interface.environment import Environment
    from vicinal.node.protocol import AgentConfig, AgentId, Say
    from vicinal.runner.judge.components import Component
    from vicinal.runner.record.parquet import Record


Rules = dict[str, Any]  # public, the same at every agent; JSON-able
PrivateInput = dict[str, Any]  # what one agent alone is told; JSON-able
Results = Mapping[str, Mapping[str, Any]]  # what agents report in the end, as plain data
Amounts = Mapping[str, Sequence[float]]  # agent (or link) -> its numbers


@dataclass(frozen=True, slots=True)
class Game:
    """A scenario without its file: what is played, drawn, judged, checked and lied in.

    Attributes:
        rules: public. own: everybody's.
        graph: edge i -> j: i listens to j.
    """

    rules: Rules
    own: Mapping[AgentId, PrivateInput]
    graph: nx.DiGraph

    @property
    def private(self) -> Mapping[AgentId, PrivateInput]:
        """Each agent's private input."""
        return self.own

    def among(self, agents: Iterable[AgentId]) -> Game:
        """What is left of it to these agents; an environment may have to say more (``Environment.among``)."""
        there = set(agents)
        own = {i: own for i, own in self.own.items() if i in there}
        return replace(
            self, rules=component_rules(self.rules, len(own)), own=own, graph=self.graph.subgraph(there)
        )

    def parts(self, run: str, **more: Any) -> dict[AgentId, AgentConfig]:
        """What each agent is told; ``more`` are further attributes of every part."""
        from vicinal.node.protocol.part import AgentConfig

        return {
            i: AgentConfig(
                agent=i,
                run=run,
                hears=tuple(sorted(self.graph.successors(i))),
                heard_by=tuple(sorted(self.graph.predecessors(i))),
                utility=dict(self.own[i]),
                contract=self.rules,
                **more,
            )
            for i in sorted(self.graph)
        }


@dataclass(frozen=True, slots=True)
class FinishedRun:
    """A finished run as its judge sees it.

    Attributes:
        game: what was played, with all that took part.
        components: the parts that the network has fallen into, the largest first; usually one.
        results: agent -> what it reports; ids ascending.
        free: whether agents kept no rounds.
        record: what was measured round by round; None if nothing was, or not yet.
        thorough: whether to look for what takes seconds, too: ``vicinal check``.
    """

    game: Game
    components: Sequence[Component]
    results: Results
    free: bool = False
    record: Record | None = None
    thorough: bool = False
    environment: Environment | None = None

    @property
    def finished_components(self) -> list[Component]:
        """Those that have a result."""
        return [part for part in self.components if part.stranded is None]


@dataclass(frozen=True, slots=True)
class Precheck:
    """What is known of a run before it starts.

    Attributes:
        title: what the facts are, for ``vicinal show``.
        facts: what agents will agree on. Numbers among them that are ``kept`` stand in the result, too.
        refuse: why it cannot be played at all: key, what was seen and what was expected.
        doubt: why nothing is promised; it is then played only with ``mechanism.unguaranteed``.
        remark: what the user should know of a run that is played.
    """

    title: str = "what the agents will find out before they play"
    facts: Mapping[str, Any] = field(default_factory=dict)
    kept: Mapping[str, Any] = field(default_factory=dict)
    refuse: str | None = None
    doubt: str | None = None
    remark: str | None = None


@dataclass(frozen=True, slots=True)
class Workload:
    """How a family is simulated.

    Attributes:
        draw: (graph, generator) -> public rules and everybody's own.
        promises: (parts, results, records) -> broken promises, in words; None: the family's laws.
        graph: what it is played on, made of the graph that was drawn.
        directed: whether it can be drawn for directed graphs.
        tick: seconds between two ticks of an agent that runs freely; None: it keeps rounds.
        may_lose: (rules) -> whether agents may leave such a game.
        hops, extra: free mode: how far the stopping rule counts (None: the diameter), and in how many rounds
            more than one all must have been at rest.
        windows: (rules) -> free mode: whether it stops by a window of estimates, and not by counters.
        invariant: (part, say) -> what is wrong with what an agent says in free mode; None: nothing.
    """

    draw: Callable[[nx.DiGraph, random.Random], tuple[Rules, dict[AgentId, PrivateInput]]]
    promises: (
        Callable[[Mapping[AgentId, AgentConfig], Mapping[AgentId, Any], Sequence[Any]], Iterator[str]] | None
    ) = None
    graph: Callable[[nx.DiGraph], nx.DiGraph] = lambda graph: graph
    directed: bool = False
    tick: float | None = None
    may_lose: Callable[[Rules], bool] = lambda rules: True
    hops: Callable[[Mapping[AgentId, AgentConfig]], int] | None = None
    extra: int = 1
    windows: Callable[[Rules], bool] = lambda rules: False
    invariant: Callable[[AgentConfig, Say], str | None] | None = None
