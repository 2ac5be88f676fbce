"""Reject devices and limits that are malformed, not convex, or infeasible on their own."""

import math
from collections.abc import Collection, Iterable, Mapping
from typing import Any

import numpy as np

from vicinal._base.annotations import read_signature
from vicinal._base.spelling import format_count
from vicinal.interface.errors import (
    Invalid,
    format_for_error,
    format_got,
    format_name_list,
    invalid,
    unknown_agent,
)
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector, largest_entry
from vicinal.mechanisms.convex._protocol.device_programs import DEVICE_BUILDERS, Profile

NOT_CONVEX_HINT = "otherwise the problem is not convex, and equilibrium prices need not exist"
_BOUND_TOLERANCE = 1e-12


class ScenarioTable:
    """One TOML table of a scenario that is being validated. It also stores the table's dotted key path,
    and the number and lengths of the scenario's periods.
    """

    def __init__(self, key: str, values: Mapping[str, Any], periods: int, hours: Profile) -> None:
        self.key = key
        self.values = values
        self.periods = periods
        self.hours = broadcast_to_vector(hours, periods)

    def error(self, name: str, expected: str) -> Invalid:
        """Return an Invalid exception that gives the path of the key ``name``, its value and what was
        expected.
        """
        return invalid(
            f"{self.key}.{name}",
            format_got(self.values[name]) if name in self.values else "missing",
            expected,
        )

    def read_per_period(self, name: str, default: float = 0.0) -> Array:
        """Return the value of the key ``name`` as an array over the periods. A single number is repeated."""
        value = self.values.get(name, default)
        if isinstance(value, list) and len(value) != self.periods:
            raise invalid(
                f"{self.key}.{name}",
                f"got {format_count(len(value), 'number')}",
                f"one number, or a list of {self.periods} (environment.periods)",
            )
        return broadcast_to_vector(value, self.periods)

    def read_bounds(self, low: str, high: str, default: float = 0.0) -> tuple[Array, Array]:
        """Return the per-period values of the keys ``low`` and ``high``. Raise Invalid if low
        exceeds high.
        """
        lower, upper = self.read_per_period(low, default), self.read_per_period(high, np.inf)
        for period in np.flatnonzero(lower > upper):
            raise self.error(high, f"at least {low}, which is {lower[period]:g} in period {period}")
        return lower, upper

    def check_keys(self, known: Collection[str], required: Iterable[str]) -> None:
        """Reject missing keys, and keys that belong to other devices."""
        for name in self.values:
            if name != "device" and name not in known:
                raise self.error(name, f"only the keys of a {self.values['device']}: {', '.join(known)}")
        for name in required:
            if name not in self.values:
                raise self.error(name, f"a value, which every {self.values['device']} needs")


def check_agent_names(key: str, names: Iterable[str], agents: Collection[str]) -> None:
    """Reject names that are not agents."""
    for name in names:
        if name not in agents:
            got = f"{format_for_error(name)} is not a node of the graph"
            raise Invalid(unknown_agent(key, name, sorted(agents), got))


def read_limit_coefficients(table: ScenarioTable, agents: Collection[str]) -> dict[str, float]:
    """Validate a shared limit, and return the coefficient of each agent in it. Zero coefficients
    are omitted.
    """
    limit = table.values
    if not limit.keys() & {"upper", "lower", "equal"}:
        raise invalid(table.key, "has no bound", "upper, lower or equal")
    if "equal" in limit and limit.keys() & {"upper", "lower"}:
        raise table.error("equal", "either equal, or upper and lower")
    if "agents" in limit and "coefficients" in limit:
        raise table.error("agents", "either agents or coefficients")
    table.read_per_period("equal")
    table.read_bounds("lower", "upper", -np.inf)
    members = limit.get("coefficients", dict.fromkeys(limit.get("agents", agents), 1.0))
    if len(members) < len(limit.get("agents", ())):
        raise table.error("agents", "each agent once")
    check_agent_names(table.key, members, agents)
    if not any(members.values()):
        raise invalid(table.key, "has no members", "at least one agent with a nonzero coefficient")
    return {agent: weight for agent, weight in members.items() if weight}


def read_endowments(table: ScenarioTable, members: Collection[str]) -> dict[str, float]:
    """Return each member's fraction of a limit that has ``endowments``, and otherwise nothing."""
    if "endowments" not in table.values:
        return {}
    for name in sorted(table.values["endowments"].keys() - set(members)):
        raise invalid(
            f"{table.key}.endowments",
            f"{format_for_error(name)} is not a member of the limit",
            f"one of {format_name_list(sorted(members))}{did_you_mean(name, members)}",
        )
    # Only a stored run may omit a member.
    parts = {agent: table.values["endowments"].get(agent, 1.0) for agent in members}
    if not (total := math.fsum(parts.values())):
        raise table.error("endowments", "a positive part for at least one member")
    return {agent: config / total for agent, config in parts.items()}


def check_device(table: ScenarioTable) -> None:
    """Raise ``Invalid`` unless the device is convex and has a feasible, bounded schedule."""
    kind = table.values["device"]
    parameters = read_signature(DEVICE_BUILDERS[kind]).parameters
    keys = [key for name, key in parameters.items() if name not in ("periods", "hours", "floor")]
    table.check_keys([key.name for key in keys], [key.name for key in keys if key.default is key.empty])
    power = table.values.get("power", 0.0)
    if kind != "load" and (isinstance(power, list) or power < 0):
        raise table.error("power", "one number >= 0")
    for name in ("power", "linear", "u"):
        table.read_per_period(name)
    if kind != "load":
        _DEVICE_CHECKS[kind](table)


