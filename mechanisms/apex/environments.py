"""What a group decides about, and how much everybody likes it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

import numpy as np

from vicinal.mechanisms.apex import ballots, sections
from vicinal.mechanisms.apex.units import UNIT, normalised
from vicinal.mechanisms.family import Environment, later
from vicinal.topologies.errors import Invalid, Problem, listed
from vicinal.topologies.nearest import did_you_mean
from vicinal.topologies.values import Uniform

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    import networkx as nx

    from vicinal.mechanisms.family import Amounts, Game, Own
    from vicinal.mechanisms.legend import Legend
    from vicinal.topologies.generators import Section
    from vicinal.topologies.model import Scenario


class Alternatives(Environment):
    """Alternatives of which the group chooses one for all."""

    kind = "alternatives"
    match_names = later("vicinal.mechanisms.apex._named_scores:match_alternatives")
    wants = "environment.scores"
    section: ClassVar[type[Section]] = sections.AlternativesEnvironment
    mechanism = "apex-voting"

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, Own]:
        """Scores, drawn or given."""
        environment, agents = spec.environment, tuple(graph)
        if environment.file is not None:
            names, rows = ballots.rows(folder / environment.file, agents, environment.ranks, spec.seed)
        else:
            names = environment.alternatives
            rows = rows_of(environment.scores, agents, len(names), spec.seed)
        return {i: {"family": "scores", "scores": row, "names": list(names)} for i, row in rows.items()}

    def spelt(self, spec: Scenario, own: Mapping[str, Own]) -> dict[str, Any]:
        """Agent by agent."""
        names = next(iter(own.values()))["names"]
        scores = {i: o["scores"] for i, o in own.items()}
        return {"environment": {"kind": self.kind, "alternatives": names, "scores": scores}}

    def optimum(self, game: Game) -> Amounts:
        """The alternative with the largest sum of utilities; of several the first."""
        best = np.sum([normalised(own["scores"]) for own in game.own.values()], axis=0).argmax()
        chosen = np.eye(len(next(iter(game.own.values()))["scores"]))[best].tolist()
        return dict.fromkeys(game.own, chosen)

    def value(self, own: Own, amounts: Sequence[float]) -> float:
        """What a lottery is worth: 1 for the favourite."""
        return float(np.dot(normalised(own["scores"]), amounts)) / UNIT

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """The scores."""
        return "[environment.scores]  private; how much an agent likes each alternative", {
            "scores": own["scores"]
        }

    def legend(self, game: Game) -> Legend:
        """The alternatives' names."""
        return _named("alternative", game)


def rows_of(
    scores: Any, agents: Sequence[str], width: int, seed: int, common: float = 0.0
) -> dict[str, list[float]]:
    """Agent -> so many scores, drawn from ``numpy.random.default_rng(seed)``, agents ascending, or given.

    Args:
        common: the part of drawn ones that all have alike; it is drawn first.
    Raises:
        Invalid: for unknown agents, agents without scores, and rows of another length.
    """
    if isinstance(scores, Uniform):
        rng, (low, high) = np.random.default_rng(seed), scores.uniform
        alike = common * rng.uniform(low, high, width) if common else 0.0
        drawn = alike + (1.0 - common) * rng.uniform(low, high, (len(agents), width))
        return dict(zip(agents, drawn.tolist(), strict=True))
    key = "environment.scores"
    problems = [
        Problem(
            f"{key}.{i}", "no such agent in the topology", f"one of {listed(agents)}{did_you_mean(i, agents)}"
        )
        for i in sorted(set(scores) - set(agents))
    ]
    if missing := [i for i in agents if i not in scores]:
        problems.append(Problem(key, f"nothing for {listed(missing)}", "a list of scores for every agent"))
    problems += [
        Problem(f"{key}.{i}", f"got {len(row)} numbers", f"{width}, one for each that it may get")
        for i, row in scores.items()
        if len(row) != width
    ]
    if problems:
        raise Invalid(*problems)
    return {i: list(scores[i]) for i in agents}


