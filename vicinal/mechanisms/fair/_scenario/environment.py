"""The environment ``types``, in which each agent's valuation is private but comes from a short public
list.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import numpy as np

from vicinal.interface.environment import Environment
from vicinal.interface.errors import (
    Invalid,
    Problem,
    find_unknown_agents,
    format_for_error,
    format_got,
    format_name_list,
    invalid,
)
from vicinal.mechanisms.fair._protocol.allocation import fair_shares_by_type
from vicinal.mechanisms.fair._protocol.schema import fair_inputs, fair_results, fair_rules
from vicinal.mechanisms.fair._protocol.valuations import value
from vicinal.mechanisms.fair._scenario.sections import TypesSection
from vicinal.node.consensus.sealed import derive_secret

if TYPE_CHECKING:
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.game import Amounts, Game, PrivateInput, Results, Rules
    from vicinal.interface.section import Section
    from vicinal.topologies._tables.named_values import NamedValues
    from vicinal.topologies.model import Scenario


class PrivateTypesEnvironment(Environment):
    """An environment with one divisible good and a private type for each agent."""

    kind = "types"
    standing_adapter_path = "vicinal.mechanisms.fair._standing:FairSharingAdapter"
    agent_table = "environment.values"
    section: ClassVar[type[Section]] = TypesSection
    mechanism = "fair"
    capacity_rule = "capacity"
    capacity_sharing_settings: ClassVar[Mapping[str, Any] | None] = {}

    def _list_named_keys(self, data: Mapping[str, Any]) -> Mapping[tuple[str, ...], object]:
        paths = [
            ("environment", "prior"),
            ("environment", "counts"),
            ("environment", "weather", "*", "prior"),
        ]
        return dict.fromkeys(paths, data["environment"].get("types"))

    def match_names(self, section: dict[str, Any], table: NamedValues) -> Mapping[str, object]:
        from vicinal.mechanisms.fair._scenario.types_from_utilities import derive_types_from_utilities

        return derive_types_from_utilities(section, table)

    def why_indivisible(self, game: Game) -> str | None:
        """Return an explanation if the good's capacity cannot be divided among network partitions, and None
        otherwise.

        Scenarios with the ``grid`` valuation have no capacity to divide.
        """
        return 'valuation = "grid" has no capacity' if fair_rules(game)["valuation"] == "grid" else None

    def capacity_use(self, game: Game, results: Results) -> dict[str, tuple[float, float]]:
        """Return how much of the good the agents in ``results`` receive in total, and its capacity.

        Return an empty dict for the electricity model (valuation ``grid``), which has no capacity.
        """
        rules = fair_rules(game)
        used = sum(result["allocation"][0] for result in fair_results(results).values())
        return {} if rules["valuation"] == "grid" else {"the good": (used, rules["capacity"])}

    def shared_capacity_settings(
        self, capacities: Mapping[str, float], agents: Sequence[str]
    ) -> dict[str, object]:
        """Return the environment's ``capacity`` setting from a dict of capacities by good. Raise ``Invalid``
        unless there is exactly one good.
        """
        if len(capacities) != 1:
            raise invalid("environment.capacity", f"got {len(capacities)} numbers", "one: there is one good")
        return {"capacity": next(iter(capacities.values()))}

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, PrivateInput]:
        """Return each agent's private input: its type (given or sampled), and the secret with which it
        commits to a type before revealing it.

        Sampling uses ``numpy.random.default_rng(seed)``. With ``counts`` the types are shuffled. Otherwise
        one random number selects the common state, if any, and one per agent selects its type, in id order.
        """
        environment, agents = spec.environment, tuple(graph)
        kinds = _type_indices(environment, agents, spec.seed)
        return {
            i: {
                "family": "type",
                "valuation": environment.valuation,
                "theta": environment.types[kind],
                "kind": kind,
                "secret": derive_secret(spec.seed, i),
            }
            for i, kind in zip(agents, kinds, strict=True)
        }

    def resolve(self, spec: Scenario, private: Mapping[str, PrivateInput]) -> dict[str, object]:
        """Return the environment section with every agent's type listed explicitly."""
        section = spec.environment.model_dump(mode="json", exclude_none=True, exclude={"counts", "seed"})
        return {
            "environment": {
                **section,
                "values": {i: private_input["theta"] for i, private_input in private.items()},
            }
        }

    def optimum(self, game: Game) -> Amounts:
        """Return the shares that maximise the sum of valuations minus the supply cost."""
        from vicinal.mechanisms.fair._protocol.outcome_rules import build_sharing_problem

        problem = build_sharing_problem(fair_rules(game)).with_fairness(0.0)
        shares = fair_shares_by_type(problem, count_agents_by_type(game))
        return {i: [shares[private_input["kind"]]] for i, private_input in fair_inputs(game).items()}

    def value(self, private: PrivateInput, amounts: Sequence[float]) -> float:
        """Return what the agent's share is worth to an agent of its type."""
        return value(private["valuation"], amounts[0], private["theta"])

    def welfare(self, game: Game, amounts: Amounts) -> float:
        """Return the sum of valuations less the cost of supply."""
        from vicinal.mechanisms.fair._protocol.outcome_rules import build_sharing_problem

        supplied = math.fsum(x[0] for x in amounts.values())
        return super().welfare(game, amounts) - build_sharing_problem(fair_rules(game)).supply_cost(supplied)

    def describe_private_input(self, private: PrivateInput) -> tuple[str, Mapping[str, object]]:
        """Return a heading and the agent's type, for display."""
        return "[environment.values]  private: the type theta", {"theta": private["theta"]}


