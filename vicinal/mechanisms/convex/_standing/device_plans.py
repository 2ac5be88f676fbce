"""Build a device's scheduling problem for one decision of a standing network, and track the device's state
(energy still needed, or room temperature) from one decision to the next.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._standing.adapters.base import reaches_min_power
from vicinal._standing.adapters.bids import hash_json_data
from vicinal.interface.errors import invalid
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal.mechanisms.convex._standing.horizon import Horizon

_IDLE_DEVICE = {"device": "load", "power": 0.0}
# After an outage, a device's state is estimated from its recorded power limits. The estimate looks back at
# most this many intervals.
_MAX_GAP_INTERVALS = 10_000
# Interior-point methods need a feasible set with an interior, so a device's constraints leave this fraction
# of its power free to vary.
_LEEWAY = 1e-3
# With a price cap, the energy of a visit lies in tiers that begin at these multiples of what the fallback
# share would deliver. Missing energy costs the corresponding multiple of the cap, so the car that is furthest
# beyond its share goes short first. The lowest cost exceeds any difference of the capped tariff.
_TIER_STARTS, _TIER_COSTS = (0.0, 1.0, 1.5, 2.0, 3.0), (6.0, 5.0, 4.0, 3.0, 2.0)
# The room of 1 kW on one phase can give a three-phase car 3 kW. Where coefficients differ, the first tier
# must therefore cost over three times the second. Its cost stays that of members with earlier versions.
_UNEQUAL_TIER_COSTS = (6.0, 1.9, 1.7, 1.5, 1.3)


@dataclass(frozen=True)
class GrantedLimits:
    """The power limits that past decisions granted to a device, and how such limits are delayed and rounded.

    Attributes:
        limit_of: returns the limit in an earlier interval, given its number.
        delay: the fraction of an interval by which the guard time delays a rise of the limit.
        steps: for each shared limit of the device, the rounding unit of shares converted to power.
        price_cap: the network's highest price of energy, or None. It lets vehicles miss energy.
        average_fallback: the power that the fallback share allows, on average over any turns.
        unequal: whether the members of some limit have different coefficients in it.
    """

    limit_of: Callable[[int], float]
    delay: float
    steps: Vector
    price_cap: float | None = None
    average_fallback: float = 0.0
    unequal: bool = False

    def drawn_power(self, number: int, power: float, min_power: float) -> float:
        """Return the most that a device can draw in an interval. It pauses below ``min_power``."""
        limit = min(self.limit_of(number), power)
        return limit if reaches_min_power(limit, min_power) else 0.0

    def mean_power(self, span: Horizon, power: float, min_power: float = 0.0) -> Array:
        """Return the mean power in each past period of ``span``, assuming that the device drew as much as
        its limit and its maximum ``power`` allowed.
        """
        limits = np.array(
            [self.drawn_power(span.first + k, power, min_power) for k in range(-1, span.periods)]
        )
        return np.asarray(limits[1:] - self.delay * np.maximum(np.diff(limits), 0.0))


@dataclass(frozen=True)
class ChargingWindow:
    """The facts about a vehicle that are needed to round its plan.

    Attributes:
        first, periods: the first period of its stay within the horizon, and the number of such periods.
        requested: the energy that is due in those periods, cut to what the charger can deliver. Energies are
            sums of mean powers.
        need: the same with a reserve for rounding.
        received: the energy granted earlier in this visit.
        delay: as in ``GrantedLimits``.
        running: whether it could charge in the previous interval.
    """

    first: int
    periods: int
    requested: float
    need: float
    received: float
    power: float
    min_power: float
    delay: float
    running: bool
    has_quadratic_cost: bool


@dataclass(frozen=True)
class DevicePlan:
    """A device's scheduling problem for the periods that one decision plans (the horizon).

    Attributes:
        device: the device as the clearing mechanism takes it.
        wanted: the power that it asks for now if the horizon is infeasible; None for its fallback share.
        memory: its state at the start of the horizon, for the next decision.
        report: the values of that state that are shown to the owner.
        window: set for a vehicle that needs energy, if the network has a price cap.
    """

    device: Mapping[str, Any]
    wanted: float | None = None
    memory: Mapping[str, Any] | None = None
    report: Mapping[str, float] = field(default_factory=dict)
    window: ChargingWindow | None = None


def plan_device(
    private_input: Mapping[str, Any],
    horizon: Horizon,
    grants: GrantedLimits | None,
    memory: Mapping[str, Any] | None,
) -> DevicePlan:
    """Return a device's scheduling problem for this horizon. The device's state is estimated from its past
    power limits (``grants``). If ``grants`` is None, the state that the owner reported is used.

    Args:
        private_input: the checked input, with the keys ``device`` and ``times``.
    """
    kind = private_input["device"]["device"]
    if kind == "vehicle":
        return _plan_vehicle(private_input, horizon, grants, memory)
    if kind == "heat-pump" and grants is not None:
        return _plan_heat_pump(private_input, horizon, grants, memory)
    if kind == "load" and grants is not None:
        # A higher limit takes effect only after a delay (the guard time). A fixed load cannot wait, so it
        # requests each increase one period early. Shares are granted in multiples of a rounding unit, so each
        # request is rounded up to such a multiple.
        longer = replace(horizon, periods=horizon.periods + 1)
        power = broadcast_to_vector(longer.sample_profile(private_input["device"]["power"]), longer.periods)
        power = np.maximum(power[:-1], power[1:])
        power = np.max([np.ceil(np.round(power / step, 6)) * step for step in grants.steps], axis=0)
        return DevicePlan({"device": "load", "power": power.tolist()}, float(power[0]))
    return DevicePlan({key: horizon.sample_profile(value) for key, value in private_input["device"].items()})


def _latest_known_state(
    private_input: Mapping[str, Any], key: str, horizon: Horizon, memory: Mapping[str, Any] | None
) -> tuple[float, Horizon, dict[str, Any]]:
    """Look up the newest known value of the device's state variable ``key``. Return that value, the
    intervals that have passed since it was valid, and the start of a record to save for the next decision.

    The value saved in ``memory`` is used unless the owner has reported a different state since then. Moving a
    departure that still lies ahead is no such report.
    """
    report = hash_json_data(key, private_input["device"][key], private_input["times"])
    reading = hash_json_data(
        key,
        private_input["device"][key],
        private_input["times"].get("arrive"),
        private_input["times"].get("measured"),
    )
    # An input takes effect up to two intervals after it was sent.
    if memory is not None and (
        memory.get("report") == report
        or (memory.get("reading") == reading and memory.get("until", -math.inf) >= horizon.first - 1)
    ):
        state, elapsed = memory["state"], horizon.first - memory["number"]
    elif "measured" in private_input["times"]:
        state = private_input["device"][key]
        elapsed = math.floor(-horizon.periods_until(private_input["times"]["measured"]))
    else:
        # Assume that the state is one interval old, because each decision is made one interval before it
        # takes effect.
        state, elapsed = private_input["device"][key], 1
    elapsed = min(max(elapsed, 0), _MAX_GAP_INTERVALS)
    past = replace(horizon, first=horizon.first - elapsed, periods=elapsed)
    return state, past, {"report": report, "reading": reading, "number": horizon.first}


def _plan_vehicle(
    private_input: Mapping[str, Any],
    horizon: Horizon,
    grants: GrantedLimits | None,
    memory: Mapping[str, Any] | None,
) -> DevicePlan:
    device = private_input["device"]
    times = private_input["times"]
    periods = horizon.periods
    energy = device["energy"]
    power = device["power"]
    gain = device.get("efficiency", 1.0) * horizon.hours
    arrive = (
        math.ceil(horizon.periods_until(times["arrive"]))
        if "arrive" in times
        else device.get("arrive", -math.inf)
    )
    depart = (
        math.floor(horizon.periods_until(times["depart"]))
        if "depart" in times
        else device.get("depart", periods)
    )
    min_power, earlier = device.get("min_power", 0.0), memory or {}
    if grants is not None:
        energy, past, memory = _latest_known_state(private_input, "energy", horizon, memory)
        offsets = np.arange(-past.periods, 0)
        charged = grants.mean_power(past, power, min_power)[(arrive <= offsets) & (offsets < depart)]
        memory["state"] = energy = max(0.0, energy - gain * math.fsum(charged))
        memory["until"] = horizon.first + depart
        if grants.price_cap is not None:
            memory |= _continue_visit(device, horizon, grants, earlier, arrive)
    arrive = max(arrive, 0)
    stay, planned = max(depart - arrive, 0), min(depart, periods) - arrive
    delay = 0.0 if grants is None else grants.delay
    previous_limit = (
        0.0 if grants is None or arrive else grants.drawn_power(horizon.first - 1, power, min_power)
    )
    lost = delay * (power - previous_limit)
    report = {"energy": energy, "shortfall": max(0.0, energy - gain * max(0.0, stay * power - lost))}
    if planned <= 0 or not energy or not power:
        return DevicePlan(_IDLE_DEVICE, 0.0, memory, report)
    # If the vehicle departs after the horizon ends, plan only part of the energy, in proportion to the part
    # of its stay that lies within the horizon.
    due = energy * (planned / stay)
    # Request a little extra power, because granted power limits are rounded down. Rounding costs the vehicle
    # up to one rounding unit during the period itself. It costs the same again at the start of the next
    # period, because the old limit still applies until an increase takes effect.
    reserve = 0.0 if grants is None else (1 + delay) * max(grants.steps)
    need, use = due / gain + planned * reserve, np.eye(periods, planned, -arrive)
    square, window = device.get("quadratic", 0.0) * horizon.hours, None
    if grants is not None and grants.price_cap is not None and memory is not None:
        need = min(need, planned * power - lost)
        entitled = grants.average_fallback * (horizon.first + arrive + planned - memory["since"])
        edges = np.r_[entitled * np.array(_TIER_STARTS), np.inf] - memory["received"]
        problem = _allow_missing_energy(
            _model_delayed_charging(use, need, power, previous_limit, delay, square),
            np.diff(np.clip(edges, 0.0, need)),
            grants.price_cap
            * horizon.hours
            * np.array(_UNEQUAL_TIER_COSTS if grants.unequal else _TIER_COSTS),
        )
        window = ChargingWindow(
            first=arrive,
            periods=planned,
            requested=min(due / gain, need),  # an impossible request is the largest possible one
            need=need,
            received=memory["received"],
            power=power,
            min_power=min_power,
            delay=delay,
            running=previous_limit > 0.0,
            has_quadratic_cost=square > 0.0,
        )
    elif need >= (planned - (0.0 if grants is None else _LEEWAY)) * power - lost:
        problem = {"device": "load", "power": (power * use.sum(axis=1)).tolist()}
    elif grants is None:
        problem = {**device, "energy": due, "arrive": arrive, "depart": arrive + planned}
    else:
        problem = _model_delayed_charging(use, need, power, previous_limit, delay, square)
    wanted = 0.0 if arrive else min(power, (energy / gain + reserve) / (1 - delay))
    return DevicePlan(problem, wanted, memory, report, window)


def _continue_visit(
    device: Mapping[str, Any],
    horizon: Horizon,
    grants: GrantedLimits,
    earlier: Mapping[str, Any],
    arrive: int,
) -> dict[str, float]:
    """Return the interval in which a vehicle's visit began, and the sum of the mean powers granted since.

    A visit lasts until the car is full or has left. New readings of the energy do not end it, because a car
    could otherwise return to the first tier by reporting often.
    """
    if not (
        earlier.get("state") and earlier.get("since", math.inf) < horizon.first < earlier.get("until", 0)
    ):
        return {"since": horizon.first + max(arrive, 0), "received": 0.0}
    gap = min(max(horizon.first - max(earlier["number"], earlier["since"]), 0), _MAX_GAP_INTERVALS)
    span = replace(horizon, first=horizon.first - gap, periods=gap)
    granted = grants.mean_power(span, device["power"], device.get("min_power", 0.0))
    return {"since": earlier["since"], "received": earlier["received"] + math.fsum(granted)}


def _allow_missing_energy(problem: Mapping[str, Any], amounts: Array, costs: Array) -> dict[str, object]:
    """Return a vehicle's program in which it may miss ``amounts[j]`` of its need at ``costs[j]`` a unit."""
    kept = amounts > 1e-6 * amounts.sum()  # an interior-point method needs room for each variable
    added, variables = int(kept.sum()), len(problem["q"])
    columns, missed = ((0, 0), (0, added)), np.eye(added, variables + added, variables)
    return {
        **problem,
        "q": problem["q"] + costs[kept].tolist(),
        "P": np.pad(problem["P"], (0, added)).tolist(),
        "U": np.pad(problem["U"], columns).tolist(),
        "A": [problem["A"][0] + [1.0] * added],
        "G": np.vstack([np.pad(problem["G"], columns), missed, -missed]).tolist(),
        "h": problem["h"] + amounts[kept].tolist() + [0.0] * added,
    }


