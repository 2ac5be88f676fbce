"""Time whole jobs in lockstep beside cvxpy, which solves the same problems centrally.

``python -m benchmarks.beside_central [JOB ...] [--scale 10]`` prints CPU seconds in one process, the best of
three interleaved runs. A job includes loading, the rounds, the checks and saving. The exit code is 1 if the
two answers to a problem differ.
"""

import argparse
import itertools
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import cvxpy as cp
import networkx as nx
import numpy as np
from numpy.typing import NDArray

import vicinal

Solver = Callable[[], NDArray[np.float64]]
PERIODS, HOURS, POWER = 96, 0.25, 11.0


def run_job(*arguments: Any, **problem: Any) -> Any:
    """Run a problem in lockstep, save it, and return its result, which must pass."""
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(*arguments, lockstep=True, plot=False, out=f"{folder}/run", **problem)
    if not result.passed:
        raise RuntimeError(result.verdict)
    return result


def allocate(agents: int, mechanism: str, **problem: Any) -> NDArray[np.float64]:
    """Run a problem on a binary tree, and return the allocation with one row per agent."""
    tree = nx.full_rary_tree(2, agents)
    result = run_job(tree, mechanism, **problem)
    return np.array([result.allocation[i] for i in tree])


def share_a_good(agents: int, rng: np.random.Generator) -> tuple[Solver, Solver]:
    """Return both solvers for one good with quadratic utilities."""
    theta, sigma = -rng.uniform(0.3, 2, agents), rng.uniform(10, 20, agents)

    def distributed() -> NDArray[np.float64]:
        utilities = {i: {"theta": theta[i], "sigma": sigma[i]} for i in range(agents)}
        environment = {"capacities": [2.0 * agents], "floor": "none"}
        return allocate(agents, "summary", utilities=utilities, environment=environment).ravel()

    def central() -> NDArray[np.float64]:
        x = cp.Variable(agents)
        welfare = cp.Maximize(theta @ cp.square(x) + sigma @ x)
        cp.Problem(welfare, [cp.sum(x) == 2 * agents]).solve(cp.CLARABEL)
        return np.asarray(x.value)

    return distributed, central


def share_a_link(agents: int, rng: np.random.Generator) -> tuple[Solver, Solver]:
    """Return both solvers for flows with logarithmic utilities on one link."""
    weights = rng.uniform(1, 2, agents)

    def distributed() -> NDArray[np.float64]:
        utilities = {i: {"family": "log", "w": weights[i]} for i in range(agents)}
        return allocate(agents, "unicast", utilities=utilities, capacities=[float(agents)]).ravel()

    def central() -> NDArray[np.float64]:
        x = cp.Variable(agents, nonneg=True)
        cp.Problem(cp.Maximize(weights @ cp.log1p(x)), [cp.sum(x) <= agents]).solve(cp.CLARABEL)
        return np.asarray(x.value)

    return distributed, central


def charge_vehicles(agents: int, rng: np.random.Generator) -> tuple[Solver, Solver]:
    """Return both solvers for vehicles behind one transformer. They return the total cost, because the
    cheapest schedules are not unique.
    """
    periods = np.arange(PERIODS)
    tariff, energy = 0.2 + 0.1 * np.cos(periods / 15), rng.uniform(10, 30, agents)
    arrive, depart = rng.integers(0, 30, agents), rng.integers(60, PERIODS, agents)

    def distributed() -> NDArray[np.float64]:
        vehicle = {"device": "vehicle", "power": POWER}
        environment = {
            "kind": "convex",
            "periods": PERIODS,
            "hours": HOURS,
            "tariff": tariff.tolist(),
            "limits": {"transformer": {"upper": 2.0 * agents}},
            "agents": {
                str(i): vehicle | {"energy": energy[i], "arrive": int(arrive[i]), "depart": int(depart[i])}
                for i in range(agents)
            },
        }
        load = allocate(agents, "clearing", environment=environment).sum(0)
        return np.array([HOURS * tariff @ load])

    def central() -> NDArray[np.float64]:
        x = cp.Variable((agents, PERIODS), nonneg=True)
        parked = (periods >= arrive[:, None]) & (periods < depart[:, None])
        limits = [x <= POWER * parked, HOURS * cp.sum(x, 1) == energy, cp.sum(x, 0) <= 2 * agents]
        return np.array([cp.Problem(cp.Minimize(HOURS * cp.sum(x @ tariff)), limits).solve(cp.CLARABEL)])

    return distributed, central


