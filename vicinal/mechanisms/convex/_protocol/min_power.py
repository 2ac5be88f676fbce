"""Make the schedules of vehicles ones that a charger with a minimum power can follow.

The choice between 0 and at least ``min_power`` is not convex. The agents therefore plan without it, and round
that plan period by period to learn when each vehicle charges. A further search with these periods fixed is
convex again, and gives the final schedules. The prices remain those of a plan without the minimum, so that a
household that rounding moves to a more expensive period is compensated through its congestion payment.
"""

import math
import zlib
from collections.abc import Callable, Generator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.convex._protocol.batteries import forbid_overfilling, locate_batteries
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector, largest_entry
from vicinal.mechanisms.convex._protocol.device_programs import (
    build_device_program,
    list_devices,
    list_hours,
    split_use,
)
from vicinal.mechanisms.convex._protocol.rounding import (
    LOTS,
    PowerClaim,
    divide_scarce_pool,
    rank_vehicle,
    sum_over_members,
)
from vicinal.node.consensus._tree_aggregation import TreeAggregation

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.price_search import (
        PriceSearchState,
        PriceSearchTask,
        Search,
        SharedLimits,
    )
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput, DeviceData
    from vicinal.node.consensus._tree_aggregation import AggregationReply

# How far a vehicle's power may lie between 0 and its minimum, relative to that minimum.
POWER_TOLERANCE = 1e-6
# Power below this fraction of the minimum is taken for the solver's noise, as is such a fraction of a price.
_NEGLIGIBLE = 1e-3
_DIGITS = 7  # significant digits of a rounded load
# The passes of the rounding. Vehicles claim the periods that their plans favour, then the other periods of
# their plans, and then any period of their stay.
_FAVOURED, _PLANNED, _ANY = range(3)


class _Vehicle:
    """A vehicle with a minimum power, and the power ``granted`` to it so far. Energies are sums of powers."""

    def __init__(self, device: DeviceData, plan: Array, hours: float) -> None:
        periods, self.gain = np.arange(len(plan)), device.get("efficiency", 1.0) * hours
        self.stay = (device.get("arrive", 0) <= periods) & (periods < device.get("depart", len(plan)))
        self.need, self.least = device["energy"] / self.gain, device["min_power"]
        self.power, self.noise = largest_entry(np.array(device["power"])), _NEGLIGIBLE * self.least
        # A need that no whole periods can meet gets the next larger amount. The car stops when it is full.
        self.need = max(self.need, math.ceil(self.need / self.power - 1e-9) * self.least)
        self.plan, self.granted = np.where(plan > self.noise, plan, 0.0), np.zeros(len(plan))
        order = np.argsort(
            -np.ceil(self.plan / self.noise - 0.4), kind="stable"
        )  # ties go to the earlier period
        rounded = np.maximum(self.plan[order], self.least)
        self.favoured = order[rounded.cumsum() - rounded < self.need - self.noise]
        self.most_periods = int(self.need / self.least + 1e-9)

    @property
    def unmet(self) -> float:
        return float(self.need - self.granted.sum())

    def list_candidates(self, stage: int) -> Array:
        """Return for each period whether the vehicle may claim it in this pass."""
        return np.asarray((self.stay if stage == _ANY else self.plan > 0) & (self.unmet > self.noise))

    def ask(self, stage: int, t: int, later: Array, priced: bool) -> Array:
        """Return the least and the wanted further power in period ``t``. ``later`` marks the periods that
        this pass has yet to visit, and ``priced`` says whether the room in ``t`` should be used up.
        """
        running, plan = self.granted > 0, self.plan[later]
        least, wanted = self.least * (not running[t]), self.unmet
        if stage == _FAVOURED:
            wanted = (
                wanted - plan[plan >= self.least].sum() if priced else self.plan[t] * (t in self.favoured)
            )
        elif stage == _PLANNED and not running[t]:
            wanted = least
        if not running[t] and running.sum() == self.most_periods - 1 and stage != _ANY:
            least = min(max(least, self.unmet), self.power)  # the last period must complete the charge
        if not running[t] and running.sum() >= self.most_periods:
            # One more period would overcharge the vehicle, so this one can only replace its weakest.
            weakest = self.granted[running].min(initial=np.inf)
            least, wanted = weakest + self.noise, weakest + self.unmet
            if stage != _ANY or least > self.power:
                return np.zeros(2)
        asking = self.list_candidates(stage)[t] and wanted > self.noise
        return np.asarray(np.clip([least, wanted], least, self.power - self.granted[t]) * asking)

    def rank(self, stage: int, later: Array) -> int:
        """Return the vehicle's urgency. Keeping running vehicles first would leave more cheap room unused."""
        laxity = self.list_candidates(stage)[later].sum() + 1 - self.unmet / self.power
        return rank_vehicle(laxity, len(self.plan), running=False)

    def choose_energy(self, settling: bool) -> float:
        """Return the energy to plan for the granted periods: all that they can take, or if ``settling`` just
        below what was granted, so that errors of the rounding cannot make the plan infeasible.
        """
        running = self.granted[self.granted > 0]
        max_energy = len(running) * self.power
        if settling and self.unmet > -self.noise:
            max_energy = np.maximum(running - POWER_TOLERANCE * self.power, self.least).sum()
        return float(min(self.need, max_energy) * self.gain)

    def grant(self, t: int, power: float) -> None:
        self.granted[t] += power
        if (running := np.flatnonzero(self.granted)).size > self.most_periods:
            self.granted[min(running[running != t], key=self.granted.__getitem__)] = 0.0


