"""What a family of mechanisms is: everything that differs from one to another, and nothing else.

Two objects, since they are combined freely: an ``Environment`` (what there is, and who wants it) and a
``Family`` (how it is dealt out). Both belong to the runner. Of the agents' side a family has names only
(``lives``), so that agents import neither this module nor what reads scenario files.
docs/adding-a-mechanism.md builds one.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms._members_share import component_rules
from vicinal.mechanisms.legend import Legend
from vicinal.mechanisms.legend import Quantity as Quantity

if TYPE_CHECKING:
    import random
    from pathlib import Path

    import networkx as nx

    from vicinal.mechanisms.laws import Law
    from vicinal.node.protocol import AgentId, Part, Say
    from vicinal.runner.commands.check.evidence import Evidence
    from vicinal.runner.judge.components import Component
    from vicinal.runner.judge.result import Result
    from vicinal.runner.record.parquet import Record
    from vicinal.topologies._named_values import NamedValues
    from vicinal.topologies.generators import Section
    from vicinal.topologies.model import Scenario

Rules = dict[str, Any]  # public, the same at every agent; JSON-able
Own = dict[str, Any]  # what one agent alone is told; JSON-able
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
    own: Mapping[AgentId, Own]
    graph: nx.DiGraph

    def among(self, agents: Iterable[AgentId]) -> Game:
        """What is left of it to these agents; an environment may have to say more (``Environment.among``)."""
        there = set(agents)
        own = {i: own for i, own in self.own.items() if i in there}
        return replace(
            self, rules=component_rules(self.rules, len(own)), own=own, graph=self.graph.subgraph(there)
        )

    def parts(self, run: str, **more: Any) -> dict[AgentId, Part]:
        """What each agent is told; ``more`` are further attributes of every part."""
        from vicinal.node.protocol.part import Part

        return {
            i: Part(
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
class Played:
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

    @property
    def parts(self) -> list[Component]:
        """Those that have a result."""
        return [part for part in self.components if part.stranded is None]


@dataclass(frozen=True, slots=True)
class Forecast:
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

    draw: Callable[[nx.DiGraph, random.Random], tuple[Rules, dict[AgentId, Own]]]
    promises: (
        Callable[[Mapping[AgentId, Part], Mapping[AgentId, Any], Sequence[Any]], Iterator[str]] | None
    ) = None
    graph: Callable[[nx.DiGraph], nx.DiGraph] = lambda graph: graph
    directed: bool = False
    tick: float | None = None
    may_lose: Callable[[Rules], bool] = lambda rules: True
    hops: Callable[[Mapping[AgentId, Part]], int] | None = None
    extra: int = 1
    windows: Callable[[Rules], bool] = lambda rules: False
    invariant: Callable[[Part, Say], str | None] | None = None


class Environment:
    """What there is and who wants it.

    Class attributes:
        kind: ``environment.kind``.
        section: the model of the section.
        mechanism: the name of the mechanism that is meant if a scenario names none; None: it has to.
        takes_utilities: whether [utilities] belongs to it.
        wants: dotted key of the scenario's table that says for every agent what it wants, for programs that
            bring a table with a row an agent; None: there is no such table.
        all_want: whether every agent must be in it.
        capacity_rule: key of the rules whose number or list ``recovery.capacity = "members"`` scales.
    """

    kind: ClassVar[str]
    section: ClassVar[type[Section]]
    mechanism: ClassVar[str | None] = None
    takes_utilities: ClassVar[bool] = False
    wants: ClassVar[str | None] = None
    all_want: ClassVar[bool] = True
    capacity_rule: ClassVar[str | None] = None

    def shared(self, capacities: Mapping[str, float], agents: Sequence[AgentId]) -> dict[str, Any]:
        """Keys of its section which say that these agents share so much of each good (name -> amount)."""
        return {"capacities": list(capacities.values())}

    def match_names(self, section: dict[str, Any], table: NamedValues) -> Mapping[AgentId, Any]:
        """Convert values that a program gives by name into the agents' entries under ``wants``.

        By default a single column is the entry itself, and several become lists in one common order.
        ``section`` is the environment before validation, and may be changed. Raises Invalid.
        """
        return {i: row[0] if len(row) == 1 else row for i, row in table.match_all().items()}

    def graph(self, spec: Scenario, folder: Path) -> tuple[nx.DiGraph, bool] | None:
        """The communication graph and whether it is directed, where it follows from the environment; None:
        [topology] says it. Raises Invalid."""
        return None

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[AgentId, Own]:
        """What every agent alone is told, drawn or given; raises Invalid."""
        raise NotImplementedError(f"environment {self.kind!r} has no build()")

    def spelt(self, spec: Scenario, own: Mapping[AgentId, Own]) -> dict[str, Any]:
        """Sections with everything drawn spelt out, for ``resolved.json``: loaded again, they give the
        same."""
        raise NotImplementedError(f"environment {self.kind!r} has no spelt()")

    def classes(self, spec: Scenario) -> Mapping[str, str]:
        """Key -> ``module:Class`` that its section names, as ``Family.classes``."""
        return {}

    def among(self, game: Game, agents: Iterable[AgentId]) -> Game:
        """What is left to these agents."""
        return game.among(agents)

    def why_indivisible(self, game: Game) -> str | None:
        """Return why a component cannot play on its members' share of the capacity, or None if it can."""
        return None if self.capacity_rule else f'environment.kind = "{self.kind}" has no common capacity'

    def capacity_use(self, game: Game, results: Results) -> Mapping[str, tuple[float, float]]:
        """Return resource -> (how much these agents use, its capacity in the whole game).

        It is called for each component of a split network. By default the resources are the legend's links.
        """
        return {
            link.name: (
                math.fsum(a * results[i]["allocation"][0] for i, a in link.users.items() if i in results),
                link.capacity,
            )
            for link in self.legend(game).links
            if link.capacity is not None
        }

    def optimum(self, game: Game) -> Amounts | None:
        """What a planner would choose; None: there is no such thing, or not one."""
        return None

    def value(self, own: Own, amounts: Sequence[float]) -> float:
        """What it is worth to an agent."""
        raise NotImplementedError(f"environment {self.kind!r} has no value()")

    def worth(self, game: Game, amounts: Amounts) -> Mapping[AgentId, float]:
        """What it is worth to everybody; by default to each what it has itself."""
        return {i: self.value(game.own[i], x) for i, x in amounts.items()}

    def welfare(self, game: Game, amounts: Amounts) -> float:
        """What it is worth to all, exactly rounded."""
        worth = self.worth(game, amounts)
        return math.fsum(worth[i] for i in sorted(worth))

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """A headline for what is private, and one agent's part of it, for ``vicinal show``."""
        return "[environment]  private", own

    def legend(self, game: Game) -> Legend:
        """The names that pictures of a run have for what is played about; by default none but the agents'."""
        return Legend()