def _model_delayed_charging(
    use: Array, need: float, power: float, previous_limit: float, delay: float, square: float
) -> dict[str, object]:
    """Return the convex program of a vehicle charger whose limit rises only after a delay (the guard
    time). Its mean power per period, summed over all periods, must equal ``need``.

    Its variables are each period's limit, and the power during each guard time. The latter is at most the
    limits of that period and the previous one. ``previous_limit`` is the limit before the first period.
    """
    n, top = use.shape[1], min(power, 2 * need / (1 - delay))
    skipped = int(
        previous_limit <= _LEEWAY * top
    )  # the power during the first delay needs no variable if the previous limit forces it to about 0
    limit, guarded = np.split(np.eye(2 * n - skipped), [n])
    previous = (np.eye(n, k=-1) @ limit)[skipped:]
    rows = np.vstack([limit, guarded - previous, guarded - limit[skipped:], -guarded, -limit[:skipped]])
    right = np.zeros(len(rows))
    right[:n], right[n] = top, 0.0 if skipped else min(previous_limit, top)
    return {
        "device": "program",
        "q": [0.0] * limit.shape[1],
        "P": (2 * square * limit.T @ limit).tolist(),
        "U": (use @ limit).tolist(),
        "A": [((1 - delay) * limit.sum(axis=0) + delay * guarded.sum(axis=0)).tolist()],
        "b": [need],
        "G": rows.tolist(),
        "h": right.tolist(),
    }