def measure_power_gap(private_input: ClearingInput, z: Array) -> float:
    """Return how far an agent's vehicles charge between 0 and their minimum power, relative to it."""
    return largest_entry(
        *(
            np.minimum(use, device["min_power"] - use) / device["min_power"]
            for device, use in zip(
                list_devices(private_input["device"]), split_use(private_input, z), strict=True
            )
            if "min_power" in device
        )
    )


def fix_charging_periods(
    private_input: ClearingInput, energies: Sequence[float], running: Sequence[Sequence[bool]]
) -> ClearingInput:
    """Return an input in which each vehicle with a minimum power needs its entry of ``energies``, and charges
    in the periods that ``running`` marks. Without ``running``, it may charge at any power in its whole stay.
    """
    devices = [device.copy() for device in list_devices(private_input["device"])]
    vehicles = [device for device in devices if "min_power" in device]
    for k, (device, energy) in enumerate(zip(vehicles, energies, strict=True)):
        device["energy"] = energy
        if running:
            on = np.array(running[k])[device.get("arrive", 0) : device.get("depart")]
            device["floor"], device["power"] = (
                (on * device["min_power"]).tolist(),
                (on * device["power"]).tolist(),
            )
    return {**private_input, "device": {"device": "household", "devices": devices}}


def round_vehicle_schedules(
    search: Callable[[PriceSearchTask], Search], task: PriceSearchTask, relaxed: PriceSearchState
) -> Generator[TreeAggregation, AggregationReply, tuple[PriceSearchTask, PriceSearchState]]:
    """Return the task with fixed charging periods, and its optimum. All agents take part.

    The arguments come back if the optimum ``relaxed`` needs no rounding, or if no rounded schedule keeps the
    limits. In the latter case the run fails its check of the minimum powers.
    """
    private = task.private
    assert private is not None
    if not (
        yield from sum_over_members(np.array([measure_power_gap(private, relaxed.z) > POWER_TOLERANCE]) * 1.0)
    ):
        return task, relaxed
    steps = relaxed.steps
    # Count on other devices to make room, then only within the granted periods, and at last not at all.
    for borrowing, settling in ((True, False), (False, False), (False, True)):
        vehicles = yield from _grant_periods(task, private, relaxed, borrowing)
        running = tuple(tuple((vehicle.granted > 0).tolist()) for vehicle in vehicles)
        energies = tuple(vehicle.choose_energy(settling) for vehicle in vehicles)
        rounded = _constrain(task, fix_charging_periods(private, energies, running))
        solution = yield from search(rounded)
        steps += solution.steps
        if solution.status == "optimal":
            return rounded, replace(solution, steps=steps, running=running, energies=energies)
    return task, replace(relaxed, steps=steps)


def is_priced_before_rounding(limits: SharedLimits) -> bool:
    """Return whether rounded schedules are billed at the prices without minimum powers. An equation's price
    must instead pay whoever balances the rounded schedules.
    """
    return not (limits.lower == limits.upper).any()


def lift_charging_periods(task: PriceSearchTask, rounded: PriceSearchState) -> PriceSearchTask:
    """Return the task that led to ``rounded``, with the same energies but without the minimum powers."""
    assert task.private is not None
    free = _constrain(task, fix_charging_periods(task.private, rounded.energies, ()))
    if not rounded.charging:
        return free
    return replace(
        free, program=forbid_overfilling(free.program, locate_batteries(task.private), rounded.charging)
    )


def _constrain(task: PriceSearchTask, private_input: ClearingInput) -> PriceSearchTask:
    """Return the task with the constraints of another input. A strategy may have changed its costs."""
    new = build_device_program(private_input)
    return replace(task, program=replace(task.program, A=new.A, b=new.b, G=new.G, h=new.h))


