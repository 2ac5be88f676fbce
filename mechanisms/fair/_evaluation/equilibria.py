"""Enumerate the equilibria of a small fair-sharing game with two agents. Each agent reports a type and
chooses from a finite list how much of the good to request on top of its share.

Two agents with two equally likely types share one unit (``corn``). If their reports differ, the high reporter
pays ``tax`` to the other. Each also sends a nudge (see ``nudges``) from a finite grid.
"""

from __future__ import annotations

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
    setting = reserve_for_nudges(SharingProblem("corn", types), 2, most)
    grid = [most * k / steps for k in range(1 - steps, steps)]
    messages: list[ReportAndNudge] = [(kind, nudge) for kind in (0, 1) for nudge in grid]

    def payoff(own: int, mine: ReportAndNudge, theirs: ReportAndNudge) -> float:
        (kind, nudge), other = mine, theirs[0]
        share = fair_shares_by_type(setting, (2 - kind - other, kind + other))[kind]
        paid = tax * (kind - other) + nudge_payment(setting, share, kind, nudge, most)
        return setting.value(share + nudge, own) - paid

    table = {key: payoff(*key) for key in itertools.product((0, 1), messages, messages)}
    strategies: list[PureStrategy] = list(itertools.product(messages, messages))

    def best_responses(theirs: PureStrategy) -> tuple[frozenset[ReportAndNudge], ...]:
        """Return each type's best responses to the opponent's strategy."""
        answers = []
        for own in (0, 1):
            paid = {m: 0.5 * math.fsum(table[own, m, t] for t in theirs) for m in messages}
            top = max(paid.values()) - 1e-12
            answers.append(frozenset(m for m, p in paid.items() if p >= top))
        return tuple(answers)

    answers = {theirs: best_responses(theirs) for theirs in strategies}
    found = {
        (mine, theirs)
        for theirs in strategies
        for mine in itertools.product(answers[theirs][0], answers[theirs][1])
        if all(theirs[own] in answers[mine][own] for own in (0, 1))
    }
    said = {tuple((low[0], high[0]) for low, high in pair) for pair in found}
    return sorted({_describe_reports(*pair) for pair in said})


def _describe_reports(mine: tuple[int, int], theirs: tuple[int, int]) -> str:
    return (
        REPORT_DESCRIPTIONS[mine]
        if mine == theirs
        else " against ".join(sorted((REPORT_DESCRIPTIONS[mine], REPORT_DESCRIPTIONS[theirs])))
    )
