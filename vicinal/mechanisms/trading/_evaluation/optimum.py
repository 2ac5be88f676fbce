"""Compute centrally the bandwidth allocation that maximises welfare, a power mean of the agents' bandwidths.

With P_i the sum of q_j over agent i's links, the amounts are u_i = P_i^(-1/power), where q solves the dual:

    min over q >= 0 of  sum_j s_j q_j + sum_i phi(P_i)

The solver is an interior-point Newton method and is independent of the agents' algorithm.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.mechanisms.trading._evaluation.dominant_shares import (
    allocate_dominant_fair_jobs,
    dominant_share_per_job,
)
from vicinal.mechanisms.trading._protocol.schema import trading_inputs

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.interface.game import Amounts, Game, PrivateInput

    Vector = NDArray[np.float64]
    Index = NDArray[np.int64]

MAX_STEPS = 500
# The limit on the steps if prices differ by so many orders of magnitude that each link needs its own centre.
MAX_SEPARATE_STEPS = 5000
SOLVER_TOLERANCE = 1e-13


def link_capacities(private: Mapping[str, PrivateInput]) -> dict[str, float]:
    """Return the capacity of every link that these agents manage, sorted by link name."""
    return dict(
        sorted((j, float(s)) for private_input in private.values() for j, s in private_input["holds"].items())
    )


def reachable_needs(game: Game) -> dict[str, tuple[str, ...]]:
    """Return the links that each bidder needs. A bidder gets () if one of its links is unreachable, because
    the link's managing agent has left or is not a neighbour.
    """
    return {
        i: tuple(private_input["needs"])
        if all(h == i or game.graph.has_edge(i, h) for h in private_input["needs"].values())
        else ()
        for i, private_input in sorted(trading_inputs(game).items())
        if private_input["needs"] or "idle" in private_input
    }


def demands_per_job(game: Game) -> dict[str, dict[str, float]]:
    """Return how much of each link one job needs, as ``{agent: {link: amount}}``. The agents and links are
    those returned by ``reachable_needs``.
    """
    return {
        i: {j: trading_inputs(game)[i].get("coefficients", {}).get(j, 1.0) for j in links}
        for i, links in reachable_needs(game).items()
    }


def optimal_bandwidths(game: Game, rho: float) -> dict[str, float]:
    """Return each agent's welfare-maximising bandwidth, which is 0 if it cannot reach a link that
    it needs.
    """
    links, needs = link_capacities(game.private), reachable_needs(game)
    served = {i: needed for i, needed in needs.items() if needed}
    if not served:
        return dict.fromkeys(needs, 0.0)
    if rho == -math.inf and "coefficients" in game.rules:
        return allocate_dominant_fair_jobs(links, demands_per_job(game))
    if rho == -math.inf:
        users = {j: sum(j in needed for needed in served.values()) for j in links}
        least = min(s / users[j] for j, s in links.items() if users[j])
        return {i: least if needed else 0.0 for i, needed in needs.items()}
    amounts, _ = solve_bandwidths_and_prices(served, links, rho, demands_per_job(game))
    return {i: amounts.get(i, 0.0) for i in needs}


def allocation_welfare(game: Game, amounts: Amounts) -> float:
    """Return the welfare of an allocation, which is the objective that the optimum maximises."""
    rho = game.rules.get("rho", -math.inf)
    links = link_capacities(game.private)
    demands = demands_per_job(game)
    values = {i: float(amounts[i][0]) for i, demand in demands.items() if demand and i in amounts}
    if rho == -math.inf and "coefficients" in game.rules:
        values = {i: jobs * dominant_share_per_job(links, demands[i]) for i, jobs in values.items()}
    return power_mean([*values.values()], rho) if values else 0.0


def power_mean(amounts: list[float], rho: float) -> float:
    """Return the power mean of the agents' bandwidths u, (mean of u^rho)^(1/rho), without overflowing.

    This is the geometric mean for rho = 0, and the minimum for rho = -inf.
    """
    low, high = min(amounts), max(amounts)
    if low <= 0.0 and rho <= 0.0:
        return 0.0
    if rho == -math.inf:
        return low
    if rho == 0.0:
        return math.exp(math.fsum(map(math.log, amounts)) / len(amounts))
    scale = high if rho > 0 else low
    if not scale:
        return 0.0
    return float(scale * (math.fsum((u / scale) ** rho for u in amounts) / len(amounts)) ** (1.0 / rho))


def solve_bandwidths_and_prices(
    needs: Mapping[str, tuple[str, ...]],
    links: Mapping[str, float],
    rho: float,
    coefficients: Mapping[str, Mapping[str, float]] | None = None,
) -> tuple[dict[str, float], dict[str, float]]:
    """Return the unique welfare-maximising bandwidths, and the link prices that support them as a market
    equilibrium. The welfare exponent rho must be below 1.

    Args:
        coefficients: agent -> link -> how much of it one job needs; without them, 1.

    Raises:
        ArithmeticError: if the iteration does not end.
    """
    names = [j for j in links if any(j in needed for needed in needs.values())]
    link_index, power = {j: k for k, j in enumerate(names)}, 1.0 - rho
    pairs = [(i, link_index[j]) for i, needed in enumerate(needs.values()) for j in needed]
    agent_of, link_of = np.array(pairs).T
    need = np.array(
        [coefficients[i][j] if coefficients else 1.0 for i, needed in needs.items() for j in needed]
    )
    problem = (agent_of, link_of, need, np.array([links[j] for j in names]), power)
    try:
        with np.errstate(over="raise", invalid="raise", divide="raise"):
            prices = _solve_link_prices(*problem, separate_centres=False)
    except ArithmeticError, np.linalg.LinAlgError:
        prices = _solve_link_prices(*problem, separate_centres=True)
    amounts = np.bincount(agent_of, need * prices[link_of]) ** (-1.0 / power)
    return dict(zip(needs, amounts.tolist(), strict=True)), dict(zip(names, prices.tolist(), strict=True))


def _solve_link_prices(
    agent_of: Index, link_of: Index, need: Vector, supplies: Vector, power: float, *, separate_centres: bool
) -> Vector:
    """Return the optimal link prices q, computed by a primal-dual interior-point method.

    Newton's method solves demand(q) + z = supplies and q z = centre for positive prices q and slacks z, while
    ``centre`` falls to 0.

    Args:
        agent_of, link_of: the agent and the link of each need, sorted by agent.
        need: the coefficient of each need.
        separate_centres: whether a link's centre is relative to the highest price that its users could pay.
            A common centre follows the dearest link, and far below rho = 0 it throws the others off.
    """
    size = len(supplies)
    counts = np.bincount(agent_of)
    # List all pairs of links that the same agent needs. Each pair contributes to the Hessian, because the
    # price of one link affects the demand for the other.
    partners, first = counts[agent_of], (np.cumsum(counts) - counts)[agent_of]
    link_a = np.repeat(np.arange(len(agent_of)), partners)
    link_b = np.arange(len(link_a)) - (np.cumsum(partners) - partners - first)[link_a]
    agent = agent_of[link_a]
    link_a, link_b, product = link_of[link_a], link_of[link_b], need[link_a] * need[link_b]
    # Start from prices so high that no link's demand exceeds its supply.
    least = np.full(size, np.inf)
    np.minimum.at(least, link_of, need)
    prices = (np.bincount(link_of, need) / supplies) ** power / least
    slack = np.full(size, np.nan)
    steps = MAX_SEPARATE_STEPS if separate_centres else MAX_STEPS
    for _ in range(steps):
        total_price = np.bincount(agent_of, need * prices[link_of])
        amounts = total_price ** (-1.0 / power)
        demand = np.bincount(link_of, need * amounts[agent_of])
        if np.isnan(slack[0]):
            slack = np.maximum(supplies - demand, 0.01 * supplies)
        error = np.abs(demand + slack - supplies) / supplies
        # Test complementary slackness: each link is either free or full. Prices span many orders of
        # magnitude, so a link counts as free if every agent spends a negligible share of its budget on it.
        spent = np.zeros(size)
        np.maximum.at(spent, link_of, need * prices[link_of] / total_price[agent_of])
        left = slack / supplies
        if error.max() < SOLVER_TOLERANCE and np.minimum(left, spent).max() < SOLVER_TOLERANCE:
            clearing: Vector = np.where(left > spent, 0.0, prices)
            return clearing
        units = supplies * prices / spent if separate_centres else np.ones(size)
        centre = 0.1 * float(np.mean(prices * slack / units)) * units
        flat = np.bincount(
            link_a * size + link_b, product * (amounts / total_price / power)[agent], size * size
        ).astype(float)
        hessian: Vector = flat.reshape(size, size) + np.diag(slack / prices)
        scale = np.sqrt(np.diag(hessian))
        # Regularise the Newton system, because the optimal prices need not be unique. All of them give the
        # same allocation.
        hessian = hessian / scale / scale[:, None] + SOLVER_TOLERANCE * np.eye(size)
        step = np.linalg.solve(hessian, (demand - supplies + centre / prices) / scale) / scale
        change = (centre - slack * step) / prices - slack
        falls = [
            (0.995, prices, step),
            (0.995, slack, change),
            (
                min(0.7, 5.0 * power),
                total_price,
                np.bincount(agent_of, need * step[link_of]),
            ),  # an agent's demand is very sensitive to its total price, so limit how far that price falls
        ]
        length = min(
            1.0,
            *(fraction / max(float((-delta / current).max()), 1e-300) for fraction, current, delta in falls),
        )
        prices, slack = prices + length * step, slack + length * change
    raise ArithmeticError(
        f"no optimum after {format_count(steps, 'step')}; a supply is missed by {error.max():.1e} of itself"
    )
