"""Measure the rounds and CPU time of runs with Cobb-Douglas utilities, beside SciPy's central solver.

python -m benchmarks.several_goods [--agents 10 100] [--goods 2 5]

With ``--hours 6 24``, time runs with ``at_most`` beside the mechanism ``clearing`` instead.
"""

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
from vicinal._base.system.blas_threads import limit_to_one_thread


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
            agent=mechanism,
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


def time_limits(mechanism: str, utilities: list[Any], environment: dict[str, Any]) -> tuple[Any, float]:
    """Return the shares of a whole run in lockstep on a star, which must pass, and its CPU seconds."""
    graph, began = nx.star_graph(len(utilities) - 1), time.process_time()
    result = vicinal.run(
        graph,
        mechanism,
        utilities=dict(enumerate(utilities)),
        environment=environment,
        lockstep=True,
        out=False,
    )
    if not result.passed:
        raise RuntimeError(f"{mechanism}: {result.verdict}")
    return np.array([result.allocation[i] for i in graph]), time.process_time() - began


def compare_with_clearing(family: str, agents: int, hours: int) -> str:
    """Return a row of the table for hourly limits, beside the same problem as cvxpy models."""
    import cvxpy

    rng = np.random.default_rng(1)
    capacities = (agents * rng.uniform(0.5, 3, hours)).tolist()
    hessian = -np.eye(hours) - 1 / hours  # the hours replace each other
    utilities, programs = [], []
    for w in rng.uniform(1, 5, (agents, hours)):
        x = cvxpy.Variable(hours)
        if family == "log":
            utilities.append({"family": family, "w": w.tolist()})
            cost = -w @ cvxpy.log1p(x)
        else:
            utilities.append({"family": family, "hessian": hessian, "sigma": w})
            cost = cvxpy.quad_form(x, -hessian) / 2 - w @ x
        programs.append(vicinal.program(x, cost, [x >= 0, x <= capacities]))
    shares, seconds = time_limits(
        "summary", utilities, {"capacities": capacities, "floor": 0, "at_most": True}
    )
    limits = {"periods": hours, "tariff": 0, "limits": {"supply": {"upper": capacities}}}
    cleared, clearing_seconds = time_limits("clearing", programs, limits)
    times = f"{seconds:.1f} s | {clearing_seconds:.1f} s"
    return f"| {agents} | {hours} | `{family}` | {times} | {np.abs(shares - cleared).max():.0e} |"


def print_hourly_limits(agent_counts: list[int], hour_counts: list[int]) -> None:
    """Print a row for each number of agents and hours, with a family and with coupled goods."""
    print("| agents | goods | utilities | `summary` | `clearing` | largest difference of a share |")
    print("|---" * 6 + "|")
    with limit_to_one_thread():
        compare_with_clearing("log", 2, 2)  # imports are not counted
        for agents, hours, family in itertools.product(agent_counts, hour_counts, ("log", "quadratic-form")):
            print(compare_with_clearing(family, agents, hours), flush=True)


def main() -> None:
    """Print a row for each number of agents and goods."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="+", default=[10, 100])
    parser.add_argument("--goods", type=int, nargs="+", default=[2, 5])
    parser.add_argument("--hours", type=int, nargs="+")
    chosen = parser.parse_args()
    if chosen.hours:
        print_hourly_limits(chosen.agents, chosen.hours)
        return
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