class Items(Environment):
    """Items of which everybody gets one."""

    kind = "items"
    match_names = later("vicinal.mechanisms.apex._named_scores:match_items")
    capacity_use = later("vicinal.mechanisms.apex._partitions:capacity_use")
    why_indivisible = later("vicinal.mechanisms.apex._partitions:INDIVISIBLE")
    wants = "environment.scores"
    section: ClassVar[type[Section]] = sections.ItemsEnvironment
    mechanism = "apex-allocation"

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, Own]:
        """Scores, drawn or given.

        Raises:
            Invalid: as ``rows_of``, and if there are not as many items as agents.
        """
        environment, agents = spec.environment, tuple(graph)
        if environment.file is not None:
            items, rows = ballots.rows(folder / environment.file, agents, environment.ranks, spec.seed)
        else:
            items = environment.items or tuple(f"{k}" for k in range(1, len(agents) + 1))
            rows = {}
        if len(items) != len(agents):
            key = "environment.items" if environment.file is None else ballots.KEY
            got = f"got {len(items)} items for {len(agents)} agents"
            raise Invalid(
                Problem(key, got, "as many as agents; add items that nobody likes, or leave some out")
            )
        rows = rows or rows_of(environment.scores, agents, len(items), spec.seed, environment.common)
        return {i: {"family": "scores", "scores": row, "names": list(items)} for i, row in rows.items()}

    def spelt(self, spec: Scenario, own: Mapping[str, Own]) -> dict[str, Any]:
        """Agent by agent."""
        items = spec.environment.items
        named = {"items": list(items)} if items is not None else {}
        return {
            "environment": {"kind": self.kind, **named, "scores": {i: o["scores"] for i, o in own.items()}}
        }

    def optimum(self, game: Game) -> Amounts:
        """The assignment with the largest sum of utilities."""
        return _assigned(game)

    def value(self, own: Own, amounts: Sequence[float]) -> float:
        """What a lottery is worth: 1 for the favourite."""
        row = normalised(own["scores"])
        return float(np.dot(row, amounts[: len(row)])) / UNIT

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """The scores."""
        return "[environment.scores]  told to all before the first bid", {"scores": own["scores"]}

    def legend(self, game: Game) -> Legend:
        """The items' names."""
        return _named("item", game)


class Partners(Environment):
    """Two sides that are to be matched."""

    kind = "partners"
    match_names = later("vicinal.mechanisms.apex._named_scores:match_partners")
    wants = "environment.scores"
    section: ClassVar[type[Section]] = sections.PartnersEnvironment
    mechanism = "apex-matching"

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, Own]:
        """Scores of the other side, drawn or given.

        Raises:
            Invalid: as ``rows_of``, and for sides without anybody.
        """
        environment, agents = spec.environment, tuple(graph)
        scores, one = environment.scores, environment.side or agents[: len(agents) // 2]
        given = () if isinstance(scores, Uniform) else tuple(scores)
        for key, named in (("side", one), ("alone", environment.alone), ("scores", given)):
            if unknown := sorted(set(named) - set(agents)):
                near = f"one of {listed(agents)}{did_you_mean(unknown[0], agents)}"
                raise Invalid(Problem(f"environment.{key}", f"no agent {unknown[0]} in the topology", near))
        sides = [sorted(set(one)), [i for i in agents if i not in one]]
        if not sides[1]:
            raise Invalid(Problem("environment.side", "names all agents", "some on the other side, too"))
        rows: dict[str, list[float]] = {}
        for k, side in enumerate(sides):
            theirs = scores if not given else {i: scores[i] for i in given if i in side}
            rows |= rows_of(theirs, side, len(sides[1 - k]), spec.seed + k, environment.common)
        alone = {i: {"alone": score} for i, score in environment.alone.items()}
        return {
            i: {"family": "scores", "scores": rows[i], "sides": sides, **alone.get(i, {})} for i in agents
        }

    def spelt(self, spec: Scenario, own: Mapping[str, Own]) -> dict[str, Any]:
        """Agent by agent."""
        return {
            "environment": {
                "kind": self.kind,
                "side": next(iter(own.values()))["sides"][0],
                "scores": {i: o["scores"] for i, o in own.items()},
                "alone": {i: o["alone"] for i, o in own.items() if "alone" in o},
            }
        }

    def optimum(self, game: Game) -> Amounts:
        """The matching with the largest sum of utilities."""
        return _assigned(game)

    def value(self, own: Own, amounts: Sequence[float]) -> float:
        """What a lottery is worth: 1 for the favourite. Chances beyond the other side's agents are to be
        alone."""
        *row, alone = normalised([*own["scores"], own.get("alone", min(own["scores"]))])
        known = float(np.dot(row, amounts[: len(row)]))
        return (known + alone * float(sum(amounts[len(row) :]))) / UNIT

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """The scores."""
        shown: dict[str, Any] = {key: own[key] for key in ("scores", "alone") if key in own}
        return (
            "[environment.scores]  of the other side, ids ascending; told to all before the first bid",
            shown,
        )


def _named(each: str, game: Game) -> Legend:
    from vicinal.mechanisms.legend import Legend

    return Legend(names={each: next(iter(game.own.values()))["names"]})


def _assigned(game: Game) -> Amounts:
    from vicinal.mechanisms.apex.assignment import assign
    from vicinal.mechanisms.apex.market import market_of
    from vicinal.mechanisms.apex.places import sides_of, wish_of

    agents = sorted(game.own)
    market = market_of(tuple(wish_of(i, game.own[i]) for i in agents), sides_of(game.own[agents[0]]))
    column, ones = assign(market.own + market.theirs).column, np.eye(market.size)
    row = np.argsort(column)
    seats = {i: market.seats[i] for i in agents}
    return {i: ones[(column if side == 0 else row)[k]].tolist() for i, (side, k) in seats.items()}
