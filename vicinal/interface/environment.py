"""The base class for environments: the resources and the agents' private inputs."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.legend import Legend

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.game import Amounts, Game, PrivateInput, Results
    from vicinal.interface.section import Section
    from vicinal.node.protocol import AgentId
    from vicinal.topologies._named_values import NamedValues
    from vicinal.topologies.model import Scenario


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
    agent_table: ClassVar[str | None] = None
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

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[AgentId, PrivateInput]:
        """What every agent alone is told, drawn or given; raises Invalid."""
        raise NotImplementedError(f"environment {self.kind!r} has no build()")

    def resolve(self, spec: Scenario, own: Mapping[AgentId, PrivateInput]) -> dict[str, Any]:
        """Sections with everything drawn spelt out, for ``resolved.json``: loaded again, they give the
        same."""
        return {}

    def classes(self, spec: Scenario) -> Mapping[str, str]:
        """Key -> ``module:Class`` that its section names, as ``Mechanism.classes``."""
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

    def value(self, own: PrivateInput, amounts: Sequence[float]) -> float:
        """What it is worth to an agent."""
        raise NotImplementedError(f"environment {self.kind!r} has no value()")

    def worth(self, game: Game, amounts: Amounts) -> Mapping[AgentId, float]:
        """What it is worth to everybody; by default to each what it has itself."""
        return {i: self.value(game.private[i], x) for i, x in amounts.items()}

    def welfare(self, game: Game, amounts: Amounts) -> float:
        """What it is worth to all, exactly rounded."""
        worth = self.worth(game, amounts)
        return math.fsum(worth[i] for i in sorted(worth))

    def described(self, own: PrivateInput) -> tuple[str, Mapping[str, Any]]:
        """A headline for what is private, and one agent's part of it, for ``vicinal show``."""
        return "[environment]  private", own

    def legend(self, game: Game) -> Legend:
        """The names that pictures of a run have for what is played about; by default none but the agents'."""
        return Legend()
