"""Synthetic convergence curves that match the values expected by the reproduction of the thesis. Tests alter
them to check that a verdict changes.
"""

from __future__ import annotations

from functools import cache

import numpy as np

from vicinal.mechanisms.goods.reproduction import published
from vicinal.mechanisms.goods.reproduction.cases import (
    DYNAMICS,
    GRAPHS,
    MECHANISMS,
    SEEDS,
    WITNESS,
    GoodsCase,
)
from vicinal.mechanisms.goods.reproduction.curve import Curve
from vicinal.mechanisms.goods.reproduction.play import kept
from vicinal.mechanisms.goods.reproduction.verdicts import AgreedParameters

# For each seed, the offset of its synthetic run's length from the expected median, in rounds.
SPREAD = {0: -2, 1: -1, 2: 0, 3: 1, 4: 2}
FIRST = {"private-goods": 1e4, "public-goods": 40.0}
NORM = {"private-goods": 1e-3 / 2e-9, "public-goods": 1e-5 / 8e-9}


@cache
def grid(last: int) -> np.ndarray:
    """Return the round numbers that a convergence curve stores if its run ends in round ``last``."""
    return np.array([n for n in range(last + 1) if kept(n) or n == last])


def curve(case: GoodsCase, reached: int | None, over: str = "lockstep", played: int | None = None) -> Curve:
    """Return a curve that falls geometrically and meets the tolerance in round ``reached``."""
    last = reached if reached is not None else played or 60_000
    rounds = grid(last)
    first = FIRST[case.mechanism]
    message = first * (case.tolerance / first) ** (rounds / last)
    return Curve(
        case=case,
        xi=0.999,
        delta=1000.0,
        nash_norm1=NORM[case.mechanism],
        reached=reached,
        played=last,
        over=over,
        rounds=rounds,
        message=message,
        allocation=message / 100,
        price=message / 200,
    )


def fast_enough(case: GoodsCase) -> int:
    """Return a convergence time, in rounds, that passes the comparison with the thesis for this case.

    It is near the expected median. Cases with tuned parameters get an eighth of that.
    """
    rounds = published.MEDIANS[case.mechanism, case.graph, case.dynamics] + SPREAD[case.seed]
    if case.parameters == "tuned":
        return rounds // 8
    return rounds


def curves() -> dict[GoodsCase, Curve]:
    """Return synthetic curves for all cases with the seeds 0 to 4."""
    found = [
        GoodsCase(mechanism, graph, dynamics, seed)
        for mechanism in MECHANISMS
        for graph in GRAPHS
        for dynamics in DYNAMICS
        for seed in SEEDS
    ]
    found += [GoodsCase("private-goods", "tree", "cournot", seed, "tuned") for seed in SEEDS]
    return {case: curve(case, fast_enough(case)) for case in found}


def agreed() -> list[AgreedParameters]:
    """Return synthetic mechanism parameters (xi and delta) that match Table 1 of the thesis.

    Among the random graphs, only the one with the seed ``WITNESS`` matches exactly. The others get a slightly
    larger delta.
    """
    rows = []
    for (mechanism, graph), (eps, delta) in published.TABLE_ONE.items():
        xi, number = 1.0 - float(eps.text), float(delta.text)
        if graph == "tree":
            rows.append(AgreedParameters(mechanism, graph, 0, xi, number))
        else:
            rows += [
                AgreedParameters(mechanism, graph, seed, xi, number * (1.02 + 0.01 * seed)) for seed in SEEDS
            ]
            rows.append(AgreedParameters(mechanism, graph, WITNESS, xi, number))
    return rows
