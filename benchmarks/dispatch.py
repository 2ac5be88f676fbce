"""Time economic dispatch on generated grids in lockstep, beside HiGHS.

``python -m benchmarks.dispatch [JOB ...]`` prints CPU seconds in one process. A job includes loading, the
rounds, the checks and saving. HiGHS's time includes building its model, and is the best of three. The exit
code is 1 if a run fails, or if the costs or prices differ.
"""

import argparse
import sys
import tempfile
import time
import timeit
from typing import Any

import networkx as nx
import numpy as np

import vicinal
from benchmarks.dispatch_grids import Grid, generate_grid, read_nodal_prices, solve_with_highs, state_problem

JOBS: dict[str, dict[str, Any]] = {
    "hour-300": {"buses": 300},
    "hour-800": {"buses": 800},
    "day-73": {"buses": 73, "periods": 24, "ramps": True},
}
COST_TOLERANCE, PRICE_TOLERANCE = 1e-6, 1e-4


def run_agents(grid: Grid) -> tuple[Any, float]:
    """Return the result of a saved run, and its CPU seconds."""
    problem = state_problem(grid)
    with tempfile.TemporaryDirectory() as folder:
        began = time.process_time()
        result = vicinal.run(
            nx.Graph(grid.lines), "clearing", **problem, lockstep=True, plot=False, out=f"{folder}/run"
        )
        return result, time.process_time() - began


def compare(name: str) -> bool:
    """Print a job's row of the table, and return whether both solvers agree."""
    grid = generate_grid(seed=0, **JOBS[name])
    result, seconds = run_agents(grid)
    central = min(timeit.repeat(lambda: solve_with_highs(grid), timer=time.process_time, number=1, repeat=3))
    cost, prices = solve_with_highs(grid)
    cost_error = abs(result.cost / cost - 1)
    price_error = np.abs(read_nodal_prices(grid, result) - prices).max() / np.abs(prices).max()
    print(
        f"| {name} | {len(grid.lines):,} | {result.rounds:,} | {seconds:.1f} | {central:.3f} "
        f"| {seconds / central:,.0f} | {cost_error:.0e} | {price_error:.0e} |",
        flush=True,
    )
    return bool(result.passed and cost_error <= COST_TOLERANCE and price_error <= PRICE_TOLERANCE)


def main() -> int:
    """Run the selected jobs, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    names = parser.parse_args().jobs or list(JOBS)
    if unknown := [name for name in names if name not in JOBS]:
        parser.error(f"no job {unknown[0]!r}; expected one of {', '.join(JOBS)}")
    run_agents(generate_grid(9, seed=0))  # for the imports
    print("| job | lines | rounds | agents, CPU s | HiGHS, CPU s | multiple | cost error | price error |")
    print("|---" * 8 + "|")
    agreements = [compare(name) for name in names]
    return int(not all(agreements))


if __name__ == "__main__":
    sys.exit(main())