def exceeds(first: float, second: float) -> bool:
    """Return whether ``first`` is larger than ``second`` by more than a rounding error."""
    return first - second > _BOUND_TOLERANCE * max(abs(first), abs(second))


def _check_vehicle(table: ScenarioTable) -> None:
    device = table.values
    arrive, depart = device.get("arrive", 0), device.get("depart", table.periods)
    if not arrive < depart <= table.periods:
        advice = "periods count from the start of the horizon, so begin it at noon for a night"
        raise table.error(
            "depart" if "depart" in device else "arrive",
            f"arrive ({arrive}) < depart <= {table.periods}; {advice}",
        )
    if device.get("min_power", 0.0) > device["power"]:
        raise table.error("min_power", f"a number from 0 to power, which is {device['power']:g}")
    hours = math.fsum(table.hours[arrive:depart])
    max_energy = hours * device["power"] * device.get("efficiency", 1.0)
    if exceeds(device["energy"], max_energy):
        raise table.error(
            "energy",
            f"at most {max_energy:.12g}, which {hours:.6g} hours at power {device['power']:g} give",
        )


def _check_battery(table: ScenarioTable) -> None:
    device = table.values
    for name in ("start", "end"):
        if not 0 <= device.get(name, 0.0) <= device["capacity"]:
            raise table.error(name, f"a number from 0 to the capacity, {device['capacity']:g}")
    max_energy = device["start"] + math.fsum(table.hours) * device["power"] * device.get("efficiency", 1.0)
    if exceeds(device.get("end", 0.0), max_energy):
        raise table.error("end", f"at most {max_energy:.12g}, which charging in every period gives")


def _check_heat_pump(table: ScenarioTable) -> None:
    """Accept temperatures that the pump cannot keep, because its program widens them."""
    table.read_per_period("outside")
    _, high = table.read_bounds("low", "high")
    if table.values.get("end", -math.inf) > high[-1]:
        raise table.error("end", f"at most high, which is {high[-1]:g} in the last period")


def _check_generator(table: ScenarioTable) -> None:
    low, high = table.read_bounds("low", "high")
    min_output = low[0]
    max_output = high[0]
    ramps = table.values.get("ramp", math.inf) * (table.hours[:-1] + table.hours[1:]) / 2
    for period, ramp in enumerate(ramps, start=1):
        min_output, max_output = max(min_output - ramp, low[period]), min(max_output + ramp, high[period])
        if exceeds(min_output, max_output):
            raise table.error(
                "ramp", f"a ramp that can reach {low[period]:g} to {high[period]:g} in period {period}"
            )
    if points := table.values.get("points"):
        if any(len(point) != 2 for point in points) or (np.diff(points, axis=0)[:, 0] <= 0).any():
            raise table.error("points", "pairs [output, cost] with increasing outputs")
        run, rise = np.diff(points, axis=0).T
        if any(map(exceeds, rise / run, (rise / run)[1:])):
            raise table.error("points", f"slopes that do not fall; {NOT_CONVEX_HINT}")


def _check_program(table: ScenarioTable) -> None:
    from vicinal.mechanisms.convex._protocol.clarabel_solver import (
        prepare_quadratic_solver,
        solve_best_response,
    )

    device = {name: value for name, value in table.values.items() if name != "device"}
    n = len(device["q"])
    heights = {
        "U": table.periods,
        "P": n if "P" in device else 0,
        "A": len(device.get("b", ())),
        "G": len(device.get("h", ())),
    }
    for (name, height), row_meaning in zip(
        heights.items(), ("period", "variable", "entry of b", "entry of h"), strict=True
    ):
        rows = device.get(name, ())
        width = next((len(row) for row in rows if len(row) != n), n)
        if (len(rows), width) != (height, n):
            raise invalid(
                f"{table.key}.{name}",
                f"got {len(rows)} x {width}",
                f"{height} x {n}: a row per {row_meaning} and a column per entry of q",
            )
    program = DEVICE_BUILDERS["program"](table.periods, table.hours, **device)
    if program.linear_row_count < 0:
        raise table.error(
            "h", f"at least {format_count(len(program.h) - program.linear_row_count, 'entry')}, for the cones"
        )
    program, _ = program.normalise()
    if np.linalg.eigvalsh(program.P)[0] < -1e-10 * largest_entry(np.abs(program.P)):
        raise table.error("P", f"a positive semidefinite matrix; {NOT_CONVEX_HINT}")
    minimise = prepare_quadratic_solver(program, 0 * program.P)
    if "PrimalInfeasible" in minimise(np.zeros(n)).status:
        raise invalid(table.key, "its own constraints are infeasible", "at least one possible schedule")
    for period in np.flatnonzero(program.U.any(1)):
        row = program.U[period] / largest_entry(np.abs(program.U[period]))
        for sign, side in ((1, "below"), (-1, "above")):
            if "DualInfeasible" in minimise(sign * row).status:
                raise invalid(
                    table.key,
                    f"its use is unbounded {side} in period {period}",
                    "a constraint that bounds it",
                )
    if "DualInfeasible" in solve_best_response(program, np.zeros(table.periods)).status:
        raise invalid(table.key, "its cost is unbounded below", "a constraint that bounds it")


_DEVICE_CHECKS = {
    "vehicle": _check_vehicle,
    "battery": _check_battery,
    "heat-pump": _check_heat_pump,
    "generator": _check_generator,
    "program": _check_program,
}
