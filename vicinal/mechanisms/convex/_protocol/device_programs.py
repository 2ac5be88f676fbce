"""Functions that model devices, such as batteries and heat pumps, as quadratic programs. Each function's
keyword parameters are the keys of that device in a scenario.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.convex._protocol.convex_program import Array, ConvexProgram, broadcast_to_vector

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput, DeviceData

Profile = float | list[float]
type Rows = list[list[float]]

# Clarabel and other solvers take a bound of this size or more for none.
_NO_BOUND = 1e20


def list_devices(device: DeviceData) -> list[DeviceData]:
    """Return the devices of a household, or a list of the single device."""
    return device.get("devices", [device])


def list_hours(private_input: ClearingInput) -> Array:
    """Return the length of each period, in hours."""
    return broadcast_to_vector(private_input["hours"], private_input["periods"])


def build_part_programs(private_input: ClearingInput) -> list[ConvexProgram]:
    """Build the program of each of an agent's devices, without the tariff."""
    programs = [
        DEVICE_BUILDERS[device["device"]](
            private_input["periods"],
            list_hours(private_input),
            **{key: x for key, x in device.items() if key != "device"},
        )
        for device in list_devices(private_input["device"])
    ]
    return [_drop_infinite_bounds(program) for program in programs]


def _drop_infinite_bounds(program: ConvexProgram) -> ConvexProgram:
    """Remove the inequalities whose bound stands for none, since it would set the scale of the program."""
    is_kept = program.h < _NO_BOUND
    is_kept[program.linear_row_count :] = True
    return program if is_kept.all() else replace(program, G=program.G[is_kept], h=program.h[is_kept])


def split_variables(private_input: ClearingInput, z: Array) -> list[tuple[ConvexProgram, Array]]:
    """Return the program of each of an agent's devices, with its part of the agent's variables ``z``."""
    programs = build_part_programs(private_input)
    return list(zip(programs, np.split(z, np.cumsum([len(program.q) for program in programs])), strict=False))


def split_use(private_input: ClearingInput, z: Array) -> list[Array]:
    """Return the use of each of an agent's devices."""
    return [program.use(variables) for program, variables in split_variables(private_input, z)]


def compute_export_premium(private_input: ClearingInput, use: Array) -> float:
    """Return what an agent earns beyond its program's cost, which counts energy sold at no more than the
    tariff in order to stay convex.
    """
    premium = np.subtract(private_input.get("export_price", private_input["tariff"]), private_input["tariff"])
    return float((list_hours(private_input) * premium.clip(0) * (-use).clip(0)).sum())


def build_device_program(private_input: ClearingInput) -> ConvexProgram:
    """Build the convex program for all devices in an agent's private input. Its cost includes the tariff.

    The variables are those of each device in turn, followed by the power sold if that has its own price.
    """
    periods = private_input["periods"]
    hours = list_hours(private_input)
    programs = build_part_programs(private_input)
    program = _join_programs(programs) if programs[1:] else programs[0]
    tariff = hours * broadcast_to_vector(private_input["tariff"], periods)
    program = replace(program, q=program.q + tariff @ program.U, r=float(program.r + tariff @ program.u))
    if "export_price" not in private_input:
        return program
    supplying = [
        device_program.U.any(1)
        for device_program, device in zip(programs, list_devices(private_input["device"]), strict=True)
        if device["device"] not in ("vehicle", "heat-pump")
    ]
    spread = tariff - hours * broadcast_to_vector(private_input["export_price"], periods)
    return _charge_for_exports(program, spread * np.any([program.u < 0, *supplying], axis=0))


def _join_programs(programs: Sequence[ConvexProgram]) -> ConvexProgram:
    """Return the program that runs independent programs side by side, and whose use is their sum."""
    ends = np.cumsum([len(program.q) for program in programs])

    def widen(k: int, rows: Array) -> Array:
        return np.pad(rows, ((0, 0), (ends[k] - len(programs[k].q), ends[-1] - ends[k])))

    # All linear inequalities must precede all cones.
    blocks = [(k, slice(program.linear_row_count)) for k, program in enumerate(programs)]
    blocks += [(k, slice(program.linear_row_count, None)) for k, program in enumerate(programs)]
    return ConvexProgram(
        np.vstack([widen(k, program.P) for k, program in enumerate(programs)]),
        np.concatenate([program.q for program in programs]),
        sum(program.r for program in programs),
        np.vstack([widen(k, program.A) for k, program in enumerate(programs)]),
        np.concatenate([program.b for program in programs]),
        np.vstack([widen(k, programs[k].G[rows]) for k, rows in blocks]),
        np.concatenate([programs[k].h[rows] for k, rows in blocks]),
        np.hstack([program.U for program in programs]),
        np.sum([program.u for program in programs], axis=0),
        tuple(cone for program in programs for cone in program.cones),
    )


