"""Measure the rounds and CPU time of runs with Cobb-Douglas utilities, beside SciPy's central solver.

python -m benchmarks.several_goods [--agents 10 100] [--goods 2 5]
"""

from __future__ import annotations

import argparse
import itertools
import math
import tempfile
import time
from typing import Any

import networkx as nx
import numpy as np
from scipy.optimize import LinearConstraint, minimize

import vicinal
from vicinal.broker._system.blas_threads import limit_to_one_thread


def time_run(mechanism: str, exponents: Any) -> tuple[vicinal.Result, float]:
    """Return a whole run in lockstep on a star, which must pass, and its CPU seconds."""
    agents, goods = exponents.shape
    utilities = [lambda *x, row=row: math.prod(map(pow, x, row)) for row in exponents.tolist()]
    with tempfile.TemporaryDirectory() as out:
        began = time.process_time()
        result = vicinal.run(
            nx.star_graph(agents - 1),
            utilities=utilities,
            capacities=[agents] * goods,
            mechanism=mechanism,
            lockstep=True,
            plot=False,
            out=f"{out}/run",
        )
        seconds = time.process_time() - began
    if not result.passed:
        raise RuntimeError(f"{mechanism}: {result.verdict}")
    return result, seconds


def time_scipy(exponents: Any) -> tuple[Any, float]:
    """Return the shares that SLSQP finds with exact gradients, and its CPU seconds."""
    agents, goods = exponents.shape

    def loss_and_gradient(flat: Any) -> tuple[float, Any]:
        shares = flat.reshape(agents, goods)
        values = np.prod(shares**exponents, axis=1, keepdims=True)
        return -values.sum(), -(values * exponents / shares).ravel()

    began = time.process_time()
    solution = minimize(
        loss_and_gradient,
        np.ones(exponents.size),
        method="SLSQP",
        jac=True,
        bounds=[(1e-9, None)] * exponents.size,
        constraints=LinearConstraint(np.tile(np.eye(goods), agents), agents, agents),
        options={"ftol": 1e-12, "maxiter": 1000},
    )
    seconds = time.process_time() - began
    if not solution.success:
        raise RuntimeError(f"SciPy: {solution.message}")
    return solution.x.reshape(agents, goods), seconds


def main() -> None:
    """Print a row for each number of agents and goods."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="+", default=[10, 100])
    parser.add_argument("--goods", type=int, nargs="+", default=[2, 5])
    chosen = parser.parse_args()
    time_run("summary", np.full((2, 2), 0.3))  # imports are not counted
    print("| agents | goods | `private-goods` | `summary` | SciPy | largest difference of a share |")
    print("|---" * 6 + "|")
    for agents, goods in itertools.product(chosen.agents, chosen.goods):
        exponents = np.random.default_rng(1).uniform(0.3, 0.9, (agents, goods)) / goods
        with limit_to_one_thread():  # waiting threads would count as CPU time
            best, scipy_seconds = time_scipy(exponents)
            runs = [time_run(mechanism, exponents) for mechanism in ("private-goods", "summary")]
        difference = max(np.abs(run.allocation[i] - best[i]).max() for run, _ in runs for i in range(agents))
        cells = [f"{run.rounds} rounds, {seconds:.1f} s |" for run, seconds in runs]
        print(f"| {agents} | {goods} |", *cells, f"{scipy_seconds:.3f} s | {difference:.0e} |", flush=True)


if __name__ == "__main__":
    main()
