"""Make the schedules of lossy batteries ones that a real battery can follow.

The convex model lets a battery charge and discharge at once, which wastes energy. A real battery follows only
the net power, so it stores more than the model and may overfill. Its stored energy is concave in the net
power, so any tangent bounds it from above, and a tangent that stays below the capacity is a convex
constraint that rules overfilling out.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.convex._protocol.convex_program import Array, ConvexProgram, largest_entry
from vicinal.mechanisms.convex._protocol.device_programs import build_part_programs, list_devices, list_hours
from vicinal.node.consensus._tree_aggregation import TreeAggregation

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.price_search import PriceSearchState, PriceSearchTask, Search
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput, DeviceData

# How far the stored energy may leave its range, relative to the capacity.
STORAGE_TOLERANCE = 1e-6
# Charging and discharging count as simultaneous if both exceed this fraction of the battery's power.
_SIMULTANEOUS_FRACTION = 1e-3
_MAX_REPAIRS = 4
_ROUNDING = 1e-10  # An overrun this small does not violate the program's own bound on the stored energy.


@dataclass(frozen=True)
class Battery:
    """A battery within an agent's program. Its variables begin at ``offset``."""

    offset: int
    periods: int
    hours: Array
    capacity: float
    power: float
    start: float
    efficiency: float

    def _flows(self, z: Array) -> Array:
        return z[self.offset : self.offset + 2 * self.periods].reshape(2, -1)

    def net_power(self, z: Array) -> Array:
        """Return the charging power minus the discharging power in each period."""
        return np.asarray(np.subtract(*self._flows(z)))

    def energy_per_power(self, charging: Array) -> Array:
        """Return the change of the stored energy per unit of net power in each period."""
        return self.hours * np.where(charging, self.efficiency, 1 / self.efficiency)

    def stored_energy(self, z: Array) -> Array:
        """Return what a real battery holds after each period if it follows the net power."""
        net = self.net_power(z)
        return np.asarray(self.start + np.cumsum(self.energy_per_power(net > 0) * net))

    def measure_overrun(self, z: Array) -> float:
        """Return how far the stored energy leaves the range from 0 to the capacity, relative to it."""
        stored = self.stored_energy(z)
        return largest_entry(stored - self.capacity, -stored) / (
            self.capacity or self.power * largest_entry(self.hours) or 1.0
        )

    def list_simultaneous_periods(self, z: Array) -> list[int]:
        """Return the periods in which the schedule wastes energy by charging and discharging at once."""
        simultaneous = self._flows(z).min(0) > _SIMULTANEOUS_FRACTION * self.power
        return np.flatnonzero(simultaneous).tolist() if self.efficiency < 1.0 and self.power else []

    def remove_waste(self, z: Array) -> Array:
        """Return the schedule with the same net power that only charges or discharges in each period."""
        net, clean = self.net_power(z), z.copy()
        stored = self.stored_energy(z)
        clean[self.offset : self.offset + 3 * self.periods] = np.r_[net.clip(0), (-net).clip(0), stored]
        return clean


def is_lossy_battery(device: DeviceData) -> bool:
    """Return whether a device can waste energy by charging and discharging at once."""
    return device["device"] == "battery" and device.get("efficiency", 1.0) < 1.0


def locate_batteries(private_input: ClearingInput) -> list[Battery]:
    """Return the batteries among an agent's devices."""
    devices = list_devices(private_input["device"])
    if all(device["device"] != "battery" for device in devices):
        return []
    offsets = np.cumsum([0, *(len(program.q) for program in build_part_programs(private_input))]).tolist()
    return [
        Battery(
            offset,
            private_input["periods"],
            list_hours(private_input),
            device["capacity"],
            largest_entry(np.array(device["power"])),
            device["start"],
            device.get("efficiency", 1.0),
        )
        for device, offset in zip(devices, offsets, strict=False)
        if device["device"] == "battery"
    ]


def forbid_overfilling(
    program: ConvexProgram, batteries: Sequence[Battery], charging: Sequence[Sequence[bool]]
) -> ConvexProgram:
    """Return the program with constraints that keep each real battery within its capacity.

    ``charging`` says for each battery and period where the tangent is taken. The constraints are exact for
    schedules with these directions, and cautious for others.
    """
    for battery, directions in zip(batteries, charging, strict=True):
        if battery.efficiency < 1.0:
            gain = np.tri(battery.periods) * battery.energy_per_power(np.array(directions))
            rows = np.zeros((battery.periods, len(program.q)))
            rows[:, battery.offset : battery.offset + 2 * battery.periods] = np.hstack([gain, -gain])
            room = np.full(battery.periods, battery.capacity - battery.start)
            program = replace(program, G=np.vstack([rows, program.G]), h=np.r_[room, program.h])
    return program


def repair_battery_schedules(
    search: Callable[[PriceSearchTask], Search],
    task: PriceSearchTask,
    batteries: Sequence[Battery],
    relaxed: PriceSearchState,
) -> Search:
    """Search again if any agent's battery would overfill in the optimum ``relaxed``. All agents take part.

    The tangents are renewed while that lowers the cost. If no repair is found, the result is ``relaxed``,
    which fails the run's check of the batteries.
    """
    overrun = max((battery.measure_overrun(relaxed.z) for battery in batteries), default=0.0)
    (relaxed_cost,), (overrun,) = yield TreeAggregation(
        [np.array([task.program.cost(relaxed.z)])], [overrun], threshold=STORAGE_TOLERANCE
    )
    best = relaxed
    best_cost = np.inf
    steps = relaxed.steps
    for _ in range(_MAX_REPAIRS if overrun > STORAGE_TOLERANCE else 0):
        charging = tuple(tuple((battery.net_power(best.z) > 0).tolist()) for battery in batteries)
        solution = yield from search(
            replace(task, program=forbid_overfilling(task.program, batteries, charging))
        )
        steps += solution.steps
        if solution.status != "optimal":
            break
        (cost,), _maxima = yield TreeAggregation([np.array([task.program.cost(solution.z)])])
        allowed = task.tolerance * solution.turnover
        if cost[0] > best_cost - allowed:
            break
        best = replace(solution, charging=charging, running=best.running, energies=best.energies)
        best_cost = cost[0]
        if best_cost <= relaxed_cost[0] + allowed:
            break
    z = best.z
    for battery in batteries:
        if battery.list_simultaneous_periods(z) and battery.measure_overrun(z) <= _ROUNDING:
            z = battery.remove_waste(z)
    return replace(best, z=z, steps=steps, overfills=best is relaxed and overrun > STORAGE_TOLERANCE)