def plan_a_street(agents: int, rng: np.random.Generator) -> tuple[Solver, Solver]:
    """Return both solvers for the cost of a street's day, which vicinal reads from files. Half of the
    households have a car, a third have solar panels, and a sixth have a battery.
    """
    names, t = [f"h{i}" for i in range(agents)], np.arange(PERIODS)
    times = [str(np.datetime64("2027-04-14T12:00") + np.timedelta64(15 * k, "m")) for k in range(PERIODS)]
    load = rng.uniform(0.2, 1.5, (agents, PERIODS)).round(2)
    price = (0.28 + 0.08 * np.cos(t / 9 - 3)).round(4)
    sun = (np.cos(2 * np.pi * t / PERIODS).clip(0) * rng.uniform(3, 8, (agents, 1))).round(2)[::3]
    energy, arrive, depart = (rng.integers(*span, agents) for span in ((10, 35), (18, 32), (70, 80)))
    series = {
        "meters": ([f"{name} (kW)" for name in names], load),
        "solar": ([f"{name} (kW)" for name in names[::3]], sun),
        "prices": (["price (EUR/kWh)"], price[None]),
    }
    files = {
        f"{name}.csv": [
            ",".join(map(str, row))
            for row in zip(
                ["start", *times],
                *([head, *x] for head, x in zip(heads, values.tolist(), strict=True)),
                strict=True,
            )
        ]
        for name, (heads, values) in series.items()
    }
    rows = files["households.csv"] = [
        "agent,device,power,energy,arrive,depart,efficiency,capacity,start,high"
    ]
    for i, name in enumerate(names):
        rows += [f"{name},load,meters.csv,,,,,,,"]
        rows += [f"{name},vehicle,11,{energy[i]},{times[arrive[i]]},{times[depart[i]]},0.92,,,"] * (
            i % 2 == 0
        )
        rows += [f"{name},generator,,,,,,,,solar.csv"] * (i % 3 == 0)
        rows += [f"{name},battery,5,,,,0.95,10,3,"] * (i % 6 == 0)
    files["street.toml"] = [
        'utilities.file = "households.csv"\n[environment]\nkind = "convex"\ntariff = { file = "prices.csv" }',
        f"export_price = 0.08\nlimits.transformer.upper = {2.5 * agents}",
    ]

    def distributed() -> NDArray[np.float64]:
        with tempfile.TemporaryDirectory() as folder:
            for name, lines in files.items():
                Path(folder, name).write_text("\n".join(lines) + "\n")
            result = vicinal.run(Path(folder, "street.toml"), lockstep=True, plot=False, out=f"{folder}/run")
        if not result.passed:
            raise RuntimeError(result.verdict)
        return np.array([result.cost])

    def central() -> NDArray[np.float64]:
        cars, roofs, stores = (np.eye(agents)[:, ::k] for k in (2, 3, 6))
        car, solar, charge, discharge, level = (
            cp.Variable((owners.shape[1], PERIODS), nonneg=True) for owners in (cars, roofs, *[stores] * 3)
        )
        use = load + cars @ car - roofs @ solar + stores @ (charge - discharge)
        gain = HOURS * (0.95 * charge - discharge / 0.95)
        parked = (t >= arrive[::2, None]) & (t < depart[::2, None])
        limits = [car <= POWER * parked, 0.92 * HOURS * cp.sum(car, 1) == energy[::2], solar <= sun]
        limits += [
            charge <= 5,
            discharge <= 5,
            level <= 10,
            level[:, -1] >= 3,
            cp.sum(use, 0) <= 2.5 * agents,
        ]
        limits += [level[:, 0] == 3 + gain[:, 0], cp.diff(level, axis=1) == gain[:, 1:]]
        cost = HOURS * cp.sum(use @ price + cp.neg(use) @ (price - 0.08))
        return np.array([cp.Problem(cp.Minimize(cost), limits).solve(cp.CLARABEL)])

    return distributed, central


