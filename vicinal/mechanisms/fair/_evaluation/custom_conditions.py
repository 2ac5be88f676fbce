"""Test the table of a ``FairSharing`` mechanism against the user's functions, without the agents' solvers.

Arrays of shares and taxes have a first axis for the agent, and one more for each agent's report.
"""

import itertools
import math
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms._chords import bound_slope
from vicinal.mechanisms.fair._evaluation.share_conditions import Supply, describe_unfair_shares
from vicinal.mechanisms.fair._protocol.heterogeneous.shares import MIN_EVALUATED_SHARE
from vicinal.node._user_code.imports import import_object

if TYPE_CHECKING:
    from vicinal.mechanisms.fair.custom_sharing import FairSharing
    from vicinal.node.protocol.numbers import Matrix, Vector


def describe_unfair_table(mechanism: FairSharing, agents: Sequence[str], shares: Vector) -> str | None:
    """Apply ``describe_unfair_shares`` to the shares for every combination of types."""
    f: Callable[[float], float] | None = import_object(mechanism._path_of_f) if mechanism._path_of_f else None
    profiles = np.array(list(itertools.product(*(mechanism.types[i] for i in agents))), float)

    def find_marginal(theta: float, x: float, further: float) -> float:
        x, further = max(x, MIN_EVALUATED_SHARE), max(further, MIN_EVALUATED_SHARE)
        first, second = mechanism.value(x, theta), mechanism.value(further, theta)
        slope = mechanism.slope(x, theta)
        if slope <= 0.0:
            return slope
        if f is None:
            slope_of_f = first + second
        else:
            step = max(abs(second - first), mechanism._fairness_function.least_step)
            slope_of_f = _bound_slope(f, first, math.copysign(step, further - x))
        return (1.0 - mechanism.eps * slope_of_f) * slope

    def marginal(amounts: Matrix, further: Matrix) -> Matrix:
        points = zip(*(array.ravel().tolist() for array in (profiles, amounts, further)), strict=True)
        return np.reshape([find_marginal(*point) for point in points], profiles.shape)

    minimums = np.array([(mechanism.minimums or {}).get(i, 0.0) for i in agents])
    supply = Supply(mechanism.cost, mechanism.capacity or math.inf, minimums)
    return describe_unfair_shares(shares.reshape(len(agents), -1).T, 1, marginal, supply, MIN_EVALUATED_SHARE)


def _bound_slope(f: Callable[[float], float], value: float, step: float) -> float:
    """Return an upper bound on the slope of a convex f at ``value``; a lower one if ``step`` is negative."""
    # A function such as v log v is undefined at 0 and below.
    value = value or MIN_EVALUATED_SHARE
    other = max(value + step, 0.5 * value) if value > 0.0 else min(value + step, 0.5 * value)
    return -bound_slope(lambda v: -f(v), value, other)


def describe_unlisted_shares(shares: Vector, reported: Mapping[int, float]) -> str | None:
    """Return a sentence unless the shares that the agents at these positions report are in the table. An
    agent may have misreported its type, so any combination of types counts.
    """
    rows = shares.reshape(len(shares), -1).T
    errors = np.abs(rows[:, list(reported)] - list(reported.values())).max(axis=1, initial=0.0)
    if (errors <= OWN_SIZE_TOLERANCE * rows.max(axis=1)).any():
        return None
    return "the agents' shares are not the fair ones for any combination of types"


def describe_wrong_table_taxes(
    mechanism: FairSharing, agents: Sequence[str], shares: Vector, taxes: Vector, tolerance: float
) -> str | None:
    """Describe a type that gains by a misreport, or return None. Dominant taxes must also be the highest:
    each type is as well off as with its best misreport or by staying out, and one of them gains nothing.

    Args:
        tolerance: the error that is always allowed, in money.
    """
    allowed = max(OWN_SIZE_TOLERANCE * np.abs(taxes).max(), tolerance)
    profiles = list(itertools.product(*(mechanism.types[i] for i in agents)))
    for k, agent in enumerate(agents):
        types = mechanism.types[agent]
        worth = [[mechanism.value(x, theta) for x in shares[k].ravel().tolist()] for theta in types]
        payoffs = np.moveaxis(np.reshape(worth, (-1, *taxes[k].shape)) - taxes[k], k + 1, 1)
        payoffs = payoffs.reshape(len(types), len(types), -1)  # [true type, report, the others' reports]
        if mechanism.incentives == "bayesian":
            beliefs = [mechanism.belief(agent, dict(zip(agents, p, strict=True))) for p in profiles]
            weights = np.moveaxis(np.reshape(beliefs, taxes[k].shape), k, 0).reshape(len(types), 1, -1)
            payoffs = (payoffs * weights).sum(axis=2, keepdims=True) / weights.sum(axis=2, keepdims=True)
        truthful = payoffs.diagonal().T
        is_misreport = ~np.eye(len(types), dtype=bool)[:, :, None]
        if not (gain := (payoffs.max(axis=1) - truthful).max()) <= allowed:
            return f"agent {agent} can gain {gain:.6g} by a misreport"
        rent = truthful - payoffs.max(axis=1, where=is_misreport, initial=0.0)
        error = max(np.abs(rent).max(), truthful.min(axis=0).max())
        if mechanism.incentives == "dominant" and not error <= allowed:
            return (
                f"a tax of agent {agent} is {error:.6g} from the highest that keeps it truthful and willing"
            )
    return None
