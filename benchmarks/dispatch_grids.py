"""Generate power grids, and state their dispatch for vicinal and for HiGHS."""

from dataclasses import dataclass
from functools import cached_property
from typing import Any

import networkx as nx
import numpy as np
from numpy.typing import NDArray
from scipy import optimize, sparse
from scipy.spatial import Delaunay

Array = NDArray[Any]
BATTERY = {"capacity": 170.0, "power": 50.0, "start": 75.0, "efficiency": 0.92}
NO_BATTERY = {"capacity": 0.0, "power": 0.0, "start": 0.0, "efficiency": 1.0}


@dataclass
class Grid:
    """A grid with linear costs. A grid with ``ramps`` also has the ``BATTERY`` at bus 0.

    Attributes:
        loads: by bus and period.
        sites, high, costs, ramps: each generator's bus, capacity, marginal cost and ramp.
    """

    lines: list[tuple[int, int]]
    reactances: Array
    ratings: Array
    loads: Array
    sites: Array
    high: Array
    costs: Array
    ramps: Array | None

    @cached_property
    def incidence(self) -> Array:
        """The matrix of lines and buses, with -1 where a line begins and 1 where it ends."""
        return np.array([[(i == b) - (i == a) for i in range(len(self.loads))] for a, b in self.lines])

    @cached_property
    def factors(self) -> Array:
        """The flow factors by line and bus, as in docs/mechanisms/dispatch.md."""
        weighted = self.incidence / self.reactances[:, None]
        factors = weighted @ np.pad(np.linalg.inv((self.incidence.T @ weighted)[1:, 1:]), (1, 0))
        factors -= factors.mean(axis=1, keepdims=True)
        return np.where(abs(factors) < 1e-12, 0.0, factors)


def generate_grid(buses: int, seed: int, *, periods: int = 1, ramps: bool = False) -> Grid:
    """Return a planar grid with 1.35 lines for each bus, and a generator for every third.

    Each line can carry its flow if all generators run at the same share of their capacity, but little more,
    so some lines fill. All costs differ, which makes the prices unique.
    """
    rng = np.random.default_rng(seed)
    lines, lengths = _draw_lines(rng.uniform(size=(buses, 2)), rng)
    shape = 0.8 - 0.2 * np.cos(2 * np.pi * (np.arange(periods) - 4) / periods)
    peaks = rng.lognormal(3.5, 0.9, buses) * (rng.uniform(size=buses) < 0.65)
    loads = np.outer(peaks, shape) * rng.uniform(0.97, 1.03, (buses, periods))
    count = buses // 3
    high = rng.lognormal(0, 0.8, count)
    high *= 1.5 * loads.sum(0).max() / high.sum()
    grid = Grid(
        lines,
        reactances=lengths * rng.uniform(0.5, 2, len(lines)) + 0.005,
        ratings=np.zeros(len(lines)),
        loads=loads,
        sites=rng.choice(buses, count),
        high=high,
        costs=rng.uniform(10, 60, count),
        ramps=high * rng.uniform(0.15, 0.4, count) * max(1, 12 / periods) if ramps else None,
    )
    outputs = np.outer(np.bincount(grid.sites, high, buses), loads.sum(0) / high.sum())
    flows = abs(grid.factors @ (loads - outputs)).max(1)
    grid.ratings = (flows + 0.2 * flows.mean()) * rng.uniform(1, 2, len(lines))
    return grid


def _draw_lines(places: Array, rng: np.random.Generator) -> tuple[list[tuple[int, int]], Array]:
    """Return the shortest tree through the places and some short further lines, with their lengths."""
    near = nx.Graph()
    for a, b, c in Delaunay(places).simplices.tolist():
        for i, j in ((a, b), (b, c), (c, a)):
            near.add_edge(i, j, weight=np.linalg.norm(places[i] - places[j]))
    tree = nx.minimum_spanning_tree(near)
    chords = [line for line in near.edges if not tree.has_edge(*line)]
    chords.sort(key=lambda line: near.edges[line]["weight"] * rng.uniform(0.2, 1))
    lines = sorted(tree.edges) + chords[: round(0.35 * len(places))]
    return lines, np.array([near.edges[line]["weight"] for line in lines])


