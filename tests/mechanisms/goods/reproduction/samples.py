"""Synthetic convergence curves that match the values expected by the reproduction of the thesis. Tests alter
them to check that a verdict changes.
"""

from functools import cache

import numpy as np

from vicinal.mechanisms.goods._experiments.reproduction import published
from vicinal.mechanisms.goods._experiments.reproduction.cases import (
    DYNAMICS,
    GRAPHS,
    MECHANISMS,
    SEEDS,
    TABLE_1_SEED,
    GoodsCase,
)
from vicinal.mechanisms.goods._experiments.reproduction.claims import AgreedParameters
from vicinal.mechanisms.goods._experiments.reproduction.curve import ConvergenceCurve
from vicinal.mechanisms.goods._experiments.reproduction.lockstep_run import is_round_stored

# For each seed, the offset of its synthetic run's length from the expected median, in rounds.
SPREAD = {0: -2, 1: -1, 2: 0, 3: 1, 4: 2}
FIRST = {"private-goods": 1e4, "public-goods": 40.0}
NORM = {"private-goods": 1e-3 / 2e-9, "public-goods": 1e-5 / 8e-9}


@cache
def grid(last: int) -> np.ndarray:
    """Return the round numbers that a convergence curve stores if its run ends in round ``last``."""
    return np.array([n for n in range(last + 1) if is_round_stored(n) or n == last])


def curve(
    case: GoodsCase, reached: int | None, over: str = "lockstep", played: int | None = None
) -> ConvergenceCurve:
    """Return a curve that falls geometrically and meets the tolerance in round ``reached``."""
    last = reached if reached is not None else played or 60_000
    rounds = grid(last)
    first = FIRST[case.mechanism]
    message = first * (case.tolerance / first) ** (rounds / last)
    return ConvergenceCurve(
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


def passing_round_count(case: GoodsCase) -> int:
    """Return a convergence time, in rounds, that passes the comparison with the thesis for this case.

    It is near the expected median. Cases with tuned parameters get an eighth of that.
    """
    rounds = published.MEDIAN_ROUNDS[case.mechanism, case.graph, case.dynamics] + SPREAD[case.seed]
    if case.parameters == "tuned":
        return rounds // 8
    return rounds


def curves() -> dict[GoodsCase, ConvergenceCurve]:
    """Return synthetic curves for all cases with the seeds 0 to 4."""
    found = [
        GoodsCase(mechanism, graph, dynamics, seed)
        for mechanism in MECHANISMS
        for graph in GRAPHS
        for dynamics in DYNAMICS
        for seed in SEEDS
    ]
    found += [GoodsCase("private-goods", "tree", "cournot", seed, "tuned") for seed in SEEDS]
    return {case: curve(case, passing_round_count(case)) for case in found}


def table_1_parameters() -> list[AgreedParameters]:
    """Return synthetic mechanism parameters (xi and delta) that match Table 1 of the thesis.

    Among the random graphs, only the one with the seed ``TABLE_1_SEED`` matches exactly. The others get a
    slightly larger delta.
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
            rows.append(AgreedParameters(mechanism, graph, TABLE_1_SEED, xi, number))
    return rows
