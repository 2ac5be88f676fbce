"""Count the rounds of whole runs for each value of a setting: ``python -m benchmarks.convergence [TABLE]``.

Runs are in lockstep, which takes the same rounds as a broker. A cell holds the rounds until the agents stop
by themselves, or a dash if the run is refused or fails a check; the reason goes to standard error.
"""

import argparse
import sys
import tempfile
from collections.abc import Sequence
from typing import Any, NamedTuple

import vicinal
from tests.mechanisms.convex import instances


class Table(NamedTuple):
    """Problems to be run with several settings.

    Attributes:
        rows: title -> a scenario, followed by its overrides.
        columns: title -> further overrides.
    """

    rows: dict[str, Sequence[Any]]
    columns: dict[str, Sequence[str]]


def scenarios(*names: str) -> dict[str, Sequence[str]]:
    """Return a row for each bundled scenario."""
    return {f"`{name}`": [name] for name in names}


def choices(key: str, *values: str) -> dict[str, Sequence[str]]:
    """Return a column for each value of a key."""
    return {f"`{value}`": [f"{key}={value}"] for value in values}


GOODS = scenarios("binary-tree-31", "erdos-renyi-31", "public-tree-31")
GRAPHS = {
    "binary tree of 31": 'topology={generator="binary-tree", agents=31}',
    "ER(0.3) of 31": 'topology={generator="erdos-renyi", agents=31, p=0.3}',
    "star of 31": 'topology={generator="star", agents=31}',
    "path of 31": 'topology={generator="path", agents=31}',
}
# One agent accounts for 95 % of the sum of all -1 / v'', that is, of the response to a change in the price.
DOMINATED = {
    "topology": {"generator": "binary-tree", "agents": 31},
    "environment": {"kind": "private-goods", "capacities": [100.0], "floor": "none", "eta": 1000.0},
    "utilities": {
        "family": "quadratic",
        "agents": {
            f"a{k:02}": {"theta": -1 / 570 if k == 5 else -1.0, "sigma": 10 + k / 3} for k in range(31)
        },
    },
    "mechanism": {"name": "summary"},
}
TABLES = {
    "parameters": Table(GOODS, choices("mechanism.parameters", "tuned", "eta", "proof")),
    "learning": Table(
        GOODS,
        choices("learning.dynamics", "cournot", "exponential")
        | {f"`k-period`, k = {k}": ["learning.dynamics=k-period", f"learning.k={k}"] for k in (3, 10)},
    ),
    "bounds": Table(
        {
            f"`{name}`, capacity {capacity}": [
                *(name, f"environment.capacities=[{capacity}.0]", "environment.floor=0.0"),
                "stopping.max_rounds=5000",
            ]
            for name in ("binary-tree-31", "summary-tree-31")
            for capacity in (31, 3)
        },
        choices("mechanism.solver", "price-search", "best-response"),
    ),
    "summary": Table(
        {title: ["summary-tree-31", graph] for title, graph in GRAPHS.items()}
        | {
            "binary tree of 1,023": ["summary-tree-1023"],
            "binary tree of 31, one dominant agent": [DOMINATED],
        },
        choices("mechanism.variant", "anchored"),
    ),
    "networks": Table(
        scenarios(
            *("network-corn-5", "network-abilene-18", "network-nsfnet-24"),
            *("network-wireless-8", "network-microgrid-7", "network-multicast-9"),
        ),
        choices("mechanism.prices", "padr", "fast", "newton"),
    ),
    "schedules": Table(
        {
            "50 vehicles, 24 periods": [instances.scenario(instances.fleet())],
            "30 devices under 4 limits, 24 periods": [instances.scenario(instances.feeder())],
        },
        choices("mechanism.prices", "newton", "admm"),
    ),
    "markets": Table(
        {f"{n} consumers, 5 suppliers": ["two-sided-log-15", f"environment.consumers={n}"] for n in (10, 40)},
        choices("mechanism.dynamics", "posting", "sequential", "damped"),
    ),
    "trading": Table(
        {
            f"{n} agents, {links} links, rho = {rho}": [
                "trading-links-10",
                f"environment.draw={{agents={n}, links={links}}}",
                f"mechanism.rho={rho}",
            ]
            for n, links in ((10, 8), (30, 20))
            for rho in (-1.0, 0.0, 0.9)
        },
        choices("mechanism.response", "auto", "momentum", "curvature", "price"),
    ),
    "consensus": Table(
        {title: ["consensus-ratio-tree-31", graph] for title, graph in GRAPHS.items()},
        choices("mechanism.primitive", "ratio", "flow", "metropolis")
        | {"`metropolis`, accelerated": ["mechanism.primitive=metropolis", "mechanism.accelerate=true"]},
    ),
}


def count_rounds(scenario: Any, *overrides: str) -> str:
    """Run a scenario, and return its cell of the table."""
    with tempfile.TemporaryDirectory() as folder:
        try:
            result = vicinal.run(
                scenario,
                overrides=[*overrides, "record.every=0"],
                lockstep=True,
                plot=False,
                out=f"{folder}/run",
            )
        except (vicinal.UserError, vicinal.RunFailed) as error:
            reason = str(error)
        else:
            if result.passed:
                return f"{result.rounds:,}"
            reason = f"{result.verdict} after {result.rounds} rounds"
    print(scenario, *overrides, f"-> {reason}", file=sys.stderr)
    return "-"


def main() -> None:
    """Print the selected tables in Markdown."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tables", nargs="*", metavar="TABLE", help=f"by default all of: {', '.join(TABLES)}")
    names = parser.parse_args().tables or list(TABLES)
    if unknown := [name for name in names if name not in TABLES]:
        parser.error(f"no table {unknown[0]!r}; expected one of {', '.join(TABLES)}")
    for name in names:
        rows, columns = TABLES[name]
        print(f"\n| {name} | {' | '.join(columns)} |\n|---|{'---|' * len(columns)}")
        for title, problem in rows.items():
            cells = [count_rounds(*problem, *setting) for setting in columns.values()]
            print(f"| {title} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