def _charge_for_exports(program: ConvexProgram, spread: Array) -> ConvexProgram:
    """Add the cost ``spread * max(0, -use)``, which is what selling earns less than the tariff."""
    selling = np.flatnonzero(spread > 0)
    count = len(selling)
    sold = _box_constrained_program(
        np.zeros(count), np.full(count, np.inf), np.zeros((len(spread), count)), linear=spread[selling]
    )
    joined, covers = _join_programs([program, sold]), -np.hstack([program.U[selling], np.eye(count)])
    return replace(joined, G=np.vstack([covers, joined.G]), h=np.r_[program.u[selling], joined.h])


def _box_constrained_program(
    low: Array,
    high: Array,
    use: Array,
    *,
    square: Array | float = 0.0,
    linear: Array | float = 0.0,
    equal: Sequence[tuple[Array, Array]] = (),
    below: Sequence[tuple[Array, Array]] = (),
) -> ConvexProgram:
    """Build a quadratic program whose variables lie between ``low`` and ``high``.

    A variable with equal bounds is fixed by an equation, because the inequalities must have an interior.
    """
    n = len(low)
    free = low != high
    capped, floored = np.flatnonzero(free & np.isfinite(high)), np.flatnonzero(free & np.isfinite(low))
    bounds = _select_variables(np.r_[capped, floored], n, np.repeat([1.0, -1.0], [len(capped), len(floored)]))
    fixed = _select_variables(np.flatnonzero(~free), n, 1.0)
    A, b = map(np.concatenate, zip((fixed, low[~free]), *equal, strict=True))
    G, h = bounds, np.r_[high[capped], -low[floored]]
    if below:
        G, h = map(np.concatenate, zip((G, h), *below, strict=True))
        G, h = G[np.isfinite(h)], h[np.isfinite(h)]
    P = np.diag(2 * broadcast_to_vector(square, n))
    return ConvexProgram(P, broadcast_to_vector(linear, n), 0.0, A, b, G, h, use, np.zeros(len(use)))


def _select_variables(variables: Array, count: int, factors: Array | float) -> Array:
    """Return a row for each of these ``variables``, with its factor as the only entry."""
    rows = np.zeros((len(variables), count))
    rows[np.arange(len(variables)), variables] = factors
    return rows


def _load_program(periods: int, hours: Array, *, power: Profile) -> ConvexProgram:
    return replace(
        _box_constrained_program(np.zeros(0), np.zeros(0), np.zeros((periods, 0))),
        u=broadcast_to_vector(power, periods),
    )


def _vehicle_program(
    periods: int,
    hours: Array,
    *,
    energy: float,
    power: float,
    arrive: int = 0,
    depart: int | None = None,
    efficiency: float = 1.0,
    quadratic: float = 0.0,
    min_power: float = 0.0,
    floor: Profile = 0.0,
) -> ConvexProgram:
    """Build a vehicle's program. It ignores ``min_power``, which is not convex. Rounding turns that into
    ``floor``, the least power in each period of the stay, which is no key of a scenario.
    """
    parked = hours[arrive:depart]
    n = len(parked)
    use = np.eye(periods, n, -arrive)
    charged = efficiency * parked[None], broadcast_to_vector(energy, 1)
    return _box_constrained_program(
        broadcast_to_vector(floor, n),
        broadcast_to_vector(power, n),
        use,
        square=quadratic * parked,
        equal=[charged],
    )


def _battery_program(
    periods: int,
    hours: Array,
    *,
    capacity: float,
    power: float,
    start: float,
    end: float | None = None,
    efficiency: float = 1.0,
    wear: float = 0.0,
) -> ConvexProgram:
    """Build a battery's program. Its variables are the charging power, the discharging power and the stored
    energy in each period.
    """
    eye = np.eye(periods)
    low, high = np.zeros(3 * periods), np.repeat([power, power, float(capacity)], periods)
    low[-1] = start if end is None else end
    balance = np.hstack([-efficiency * hours * eye, hours / efficiency * eye, eye - np.eye(periods, k=-1)])
    linear = np.r_[wear * hours, wear * hours, np.zeros(periods)]
    return _box_constrained_program(
        low, high, np.hstack([eye, -eye, 0 * eye]), linear=linear, equal=[(balance, start * eye[0])]
    )


