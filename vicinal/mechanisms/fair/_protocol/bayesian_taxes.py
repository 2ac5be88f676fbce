"""Bayesian incentive-compatible taxes for independent types.

See sections 5.4 and 5.7 of Sinha's thesis. Incentives depend only on each type's expected payment, through
the difference constraints in ``interim``. The taxes here vary with the other reports only where budget
balance or ex-post rationality requires it.
"""

import functools
import math
from typing import TYPE_CHECKING

from vicinal.errors import VicinalError
from vicinal.mechanisms.fair._protocol import difference_constraints
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.dominant_taxes import HIGH, LOW
from vicinal.mechanisms.fair._protocol.interim import (
    expected_share_values,
    expected_supply_cost,
    truthful_advantages,
)

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior, Counts

# The rounding error allowed when checking that no type gains by misreporting, relative to a share's value.
INCENTIVE_TOLERANCE = 1e-11


class NoTruthfulTaxes(ValueError, VicinalError):
    """No taxes make truthful reporting optimal in expectation."""


def solve_balanced_taxes(setting: SharingProblem, beliefs: CommonPrior, counts: Counts) -> tuple[float, ...]:
    """Return each type's tax. The agents' taxes sum to zero, and maximise the smallest expected loss from
    misreporting a type.

    Each agent pays an amount that depends on its type, and the others share it equally (Arrow; d'Aspremont
    and Gerard-Varet).

    Raises:
        NoTruthfulTaxes: if no truthful taxes exist.
    """
    agents = sum(counts)
    interim_taxes = _interim_taxes(setting, beliefs, agents)
    pool = math.fsum(n * z for n, z in zip(counts, interim_taxes, strict=True))
    return tuple((agents * z - pool) / (agents - 1) for z in interim_taxes)


@functools.lru_cache(maxsize=64)
def _interim_taxes(problem: SharingProblem, common_prior: CommonPrior, agents: int) -> tuple[float, ...]:
    bounds = truthful_advantages(problem, common_prior, agents)
    return difference_constraints.solve_difference_constraints(
        bounds, _largest_truthful_margin(problem, common_prior, agents)
    )


def _largest_truthful_margin(problem: SharingProblem, common_prior: CommonPrior, agents: int) -> float:
    """Return the largest margin by which taxes can make truthful reporting beat every misreport, in
    expectation.

    If some misreport stays profitable under any taxes, raise ``NoTruthfulTaxes`` naming the types involved.
    """
    bounds = truthful_advantages(problem, common_prior, agents)
    margin = difference_constraints.largest_common_slack(bounds)
    if margin < -INCENTIVE_TOLERANCE * max(expected_share_values(problem, common_prior, agents)):
        pairs = [(bounds[k][j] + bounds[j][k], k, j) for k in range(len(bounds)) for j in range(k)]
        missing, k, j = min(pairs)
        description = (
            f"types {problem.types[j]:g} and {problem.types[k]:g}: one of them gains by reporting the other"
        )
        if missing >= 0.0:
            description = "a cycle of more than two types, each gaining by reporting the next"
        raise NoTruthfulTaxes(f"no taxes make truthful reporting optimal in expectation for {description}")
    return margin


@functools.lru_cache(maxsize=64)
def lowest_truthful_taxes(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, margin: float
) -> tuple[float, ...]:
    """Return the smallest non-negative taxes that keep both the low and the high type truthful. The expected
    revenue must also cover the supply cost plus ``margin``.

    They do not depend on the other agents' reports.

    Raises:
        NoTruthfulTaxes: if no truthful taxes exist.
    """
    _largest_truthful_margin(setting, beliefs, agents)
    bounds, p = truthful_advantages(setting, beliefs, agents), beliefs.prior[HIGH]
    # Both types are truthful if the high type's tax minus the low type's lies between these bounds.
    lowest, highest = -bounds[LOW][HIGH], bounds[HIGH][LOW]
    surcharge = lowest if lowest > 0.0 else min(0.0, highest)
    needed = expected_supply_cost(setting, beliefs, agents) + margin
    if surcharge >= 0.0:
        low = (max(needed, agents * p * surcharge) - agents * p * surcharge) / agents
        return low, low + surcharge
    high = (max(needed, -agents * (1.0 - p) * surcharge) + agents * (1.0 - p) * surcharge) / agents
    return high - surcharge, high


def highest_truthful_taxes(
    setting: SharingProblem, beliefs: CommonPrior, counts: Counts, *, afterwards: bool
) -> tuple[float, ...]:
    """Return the highest taxes for the low and the high type at which both report truthfully and neither
    loses by taking part.

    Args:
        afterwards: whether rationality must hold ex post. Otherwise it holds in expectation, and the taxes do
            not depend on the other reports.

    Raises:
        NoTruthfulTaxes: if no truthful taxes exist, or the high type's ex-post tax could be negative.
    """
    agents = sum(counts)
    _largest_truthful_margin(setting, beliefs, agents)
    low, high = expected_share_values(setting, beliefs, agents)
    highest = truthful_advantages(setting, beliefs, agents)[HIGH][LOW]
    if not afterwards:
        return low, min(high, low + highest)
    rent = max(0.0, high - low - highest)
    shares = fair_shares_by_type(setting, counts)
    if rent > (lowest_value := _lowest_high_type_value(setting, agents)):
        raise NoTruthfulTaxes(
            f"the high type's information rent, {rent:.6g}, exceeds the lowest value of its share, "
            f"{lowest_value:.6g}, so taxes of this form would be negative"
        )
    return setting.value(shares[LOW], LOW), setting.value(shares[HIGH], HIGH) - rent


@functools.lru_cache(maxsize=64)
def _lowest_high_type_value(problem: SharingProblem, agents: int) -> float:
    """Return the lowest possible value of a high-type agent's share."""
    return min(
        problem.value(fair_shares_by_type(problem, (agents - m, m))[HIGH], HIGH) for m in range(1, agents + 1)
    )
