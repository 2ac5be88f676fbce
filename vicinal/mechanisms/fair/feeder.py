"""Build a scenario from a SimBench low-voltage grid and its load profiles.

    python -m vicinal.mechanisms.fair.feeder 1-LV-rural2--0-sw --at "10.12.2016 10:45" > feeder.toml

SimBench (data under the Open Database License) is optional: pip install simbench. Loads become
agents, and loads that are adjacent along the lines become neighbours. A load's consumption in the chosen
quarter hour is taken as its demand at price 0. The two types are the means of the high and the low consumers.
"""

import argparse
import itertools
import math
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import networkx as nx
import numpy as np

from vicinal._base.system.installation import install_extra_command
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type


@dataclass(frozen=True, slots=True)
class SimBenchFeeder:
    """The data read from a SimBench grid.

    Attributes:
        grid, time: the grid's code and the quarter hour, for the title.
        buses: load -> the bus that it is connected to.
        lines: the pairs of connected buses.
        demand: load -> its consumption in kW.
        often: kW -> the probability, over the year, that a load uses at least that much at this time of day.
    """

    grid: str
    time: str
    buses: Mapping[str, int]
    lines: Sequence[tuple[int, int]]
    demand: Mapping[str, float]
    often: Callable[[float], float]


def neighbouring_loads(buses: Mapping[str, int], lines: Iterable[tuple[int, int]]) -> list[tuple[str, str]]:
    """Return the pairs of loads that are neighbours along the power lines. A bus without loads is merged into
    the nearest bus that has a load.

    Raises:
        ValueError: if not all loads are connected.
    """
    loads_by_bus: dict[int, list[str]] = {}
    for load in sorted(buses):
        loads_by_bus.setdefault(buses[load], []).append(load)
    grid: nx.Graph = nx.Graph(lines)
    grid.add_nodes_from(loads_by_bus)
    connected = nx.node_connected_component(grid, next(iter(loads_by_bus)))
    if disconnected := sorted(
        load for bus, loads in loads_by_bus.items() if bus not in connected for load in loads
    ):
        raise ValueError(
            f"{disconnected[0]} is not connected with {min(buses)}; expected one grid for all loads"
        )
    nearest = {bus: path[0] for bus, path in nx.multi_source_dijkstra_path(grid, set(loads_by_bus)).items()}
    pairs = {pair for loads in loads_by_bus.values() for pair in itertools.pairwise(loads)}
    for a, b in grid.edges:
        if a in connected and nearest[a] != nearest[b]:
            first, second = sorted((loads_by_bus[nearest[a]][0], loads_by_bus[nearest[b]][0]))
            pairs.add((first, second))
    return sorted(pairs)


def split_into_two_clusters(values: Iterable[float]) -> tuple[float, float, float]:
    """Split the values into two clusters by least squares.

    Return the lower mean, the upper mean, and the smallest value in the upper cluster.
    """
    ordered = sorted(values)

    def squared_error(k: int) -> float:
        return math.fsum(
            math.fsum((x - math.fsum(cluster) / len(cluster)) ** 2 for x in cluster)
            for cluster in (ordered[:k], ordered[k:])
        )

    split = min(range(1, len(ordered)), key=squared_error)
    low, high = ordered[:split], ordered[split:]
    return math.fsum(low) / len(low), math.fsum(high) / len(high), high[0]


def choose_supply_cost(setting: SharingProblem, counts: tuple[int, ...], part: float) -> float:
    """Choose the coefficient of the quadratic supply cost so that electricity is scarce.

    With this coefficient, the optimal supply is the fraction ``part`` of what the loads would consume at
    price 0.
    """
    total_demand = math.fsum(2.0 * n * theta for n, theta in zip(counts, setting.types, strict=True))
    low, high = 0.0, setting.types[-1] / (2.0 * part * total_demand)
    for _ in range(60):
        middle = 0.5 * (low + high)
        shares = fair_shares_by_type(
            SharingProblem("grid", setting.types, 0.0, middle, setting.minimum), counts
        )
        taken = math.fsum(n * x for n, x in zip(counts, shares, strict=True))
        low, high = (middle, high) if taken > part * total_demand else (low, middle)
    return low


