"""Conformance checks for mechanisms that are written as a ``Contract``: a class that gives one agent's
allocation, tax and best response.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.testing import incentive_checks, message_checks, outcome_checks
from vicinal.mechanisms.testing.equilibrium import find_nash
from vicinal.mechanisms.testing.instance import Instance
from vicinal.mechanisms.testing.report import Finding, Report, finding_name_from_label

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.contraction import Contraction
    from vicinal.mechanisms.testing.instance import Build, Draw, InNeighbourMap, Profile
    from vicinal.mechanisms.testing.problems import Problem
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.utilities import Utility

# The checks in the order in which they run. Later checks rely on the properties tested by earlier ones.
CONTRACT_CHECKS: Mapping[str, Callable[[Instance], Finding]] = {
    "well formed": message_checks.check_messages_well_formed,
    "deterministic": message_checks.check_contract_deterministic,
    "messages untouched": message_checks.check_messages_unmodified,
    "accepts its own messages": message_checks.check_honest_messages_accepted,
    "refuses other bodies": message_checks.check_invalid_messages_rejected,
    "distributed": message_checks.check_uses_only_neighbours,
    "own price": message_checks.check_no_effect_on_own_price,
    "concave": incentive_checks.check_payoff_concave,
    "best response is best": incentive_checks.check_best_response_optimal,
    "contraction": incentive_checks.check_contraction_claim,
    "fixed point": incentive_checks.check_nash_is_fixed_point,
    "residual": outcome_checks.check_residual_method,
    "spread": outcome_checks.check_spread_method,
    "no profitable deviation": incentive_checks.check_no_profitable_deviation,
    "feasible": outcome_checks.check_nash_feasible,
    "efficient": outcome_checks.check_nash_efficient,
    "budget balance": outcome_checks.check_budget_balance,
    "individual rationality": outcome_checks.check_individual_rationality,
}
_CHECKS_NEEDING_PROBLEM = {"feasible", "efficient", "individual rationality"}
_CHECKS_NEEDING_NASH = {*_CHECKS_NEEDING_PROBLEM, "residual", "no profitable deviation", "budget balance"}


def check_mechanism(
    build: Build,
    in_neighbours: InNeighbourMap,
    utilities: Mapping[AgentId, Utility],
    problem: Problem | None = None,
    *,
    nash: Profile | None = None,
    contraction: Contraction | None = None,
    without: Collection[str] = (),
    draw: Draw | None = None,
    seed: int = 0,
) -> Report:
    """Run the conformance checks on one instance of a mechanism.

    Exceptions raised by a contract propagate, except those from ``accepts``, which are reported as findings.

    Args:
        build: takes ``in_neighbours`` and ``utilities``, and returns each agent's contract.
        in_neighbours: each agent's in-neighbours.
        utilities: each agent's valuation.
        problem: the planner's problem: ``Shares``, ``Common`` or a custom ``Problem``. Without it,
            feasibility, efficiency and individual rationality are not checked.
        nash: the Nash message, if known. By default it is computed by best responses or Newton's method.
        contraction: the claimed contraction of best responses, if any.
        without: the checks to skip. "well formed" always runs.
        draw: samples an agent's message, for mechanisms that do not accept arbitrary numbers.
        seed: the random seed. The same arguments always give the same report.
    Returns:
        A report with one finding per check. If "well formed" fails, the other checks are skipped.
    Raises:
        ValueError: for an unknown name in ``without``, or if contracts, utilities and ``in_neighbours`` do
            not have the same agents.
    """
    without = {finding_name_from_label(name) for name in without}
    if unknown := without - set(CONTRACT_CHECKS):
        raise ValueError(f"unknown checks {sorted(unknown)}; expected some of {list(CONTRACT_CHECKS)}")
    contracts = build(in_neighbours, utilities)
    if not set(contracts) == set(in_neighbours) == set(utilities):
        raise ValueError(
            f"got contracts for {sorted(contracts)} and utilities for {sorted(utilities)}; expected "
            f"{sorted(in_neighbours)}"
        )
    instance = Instance(
        build, in_neighbours, utilities, problem, contraction, seed, draw, contracts, nash, "as given"
    )
    findings = [message_checks.check_messages_well_formed(instance)]
    others = [check_name for check_name in CONTRACT_CHECKS if check_name != findings[0].law]
    if findings[0].broken:
        findings += [Finding(check_name, None, 0, "messages are not well formed") for check_name in others]
        return Report(_describe_instance(instance), tuple(findings))
    if nash is None:
        equilibrium, method = find_nash(instance)
        instance = replace(
            instance, nash=equilibrium, found=method if equilibrium is None else f"found by {method}"
        )
    for check_name in others:
        if check_name in without or (check_name == "contraction" and contraction is None):
            findings.append(Finding(check_name, None, 0, "not claimed"))
        elif check_name in _CHECKS_NEEDING_PROBLEM and problem is None:
            findings.append(Finding(check_name, None, 0, "no problem was given"))
        elif check_name in _CHECKS_NEEDING_NASH and instance.nash is None:
            findings.append(Finding(check_name, None, 0, "there is no Nash message"))
        else:
            findings.append(CONTRACT_CHECKS[check_name](instance))
    return Report(_describe_instance(instance), tuple(findings))


def _describe_instance(instance: Instance) -> str:
    first = instance.agents[0]
    name, goods = type(instance.contracts[first]).__name__, instance.utilities[first].goods
    return f"{name}, {len(instance.agents)} agents, K = {goods}, seed {instance.seed}"