def state_problem(grid: Grid) -> dict[str, Any]:
    """Return the keyword arguments of ``vicinal.run``."""
    limits: dict[str, Any] = {"balance": {"equal": 0}}
    for k, (rating, row) in enumerate(zip(grid.ratings, grid.factors, strict=True)):
        limits[f"line{k}"] = {"lower": -rating, "upper": rating, "coefficients": dict(enumerate(row))}
    devices = {bus: [{"device": "load", "power": load}] for bus, load in enumerate(grid.loads.tolist())}
    for k, bus in enumerate(grid.sites.tolist()):
        ramp = {} if grid.ramps is None else {"ramp": grid.ramps[k]}
        devices[bus].append({"device": "generator", "high": grid.high[k], "linear": grid.costs[k], **ramp})
    if grid.ramps is not None:
        devices[0].append({"device": "battery", **BATTERY})
    return {"utilities": devices, "environment": {"periods": grid.loads.shape[1], "limits": limits}}


def read_nodal_prices(grid: Grid, result: Any) -> Array:
    """Return a run's prices by bus and period."""
    of_lines = np.array([result.limit_prices[f"line{k}"] for k in range(len(grid.lines))])
    return np.asarray(result.limit_prices["balance"] + grid.factors.T @ of_lines)


def solve_with_highs(grid: Grid) -> tuple[float, Array]:
    """Return the least cost, and the prices by bus and period. This model uses no flow factors.

    A period's variables are the outputs, the flows, the voltage angles, and the battery's charge, discharge
    and energy. Its equations are each bus's balance, each line's flow, and the battery's energy.
    """
    (buses, periods), count, lines = grid.loads.shape, len(grid.sites), len(grid.lines)
    battery = NO_BATTERY if grid.ramps is None else BATTERY
    incidence = sparse.csr_array(grid.incidence)
    supply = sparse.csr_array((np.ones(count), (grid.sites, range(count))), (buses, count))
    meter = sparse.csr_array(([-1.0, 1.0], ([0, 0], [0, 1])), (buses, 3))
    store = sparse.csr_array([[-battery["efficiency"], 1 / battery["efficiency"], 1.0]])
    hour = sparse.bmat(
        [
            [supply, incidence.T, None, meter],
            [None, sparse.diags(grid.reactances), -incidence, None],
            [None, None, None, store],
        ]
    )
    carried = sparse.csr_array(([-1.0], ([hour.shape[0] - 1], [hour.shape[1] - 1])), hour.shape)
    equations = sparse.kron(sparse.eye(periods), hour) + sparse.kron(sparse.eye(periods, k=-1), carried)
    sides = np.vstack([grid.loads, np.zeros((lines, periods)), battery["start"] * np.eye(1, periods)])

    angles = np.r_[0, np.full(buses - 1, np.inf)]
    of_battery = [battery["power"], battery["power"], battery["capacity"]]
    low = np.tile(np.r_[np.zeros(count), -grid.ratings, -angles, 0, 0, 0], periods)
    high = np.tile(np.r_[grid.high, grid.ratings, angles, of_battery], periods)
    low[-1] = battery["start"]
    ramps = {}
    if grid.ramps is not None:
        differences = sparse.eye(periods - 1, periods, 1) - sparse.eye(periods - 1, periods)
        changes = sparse.kron(differences, sparse.eye(count, hour.shape[1]))
        ramps = {"A_ub": sparse.vstack([changes, -changes]), "b_ub": np.tile(grid.ramps, 2 * periods - 2)}

    costs = np.tile(np.r_[grid.costs, np.zeros(lines + buses + 3)], periods)
    best = optimize.linprog(
        costs, A_eq=equations, b_eq=sides.T.ravel(), bounds=np.c_[low, high], method="highs", **ramps
    )
    if best.status != 0:
        raise RuntimeError(f"HiGHS found no optimum: {best.message}")
    return best.fun, best.eqlin.marginals.reshape(periods, -1)[:, :buses].T