def build_scenario_toml(feeder: SimBenchFeeder, part: float, eps: float) -> str:
    """Return a scenario, as TOML text, in which the loads of a power grid share its supply fairly.

    Args:
        part: the fraction of the demand that is efficient to supply.
        eps: the fairness parameter, in units of 1 / the highest valuation.
    """
    low, high, least_high = split_into_two_clusters(feeder.demand.values())
    types = (round(0.5 * low, 4), round(0.5 * high, 4))
    if not 0.0 < types[0] < types[1] or min(feeder.demand.values()) < 0.0:
        description = f"loads take {min(feeder.demand.values()):g} to {max(feeder.demand.values()):g} kW"
        raise ValueError(
            f"{description} on {feeder.time}; expected two positive levels of demand: try another --at"
        )
    kinds = {load: int(kw >= least_high) for load, kw in feeder.demand.items()}
    counts = (len(kinds) - sum(kinds.values()), sum(kinds.values()))
    minimum = round(min(feeder.demand.values()), 4)
    cost = choose_supply_cost(SharingProblem("grid", types, minimum=minimum), counts, part)
    high_probability = min(max(round(feeder.often(least_high), 3), 0.001), 0.999)
    edges = neighbouring_loads(feeder.buses, feeder.lines)
    rows = "\n".join(f'    ["{a}", "{b}"],' for a, b in edges)
    values = "\n".join(f"{load} = {types[kind]}" for load, kind in sorted(kinds.items()))
    total = math.fsum(feeder.demand.values())
    return f"""\
# {len(kinds)} loads of the grid {feeder.grid} on {feeder.time}, when they took {total:.1f} kW together:
# {counts[1]} of them {high:.2f} kW on average, the others {low:.2f} kW. Supply costs so much that the most
# efficient shares are {part:.0%} of it. Grid and loads: SimBench (simbench.de), Open Database License.

title = "{len(kinds)} loads of {feeder.grid} share a feeder fairly"

[topology]
nodes = [{", ".join(f'"{load}"' for load in sorted(kinds))}]
edges = [
{rows}
]

[mechanism]
name = "fair"
eps = {eps / types[1] ** 2:.4g}

[environment]
kind = "types"
valuation = "grid"
types = [{types[0]}, {types[1]}]   # kW: half of what is wanted if power is free
prior = [{1.0 - high_probability:.3f}, {high_probability:.3f}]  # at this time of the day, over the year
cost = {cost:.5g}
minimum = {minimum}

[environment.values]
{values}
"""


def _load_names_to_agent_ids(names: Sequence[str]) -> list[str]:
    """Convert SimBench load names to distinct agent ids. Drop the subnet name at the start of each load name,
    unless it is needed to tell the loads apart.
    """

    def clean(name: str) -> str:
        return re.sub(r"[^A-Za-z0-9_-]+", "-", name).lower()[:48]

    for ids in ([clean(name.partition(" ")[2] or name) for name in names], [*map(clean, names)]):
        if all(ids) and len(set(ids)) == len(ids):
            return ids
    return [f"{k}-{clean(name)}" for k, name in enumerate(names)]


def _connected_bus_pairs(net: Any) -> list[tuple[int, int]]:
    """Return the pairs of buses that a line, a transformer or a closed bus coupler joins."""
    couplers = net.switch[(net.switch.et == "b") & net.switch.closed]
    ends = [
        (net.line.from_bus, net.line.to_bus),
        (net.trafo.hv_bus, net.trafo.lv_bus),
        (couplers.bus, couplers.element),
    ]
    return [pair for first, second in ends for pair in zip(first.tolist(), second.tolist(), strict=True)]


def read_simbench_grid(code: str, time: str | None) -> SimBenchFeeder:
    """Read a grid from SimBench at the given quarter hour, by default at its peak load.

    Raises:
        SystemExit: if SimBench is not installed, or has no such grid or time.
    """
    try:
        import simbench
    except ImportError:
        raise SystemExit(f"SimBench is missing; install it with: {install_extra_command('feeder')}") from None
    if code not in simbench.collect_all_simbench_codes():
        raise SystemExit(f"{code}: not a SimBench grid; expected a code like 1-LV-rural2--0-sw")
    net = simbench.get_simbench_net(code)
    profiles = net.profiles["load"]
    names = _load_names_to_agent_ids(list(net.load.name))
    kilowatts = {
        name: profiles[f"{profile}_pload"].to_numpy() * megawatts * 1000.0
        for name, profile, megawatts in zip(names, net.load.profile, net.load.p_mw, strict=True)
    }
    times = [*profiles.time]
    if time is None:
        time = times[int(np.argmax(sum(kilowatts.values())))]
    if time not in times:
        raise SystemExit(f"--at {time}: no such quarter of an hour; expected one like {times[0]}")
    index = times.index(time)
    clock = [k for k, timestamp in enumerate(times) if timestamp.partition(" ")[2] == time.partition(" ")[2]]

    def often(kw: float) -> float:
        return float(
            sum((load_profile[clock] >= kw).mean() for load_profile in kilowatts.values()) / len(kilowatts)
        )

    return SimBenchFeeder(
        code,
        time,
        dict(zip(names, net.load.bus.tolist(), strict=True)),
        _connected_bus_pairs(net),
        {name: float(load_profile[index]) for name, load_profile in kilowatts.items()},
        often,
    )


def main() -> None:
    """Print a scenario for the SimBench grid named on the command line."""
    parser = argparse.ArgumentParser(description="Print a scenario built from a SimBench grid.")
    parser.add_argument("grid", help="the grid's code, such as 1-LV-rural2--0-sw")
    parser.add_argument("--at", metavar="TIME", help="the quarter hour to use (default: peak load)")
    parser.add_argument(
        "--part", type=float, default=0.7, help="fraction of the demand to supply (default 0.7)"
    )
    parser.add_argument(
        "--eps", type=float, default=0.5, help="fairness, in units of 1 / highest valuation (default 0.5)"
    )
    arguments = parser.parse_args()
    if not 0.0 < arguments.part <= 1.0:
        parser.error(f"--part {arguments.part:g}: expected a number in (0, 1]")
    if not 0.0 <= arguments.eps < math.inf:
        parser.error(f"--eps {arguments.eps:g}: expected a finite number >= 0")
    feeder = read_simbench_grid(arguments.grid, arguments.at)
    try:
        sys.stdout.write(build_scenario_toml(feeder, arguments.part, arguments.eps))
    except ValueError as error:
        parser.error(f"{arguments.grid}: {error}")


if __name__ == "__main__":
    main()