def later(place: str) -> Any:
    """A method of a family that is ``module:function``, which does not take the family itself; or one that
    gives ``module:CONSTANT``.

    It is imported when it is called: whoever reads a scenario need not wait for what judges it.
    """

    def method(self: Any, *arguments: Any, **options: Any) -> Any:
        from vicinal.node.protocol.imports import resolve

        found = resolve(place)
        return found(*arguments, **options) if callable(found) else found

    return method


class Lies:
    """What an agent may do instead of what the rule says, for ``vicinal deviate``.

    Class attributes:
        life: ``module:function`` of (part, resume, strategy).
        strategies: name -> class with sizes and an honest one (``vicinal.mechanisms.strategies.Strategy``).
    """

    life: ClassVar[str]

    @property
    def strategies(self) -> Mapping[str, type[Any]]:
        """What can be tried; by default what all families share."""
        from vicinal.mechanisms.strategies import STRATEGIES

        return STRATEGIES

    def stopping(self, rules: Rules) -> Rules:
        """The stopping rule that runs with liars in them have."""
        return dict(rules["stopping"])

    def held(self, game: Game, results: Results, agents: Sequence[AgentId]) -> Mapping[AgentId, Payoff]:
        """Agent -> what a strategy pays it while all others keep their last messages."""
        raise NotImplementedError

    def naive(self, game: Game, liars: Mapping[AgentId, Any]) -> Mapping[AgentId, float]:
        """Payoffs of the same lies where no mechanism stands in their way; empty: there is no such
        baseline."""
        return {}


Payoff = Callable[[Any, int], float]  # (strategy, round) -> v_i(x_i) - t_i