def _plan_heat_pump(
    private_input: Mapping[str, Any],
    horizon: Horizon,
    grants: GrantedLimits,
    memory: Mapping[str, Any] | None,
) -> DevicePlan:
    device, power = private_input["device"], private_input["device"]["power"]
    retained = math.exp(-horizon.hours / (device["resistance"] * device["capacitance"]))
    warming = (1 - retained) * device["resistance"] * device["cop"]

    def cool(temperature: float, outside: float) -> float:
        return retained * temperature + (1 - retained) * outside

    def sample(span: Horizon) -> list[list[float]]:
        return [
            broadcast_to_vector(span.sample_profile(device[key]), span.periods).tolist()
            for key in ("outside", "low", "high")
        ]

    start, past, memory = _latest_known_state(private_input, "start", horizon, memory)
    outside, _, high = sample(past)
    for k, granted in enumerate(grants.mean_power(past, power).tolist()):
        unheated = cool(start, outside[k])
        start = max(unheated, min(unheated + warming * granted, high[k]))  # a thermostat stops at ``high``
    outside, low, high = sample(horizon)
    wanted = min(power, max(0.0, ((low[0] + high[0]) / 2 - cool(start, outside[0])) / warming))
    # Widen the allowed temperature range in periods in which the room cannot reach it. The problem then stays
    # feasible, and a cold room is heated at full power.
    coldest = warmest = start
    for k in range(horizon.periods):
        if low[k] > high[k]:
            raise invalid("high", f"got {high[k]:g} in period {k}", f"at least low, {low[k]:g}")
        coldest = cool(coldest, outside[k]) + warming * power * _LEEWAY
        warmest = cool(warmest, outside[k]) + warming * power * (1 - _LEEWAY)
        low[k], high[k] = min(low[k], warmest), max(high[k], coldest)
        coldest, warmest = max(coldest, low[k]), min(warmest, high[k])
    problem = {**device, "start": start, "outside": outside, "low": low, "high": high}
    return DevicePlan(problem, wanted, {**memory, "state": start}, {"temperature": start})
