"""Vectorised bid formulas. See ``vicinal.mechanisms.trading._protocol.bids``."""

import math
from itertools import repeat
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.trading._protocol import bids
from vicinal.node.protocol.segments import apply_elementwise

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.protocol.segments import Segments


def saturating_power(base: Vector, exponent: float) -> Vector:
    """Raise each element to a power, substituting a large finite value on overflow."""
    positive = base > 0.0
    try:
        powers = map(math.pow, np.where(positive, base, 1.0).tolist(), repeat(exponent))
        return np.where(
            positive, np.fromiter(powers, np.float64, len(base)), bids.saturating_power(0.0, exponent)
        )
    except OverflowError:
        return apply_elementwise(lambda value: bids.saturating_power(value, exponent), base)


def pooled_bid_cost(links: Segments, costs: Vector, power: float) -> Vector:
    """Return, for each link, what the sum of its bids would cost if placed as a single bid. Costs do not
    simply add up, because a bid b costs b^power.
    """
    top = links.max(costs, 0.0)
    relative_bids = saturating_power(np.where(costs > 0.0, costs / top[links.owner], 0.0), 1.0 / power)
    return top * saturating_power(links.sum(relative_bids), power)


def max_attainable_bandwidth(agents: Segments, supply: Vector, others: Vector, power: float) -> Vector:
    """Return the most bandwidth that each agent could get by changing only its own bids.

    The agent must get this bandwidth on every link that it needs. The value is a supremum, so it may not be
    attainable.
    """
    contested = others != 0.0
    cap = agents.min(np.where(contested, np.inf, supply))
    rivals = agents.any(contested)
    offers, _ = agents.filter_items(contested).select_lists(rivals)
    cap[rivals] = np.minimum(
        cap[rivals], _bandwidth_for_whole_budget(offers, supply[contested], others[contested], power)
    )
    return cap


def _bandwidth_for_whole_budget(offers: Segments, supply: Vector, others: Vector, power: float) -> Vector:
    """Return the bandwidth that costs each agent its whole budget, found by Newton's method. An agent is
    dropped from the arrays once its value has converged.
    """
    smallest = least = offers.min(supply)
    logs, extra = apply_elementwise(math.log, others), supply - least[offers.owner]
    logits, searching = np.zeros(offers.count), np.arange(offers.count)
    low, high = np.full(offers.count, -bids.MAX_LOGIT), np.full(offers.count, bids.MAX_LOGIT)
    for _ in range(100):
        if not offers.count:
            break
        z, owner = logits[searching], offers.owner
        left = least / (1.0 + apply_elementwise(math.exp, z))
        amount = least / (1.0 + apply_elementwise(math.exp, -z))
        room = extra + left[owner]
        terms = logs + power * (
            apply_elementwise(math.log, amount)[owner] - apply_elementwise(math.log, room)
        )
        top = offers.max(terms)
        weights = apply_elementwise(math.exp, terms - top[owner])
        total = offers.sum(weights)
        error = top + apply_elementwise(math.log, total)
        low, high = np.where(error < 0.0, z, low), np.where(error < 0.0, high, z)
        slope = power * offers.sum(weights * (left / least)[owner] * (least[owner] + extra) / room)
        new = z - np.where(slope != 0.0, error * total / slope, np.inf)
        new = np.where((low < new) & (new < high), new, 0.5 * (low + high))
        active = np.abs(new - z) > 1e-15 * np.maximum(1.0, np.abs(z))
        logits[searching[active]] = new[active]
        if not active.all():
            offers, items = offers.select_lists(active)
            searching = searching[active]
            least = least[active]
            low = low[active]
            high = high[active]
            logs, extra = logs[items], extra[items]
    return smallest / (1.0 + apply_elementwise(math.exp, -logits))