class Family:
    """How it is dealt out. What a method has no use for it leaves to these defaults.

    Class attributes:
        name: ``mechanism.name``.
        environments: kinds that it can be played on, the usual one first.
        section: the model of [mechanism].
        lives: ``rounds`` and, if it can, ``free`` -> ``module:function`` of (part, resume), which agents
            play. Its result has ``agents``, ``diameter``, ``play_rounds`` and ``satisfied``.
        agreed: keys of results that are the same at all agents of a part of the network.
        diagnostics: fields of an agent's result that describe the search and not its outcome.
            ``vicinal check`` must recompute all other fields.
        outcome_keys: keys of ``judge`` that hold the outcome. ``vicinal check`` compares them with
            ``result.json``; keys that ``judge`` does not return are ignored.
        takes_learning: whether [learning] belongs to it.
        leaving: after what the others go on: ``leave`` (for good, and said so), ``silence``.
        lies: absent where there is no payoff.
        lacks: laws that most mechanisms have and this one does not -> why.
        measures: columns that it adds to a ``vicinal sweep`` -> what they are; keys of ``judge``.
        says: what a message of play holds, in a clause that follows "a message holds".
    """

    name: ClassVar[str]
    environments: ClassVar[tuple[str, ...]]
    section: ClassVar[type[Section]]
    lives: ClassVar[Mapping[str, str]]
    agreed: ClassVar[tuple[str, ...]] = ("play_rounds",)
    diagnostics: ClassVar[frozenset[str]] = frozenset()
    outcome_keys: ClassVar[frozenset[str]] = frozenset(
        {"allocation", "values", "drawn", "actions_of", "believed", "utilities", "payoffs", "welfare"}
        | {"price", "prices", "bids", "taxes", "spent", "used"}
    )
    takes_learning: ClassVar[bool] = False
    leaving: ClassVar[frozenset[str]] = frozenset({"leave", "silence"})
    lies: ClassVar[Lies | None] = None
    lacks: ClassVar[Mapping[str, str]] = {}
    measures: ClassVar[Mapping[str, str]] = {}
    says: ClassVar[str] = ""

    # -- a scenario ----------------------------------------------------------------------------------

    def check(self, spec: Scenario) -> None:
        """Whether its sections belong together; raises Invalid."""

    def check_graph(self, spec: Scenario, graph: nx.DiGraph, directed: bool) -> None:
        """Whether it can be played on this graph; raises Invalid."""

    def classes(self, spec: Scenario) -> Mapping[str, str]:
        """Key -> ``module:Class`` that its section names, beside the one that is the mechanism: each is
        found in the scenario's folder, also by agents, before any method but ``check`` is asked."""
        return {}

    def rules(self, spec: Scenario) -> Rules:
        """The public rules: by default the mechanism's section, where it is played, and when to stop."""
        stopping = spec.stopping.model_dump(include={"tolerance", "max_rounds"}, exclude_none=True)
        own = spec.mechanism.model_dump(mode="json", exclude={"name"}, exclude_none=True)
        life = self.lives[spec.synchrony.mode]
        return {"mechanism": spec.mechanism.name, "life": life, **own, "stopping": stopping}

    def forecast(self, game: Game, *, thorough: bool = False) -> Forecast | None:
        """What is known before the run.

        Args:
            thorough: for somebody who reads it, and not only to know whether the run may start.
        """
        return None

    # -- a finished run --------------------------------------------------------------------------------

    def judge(self, run: Played) -> dict[str, Any]:
        """All numbers of the outcome, JSON-able: attributes of the result and keys of ``result.json``."""
        raise NotImplementedError(f"mechanism {self.name!r} has no judge()")

    def laws(self, found: Result) -> Iterable[Law]:
        """What is promised, by the numbers of ``judge``; and what else a person wants to see."""
        raise NotImplementedError(f"mechanism {self.name!r} has no laws()")

    def silent(self, rules: Rules) -> bool:
        """Whether agents measure nothing on the way, so that a run without a record is whole."""
        return False

    def upgraded(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """What ``result.json`` of an earlier version holds, with what this one says beside it."""
        return dict(found)

    def counted(self, record: Record, found: Mapping[str, Any]) -> Record:
        """The part of a record that leads to the outcome.

        Args:
            found: as ``result.json`` holds it.
        """
        return record

    def quantities(self, found: Result) -> Iterable[Quantity]:
        """What came out, for table, figures and page. The first one is what the distance is measured of."""
        return ()

    def aim(self, game: Game) -> Quantity | None:
        """The first of ``quantities`` with its targets alone, for a page that shows a run while it goes
        on."""
        return None

    def checked(self, evidence: Evidence) -> Iterable[Law]:
        """The laws by what a run has left on file, for ``vicinal check``: nothing that it says of itself is
        believed. By default those of ``laws``, judged again and thoroughly."""
        return self.laws(evidence.judged())

    # -- simulation ------------------------------------------------------------------------------------

    def workloads(self) -> Mapping[str, Workload]:
        """``rounds`` and, if it can, ``free`` -> how it is simulated; empty: it is not."""
        return {}
