"""Draw dispatches and markets whose prices tie, and find their smallest prices with HiGHS.

The problems have round numbers: idle hours, wind at no cost, equal plants, and exactly full lines and plants.
The answer uses only a problem's own data, and no matrix of the code under test.
"""

import math
import zlib
from collections import defaultdict

import highspy
import networkx as nx
import numpy as np
from scipy import sparse

BALANCE = {"balance": {"equal": 0}}


def pick(rng, *values):
    return values[rng.integers(len(values))]


def draw_tens(rng, low, high, periods, idle=0.0):
    return (10.0 * rng.integers(low, high + 1, periods) * (rng.random(periods) >= idle)).tolist()


def draw_plant(rng, periods, ramps=0.3):
    costs = {"linear": pick(rng, 10, 20, 20, 35, 50), "quadratic": pick(rng, 0, 0, 0.02, 0.1)}
    device = {"device": "generator", **costs, "high": pick(rng, 20, 50, 60, 100)}
    return device | ({"ramp": 20} if periods > 1 and rng.random() < ramps else {})


def draw_turbine(rng, periods):
    return {"device": "generator", "linear": 0, "high": draw_tens(rng, 1, 6, periods)}


def draw_battery(rng):
    sizes = {"capacity": 40, "power": pick(rng, 10, 20), "start": pick(rng, 0, 20)}
    return {"device": "battery", **sizes, "wear": pick(rng, 0, 0, 1)}


def build_town(load, sheds=True):
    shedding = [{"device": "generator", "linear": 1000, "high": load}] if sheds and any(load) else []
    return [{"device": "load", "power": load}, *shedding]


def build_one_bus(devices, periods):
    return nx.star_graph(len(devices) - 1), dict(enumerate(devices)), {"periods": periods, "limits": BALANCE}


def draw_wind(rng):
    """Return a town with idle hours, wind and gas."""
    periods = pick(rng, 2, 3, 4)
    town = build_town(draw_tens(rng, 1, 5, periods, idle=0.35), rng.random() < 0.5)
    devices = [town, [draw_turbine(rng, periods)], [draw_plant(rng, periods, 0.4)]]
    return build_one_bus(devices + [[draw_battery(rng)]] * (rng.random() < 0.15), periods)


def draw_merit(rng):
    """Return loads that fill the cheapest plants exactly. Some plants are equal, and some must run."""
    periods, plants = pick(rng, 1, 2, 3, 4), []
    for _ in range(pick(rng, 2, 3, 4)):
        if plants and rng.random() < 0.25:
            plants.append(plants[-1])
        else:
            plants.append(draw_plant(rng, periods) | {"low": pick(rng, 0, 0, 0, 10)})
    if rng.random() < 0.2:
        plants[0] = plants[0] | {"linear": -10}
    capacities = [plant["high"] for plant in sorted(plants, key=lambda plant: plant["linear"])]
    steps = [sum(plant["low"] for plant in plants), *np.cumsum(capacities)]
    load = [float(pick(rng, *steps) + pick(rng, 0, 0, 0, 10)) for _ in range(periods)]
    batteries = [[draw_battery(rng)]] * (periods > 1 and rng.random() < 0.3)
    return build_one_bus([build_town(load), *([plant] for plant in plants), *batteries], periods)


def draw_feeder(rng):
    """Return a row of buses. A line's rating often equals a plant's capacity, or the load behind it."""
    count, periods = pick(rng, 3, 3, 4), pick(rng, 1, 2, 3)
    devices, limits = {}, dict(BALANCE)
    for bus in range(1, count):
        devices[bus] = build_town(draw_tens(rng, 1, 3, periods, idle=0.3))
        devices[bus] += [draw_plant(rng, periods)] * (rng.random() < 0.5)
    devices[0] = [draw_plant(rng, periods) if rng.random() < 0.7 else draw_turbine(rng, periods)]
    for line in range(1, count):
        behind = np.sum([devices[bus][0]["power"] for bus in range(line, count)], axis=0)
        rating = float(pick(rng, np.max(devices[0][0]["high"]), behind.max(), pick(rng, *behind), 20)) or 10.0
        members = dict.fromkeys(range(line, count), 1.0)
        limits[f"line{line}"] = {"lower": -rating, "upper": rating, "coefficients": members}
    return nx.path_graph(count), devices, {"periods": periods, "limits": limits}


def draw_market(rng):
    """Return buyers and sellers of blocks. Sometimes nothing is traded."""
    periods, devices = pick(rng, 1, 2, 3), []
    for trader in range(pick(rng, 3, 4, 5)):
        amounts, quadratic = draw_tens(rng, 1, 2, periods), pick(rng, 0, 0.1, 0.25)
        bounds = {"high": amounts} if trader % 2 else {"low": [-amount for amount in amounts], "high": 0}
        costs = {"quadratic": quadratic, "linear": draw_tens(rng, -1, 5, periods)}
        devices.append([{"device": "generator", **bounds, **costs}])
    return build_one_bus(devices, periods)


