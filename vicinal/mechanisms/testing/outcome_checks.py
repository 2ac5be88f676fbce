"""Conformance checks on a mechanism's outcome at the Nash equilibrium, and on the measures that its agents
use to detect convergence.

A run stops when all residuals are small, so a message entry that no residual covers might never converge.
"""

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.learning.dynamics import OWN
from vicinal.mechanisms.testing.incentive_checks import FIXED_POINT_TOLERANCE
from vicinal.mechanisms.testing.report import Finding, WorstCase

if TYPE_CHECKING:
    from vicinal.interface.contract import Outcome
    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.node.protocol.agent_config import AgentId


# The allowed error in equilibrium allocations and taxes. The equilibrium messages are accurate to 1e-12, but
# computing allocations subtracts their entries, which loses precision.
OUTCOME_TOLERANCE = 1e-8


def compute_nash_outcomes(instance: Instance) -> dict[AgentId, Outcome]:
    """Return every agent's allocation, price and tax at the Nash equilibrium."""
    assert instance.nash is not None
    return {i: instance.outcome(i, instance.nash) for i in instance.agents}


def check_nash_feasible(instance: Instance) -> Finding:
    """Check that the allocation at the Nash equilibrium is feasible."""
    assert instance.problem is not None
    allocation = {i: outcome.allocation for i, outcome in compute_nash_outcomes(instance).items()}
    error = instance.problem.infeasibility(allocation)
    return Finding(
        "feasible",
        error,
        OUTCOME_TOLERANCE,
        f"allocation {_format_rows(allocation)}" if not error <= OUTCOME_TOLERANCE else "",
    )


def check_nash_efficient(instance: Instance) -> Finding:
    """Check that no allocation of the same total has higher welfare than the one at the Nash equilibrium."""
    assert instance.problem is not None
    allocation = {i: outcome.allocation for i, outcome in compute_nash_outcomes(instance).items()}
    error = instance.problem.inefficiency(allocation, instance.utilities)
    slopes = {i: instance.utilities[i].gradient(x) for i, x in allocation.items()}
    return Finding(
        "efficient",
        error,
        OUTCOME_TOLERANCE,
        f"marginal values {_format_rows(slopes)}" if not error <= OUTCOME_TOLERANCE else "",
    )


def check_budget_balance(instance: Instance) -> Finding:
    """Check that taxes sum to zero at the Nash equilibrium."""
    outcomes = compute_nash_outcomes(instance)
    taxes = [float(outcome.tax) for outcome in outcomes.values()]
    paid = math.fsum(float(np.abs(outcome.price * outcome.allocation).sum()) for outcome in outcomes.values())
    scale = max(1.0, paid, math.fsum(abs(tax) for tax in taxes))
    total = math.fsum(taxes)
    worst = WorstCase()
    worst.see(abs(total) / scale, f"taxes sum to {total:.6g}, with total payments of {scale:.3g}")
    return worst.finding("budget balance", OUTCOME_TOLERANCE)


def check_individual_rationality(instance: Instance) -> Finding:
    """Check that no agent is worse off at the Nash equilibrium than if it opted out."""
    assert instance.problem is not None
    worst = WorstCase()
    for i, outcome in compute_nash_outcomes(instance).items():
        outside_payoff = instance.utilities[i].value(instance.problem.outside(i, len(instance.agents)))
        payoff = instance.utility(i, outcome)
        loss = (outside_payoff - payoff) / max(1.0, abs(outside_payoff), abs(payoff))
        worst.see(loss, f"{i} has payoff {payoff:.6g} with the mechanism and {outside_payoff:.6g} without")
    return worst.finding("individual rationality", OUTCOME_TOLERANCE)


def _format_rows(rows: dict[AgentId, np.ndarray]) -> str:
    shown = [f"{i}: {np.array2string(row, precision=4)}" for i, row in list(rows.items())[:4]]
    return ", ".join([*shown, *(["..."] if len(rows) > 4 else [])])


