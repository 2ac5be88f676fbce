"""Time the plan of a depot whose cars come and go at any minute: ``python -m benchmarks.depot``.

Each depot is also planned with its stays widened to whole hours, and shortened to quarter hours. SciPy's
HiGHS solves the same stays as one linear program, and checks the cost.
"""

import argparse
import time
from typing import Any

import numpy as np
import pandas as pd
from scipy import sparse
from scipy.optimize import linprog

import vicinal
from benchmarks.meter_files import measure

START = pd.Timestamp("2027-01-04 12:00")
POWER = 11.0  # of each charger, in kW
ROOM = 3.5  # of the connection for each car of a night, in kW
HOURLY, QUARTERLY, ANY_MINUTE = "on the hour", "in quarter hours", "at any minute"


class Depot:
    """Cars that each stay for one night of some days, under hourly prices. Times are minutes from noon."""

    def __init__(self, cars: int, days: int, stays: str) -> None:
        self.stays = stays
        rng = np.random.default_rng(0)
        noon = 1440 * (np.arange(cars) % days)
        self.arrivals = noon + rng.integers(4 * 60, 10 * 60, cars)
        self.departures = noon + rng.integers(17 * 60, 21 * 60, cars)
        if stays == HOURLY:
            self.arrivals = self.arrivals // 60 * 60
            self.departures = -(-self.departures // 60) * 60
        self.energies = rng.uniform(10, 40, cars)
        hours = np.arange(24 * days)
        self.prices = 0.25 + 0.1 * np.sin(hours * np.pi / 12) + rng.normal(0, 0.02, len(hours))
        self.limit = ROOM * -(-cars // days)

    def plan(self) -> vicinal.Result:
        """Return vicinal's plan, with its checks."""
        cars: dict[int, Any] = {
            k: {
                "device": "vehicle",
                "energy": energy,
                "power": POWER,
                "arrive": str(START + pd.Timedelta(minutes=self.arrivals[k])),
                "depart": str(START + pd.Timedelta(minutes=self.departures[k])),
            }
            for k, energy in enumerate(self.energies.tolist())
        }
        tariff = pd.Series(self.prices, pd.date_range(START, periods=len(self.prices), freq="h"))
        environment: dict[str, Any] = {"tariff": tariff, "limits": {"connection": {"upper": self.limit}}}
        if self.stays == QUARTERLY:
            environment["hours"] = 0.25
        tree = [((k - 1) // 4, k) for k in range(1, len(cars))]
        return vicinal.run(
            tree, "clearing", utilities=cars, environment=environment, lockstep=True, out=False, plot=False
        )

    def solve_least_cost(self) -> float:
        """Return the optimum of a linear program, whose variables are each car's power in each period."""
        step = 15 if self.stays == QUARTERLY else 1
        arrivals, departures = -(-self.arrivals // step) * step, self.departures // step * step
        edges = np.unique(np.r_[60 * np.arange(len(self.prices) + 1), arrivals, departures])
        starts, hours = edges[:-1], np.diff(edges) / 60
        cars, periods = np.nonzero((arrivals[:, None] <= starts) & (starts < departures[:, None]))
        variables = np.arange(len(cars))
        best = linprog(
            (self.prices[starts // 60] * hours)[periods],
            sparse.coo_array((np.ones(len(cars)), (periods, variables)), (len(starts), len(cars))),
            np.full(len(starts), self.limit),
            sparse.coo_array((hours[periods], (cars, variables))),
            self.energies,
            (0, POWER),
        )
        return float(best.fun)


def measure_depot(cars: int, days: int, stays: str, repeats: int) -> str:
    """Return the table's row for a depot."""
    depot = Depot(cars, days, stays)
    results: list[vicinal.Result] = []
    seconds, megabytes = measure(lambda: results.append(depot.plan()), repeats)
    began = time.process_time()
    least_cost = depot.solve_least_cost()
    central_seconds = time.process_time() - began
    result = results[0]
    if not result.passed or abs(result.cost - least_cost) > 1e-6 * least_cost:
        raise SystemExit(f"{cars} cars, {days} days: {result.verdict}, {result.cost} for {least_cost}")
    return (
        f"| {cars} | {days} | {stays} | {len(result.hours)} | {seconds:.2f} s | {megabytes:.0f} MB "
        f"| {central_seconds:.3f} s | {result.cost:.2f} |"
    )


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3)
    repeats = parser.parse_args().repeats
    Depot(2, 1, HOURLY).plan()  # for the imports
    print("| cars | days | stays | periods | time | memory | HiGHS | cost |")
    print("|--:|--:|---|--:|--:|--:|--:|--:|")
    for cars, days in ((20, 1), (20, 7), (200, 1)):
        for stays in (HOURLY, QUARTERLY, ANY_MINUTE) if days == 1 else (HOURLY, ANY_MINUTE):
            print(measure_depot(cars, days, stays, repeats), flush=True)


if __name__ == "__main__":
    main()