def _grant_periods(
    task: PriceSearchTask, private_input: ClearingInput, relaxed: PriceSearchState, borrowing: bool
) -> Generator[TreeAggregation, AggregationReply, list[_Vehicle]]:
    """Divide the room that other devices leave below the upper bounds, beginning with the cheapest period.

    If ``borrowing``, vehicles that still lack energy in the end also get the room of flexible devices.
    """
    limits = task.limits
    periods = private_input["periods"]
    hours = float(list_hours(private_input)[0])  # with a minimum power, all periods are equally long
    device_uses = list(
        zip(list_devices(private_input["device"]), split_use(private_input, relaxed.z), strict=True)
    )
    vehicles = [_Vehicle(device, use, hours) for device, use in device_uses if "min_power" in device]
    step = 10.0 ** (np.floor(np.log10(relaxed.size)) - _DIGITS)
    weights = task.coefficients.clip(0) * np.isfinite(limits.upper[:, 0]) / step[:, 0]
    vehicle_use = sum((use for device, use in device_uses if "min_power" in device), np.zeros(periods))
    room = np.where(np.isfinite(limits.upper), limits.upper - relaxed.load, 0.0) / step
    room = np.round(room + (yield from sum_over_members(np.outer(weights, vehicle_use)))).clip(0)
    idle = sum(
        (use + device["high"] for device, use in device_uses if device["device"] == "generator"),
        0 * vehicle_use,
    )
    flexible = sum((use.clip(0) for device, use in device_uses if device["device"] != "load"), -vehicle_use)
    reserve = np.round((yield from sum_over_members(np.outer(weights, idle))))
    borrowed = np.round((yield from sum_over_members(np.outer(weights, flexible))))
    # The price of an upper bound is a rent, which says nothing about the cost of using the period.
    price = limits.clip_prices(relaxed.price)
    cost = hours * broadcast_to_vector(private_input["tariff"], periods)
    cost += np.where(limits.lower == limits.upper, price, price.clip(None, 0)).sum(0)
    priced = np.abs(price[weights > 0]).sum(0) > _NEGLIGIBLE * largest_entry(np.abs(cost))
    order = np.argsort(cost, kind="stable")
    # Generators may raise their output once the plans are used up.
    passes = [(_FAVOURED, 0 * reserve), (_PLANNED, reserve), (_ANY, 0 * reserve)]
    for stage, added in passes + [(_ANY, borrowed)] * borrowing:
        room += added
        asking = yield from sum_over_members(
            sum((vehicle.list_candidates(stage) for vehicle in vehicles), 0 * vehicle_use)
        )
        for position in np.flatnonzero(asking[order]):
            t, later = order[position], order[position + 1 :]
            asks = np.reshape([vehicle.ask(stage, t, later, priced[t]) for vehicle in vehicles], (-1, 2))
            powers = asks[:, 1]
            used = yield from sum_over_members(np.round(np.outer(powers, weights)).sum(0))
            if (scarce := used > room[:, t]).any():
                claims = []
                for k, (vehicle, ask) in enumerate(zip(vehicles, asks, strict=True)):
                    least, wanted = np.round(np.outer(ask, weights[scarce]))
                    lot = (zlib.crc32(f"{t}/{task.agent}/{k}".encode()) >> 8) % LOTS
                    claims.append(PowerClaim(least, least, wanted, vehicle.rank(stage, later), lot))
                shares = yield from _divide_for_claims(claims, room[scarce, t])
                if (bound := weights[scarce] > 0).any():
                    allowed = (shares[:, bound] / weights[scarce][bound]).min(1)
                    powers = np.clip(allowed, asks[:, 0], powers) * (allowed > 0)
                used = yield from sum_over_members(np.round(np.outer(powers, weights)).sum(0))
            room[:, t] = (room[:, t] - used).clip(0)
            for vehicle, power in zip(vehicles, powers, strict=True):
                vehicle.grant(t, power)
    return vehicles


def _divide_for_claims(
    claims: list[PowerClaim], pool: Array
) -> Generator[TreeAggregation, AggregationReply, Array]:
    """Return the share of each of an agent's claims, which take part as members of their own."""
    idle = PowerClaim(0 * pool, 0 * pool, 0 * pool)  # an agent without a vehicle must join the sums too
    members = [divide_scarce_pool(claim, pool) for claim in (idle, *claims)]
    shares: list[Array] = []
    reply: Any = None
    while True:
        terms = []
        for member in members:
            try:
                terms.append(member.send(reply).sums[0])
            except StopIteration as stop:
                shares.append(stop.value[0])
        if shares:
            return np.array(shares)[1:]
        reply = yield TreeAggregation([np.sum(terms, axis=0)])
