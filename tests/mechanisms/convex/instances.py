"""Seeded random ``convex`` environments for tests and benchmarks. A simulated day starts at noon."""

import copy

import networkx as nx
import numpy as np


def daily(periods, peak):
    """Return a daily cosine curve from 0 to 1, one value per period, that peaks ``peak`` hours after noon."""
    return (1 + np.cos((np.arange(periods) * 24 / periods - peak) * np.pi / 12)) / 2


def rounded(values):
    return np.round(values, 4).tolist()


def vehicle(rng, periods, quadratic=0.0):
    return {
        "device": "vehicle",
        "energy": rounded(rng.uniform(8, 28)),
        "power": float(rng.choice([3.7, 7.4, 11])),
        "efficiency": 0.92,
        "arrive": int(rng.uniform(4, 9) * periods / 24),
        "depart": int(rng.uniform(18, 21) * periods / 24),
        "quadratic": quadratic,
    }


def one_day(rng, periods, agents, limits):
    tariff = rounded(0.15 + 0.2 * daily(periods, 5) + rng.uniform(0, 0.02, periods))
    return {"periods": periods, "hours": 24 / periods, "tariff": tariff, "agents": agents, "limits": limits}


def fleet(count=50, periods=24, seed=0, room=2.6, quadratic=0.0):
    rng = np.random.default_rng(seed)
    agents = {f"ev{k:02}": vehicle(rng, periods, quadratic) for k in range(count)}
    return one_day(
        rng, periods, agents, {"transformer": {"upper": rounded(count * (room - 1.5 * daily(periods, 7)))}}
    )


def feeder(count=30, periods=24, seed=0, room=1.3):
    """Return a power feeder with vehicles, batteries, heat pumps, loads and generators. Four nested groups of
    these devices each have a limit on their total power.
    """
    rng, agents = np.random.default_rng(seed), {}

    def draw(low, high):
        return rounded(rng.uniform(low, high))

    room_model = {
        "power": 3.0,
        "cop": 3.0,
        "start": 21.0,
        "low": 19.0,
        "high": 23.0,
        "outside": rounded(8 * daily(periods, 2) - 2),
    }
    for k in range(count):
        agents[f"d{k:02}"] = [
            vehicle(rng, periods),
            {
                "device": "battery",
                "capacity": draw(8, 14),
                "power": draw(3, 5),
                "start": draw(2, 6),
                "efficiency": 0.95,
                "wear": draw(0.005, 0.03),
            },
            dict(
                room_model,
                device="heat-pump",
                resistance=draw(4, 7),
                capacitance=draw(4, 9),
                discomfort=draw(0.005, 0.05),
            ),
            {"device": "load", "power": rounded(draw(0.5, 1) + draw(2, 4) * daily(periods, 7) ** 3)},
            {"device": "generator", "high": rounded(draw(6, 14) * np.maximum(0, 3 * daily(periods, 0) - 2))},
        ][k % 5]
    ids, half = list(agents), count // 2
    parts = {
        "transformer": (ids, 0.9),
        "north": (ids[:half], 0.95),
        "south": (ids[half:], 1.0),
        "lane": (ids[:5], 1.0),
    }
    limits = {
        name: {
            "agents": own,
            "upper": rounded(room * size * len(own)),
            "lower": rounded(-0.7 * size * len(own)),
        }
        for name, (own, size) in parts.items()
    }
    return one_day(rng, periods, agents, limits)


def grid(rng, count, periods):
    """Return a power grid whose generator sizes span four orders of magnitude.

    Two transmission lines have limited capacity. The flow on each is a weighted sum of the agents' power,
    with weights of both signs.
    """
    sizes = (10 ** rng.uniform(-1, 3, count)).tolist()
    agents = {
        f"g{k}": {
            "device": "generator",
            "high": size,
            "low": size * rng.choice([0, 0.2]),
            "ramp": size * rng.uniform(0.1, 1),
            "linear": rng.choice([0.0, 20, 20, 50, 1e4]),
            "quadratic": rng.choice([0, 10 / size]),
        }
        for k, size in enumerate(sizes)
    }
    agents["town"] = {"device": "load", "power": (sum(sizes) * rng.uniform(0.3, 0.7, periods)).tolist()}
    lines = {
        name: {
            "coefficients": {i: rng.uniform(-0.5, 0.5) for i in agents},
            "upper": sum(sizes) / 4,
            "lower": -sum(sizes) / 4,
        }
        for name in "xy"
    }
    return {"periods": periods, "agents": agents, "limits": {"balance": {"equal": 0.0}, **lines}}


def degenerate(rng, count):
    """Return a vehicle-charging problem that is degenerate, to stress the solver.

    Its integer data cause ties and feasible sets without an interior. The constraint on total power is listed
    twice.
    """
    upper = rng.integers(0, count + 3, 4).tolist()
    agents = {
        f"v{k}": {
            "device": "vehicle",
            "energy": int(rng.integers(4)),
            "power": int(rng.integers(1, 3)),
            "arrive": k % 2,
        }
        for k in range(count)
    }
    return {
        "periods": 4,
        "tariff": rng.integers(-1, 3, 4).tolist(),
        "agents": agents,
        "limits": {name: {"upper": upper} for name in "ab"},
    }


def sample(seed):
    """Return a small random environment and two unit conversion factors between 1e-3 and 1e6, one for
    electric power and one for money.
    """
    rng = np.random.default_rng(seed)
    periods, count = int(rng.choice([6, 12])), int(rng.integers(5, 9))
    environment = (
        lambda: feeder(count, periods, seed, rng.uniform(0.7, 2)),
        lambda: fleet(count, periods, seed, rng.uniform(1.9, 3.5), float(rng.choice([0, 1e-6, 0.01]))),
        lambda: grid(rng, count, periods),
        lambda: degenerate(rng, count),
    )[seed % 4]()
    return environment, *(10.0 ** rng.integers(-3, 7, 2))


def in_units(environment, power, money):
    """Return a copy of the environment in other units. Electric power and energy are multiplied by
    ``power``, and amounts of money by ``money``.
    """
    environment = copy.deepcopy(environment)
    factors = dict.fromkeys(("power", "energy", "capacity", "start", "low", "high", "ramp"), power)
    factors |= dict.fromkeys(("upper", "lower", "equal", "capacitance"), power)
    factors |= dict.fromkeys(("tariff", "wear", "linear"), money / power)
    factors |= {"quadratic": money / power**2, "resistance": 1 / power, "discomfort": money}
    for table in (environment, *environment["agents"].values(), *environment["limits"].values()):
        temperatures = {"start", "low", "high"} if "cop" in table else set()
        for key in table.keys() & factors.keys() - temperatures:
            table[key] = (np.array(table[key]) * factors[key]).tolist()
    return environment


def scenario(environment, rule=None, **sections):
    """Return a scenario for this environment. Agents communicate over a small-world graph of mean degree 4,
    or over a path if there are at most four of them.
    """
    ids = list(environment["agents"])
    graph = (
        nx.connected_watts_strogatz_graph(len(ids), 4, 0.2, seed=0) if ids[4:] else nx.path_graph(len(ids))
    )
    return {
        "topology": {"nodes": ids, "edges": [[ids[a], ids[b]] for a, b in graph.edges]},
        "environment": {"kind": "convex", **environment},
        "mechanism": {"prices": rule} if rule else {},
        **sections,
    }