def public_parameters(environment: TypesSection) -> Rules:
    """Return the public parameters of the environment."""
    return {
        "valuation": environment.valuation,
        "types": list(environment.types),
        "weather": list(environment.beliefs[0]),
        "priors": [list(prior) for prior in environment.beliefs[1]],
        "cost": environment.cost,
        "minimum": environment.minimum,
        "capacity": environment.capacity,
    }


def count_agents_by_type(game: Game) -> tuple[int, ...]:
    """Return the number of agents of each type."""
    kinds = [private_input["kind"] for private_input in fair_inputs(game).values()]
    return tuple(kinds.count(k) for k in range(len(fair_rules(game)["types"])))


def _type_indices(environment: TypesSection, agents: Sequence[str], seed: int) -> list[int]:
    """Return the index of each agent's type.

    Raises:
        Invalid: for unknown or missing agents, unknown types, or counts with the wrong sum.
    """
    if environment.values is not None:
        return _listed_type_indices(environment.values, environment.types, agents)
    rng = np.random.default_rng(seed if environment.seed is None else environment.seed)
    if environment.counts is None:
        state_probabilities, priors = environment.beliefs
        state = (
            int(np.searchsorted(np.cumsum(state_probabilities)[:-1], rng.random(), side="right"))
            if state_probabilities[1:]
            else 0
        )
        steps = np.cumsum(priors[state])[:-1]
        return [int(k) for k in np.searchsorted(steps, rng.random(len(agents)), side="right")]
    if sum(environment.counts) != len(agents):
        raise invalid(
            "environment.counts",
            f"got {format_for_error(list(environment.counts))}, {sum(environment.counts)} in all",
            f"{len(agents)} in all, as many as there are agents",
        )
    kinds = np.repeat(np.arange(len(environment.types)), environment.counts)
    return [int(k) for k in rng.permutation(kinds)]


def _listed_type_indices(
    listed: Mapping[str, float], types: Sequence[float], agents: Sequence[str]
) -> list[int]:
    problems = find_unknown_agents("environment.values", listed, agents)
    problems += [
        Problem(
            f"environment.values.{i}",
            format_got(theta),
            f"one of environment.types = {list(types)}",
        )
        for i, theta in listed.items()
        if theta not in types
    ]
    if missing := [i for i in agents if i not in listed]:
        problems.append(
            Problem(
                "environment.values", f"no type for {format_name_list(missing)}", "a type for every agent"
            )
        )
    if problems:
        raise Invalid(*problems)
    return [types.index(listed[i]) for i in agents]