def check_residual_method(instance: Instance) -> Finding:
    """Check the mechanism's ``residual`` method, which agents use to detect convergence. All residuals must
    be 0 at the equilibrium, and changing any number in a message must make one of them positive.

    Also check that the contract's ``size`` scales like a norm.
    """
    if missing := _describe_missing_methods(instance, "residual", "size"):
        return Finding("residual", float("inf"), FIXED_POINT_TOLERANCE, missing)
    assert instance.nash is not None
    worst, nash = WorstCase(), instance.nash
    size = max(instance.contracts[i].size(message) for i, message in nash.items())
    # Errors are divided by the norm of the equilibrium messages, which may be 0. Use at least the norm of a
    # message filled with ones.
    ones = max(instance.contracts[i].size(np.ones(message.shape)) for i, message in nash.items())
    size = max(size, ones)
    for i in instance.agents:
        residual = _compute_agent_residual(instance, i, nash)
        worst.see(residual / size, f"the residual of {i} is {residual:.3g} at the Nash message")
    for i in instance.some:
        contract, message = instance.contracts[i], nash[i]
        for factor in (0.0, -1.0, 2.0):
            scaled, unscaled = contract.size(factor * message), contract.size(message)
            description = (
                f"the message of {i} has size {unscaled:.3g}, but {factor:g} times that message has "
                f"size {scaled:.3g}"
            )
            worst.see(abs(scaled - abs(factor) * unscaled) / size, description)
        for cell in np.ndindex(message.shape):
            moved = message.copy()
            moved[cell] += instance.size
            if not instance.admissible(i, moved):
                continue
            profile = {**nash, i: moved}
            # Check only agent i and the receivers of its message, because no other agent sees the change.
            largest_residual = max(
                _compute_agent_residual(instance, j, profile) for j in (i, *instance.listeners(i))
            )
            if not largest_residual > FIXED_POINT_TOLERANCE * size:
                worst.see(1.0, f"no residual detects a change in entry {cell} of the message of {i}")
    return worst.finding("residual", FIXED_POINT_TOLERANCE)


def check_spread_method(instance: Instance) -> Finding:
    """Check the mechanism's ``spread`` method, which measures how much past messages differ from the
    latest ones. Agents use it if their learning rule depends on past messages.

    If one agent's messages vary, the largest spread must be positive and proportional to the variation.

    Also check that each contract asks only about its own agent and its in-neighbours.
    """
    if missing := _describe_missing_methods(instance, "spread"):
        return Finding("spread", float("inf"), 0, missing)
    worst = WorstCase()
    for sender in instance.agents:
        totals = []
        for amount in (1.0, 2.0):
            spreads = []
            for i in instance.agents:
                asked: set[AgentId] = set()
                spreads.append(_probe_spread(instance, i, sender, amount, asked))
                for stranger in sorted(asked - {OWN, *instance.in_neighbours[i]}):
                    worst.count(f"{i} asks for the spread of {stranger!r}, which is not its in-neighbour")
            totals.append(max(spreads))
        if not totals[0] > 0:
            worst.count(
                f"all spreads are 0 although the remembered messages of {sender} differ from its latest"
            )
        elif not abs(totals[1] - 2 * totals[0]) <= FIXED_POINT_TOLERANCE * totals[0]:
            worst.count(
                f"doubling the variation in the remembered messages of {sender} multiplies the spread "
                f"by {totals[1] / totals[0]:g}, not 2"
            )
    return worst.finding("spread", 0)


def _probe_spread(
    instance: Instance, agent: AgentId, sender: AgentId, amount: float, asked: set[AgentId]
) -> float:
    def remembered(key: AgentId) -> float:
        asked.add(key)
        return amount if (agent if key == OWN else key) == sender else 0.0

    return instance.contracts[agent].spread(remembered)


def _describe_missing_methods(instance: Instance, *methods: str) -> str:
    contract = instance.contracts[instance.agents[0]]
    missing = [method for method in methods if not callable(getattr(contract, method, None))]
    return f"the contract has no method {' and no method '.join(missing)}" if missing else ""


def _compute_agent_residual(instance: Instance, agent: AgentId, profile: Profile) -> float:
    contract, view = instance.contracts[agent], instance.view(agent, profile)
    return float(contract.residual(contract.best_response(view), profile[agent].copy(), view))