def trade_on_a_backbone(consumers: int, rng: np.random.Generator) -> tuple[Solver, Solver]:
    """Return both solvers for the optimal flows on 12 nodes and 15 links, with two suppliers each way. The
    agents also find the market's equilibrium, which is no convex program.
    """
    network = nx.cycle_graph(12)
    network.add_edges_from([(0, 3), (4, 7), (8, 11)])
    arcs = list(network.to_directed().edges)
    pairs = rng.permutation(list(itertools.permutations(network, 2)))[:consumers].tolist()
    sizes = rng.lognormal(3, 0.8, len(pairs))
    capacity = sizes.sum() / 4
    slopes = rng.uniform(100, 500, (len(arcs), 1)) * [1, 2] / capacity

    def distributed() -> NDArray[np.float64]:
        edges = {f"{a}-{b}": [a, b] for a, b in arcs}
        players: dict[str, Any] = {
            f"{edge}-s{k}": {
                "edge": edge,
                "capacity": capacity,
                "cost": {"form": "quadratic", "slope": slope},
            }
            for edge, row in zip(edges, slopes.tolist(), strict=True)
            for k, slope in enumerate(row)
        }
        for k, ((source, sink), size) in enumerate(zip(pairs, sizes.tolist(), strict=True)):
            valuation = {"form": "log", "weight": 1000 * size, "scale": size}
            players[f"c{k}"] = {"source": source, "sink": sink, "valuation": valuation}
        problem = {"utilities": players, "environment": {"edges": edges}}
        result = run_job({"topology": {"links": "hub"}}, "proportional-network", **problem)
        return np.array([result.optimal_allocation[f"c{k}"][0] for k in range(len(pairs))])

    def central() -> NDArray[np.float64]:
        nodes = np.eye(len(network))
        incidence = np.array([nodes[a] - nodes[b] for a, b in arcs]).T
        ends = np.array([nodes[a] - nodes[b] for a, b in pairs]).T
        flow = cp.Variable(len(pairs), nonneg=True)
        load = cp.Variable((len(arcs), len(pairs)), nonneg=True)
        supply = cp.Variable(slopes.shape, nonneg=True)
        welfare = sizes @ cp.log1p(flow / sizes) - cp.sum(cp.multiply(slopes / 2000, cp.square(supply)))
        limits = [
            incidence @ load == ends @ cp.diag(flow),
            cp.sum(load, 1) == cp.sum(supply, 1),
            supply <= capacity,
        ]
        cp.Problem(cp.Maximize(welfare), limits).solve(cp.CLARABEL)
        return np.asarray(flow.value)

    return distributed, central


def tax_households(agents: int, rng: np.random.Generator) -> tuple[Solver, Solver]:
    """Return both solvers for Clarke's taxes on households that all have different types."""
    types, cost = np.sort(rng.uniform(0.1, 3, agents)), 0.1 / agents

    def distributed() -> NDArray[np.float64]:
        values = dict(enumerate(types.tolist()))
        environment = {"valuation": "grid", "types": types.tolist(), "values": values, "cost": cost}
        result = run_job(nx.full_rary_tree(2, agents), "clarke", environment=environment)
        return np.array([result.taxes[i] for i in values])

    def central() -> NDArray[np.float64]:
        x, theta = cp.Variable(agents, nonneg=True), cp.Parameter(agents, value=types)
        problem = cp.Problem(cp.Maximize(theta @ x - cp.sum_squares(x) / 4 - cost * cp.square(cp.sum(x))))
        welfare = problem.solve(cp.CLARABEL)
        others_welfare = welfare - (types * x.value - x.value**2 / 4)
        without = []
        for i in range(agents):
            theta.value = np.where(np.arange(agents) == i, 0.0, types)
            without.append(problem.solve(cp.CLARABEL))
        return np.asarray(without - others_welfare)

    return distributed, central


JOBS = {
    "summary": (share_a_good, 10_000),
    "unicast": (share_a_link, 200),
    "vehicles": (charge_vehicles, 200),
    "street": (plan_a_street, 24),
    "long-street": (plan_a_street, 240),
    "backbone": (trade_on_a_backbone, 10),
    "busy-backbone": (trade_on_a_backbone, 100),
    "clarke": (tax_households, 55),
    "large-clarke": (tax_households, 550),
}


def main() -> int:
    """Print one row for each job, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of agents")
    parser.add_argument("--repeats", type=int, default=3)
    options, rng, differ = parser.parse_args(), np.random.default_rng(7), False
    if unknown := set(options.jobs) - set(JOBS):
        parser.error(f"unknown job {min(unknown)}; expected {', '.join(JOBS)}")
    print("| job | agents | cvxpy, CPU s | the agents' multiple |\n|---|---|---|---|")
    for name in options.jobs or JOBS:
        build, usual = JOBS[name]
        agents = round(usual * options.scale)
        solvers = build(agents, rng)
        seconds, answers = np.empty((options.repeats, 2)), []
        for row in seconds:
            answers = []
            for k, solve in enumerate(solvers):
                began = time.process_time()
                answers.append(solve())
                row[k] = time.process_time() - began
        ours, central = seconds.min(0)
        agree = np.allclose(answers[0], answers[1], rtol=1e-3, atol=1e-3)
        differ |= not agree
        verdict = "" if agree else " the answers differ"
        print(f"| {name} | {agents:,} | {central:.3f} | {ours / central:.0f} |{verdict}")
    return int(differ)


if __name__ == "__main__":
    sys.exit(main())
