"""Compute taxes that make truthful reporting optimal, for every combination of the agents' types.

Arrays have one axis per agent, indexed by its report. ``worth[i]`` has a further first axis for agent i's
true type, and ``beliefs[i]`` is its prior over the profiles.
"""

import itertools
from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.fair._protocol.correlated_taxes import SUFFICIENT_MARGIN
from vicinal.mechanisms.fair._protocol.tax_program import TaxProgram

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


def solve_dominant_taxes(worth: Sequence[Vector]) -> Vector:
    """Return the highest taxes at which truthful reporting is dominant and no agent loses by taking part. The
    method is Bellman-Ford. If no such taxes exist, the result leaves a profitable misreport.
    """
    taxes = []
    for i, agent_values in enumerate(worth):
        by_report = np.moveaxis(agent_values, i + 1, 1)
        tax = truthful = np.einsum("kk...->k...", by_report)
        for _ in by_report:
            tax = (tax + (truthful[:, None] - by_report)).min(axis=1)
        taxes.append(np.moveaxis(tax, 0, i))
    return np.array(taxes)


def solve_bayesian_taxes(worth: Sequence[Vector], beliefs: Sequence[Vector], scale: float) -> Vector:
    """Return budget-balanced taxes that best deter agents from misreporting their types.

    The taxes maximise the smallest expected loss from a misreport, up to ``SUFFICIENT_MARGIN * scale``.
    Among such taxes, the smallest in magnitude are chosen.
    """
    index = np.arange(len(worth) * beliefs[0].size).reshape(len(worth), *beliefs[0].shape)
    program = TaxProgram(index.size, None, SUFFICIENT_MARGIN * scale)
    for i, agent_values in enumerate(worth):
        for true, reported in itertools.permutations(range(len(agent_values)), 2):
            probabilities = _conditional_belief(beliefs[i], i, true)
            row = dict(zip(np.ravel(index[i].take(true, i)), probabilities, strict=True))
            row.update(zip(np.ravel(index[i].take(reported, i)), -probabilities, strict=True))
            program.rows.append(
                (
                    row,
                    float(
                        probabilities
                        @ np.ravel(agent_values[true].take(true, i) - agent_values[true].take(reported, i))
                    ),
                )
            )
    if not program.rows or not scale:
        return np.zeros(index.shape)
    program.sums = [dict.fromkeys(column, 1.0) for column in index.reshape(len(worth), -1).T]
    taxes = np.reshape(program.smallest_optimal_taxes(scale), index.shape)
    return np.asarray(taxes - taxes.mean(axis=0))


def find_best_misreport(
    worth: Sequence[Vector], taxes: Vector, beliefs: Sequence[Vector]
) -> tuple[float, int, int, int]:
    """Find the most profitable report of any agent, and return (gain, agent, true type, reported type).

    The gain depends on the other agents' types. If ``beliefs`` is given, use its expectation over those
    types, and otherwise its maximum.
    """
    misreports = []
    for i, agent_values in enumerate(worth):
        for true, reported in itertools.product(range(len(agent_values)), repeat=2):
            payoff = agent_values[true] - taxes[i]
            gains = np.ravel(payoff.take(reported, i) - payoff.take(true, i))
            gain = _conditional_belief(beliefs[i], i, true) @ gains if beliefs else gains.max()
            misreports.append((float(gain), i, true, reported))
    return max(misreports)


def _conditional_belief(belief: Vector, agent: int, kind: int) -> Vector:
    probabilities = np.ravel(belief.take(kind, agent))
    return np.asarray(probabilities / probabilities.sum())
