"""Agents of a few types as an environment."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, ClassVar

import numpy as np

from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid, Problem, listed, shown
from vicinal.interface.nearest import did_you_mean
from vicinal.mechanisms.fair.allocation import allocate
from vicinal.mechanisms.fair.sections import TypesEnvironment
from vicinal.mechanisms.fair.valuations import value
from vicinal.node.consensus.sealed import drawn_secret

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.game import Amounts, Game, PrivateInput, Results, Rules
    from vicinal.interface.section import Section
    from vicinal.topologies.model import Scenario


class Types(Environment):
    """One good; who is of which type is everybody's own business."""

    kind = "types"
    agent_table = "environment.values"
    section: ClassVar[type[Section]] = TypesEnvironment
    mechanism = "fair"
    capacity_rule = "capacity"

    def why_indivisible(self, game: Game) -> str | None:
        """Refuse a grid, whose supply has no limit."""
        return 'valuation = "grid" has no capacity' if game.rules["valuation"] == "grid" else None

    def capacity_use(self, game: Game, results: Results) -> dict[str, tuple[float, float]]:
        """Return the sum of these agents' shares and the capacity, if there is one."""
        used = sum(result["allocation"][0] for result in results.values())
        return {} if game.rules["valuation"] == "grid" else {"the good": (used, game.rules["capacity"])}

    def shared(self, capacities: Mapping[str, float], agents: Sequence[str]) -> dict[str, Any]:
        """There is one good."""
        if len(capacities) != 1:
            raise Invalid(
                Problem("environment.capacity", f"got {len(capacities)} numbers", "one: there is one good")
            )
        return {"capacity": next(iter(capacities.values()))}

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, PrivateInput]:
        """Everybody's type, given or drawn, and the secret that seals its report.

        Drawn types come from ``numpy.random.default_rng(seed)``: with ``counts`` in a random order, else
        one number for the weather, if there is any, and one an agent, ids ascending, held against the prior.
        """
        environment, agents = spec.environment, tuple(graph)
        kinds = _kinds(environment, agents, spec.seed)
        return {
            i: {
                "family": "type",
                "valuation": environment.valuation,
                "theta": environment.types[kind],
                "kind": kind,
                "secret": drawn_secret(spec.seed, i),
            }
            for i, kind in zip(agents, kinds, strict=True)
        }

    def resolve(self, spec: Scenario, own: Mapping[str, PrivateInput]) -> dict[str, Any]:
        """Types agent by agent."""
        plain = spec.environment.model_dump(mode="json", exclude_none=True, exclude={"counts", "seed"})
        return {"environment": {**plain, "values": {i: o["theta"] for i, o in own.items()}}}

    def optimum(self, game: Game) -> Amounts:
        """The largest sum of valuations, less what supply costs."""
        from vicinal.mechanisms.fair.terms import setting_of

        setting = setting_of(game.rules).at(0.0)
        shares = allocate(setting, counts_of(game))
        return {i: [shares[own["kind"]]] for i, own in game.private.items()}

    def value(self, own: PrivateInput, amounts: Sequence[float]) -> float:
        """v(x; theta)."""
        return value(own["valuation"], amounts[0], own["theta"])

    def welfare(self, game: Game, amounts: Amounts) -> float:
        """Return the sum of valuations less the cost of supply."""
        from vicinal.mechanisms.fair.terms import setting_of

        supplied = math.fsum(x[0] for x in amounts.values())
        return super().welfare(game, amounts) - setting_of(game.rules).supply_cost(supplied)

    def described(self, own: PrivateInput) -> tuple[str, Mapping[str, Any]]:
        """The type."""
        return "[environment.values]  private: the type theta", {"theta": own["theta"]}


def rules_of(environment: Any) -> Rules:
    """What everybody knows of what is shared."""
    return {
        "valuation": environment.valuation,
        "types": list(environment.types),
        "weather": list(environment.beliefs[0]),
        "priors": [list(prior) for prior in environment.beliefs[1]],
        "cost": environment.cost,
        "minimum": environment.minimum,
        "capacity": environment.capacity,
    }


def counts_of(game: Game) -> tuple[int, ...]:
    """How many agents are of each type."""
    kinds = [own["kind"] for own in game.private.values()]
    return tuple(kinds.count(k) for k in range(len(game.rules["types"])))


def _kinds(environment: Any, agents: Sequence[str], seed: int) -> list[int]:
    """The number of everybody's type.

    Raises:
        Invalid: for agents that are not there or are left out, for what is no type, and counts that do not
            add up.
    """
    if environment.values is not None:
        return _given(environment, agents)
    rng = np.random.default_rng(seed if environment.seed is None else environment.seed)
    if environment.counts is None:
        weather, priors = environment.beliefs
        now = int(np.searchsorted(np.cumsum(weather)[:-1], rng.random(), side="right")) if weather[1:] else 0
        steps = np.cumsum(priors[now])[:-1]
        return [int(k) for k in np.searchsorted(steps, rng.random(len(agents)), side="right")]
    if sum(environment.counts) != len(agents):
        raise Invalid(
            Problem(
                "environment.counts",
                f"got {shown(list(environment.counts))}, {sum(environment.counts)} in all",
                f"{len(agents)} in all, as many as there are agents",
            )
        )
    every = np.repeat(np.arange(len(environment.types)), environment.counts)
    return [int(k) for k in rng.permutation(every)]


def _given(environment: Any, agents: Sequence[str]) -> list[int]:
    given, types = environment.values, environment.types
    problems = [
        Problem(
            f"environment.values.{i}",
            "no such agent in the topology",
            f"one of {listed(agents)}{did_you_mean(i, agents)}",
        )
        for i in sorted(set(given) - set(agents))
    ]
    problems += [
        Problem(f"environment.values.{i}", f"got {shown(theta)}", f"one of environment.types = {list(types)}")
        for i, theta in given.items()
        if theta not in types
    ]
    if missing := [i for i in agents if i not in given]:
        problems.append(
            Problem("environment.values", f"no type for {listed(missing)}", "a type for every agent")
        )
    if problems:
        raise Invalid(*problems)
    return [types.index(given[i]) for i in agents]
