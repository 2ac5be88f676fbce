"""Try to refute the equilibria that ``vicinal.find_equilibria`` returns for random games.

``python -m benchmarks.random_games SEED [GAMES] [TEXT]`` prints the table in benchmarks/mechanisms.md, with
GAMES games of each kind whose name contains TEXT. It exits with 1 if an equilibrium without a "not checked"
is refuted. The better replies come from trying all reports or from SciPy, and never from vicinal's search.
"""

import itertools
import logging
import random
import sys
import time
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np
from scipy.optimize import minimize

import vicinal
from benchmarks import random_game_rules as rules

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

# A reply refutes an equilibrium if it gains more than this fraction of the larger stake, which is the size of
# an agent's utility plus that of its payment. It is the default of `stopping.tolerance`.
TOLERANCE = 1e-6
AGENTS = ("a", "b")


@dataclass(frozen=True)
class RandomGame:
    """A game of two agents.

    Attributes:
        mechanism: the section ``[mechanism]``.
        private: the true inputs.
        best_payoff: returns the most that an agent can get against the other's report.
    """

    mechanism: dict[str, Any]
    private: dict[str, Any]
    best_payoff: Callable[[str, Any], float]


def draw_table_game(rng: random.Random, mechanism: Any) -> RandomGame:
    """Return a game with a random payoff for each agent and each pair of actions."""
    actions = mechanism.ACTIONS
    tables = {i: [[rng.uniform(0, 10) for _ in actions] for _ in actions] for i in AGENTS}

    def best_payoff(agent: str, other: Any) -> float:
        return max(row[actions.index(other)] for row in tables[agent])

    private = {i: rng.choice(actions) for i in AGENTS}
    return RandomGame({"name": mechanism, "tables": tables}, private, best_payoff)


def draw_fixed_cost_game(rng: random.Random, markets: int) -> RandomGame:
    """Return Cournot's game in which each market that a firm serves has a fixed cost."""
    fixed_cost = rng.uniform(200, 1200)
    costs = {i: [rng.uniform(5, 35) for _ in range(markets)] for i in AGENTS}

    def best_payoff(agent: str, other: Sequence[float]) -> float:
        def profit(quantities: Any) -> float:
            served = quantities > 0
            prices = np.maximum(rules.DEMAND - quantities - other, 0)
            return float((prices - costs[agent]) @ quantities - fixed_cost * served.sum())

        return _maximise_on_each_support(profit, markets, start=10.0)

    return RandomGame({"name": rules.Cournot, "fixed_cost": fixed_cost}, costs, best_payoff)


def draw_budget_game(
    rng: random.Random, goods: int, *, priced: bool = False, power: float = 1.0, fee: float = 0.0
) -> RandomGame:
    """Return a trading post in which the true inputs fill the budget. A bid x costs ``price * x**power`` of
    it, and each positive bid costs up to ``fee`` in money.
    """
    prices = np.array([rng.uniform(0.5, 2) if priced else 1.0 for _ in range(goods)])
    fee *= rng.random()
    values = {}
    for agent in AGENTS:
        weights = np.array([rng.uniform(1, 9) for _ in range(goods)])
        values[agent] = (weights * (rules.BUDGET / (prices @ weights**power)) ** (1 / power)).tolist()

    def best_payoff(agent: str, other: Sequence[float]) -> float:
        def payoff(weights: Any) -> float:
            if not weights.any():
                return 0.0
            bids = weights * (rules.BUDGET / (prices @ weights**power)) ** (
                1 / power
            )  # more is always better
            return float(bids / (bids + other + rules.RESERVE) @ values[agent] - fee * (bids > 0).sum())

        return _maximise_on_each_support(payoff, goods, start=1.0)

    mechanism = {"name": rules.TradingPost, "prices": prices.tolist(), "power": power, "fee": fee}
    return RandomGame(mechanism, values, best_payoff)


def _maximise_on_each_support(payoff: Callable[[Any], float], size: int, start: float) -> float:
    """Return the largest payoff that Nelder-Mead finds for any choice of the numbers that are not 0."""
    best = payoff(np.zeros(size))
    for support in itertools.product((0.0, 1.0), repeat=size):
        if any(support):
            result = minimize(
                lambda x, support=support: -payoff(np.abs(x) * support),
                np.full(size, start),
                method="Nelder-Mead",
                options={"xatol": 1e-7, "fatol": 1e-11},
            )
            best = max(best, -result.fun)
    return best


KINDS: Mapping[str, Callable[[random.Random], RandomGame]] = {
    "finite, words": lambda rng: draw_table_game(rng, rules.WordGame),
    "finite, bounded whole numbers": lambda rng: draw_table_game(rng, rules.NumberGame),
    "finite, records": lambda rng: draw_table_game(rng, rules.RecordGame),
    "fixed cost, 1 market": lambda rng: draw_fixed_cost_game(rng, 1),
    "fixed cost, 2 markets": lambda rng: draw_fixed_cost_game(rng, 2),
    "budget, 2 goods": lambda rng: draw_budget_game(rng, 2),
    "budget, 3 goods": lambda rng: draw_budget_game(rng, 3),
    "budget with prices": lambda rng: draw_budget_game(rng, 2, priced=True),
    "quadratic budget": lambda rng: draw_budget_game(rng, 2, power=2.0),
    "budget with fees": lambda rng: draw_budget_game(rng, 2, fee=2.0),
}


def count_outcomes(kind: str, seed: int, games: int) -> Counter[str]:
    """Play random games of one kind, and count the ``equilibria``, and those that are ``exact``, ``not
    checked`` or ``refuted``. One that says "not checked" does not count as refuted.
    """
    counts: Counter[str] = Counter()
    for number in range(games):
        game = KINDS[kind](random.Random(f"{kind} {seed} {number}"))
        equilibria = vicinal.find_equilibria([AGENTS], game.mechanism, private=game.private)
        for equilibrium in equilibria:
            counts["equilibria"] += 1
            counts["exact"] += equilibrium.exact
            if equilibria.not_checked:
                counts["not checked"] += 1
            else:
                counts["refuted"] += measure_best_gain(game, equilibrium) > TOLERANCE
    return counts


def measure_best_gain(game: RandomGame, equilibrium: Any) -> float:
    """Return the largest gain from a reply to an equilibrium, as a fraction of the larger stake."""
    mechanism = game.mechanism["name"]()
    gains = []
    stakes = []
    for agent, other in itertools.permutations(AGENTS):
        utility = mechanism.utility(game.private[agent], equilibrium.allocation[agent])
        payment = equilibrium.payment[agent]
        gains.append(game.best_payoff(agent, equilibrium.reports[other]) - (utility - payment))
        stakes.append(abs(utility) + abs(payment))
    return max(gains) / (max(stakes) or 1.0)


def main(seed: str = "1", games: str = "5", text: str = "") -> int:
    """Print the table."""
    logging.getLogger("vicinal").setLevel(logging.ERROR)  # the table counts the notices
    columns = ("equilibria", "exact", "not checked", "refuted")
    print(f"| kind | games | {' | '.join(columns)} | CPU seconds |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    refuted = 0
    for kind in KINDS:
        if text not in kind:
            continue
        began = time.process_time()
        counts = count_outcomes(kind, int(seed), int(games))
        refuted += counts["refuted"]
        cells = " | ".join(str(counts[column]) for column in columns)
        print(f"| {kind} | {games} | {cells} | {time.process_time() - began:.1f} |", flush=True)
    return int(refuted > 0)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
