"""Check before a run that the optimum is an equilibrium with the chosen tax weights.

Unlike the agents, the runner knows all utilities. It can therefore search for an agent that would gain by
deviating from the optimum, or lose by participating.
"""

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from vicinal._base.amounts import format_amount
from vicinal.interface.errors import Problem
from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._evaluation.game_optimum import solve_game_optimum
from vicinal.mechanisms.network._evaluation.optimum import WelfareProgramNotSolved
from vicinal.mechanisms.network._evaluation.outcome_measures import allocation_error_scale
from vicinal.mechanisms.network._evaluation.provable_accuracy import (
    floors_prevent_proof,
    smallest_provable_error,
)
from vicinal.mechanisms.network._evaluation.weight_limits import find_excessive_weights
from vicinal.mechanisms.network._protocol.schema import network_rules
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum
    from vicinal.mechanisms.network._evaluation.weight_limits import ExcessiveWeights
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
    from vicinal.node.protocol.agent_config import AgentId


def find_precheck_problem(game: Game) -> Problem | None:
    """Check the scenario's tax weights, minimum demand and tolerance against its optimum. Return the first
    error found, or None.

    The search for deviations covers all agents and takes about a millisecond for each.
    """
    contracts = build_game_contracts(game)
    try:
        optimum = solve_game_optimum(game, contracts)
    except WelfareProgramNotSolved as error:
        return Problem(
            "environment", str(error), "a problem whose optimum can be computed, so that runs can be verified"
        )
    largest = allocation_error_scale(contracts, optimum.allocation)
    if problem := _find_floor_problem(game, contracts, optimum, largest):
        return problem
    excessive = find_excessive_weights(contracts, optimum)
    if excessive is not None and "eta" in network_rules(game).get("relative", ()):
        return _suggest_weights(game, optimum, excessive)
    if excessive is not None:
        return _describe_excessive_weights(game.rules, excessive)
    stopping = network_rules(game)["stopping"]
    # Rounding error may keep the agents from proving a tolerance that is stricter than the default.
    if (
        stopping["rule"] != "proof"
        or "max_rounds" in stopping
        or not stopping["tolerance"] < DEFAULT_TOLERANCE
    ):
        # If max_rounds is set, accept even a tolerance that the agents cannot prove they have met. The run
        # then ends after max_rounds rounds, or once only rounding error remains.
        return None
    finest, agent = smallest_provable_error(contracts, optimum)
    scale = stopping.get("scale") or largest
    finest *= largest / scale
    if not stopping["tolerance"] < finest:
        return None
    expected = f'at least {math.ceil(finest * 1e8) / 1e8:.3g}, or stopping.rule = "observed"'
    value = f"is {stopping['tolerance']}, which rounding error makes unprovable for agent {agent}'s share"
    return Problem("stopping.tolerance", value, expected)


def _find_floor_problem(
    game: Game, contracts: Mapping[AgentId, NetworkContract], optimum: NetworkOptimum, largest: float
) -> Problem | None:
    """Return an error for a floor that keeps the agents from meeting their tolerance, or from proving so."""
    stopping = network_rules(game)["stopping"]
    excesses = {
        i: excess
        for i, contract in contracts.items()
        if contract.corners
        and (excess := contract.lowest - optimum.allocation[i]) > DEFAULT_TOLERANCE * largest
    }
    refused = [i for i, excess in excesses.items() if excess > stopping["tolerance"] * largest]
    if excesses and not refused and stopping["rule"] == "proof":
        error = stopping["tolerance"] * (stopping.get("scale") or largest)
        if floors_prevent_proof(cast("Mapping[AgentId, LinearContract]", contracts), optimum, error):
            refused = list(excesses)
    if not refused:
        return None
    agent = refused[0]
    floor, amount = contracts[agent].lowest, optimum.allocation[agent]
    description = f"is {floor:g}, above agent {agent}'s optimal amount {format_amount(amount)}"
    return Problem("environment.floor", description, "at most that, or no such key")


def _suggest_weights(game: Game, optimum: NetworkOptimum, excessive: ExcessiveWeights) -> Problem:
    """Return an error that suggests explicit tax weights, for a scenario whose default weights are so large
    that an agent would deviate.
    """
    absolute = find_excessive_weights(
        build_game_contracts(replace(game, rules={**network_rules(game), "relative": []})), optimum
    )
    weights = {**network_rules(game), **(absolute.largest if absolute else {})}
    names = ("eta", "xi") if network_rules(game)["mechanism"] == "multicast" else ("eta",)
    return Problem(
        "mechanism.eta",
        f"is not set, and with the derived weight agent {excessive.agent} would deviate from the equilibrium",
        " and ".join(f"mechanism.{name} = {weights[name]}" for name in names),
    )


def _describe_excessive_weights(rules: Mapping[str, object], excessive: ExcessiveWeights) -> Problem:
    first = excessive.weights[0]
    value = f"is {rules[first]}"
    other_weights = "".join(f" and mechanism.{name} = {rules[name]}" for name in excessive.weights[1:])
    incentive = f"gains {format_amount(excessive.gain, 3)} by deviating from the equilibrium"
    if not excessive.gain:
        incentive = f"loses {format_amount(excessive.loss, 3)} by taking part in the equilibrium"
    limits = " and ".join(
        [
            f"at most {excessive.largest[first]}",
            *(f"mechanism.{name} at most {excessive.largest[name]}" for name in excessive.weights[1:]),
        ]
    )
    return Problem(
        f"mechanism.{first}",
        f"{value}{other_weights}, with which agent {excessive.agent} {incentive}",
        f"{limits}, found by a search; the limit depends on the unit of money",
    )
