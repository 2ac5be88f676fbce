"""Test one round of an allocation or matching by the judge's own sums: its outcome has the largest weight,
and each charge is the others' loss.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.market import WEIGHT_SCALE, solve_round
from vicinal.mechanisms.apex._protocol.regularised_solver import solve_regularised_assignments

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.market import AssignmentMarket
    from vicinal.mechanisms.apex._protocol.optimal_assignment import IntegerArray
    from vicinal.node.protocol.numbers import Matrix, Vector

# The error of a charge that is always allowed, for each place, as a fraction of the largest bid or of a
# round's budget. The regularised solver's chances sum to 1 only within 1e-9.
_ROUNDING = 1e-8
# The logarithm of a smaller chance has lost digits to underflow.
_SMALLEST_CHANCE = 1e-300


def describe_wrong_round(
    market: AssignmentMarket, bids: tuple[int, ...], charges: Vector, utilities: Vector
) -> str | None:
    """Describe what is wrong with a round's charges and utilities, which are by agent, or return None."""
    settled, weights = solve_round(market, bids), _weigh_utilities(market, bids)
    column = settled.column
    total = weights.sum(axis=0)
    if market.allowed is not None:
        total[~market.allowed] = -np.inf
    is_full = np.array_equal(np.bincount(column), market.places)
    if not is_full or np.isinf(total[np.arange(market.size), column]).any():
        return "the assignment overfills an item or has a forbidden pair"

    expected = np.zeros((2, 2, market.size))  # [charges or utilities, side, seat]
    for side in {side for side, _ in market.seats.values()}:
        # Arrange the matrices so that the paying side has the rows.
        assigned, seats = (column.argsort() if side else column), np.arange(market.size)
        both, own = (matrix.T if side else matrix for matrix in (total, weights[side]))
        chains = _find_best_chains(both, assigned)
        if chains.diagonal().max() > 0.0:
            return "an exchange would raise the total weight of the assignment"
        others = both - own
        losses = (others + chains.T[assigned]).max(axis=1) - others[seats, assigned]
        expected[0, side] = losses / WEIGHT_SCALE
        expected[1, side] = (market.theirs.T if side else market.own)[seats, assigned] / UNIT
        if settled.pools is not None:  # identical agents with equal bids share their outcomes
            pool = settled.pools[side]
            expected[:, side] = [
                np.bincount(pool, x)[pool] / np.bincount(pool)[pool] for x in expected[:, side]
            ]
    sides, seats = np.array([market.seats[agent] for agent in market.agents]).T
    if not np.abs(utilities - expected[1, sides, seats]).max() <= OWN_SIZE_TOLERANCE:
        return "the utilities are not those of the assignment"
    return _describe_wrong_charge(market, bids, charges, expected[0, sides, seats])


def _weigh_utilities(market: AssignmentMarket, bids: Sequence[int]) -> Matrix:
    """Return bid times utility for each side, in whole units of 1 / WEIGHT_SCALE, whose sums are exact."""
    weights = np.zeros((2, *market.own.shape))
    for agent, bid in zip(market.agents, bids, strict=True):
        side, k = market.seats[agent]
        (weights[1].T if side else weights[0])[k] = bid * market.utilities(agent) // (UNIT**2 // WEIGHT_SCALE)
    return weights


def _find_best_chains(weights: Matrix, assigned: IntegerArray) -> Matrix:
    """Return the largest gain in weight from moves that free a place in column a and fill one in b, as
    ``[a, b]``. These gains are the dual prices that prove an assignment optimal, if no cycle gains.
    """
    columns = weights.shape[1]
    chains = np.full((columns, columns), -np.inf)
    np.maximum.at(chains, assigned, weights - weights[np.arange(len(assigned)), assigned][:, None])
    for k in range(columns):
        chains = np.maximum(chains, chains[:, k, None] + chains[k])
    return chains


def describe_wrong_regularised_round(
    market: AssignmentMarket, bids: Sequence[int], kind: str, beta: float, charges: Vector, lotteries: Matrix
) -> str | None:
    """Describe what is wrong with the charges and lotteries of a round with a regulariser f, or return None.

    The solver proposes chances x for all agents, and without each one's weights. They are optimal if they sum
    to 1, and each weight plus f'(x) is the sum of a price of its row and a price of its column.
    """
    weights = _weigh_utilities(market, bids) / WEIGHT_SCALE
    seats = [market.seats[agent] for agent in market.agents]
    problems = np.repeat(weights.sum(axis=0)[None], len(seats) + 1, axis=0)
    for problem, (side, k) in zip(problems[1:], seats, strict=True):
        (problem.T if side else problem)[k] -= weights[side].take(k, side)
    chances, _ = solve_regularised_assignments(problems, kind, beta)
    x = np.maximum(chances, _SMALLEST_CHANCE)
    if kind == "entropy":
        bonus, slopes = -x * np.log(x), -np.log(x) - 1.0
    else:
        bonus, slopes = (np.log(x), 1.0 / x) if kind == "log" else (-1.0 / x, x**-2.0)
    steps = np.diff(np.ma.masked_where(x == _SMALLEST_CHANCE, problems + beta * slopes), axis=1)
    error = max(
        np.ma.ptp(steps, axis=2).filled(0.0).max(initial=0.0) / max(beta, _ROUNDING * problems.max()),
        *(np.abs(chances.sum(axis=axis) - 1.0).max() for axis in (1, 2)),
        np.abs(lotteries - [chances[0].take(k, side) for side, k in seats]).max(),
    )
    if not error <= OWN_SIZE_TOLERANCE:
        return "the chances do not maximise the regularised weight"
    gains = problems[1:] * (x[1:] - x[0]) + beta * (bonus[1:] - bonus[0])
    return _describe_wrong_charge(market, bids, charges, gains.sum(axis=(1, 2)))


def _describe_wrong_charge(
    market: AssignmentMarket, bids: Sequence[int], charges: Vector, losses: Vector
) -> str | None:
    rounding = _ROUNDING * market.size * max(1.0, max(bids) / UNIT)
    errors = np.abs(charges - losses)
    if errors.max() <= max(OWN_SIZE_TOLERANCE * losses.max(), rounding):
        return None
    k = errors.argmax()
    return f"agent {market.agents[k]} is charged {charges[k]:.6g}, but the others lose {losses[k]:.6g}"
