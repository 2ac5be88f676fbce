"""Search for a feasible allocation that is better for some agent and worse for none."""

import itertools
from collections.abc import Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.comparison import relative_error
from vicinal.mechanisms.testing.report import Finding, WorstCase

if TYPE_CHECKING:
    from vicinal.interface.environment import Environment
    from vicinal.interface.game import Amounts, Game

PARETO_EFFICIENCY = "pareto-efficiency"
# The fractions of an amount that the search adds, removes or transfers.
_STEPS = (1.0, 0.5, 0.1, 0.01)


def check_pareto_efficiency(
    environment: Environment, game: Game, amounts: Amounts, *, has_money: bool, scale: float, tolerance: float
) -> Finding:
    """Compare an allocation with the optimum, and with the nearby allocations that ``is_feasible`` accepts.

    With money, any gain in welfare is an improvement, because payments can divide it among all agents.
    Gains are relative to ``scale``, the size of the utilities.
    """
    optimum = environment.optimum(game)
    candidates = [] if optimum is None else [optimum]
    if environment.is_feasible(game, amounts) is not None:
        candidates += [x for x in _list_nearby_allocations(amounts) if environment.is_feasible(game, x)]
    elif optimum is None:
        return Finding(PARETO_EFFICIENCY, None, tolerance, "not checked: needs optimum() or is_feasible()")
    worst, before = WorstCase(), environment.utilities_of_allocation(game, amounts)
    for candidate in candidates:
        after = environment.utilities_of_allocation(game, candidate)
        if has_money:
            gain = environment.welfare(game, candidate) - environment.welfare(game, amounts)
            effect = f"raises the welfare by {gain:.3g}"
        elif all(after[i] >= before[i] for i in before):
            gain, agent = max((after[i] - before[i], i) for i in before)
            effect = f"gives {agent} {gain:.3g} more utility and nobody less"
        else:
            continue
        changed = {i: np.ravel(x).tolist() for i, x in candidate.items() if list(x) != list(amounts[i])}
        size = relative_error(max(gain, 0.0), scale, *after.values())
        worst.see(size, f"the allocation {changed} {effect}")
    return worst.finding(PARETO_EFFICIENCY, tolerance)


def _list_nearby_allocations(amounts: Amounts) -> Iterator[Amounts]:
    """Yield allocations in which one agent's amount of a good changes, or two agents exchange their bundles,
    transfer a good or trade one good for another.
    """

    def move(*changes: tuple[str, int, float]) -> Amounts:
        moved = {i: list(x) for i, x in amounts.items()}
        for agent, good, change in changes:
            moved[agent][good] += change
        return moved

    # The step for an agent that has nothing is the largest amount, or one item if nothing is allocated.
    largest = max((abs(x) for row in amounts.values() for x in row), default=0.0) or 1.0
    for i, row in amounts.items():
        for good, step, sign in itertools.product(range(len(row)), _STEPS, (1, -1)):
            yield move((i, good, sign * step * largest))
    for i, j in itertools.permutations(amounts, 2):
        if len(amounts[i]) != len(amounts[j]):
            continue
        if i < j:
            yield {**amounts, i: amounts[j], j: amounts[i]}
        for good, step in itertools.product(range(len(amounts[i])), _STEPS):
            transfer = ((i, good, -step * amounts[i][good]), (j, good, step * amounts[i][good]))
            yield move(*transfer)
            for other, amount in enumerate(amounts[j]):
                if i < j and other != good and amount:
                    yield move(*transfer, (j, other, -step * amount), (i, other, step * amount))
