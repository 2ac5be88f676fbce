"""Test shares by the conditions of an optimum. Nothing here comes from the code with which agents find them.

Shares are fair if there is one price that equals each marginal fair value, except at a bound. That price is
the marginal cost of supply, or more if the capacity is used up.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE

if TYPE_CHECKING:
    from numpy.typing import ArrayLike

    from vicinal.mechanisms.fair._protocol.schema import FairSharingRules
    from vicinal.node.protocol.numbers import Matrix, Vector

# An error counts as rounding up to this fraction of the numbers from which the result was computed.
ROUNDING = 1e-13


@dataclass(frozen=True, slots=True)
class Supply:
    """The terms of supply: the total X costs ``cost`` X^2, and each column of shares has a ``minimum``."""

    cost: float
    capacity: float
    minimum: Vector | float


def describe_unfair_shares(
    shares: Matrix,
    counts: ArrayLike,
    marginal: Callable[[Matrix, Matrix], Matrix],
    supply: Supply,
    rounding: float,
) -> str | None:
    """Describe the first allocation that is over a thousandth of its largest share away from the conditions.
    Return None if there is none.

    Args:
        shares: a row for each allocation, and a column for each agent or type.
        counts: the number of agents that get each of these shares.
        marginal: returns the marginal fair values at some amounts. It also gets amounts a step further from
            the shares, for slopes that need two points. All lie within the bounds.
        rounding: the error of an amount that is always allowed.
    """
    counts = np.broadcast_to(counts, shares.shape)
    is_present = counts > 0
    largest = shares.max(axis=1, keepdims=True, where=is_present, initial=0.0)
    step = np.maximum(OWN_SIZE_TOLERANCE * largest, rounding)
    less, much_less, more, much_more = (
        np.clip(shares + steps * step, supply.minimum, supply.capacity) for steps in (-1, -2, 1, 2)
    )
    can_fall = is_present & (much_less > supply.minimum)
    can_rise = is_present & (much_more < supply.capacity)
    ceiling = marginal(less, much_less).min(axis=1, where=can_fall, initial=math.inf)
    floor = marginal(more, much_more).max(axis=1, where=can_rise, initial=0.0)

    total = (counts * shares).sum(axis=1)
    slack = step[:, 0] + OWN_SIZE_TOLERANCE * (counts * (shares - supply.minimum)).sum(axis=1)
    floor = np.maximum(floor, 2.0 * supply.cost * (total - slack))
    has_spare_capacity = total + slack < supply.capacity
    ceiling = np.minimum(ceiling, np.where(has_spare_capacity, 2.0 * supply.cost * (total + slack), math.inf))
    is_feasible = (total - slack <= supply.capacity) & (shares + step >= supply.minimum).all(
        axis=1, where=is_present
    )
    for row in np.flatnonzero(~(is_feasible & (floor * (1.0 - ROUNDING) <= ceiling))):
        amounts = ", ".join(f"{x:.6g}" for x in np.unique(shares[row, is_present[row]]))
        if not is_feasible[row]:
            return f"the shares {amounts} violate the capacity or a minimum"
        return (
            f"no price supports the shares {amounts}: marginal values and supply need one of at least "
            f"{floor[row]:.6g} and at most {ceiling[row]:.6g}"
        )
    return None


def compute_values(form: str, x: ArrayLike, theta: ArrayLike) -> Vector:
    """Return what the amounts ``x`` are worth to the types ``theta``, by the formulas of the manual."""
    x, theta = np.asarray(x), np.asarray(theta)
    if form == "linear":
        return np.asarray(theta * x)
    used = np.minimum(x, 2.0 * theta if form == "grid" else 1.0)
    return np.asarray(used * (theta - 0.25 * used) if form == "grid" else theta * used * (2.0 - used))


def compute_slopes(form: str, x: Matrix, theta: Vector) -> Matrix:
    """Return the derivatives of ``compute_values`` in ``x``."""
    if form == "linear":
        return np.broadcast_to(theta, x.shape)
    return np.maximum(theta - 0.5 * x if form == "grid" else 2.0 * theta * (1.0 - x), 0.0)


def describe_unfair_type_shares(rules: FairSharingRules, counts: ArrayLike, shares: ArrayLike) -> str | None:
    """Apply ``describe_unfair_shares`` to a bundled mechanism. ``counts`` and ``shares`` have a row for each
    allocation and a column for each type, and all rows have the same number of agents.
    """
    counts, shares = np.array(counts), np.array(shares)
    form, types, nudge = rules["valuation"], np.array(rules["types"]), rules.get("nudge", 0.0)
    capacity = math.inf if form == "grid" else rules["capacity"] - counts[0].sum() * nudge

    def marginal(x: Matrix, _: Matrix) -> Matrix:
        weight = 1.0 - 2.0 * rules.get("eps", 0.0) * compute_values(form, x, types)
        return weight * compute_slopes(form, x, types)

    # Shares of the quadratic forms are differences of numbers of this size. A type that nobody has adds none.
    size = 2.0 * types[counts.any(axis=0)].max() if form == "grid" else min(capacity, 1.0)
    supply = Supply(rules["cost"], capacity, rules["minimum"] + nudge)
    return describe_unfair_shares(
        shares, counts, marginal, supply, 0.0 if form == "linear" else ROUNDING * size
    )


def describe_wrong_posted_price(
    rules: FairSharingRules, counts: ArrayLike, shares: ArrayLike, price: float
) -> str | None:
    """Describe why the types' shares are not their demands at the supplier's best price, or return None.

    The price is compared with its neighbours on both sides, and with 16 prices between any two types.
    """
    counts, shares = np.asarray(counts), np.asarray(shares)
    types, agents = np.array(rules["types"]), counts.sum()
    is_present, rounding = counts > 0, ROUNDING * types[-1]
    demands = 2.0 * np.maximum(types - price, 0.0)
    allowed = max(OWN_SIZE_TOLERANCE * demands[is_present].max(), rounding)
    if not np.abs(shares - demands)[is_present].max() <= allowed:
        return f"the shares are not the demands at the price {price:.6g}"

    step = max(2.0 * OWN_SIZE_TOLERANCE * min(price, types[-1] - price), rounding)
    distant = np.linspace([0.0, *types[:-1]], types, 16).ravel()
    prices = np.array([price, price - step, price + step, *distant[np.abs(distant - price) > step]])
    surpluses = types - prices[:, None]
    amounts = 2.0 * np.maximum(surpluses, 0.0)
    prior = np.dot(rules["weather"], rules["priors"])
    mean = amounts @ prior
    mean_square_of_total = agents * (amounts**2 @ prior) + agents * (agents - 1) * mean**2
    profits = prices * agents * mean - rules["cost"] * mean_square_of_total
    if profits.max() > profits[0] + ROUNDING * price * agents * mean[0] and step > rounding:
        return f"the supplier expects more profit at {prices[profits.argmax()]:.6g} than at {price:.6g}"
    return None