def bound_temperatures(
    periods: int,
    hours: Array,
    *,
    power: float,
    cop: float,
    resistance: float,
    capacitance: float,
    outside: Profile,
    start: float,
    low: Profile,
    high: Profile,
    end: float | None = None,
) -> tuple[Array, Array]:
    """Return the lower and upper bounds of a room's temperature, shape (2, periods): those asked for, and
    those that can be kept. The latter are wider where a pump that is off or at full power falls short.
    """
    requested = np.array([broadcast_to_vector(low, periods), broadcast_to_vector(high, periods)])
    if end is not None:
        requested[0, -1] = max(requested[0, -1], end)
    retained, attainable = np.exp(-hours / (resistance * capacitance)), requested.copy()
    reach, heating = np.array([start, start]), np.array([0.0, resistance * cop * power])
    for t, air in enumerate(broadcast_to_vector(outside, periods)):
        reach = retained[t] * reach + (1 - retained[t]) * (air + heating)
        attainable[:, t] = min(requested[0, t], reach[1]), max(requested[1, t], reach[0])
        reach = reach.clip(*attainable[:, t])
    return requested, attainable


def _heat_pump_program(
    periods: int,
    hours: Array,
    *,
    power: float,
    cop: float,
    resistance: float,
    capacitance: float,
    outside: Profile,
    start: float,
    low: Profile,
    high: Profile,
    discomfort: float = 0.0,
    end: float | None = None,
) -> ConvexProgram:
    """Build a heat pump's program. Its variables are each period's electric power and room temperature."""
    eye, retained = np.eye(periods), np.exp(-hours / (resistance * capacitance))
    _, (coldest, warmest) = bound_temperatures(
        periods,
        hours,
        power=power,
        cop=cop,
        resistance=resistance,
        capacitance=capacitance,
        outside=outside,
        start=start,
        low=low,
        high=high,
        end=end,
    )
    carried_over = retained[:, None] * np.eye(periods, k=-1)
    dynamics = np.hstack([-(1 - retained) * resistance * cop * eye, eye - carried_over])
    inflow = (1 - retained) * broadcast_to_vector(outside, periods) + retained * start * eye[0]
    ideal = broadcast_to_vector(np.add(low, high) / 2, periods)
    weight = discomfort * hours
    zeros = np.zeros(periods)
    program = _box_constrained_program(
        np.r_[zeros, coldest],
        np.r_[broadcast_to_vector(power, periods), warmest],
        np.hstack([eye, 0 * eye]),
        square=np.r_[zeros, weight],
        linear=np.r_[zeros, -2 * weight * ideal],
        equal=[(dynamics, inflow)],
    )
    return replace(program, r=float(weight * ideal @ ideal))


def _generator_program(
    periods: int,
    hours: Array,
    *,
    high: Profile,
    low: Profile = 0.0,
    linear: Profile = 0.0,
    quadratic: float = 0.0,
    points: Rows | None = None,
    ramp: float | None = None,
) -> ConvexProgram:
    """Build a generator's program. Its variables are the output in each period and, if ``points`` gives a
    piecewise linear cost curve, the hourly cost in each period.
    """
    n = 2 * periods if points else periods
    output, paid = np.eye(periods, n), np.eye(periods, n, periods)
    below: list[tuple[Array, Array]] = []
    if ramp is not None:
        between_middles = (hours[:-1] + hours[1:]) / 2
        below += [(sign * np.diff(output, axis=0), ramp * between_middles) for sign in (1, -1)]
    for (x0, y0), (x1, y1) in pairwise(points or ()):
        slope = (y1 - y0) / (x1 - x0)
        below.append((slope * output - paid, broadcast_to_vector(slope * x0 - y0, periods)))
    free = np.full(n - periods, np.inf)
    return _box_constrained_program(
        np.r_[broadcast_to_vector(low, periods), -free],
        np.r_[broadcast_to_vector(high, periods), free],
        -output,
        below=below,
        square=(hours * quadratic) @ output,
        linear=(hours * broadcast_to_vector(linear, periods)) @ output + hours @ paid,
    )


def _matrix_program(
    periods: int,
    hours: Array,
    *,
    q: list[float],
    U: Rows,
    P: Rows | None = None,
    r: float = 0.0,
    A: Rows | None = None,
    b: Sequence[float] = (),
    G: Rows | None = None,
    h: Sequence[float] = (),
    u: Profile = 0.0,
    second_order: Sequence[int] = (),
    exponential: int = 0,
) -> ConvexProgram:
    def matrix(rows: Rows | None) -> Array:
        return np.array(rows or [], float).reshape(-1, len(q))

    square = matrix(P) if P else np.zeros((len(q), len(q)))
    cones = (*(("second-order", size) for size in second_order), *[("exponential", 3)] * exponential)
    constraints = matrix(A), np.array(b, float), matrix(G), np.array(h, float)
    return ConvexProgram(
        (square + square.T) / 2,
        np.array(q, float),
        r,
        *constraints,
        matrix(U),
        broadcast_to_vector(u, periods),
        cones,
    )


DEVICE_BUILDERS: Mapping[str, Callable[..., ConvexProgram]] = {
    "load": _load_program,
    "vehicle": _vehicle_program,
    "battery": _battery_program,
    "heat-pump": _heat_pump_program,
    "generator": _generator_program,
    "program": _matrix_program,
}
