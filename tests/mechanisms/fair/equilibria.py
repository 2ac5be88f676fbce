"""Enumerate the equilibria of a small fair-sharing game with two agents. Each agent reports a type and
chooses from a finite list how much of the good to request on top of its share.

Two agents with two equally likely types share one unit (``corn``). If their reports differ, the high reporter
pays ``tax`` to the other. Each also sends a nudge (see ``nudges``) from a finite grid.
"""

import itertools
import math

from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.nudges import nudge_payment, reserve_for_nudges

ReportAndNudge = tuple[int, float]  # (reported type, requested extra amount)
PureStrategy = tuple[ReportAndNudge, ReportAndNudge]  # one message per true type

REPORT_DESCRIPTIONS = {
    (0, 1): "the truth",
    (0, 0): "all say low",
    (1, 1): "all say high",
    (1, 0): "all say the other type",
}


def find_pure_equilibria(
    tax: float, most: float, steps: int, types: tuple[float, float] = (1.0, 2.0)
) -> list[str]:
    """Find all pure Bayesian equilibria, and describe how the agents report their types in them.

    Each distinct way of reporting gets one label, such as "all say high".

    Args:
        tax: the payment from the high reporter to the low one.
        most: the bound d on a nudge.
        steps: the number of grid intervals from 0 to d. Since d itself is penalised, 1 allows only a zero
            nudge.
    """
    problem = reserve_for_nudges(SharingProblem("corn", types), 2, most)
    grid = [most * k / steps for k in range(1 - steps, steps)]
    messages: list[ReportAndNudge] = [(kind, nudge) for kind in (0, 1) for nudge in grid]

    def payoff(true_type: int, strategy: ReportAndNudge, other_strategy: ReportAndNudge) -> float:
        (kind, nudge), other = strategy, other_strategy[0]
        share = fair_shares_by_type(problem, (2 - kind - other, kind + other))[kind]
        payment = tax * (kind - other) + nudge_payment(problem, share, kind, nudge, most)
        return problem.value(share + nudge, true_type) - payment

    table = {key: payoff(*key) for key in itertools.product((0, 1), messages, messages)}
    strategies: list[PureStrategy] = list(itertools.product(messages, messages))

    def best_responses(other_strategy: PureStrategy) -> tuple[frozenset[ReportAndNudge], ...]:
        """Return each type's best responses to the opponent's strategy."""
        responses = []
        for true_type in (0, 1):
            payoffs = {m: 0.5 * math.fsum(table[true_type, m, t] for t in other_strategy) for m in messages}
            threshold = max(payoffs.values()) - 1e-12
            responses.append(frozenset(m for m, p in payoffs.items() if p >= threshold))
        return tuple(responses)

    responses = {other_strategy: best_responses(other_strategy) for other_strategy in strategies}
    equilibria = {
        (strategy, other_strategy)
        for other_strategy in strategies
        for strategy in itertools.product(responses[other_strategy][0], responses[other_strategy][1])
        if all(other_strategy[true_type] in responses[strategy][true_type] for true_type in (0, 1))
    }
    report_pairs = {tuple((low[0], high[0]) for low, high in pair) for pair in equilibria}
    return sorted({_describe_reports(*pair) for pair in report_pairs})


def _describe_reports(first: tuple[int, int], second: tuple[int, int]) -> str:
    if first == second:
        return REPORT_DESCRIPTIONS[first]
    return " against ".join(sorted((REPORT_DESCRIPTIONS[first], REPORT_DESCRIPTIONS[second])))
