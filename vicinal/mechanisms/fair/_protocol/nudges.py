"""Let each agent request a small change to its share (a *nudge*) when it reports its type. This option makes
truthful reporting the unique equilibrium.

See equation 5.16 and Theorem 5.1 of Sinha's thesis. With its type, an agent sends a number y in [-d, d]. It
gets y in addition to its share, at the marginal value of its reported type; at y = -d or d it pays a
prohibitive penalty. A truthful agent prefers y = 0. A misreporting agent wants |y| arbitrarily close to d, so
it has no best response, and no equilibrium contains a misreport. This needs continuous messages;
``equilibria`` examines quantised ones.
"""

import functools
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair._protocol import difference_constraints
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.beliefs import others_count_distribution
from vicinal.mechanisms.fair._protocol.interim import (
    counts_with_agent,
    interim_expectation,
    truthful_advantages,
)
from vicinal.mechanisms.fair._protocol.valuations import QUADRATIC_VALUATIONS, marginal_value
from vicinal.node.utilities._exact_fit import measure_room

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior, Counts

# The relative accuracy of the bisection in ``largest_allowed_nudge``.
BISECTION_TOLERANCE = 1e-9


def reserve_for_nudges(setting: SharingProblem, agents: int, most: float) -> SharingProblem:
    """Return the sharing problem with enough in reserve for every agent to adjust its share by up to
    ``most``. The new problem has a lower capacity and a higher minimum share.
    """
    capacity = setting.capacity if setting.form == "grid" else setting.capacity - agents * most
    return replace(setting, capacity=capacity, minimum=setting.minimum + most)


def nudge_unit_price(setting: SharingProblem, share: float, kind: int) -> float:
    """Return the unit price at which an agent can buy more of the good than its share.

    The price is the agent's marginal value at that share, according to its reported type ``kind``.
    """
    return marginal_value(setting.form, share, setting.types[kind])


def nudge_payment(setting: SharingProblem, share: float, kind: int, nudge: float, most: float) -> float:
    """Return what an agent pays for changing its share by the amount ``nudge``. A change of ``most`` or more,
    in either direction, costs a prohibitive penalty.
    """
    if abs(nudge) >= most:
        return 10.0 * QUADRATIC_VALUATIONS[setting.form].highest(setting.types[-1])
    return nudge * nudge_unit_price(setting, share, kind)


def is_truth_unique_equilibrium(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, most: float
) -> bool:
    """Return whether truthful reporting is the unique equilibrium if each agent may request a change of up to
    ``most`` to its share.
    """
    reserved = reserve_for_nudges(setting, agents, most)
    if setting.form != "grid" and measure_room(setting.capacity, [agents * (most + reserved.minimum)]) <= 0.0:
        return False
    bounds = truthful_advantages(reserved, beliefs, agents)
    margin = difference_constraints.largest_common_slack(bounds)
    taxes = difference_constraints.solve_difference_constraints(bounds, margin)
    pairs = [(k, j) for k in range(len(taxes)) for j in range(len(taxes)) if j != k]
    return margin > 0.0 and all(
        _best_nudge_gain(reserved, beliefs, agents, k, j, most) < bounds[k][j] - (taxes[k] - taxes[j])
        for k, j in pairs
    )


def _best_nudge_gain(
    problem: SharingProblem,
    common_prior: CommonPrior,
    agents: int,
    true: int,
    reported: int,
    max_nudge: float,
) -> float:
    """Return the most that an agent can expect to gain by requesting a change to its share.

    The agent has type ``true`` and reports ``reported``. The result is the supremum over all changes smaller
    than ``max_nudge``.

    Return infinity unless the gain increases all the way to the bound, for all reports of the others.
    """
    theta = problem.types[true]

    def share(n: Counts) -> float:
        return fair_shares_by_type(problem, counts_with_agent(n, reported))[reported]

    def wish(n: Counts, nudge: float) -> float:
        return marginal_value(problem.form, share(n) + nudge, theta) - nudge_unit_price(
            problem, share(n), reported
        )

    up = true > reported
    edge = max_nudge if up else -max_nudge
    for n in others_count_distribution(common_prior, agents, true):
        if (
            marginal_value(problem.form, share(n) + max_nudge, theta) <= 0.0
            or (wish(n, edge) > 0.0) is not up
        ):
            return float("inf")
    return interim_expectation(
        common_prior,
        agents,
        true,
        lambda n: (
            problem.value(share(n) + edge, true)
            - problem.value(share(n), true)
            - edge * nudge_unit_price(problem, share(n), reported)
        ),
    )


@functools.lru_cache(maxsize=16)
def largest_allowed_nudge(setting: SharingProblem, beliefs: CommonPrior, agents: int) -> float:
    """Return the largest change to its share that an agent can be allowed to request, such that it still
    has the incentive to report its true type.

    Truthful reporting must remain the unique equilibrium. Return 0 if no limit on the requests achieves that.
    """
    if setting.form == "linear":
        # Letting agents adjust their shares rules out misreports only if marginal values vary with the
        # amount. With linear valuations they are constant.
        return 0.0
    low, high = 0.0, setting.capacity / agents if setting.form != "grid" else setting.types[-1]
    while high - low > BISECTION_TOLERANCE * high:
        middle = 0.5 * (low + high)
        low, high = (
            (middle, high) if is_truth_unique_equilibrium(setting, beliefs, agents, middle) else (low, middle)
        )
    return low
