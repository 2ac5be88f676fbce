"""Find an exact equilibrium, as in Theorem 5 of the APEX paper, near the end point of a run.

The theorem states that equilibrium bids, prices and a lottery exist for every utility matrix. A run suggests
the lottery's support. Given the support, there are as many equations as unknowns, and Newton's method solves
them.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np
from networkx.utils import UnionFind

from vicinal.mechanisms.apex._evaluation.competitive_equilibrium import best_affordable_utilities, vcg_prices
from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol.numbers import Matrix, Vector

    SupportMask = NDArray[np.bool_]

# The largest error in any condition of an equilibrium.
_MAX_RESIDUAL = 1e-8
# A run's probabilities are used to guess which items each agent gets in equilibrium. These are the thresholds
# to try for that guess. A probability below the threshold counts as 0, since it may stem from early rounds
# before the bids converged.
SUPPORT_THRESHOLDS = (0.002, 0.005, 0.01, 0.02, 0.04, 0.08)
MAX_NEWTON_STEPS = 60


@dataclass(frozen=True, slots=True)
class Theorem5Equilibrium:
    """Bids, item prices and a random assignment that are in equilibrium, as in Theorem 5 of the APEX paper.

    Attributes:
        bids: (n,) each agent's bid.
        chances: (n, n) the probability that agent i gets item j.
        prices: (n,) each item's price.
    """

    bids: Vector
    chances: Matrix
    prices: Vector


def equilibrium_residuals(utilities: Matrix, found: Theorem5Equilibrium) -> dict[str, float]:
    """Return how far ``found`` violates each equilibrium condition of Theorem 5 of the APEX paper."""
    bids = found.bids
    chances = found.chances
    prices = found.prices
    weights = bids[:, None] * utilities
    column = solve_assignment(np.round(weights * 2**40).astype(np.int64)).column
    best = float(weights[np.arange(len(column)), column].sum())
    paid, realised_utility = chances @ prices, (utilities * chances).sum(axis=1)
    idle = np.where(realised_utility >= utilities.max(axis=1) - 1e-9, 0.0, np.abs(1.0 - paid))
    sums = np.concatenate([chances.sum(axis=0), chances.sum(axis=1)])
    return {
        "bistochastic": max(float(np.abs(sums - 1.0).max()), float(-chances.min())),
        "VCG prices": float(np.abs(prices - vcg_prices(weights)).max()),
        "optimal assignments only": best - float((weights * chances).sum()),
        "everybody pays 1 or has favourites": max(float(idle.max()), float((paid - 1.0).max())),
        "nothing better for 1": float(
            (best_affordable_utilities(utilities, prices * (1.0 - 1e-12)) - realised_utility).max()
        ),
    }


def refine_to_equilibrium(utilities: Matrix, bids: Vector, chances: Matrix) -> Theorem5Equilibrium | None:
    """Refine a run's outcome to an exact equilibrium by Newton's method. Try several guesses of which (agent,
    item) pairs have positive probability, and return None if all fail.

    Args:
        bids, chances: the run's mean bids and mean assignment matrix.
    """
    prices = vcg_prices(bids[:, None] * utilities)
    for threshold in SUPPORT_THRESHOLDS:
        equilibrium = _solve_by_newton(utilities, bids, chances, prices, chances > threshold)
        if (
            equilibrium is not None
            and max(equilibrium_residuals(utilities, equilibrium).values()) <= _MAX_RESIDUAL
        ):
            return equilibrium
    return None


def _solve_by_newton(
    utilities: Matrix, bids: Vector, chances: Matrix, prices: Vector, support: SupportMask
) -> Theorem5Equilibrium | None:
    n, (row, column) = len(bids), np.nonzero(support)
    # Mark the agents that must spend their whole income of 1. The only exceptions are agents that get nothing
    # but their favourite items, because they may spend less than 1 even with a higher bid.
    paying = (support & (utilities < utilities.max(axis=1, keepdims=True) - 1e-9)).any(axis=1)
    pair_count = len(row)
    pair_indices = np.arange(pair_count)
    net_values = bids[:, None] * utilities - prices
    surplus = net_values.max(axis=1)
    tied = _price_uniqueness_equations(support, surplus[:, None] - net_values, prices)
    z = np.concatenate([bids, surplus, prices, chances[row, column]])
    for _ in range(MAX_NEWTON_STEPS):
        lam = z[:n]
        a = z[n : 2 * n]
        c = z[2 * n : 3 * n]
        x = z[3 * n :]
        size = pair_count + 3 * n + len(tied)
        residual, jacobian = np.zeros(size), np.zeros((size, len(z)))
        # In equilibrium, every item j that agent i may get yields that agent the same surplus: surplus_i =
        # bid_i * utility_ij - price_j.
        residual[:pair_count] = a[row] + c[column] - lam[row] * utilities[row, column]
        jacobian[pair_indices, row] = -utilities[row, column]
        jacobian[pair_indices, n + row] = 1.0
        jacobian[pair_indices, 2 * n + column] = 1.0
        for i in range(n):
            of_agent = 3 * n + np.flatnonzero(row == i)
            of_item = 3 * n + np.flatnonzero(column == i)
            residual[pair_count + i] = z[of_agent].sum() - 1.0
            jacobian[pair_count + i, of_agent] = 1.0
            residual[pair_count + n + i] = z[of_item].sum() - 1.0
            jacobian[pair_count + n + i, of_item] = 1.0
            k = pair_count + 2 * n + i
            if paying[i]:
                residual[k] = float(c[column[row == i]] @ x[row == i]) - 1.0
                jacobian[k, of_agent] = c[column[row == i]]
                jacobian[k, 2 * n + column[row == i]] = x[row == i]
            else:
                residual[k], jacobian[k, i] = lam[i] - bids[i], 1.0
        for k, (i, j) in enumerate(tied, pair_count + 3 * n):
            residual[k], jacobian[k, 2 * n + j] = c[j], 1.0
            if i < n:
                residual[k] += a[i] - lam[i] * utilities[i, j]
                jacobian[k, i], jacobian[k, n + i] = -utilities[i, j], 1.0
        step = np.linalg.lstsq(jacobian, residual, rcond=None)[0]
        z = z - step * min(1.0, 1.0 / max(1e-300, float(np.abs(step).max())))
        if not np.isfinite(z).all():
            return None
        if np.abs(step).max() < 1e-14:
            break
    refined_chances = np.zeros((n, n))
    refined_chances[row, column] = z[3 * n :]
    return Theorem5Equilibrium(z[:n], refined_chances, z[2 * n : 3 * n]) if (z[:n] > 0).all() else None


def _price_uniqueness_equations(support: SupportMask, slack: Matrix, prices: Vector) -> list[tuple[int, int]]:
    """Return extra equations that make the equilibrium item prices unique.

    ``support`` marks the (agent, item) pairs with positive probability. Its equations alone may leave some
    prices undetermined.

    Together with the support, they connect every item to one with price 0.

    Returns:
        Pairs (i, j): agent i would take item j at any lower price. A pair (n, j) means that item j is free.
    """
    n = len(support)
    # The elements are the agents, one that stands for price 0, and the items.
    joined = UnionFind()
    for i, j in zip(*np.nonzero(support), strict=True):
        joined.union(int(i), n + 1 + int(j))
    pairs = []
    for flat_index in np.argsort(np.vstack([slack, prices]), axis=None, kind="stable").tolist():
        i, j = divmod(flat_index, n)
        if joined[i] != joined[n + 1 + j]:
            joined.union(i, n + 1 + j)
            pairs.append((i, j))
    return pairs