FAMILIES = {"wind": draw_wind, "merit": draw_merit, "feeder": draw_feeder, "market": draw_market}


def draw_problem(family, search, number):
    """Return a graph, its devices, an environment, and the smallest prices, limit after limit."""
    rng = np.random.default_rng([1, zlib.crc32(f"{family}/{search}".encode()), number])
    while True:  # until the problem is feasible
        graph, devices, environment = FAMILIES[family](rng)
        if (prices := find_smallest_prices(devices, environment)) is not None:
            return graph, devices, environment, prices


def minimise(linear, square, rows, row_bounds, bounds):
    """Return the x with the least linear.x + square.x² / 2, or None if there is none."""
    model, rows, diagonal = highspy.HighsModel(), sparse.csc_matrix(rows), sparse.csc_matrix(np.diag(square))
    lp, matrix, hessian = model.lp_, model.lp_.a_matrix_, model.hessian_
    lp.num_row_, lp.num_col_ = rows.shape
    lp.col_cost_ = linear
    lp.col_lower_, lp.col_upper_ = bounds
    lp.row_lower_, lp.row_upper_ = row_bounds
    matrix.start_, matrix.index_, matrix.value_ = rows.indptr, rows.indices, rows.data
    if square.any():
        hessian.dim_ = len(linear)
        hessian.start_, hessian.index_, hessian.value_ = diagonal.indptr, diagonal.indices, diagonal.data
    for regularisation in (0.0, 1e-10, 1e-8):
        solver = highspy.Highs()
        options = {"output_flag": False, "threads": 1, "qp_iteration_limit": 5000}
        for option, value in (options | {"qp_regularization_value": regularisation}).items():
            solver.setOptionValue(option, value)
        solver.passModel(model)
        solver.run()
        if solver.getModelStatus() == highspy.HighsModelStatus.kOptimal:
            return np.array(solver.getSolution().col_value)
    return None


def write_program(devices, environment):
    """Return the columns (low, high, linear, quadratic) and the rows (entries, lower, upper). Limits lead."""
    periods, columns, own_rows = environment["periods"], [], []
    uses, fixed = defaultdict(dict), defaultdict(lambda: np.zeros(periods))

    def add_columns(agent, sign, *values):
        for period, column in enumerate(np.transpose([np.broadcast_to(x, periods) for x in values])):
            uses[agent, period][len(columns)] = sign
            columns.append(column)
        return range(len(columns) - periods, len(columns))

    for agent, device in ((i, one) for i, own in devices.items() for one in own):
        if device["device"] == "load":
            fixed[agent] += device["power"]
        elif device["device"] == "generator":
            keys = ("low", "high", "linear", "quadratic")
            outputs = add_columns(agent, -1, *(device.get(key, 0.0) for key in keys))
            if ramp := device.get("ramp"):
                own_rows += [({k: -1, k + 1: 1}, -ramp, ramp) for k in outputs[:-1]]
        else:
            charge, discharge = (
                add_columns(agent, sign, 0.0, device["power"], device["wear"], 0.0) for sign in (1, -1)
            )
            for end in range(1, periods + 1):
                entries = dict.fromkeys(charge[:end], 1) | dict.fromkeys(discharge[:end], -1)
                least = -device["start"] if end < periods else 0
                own_rows.append((entries, least, device["capacity"] - device["start"]))
    limit_rows = []
    for limit in environment["limits"].values():
        members = limit.get("coefficients", devices)
        lower, upper = (limit.get(side, 0) for side in ("lower", "upper"))
        for period, load in enumerate(sum(fixed[agent] for agent in members)):
            entries = {k: sign for agent in members for k, sign in uses[agent, period].items()}
            limit_rows.append((entries, lower - load, upper - load))
    return columns, limit_rows + own_rows


def find_smallest_prices(devices, environment):
    """Return the limits' multipliers with the least sum of squares, or None if the problem is infeasible."""
    columns, rows = write_program(devices, environment)
    low, high, linear, quadratic = np.array(columns, float).T
    matrix = np.array([[entries.get(k, 0) for k in range(len(columns))] for entries, _, _ in rows], float)
    lower, upper = np.array([row[1:] for row in rows], float).T
    if (x := minimise(linear, 2 * quadratic, matrix, (lower, upper), (low, high))) is None:
        return None
    # Only what binds has a multiplier, and the multipliers offset each variable's marginal cost.
    normals, offset = np.vstack([matrix, np.eye(len(x))]).T, -(linear + 2 * quadratic * x)
    least = np.where(x @ normals - np.r_[lower, low] < 1e-6, -math.inf, 0)
    most = np.where(np.r_[upper, high] - x @ normals < 1e-6, math.inf, 0)
    is_price = np.arange(len(least)) < len(environment["limits"]) * environment["periods"]
    return minimise(0.0 * is_price, 1.0 * is_price, normals, (offset, offset), (least, most))[is_price]
