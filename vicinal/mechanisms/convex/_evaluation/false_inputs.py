"""The false inputs that the owner of a device may try, and what a schedule is then worth to that owner."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._false_inputs.input_changes import list_changes, vary_numbers
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector
from vicinal.mechanisms.convex._protocol.device_programs import list_hours

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput

# The first quadratic cost that a vehicle without one claims. At full power, it adds this fraction of the
# highest tariff to the cost of a unit of energy.
_FIRST_QUADRATIC = 0.1
# A longer profile is only scaled as a whole, because its single periods would use up the runs.
_MAX_SINGLE_PERIODS = 8


def vary_device(private_input: ClearingInput, entry: Any, factor: float) -> Iterator[object]:
    """Yield the entries that differ from a device's, or a household's, in one number, unless the owner could
    never use the resulting schedule. A vehicle also tries the keys that its entry leaves at their defaults.
    """
    in_household = isinstance(entry, list) and len(entry) > 1
    devices = entry if isinstance(entry, list) else [entry]
    for k, device in enumerate(devices):
        for new in _vary_one_device(private_input, device, factor):
            if _is_worth_a_run(device, new, in_household=in_household):
                yield [*devices[:k], new, *devices[k + 1 :]] if isinstance(entry, list) else new


def _is_worth_a_run(true_device: Any, reported_device: Any, *, in_household: bool) -> bool:
    if true_device["device"] == "load":
        return False
    if true_device["device"] == "vehicle":
        before, after = (
            vehicle["energy"] / vehicle.get("efficiency", 1.0) for vehicle in (true_device, reported_device)
        )
        # Only a vehicle without other devices may leave a part of its schedule unused.
        return bool(after == before or (after > before and not in_household))
    return not any(
        isinstance(new, list)
        and len(new) > _MAX_SINGLE_PERIODS
        and np.not_equal(new, true_device[key]).sum() == 1
        for key, new in list_changes(true_device, reported_device).items()
        if key in true_device
    )


def _vary_one_device(private_input: ClearingInput, entry: Any, factor: float) -> Iterator[object]:
    if entry["device"] == "vehicle":
        if (
            not entry.get("quadratic")
            and entry["power"]
            and (tariff := float(np.abs(private_input["tariff"]).max()))
        ):
            yield entry | {"quadratic": (factor - 1) * _FIRST_QUADRATIC * tariff / entry["power"]}
        if "arrive" not in entry:
            yield entry | {"arrive": round(factor)}
        if "depart" not in entry:
            yield entry | {"depart": private_input["periods"] - round(factor)}
    yield from vary_numbers(entry, factor, ("arrive", "depart"))


def value_of_vehicle_allowance(private_input: ClearingInput, allowance: Sequence[float]) -> float:
    """Return minus the least cost at which a vehicle is charged if it may draw at most ``allowance`` in each
    period, or minus infinity if that is not enough.
    """
    vehicle: Any = private_input["device"]
    periods, hours = np.arange(private_input["periods"]), list_hours(private_input)
    parked = (periods >= vehicle.get("arrive", 0)) & (periods < vehicle.get("depart", len(periods)))
    max_use = np.clip(allowance, 0, vehicle["power"]) * parked
    tariff = broadcast_to_vector(private_input["tariff"], len(periods))
    need = vehicle["energy"] / vehicle.get("efficiency", 1.0)
    quadratic = vehicle.get("quadratic", 0.0)
    if hours @ max_use < need * (1 - 1e-8):  # the price search meets a need only to its own accuracy
        return -np.inf
    use = _fill_cheapest(tariff, quadratic, max_use, hours, need)
    return -float(hours @ (tariff * use + quadratic * use * use))


def _fill_cheapest(tariff: Array, quadratic: float, max_use: Array, hours: Array, need: float) -> Array:
    """Return the use from 0 to ``max_use`` that gives the energy ``need`` at the least cost."""
    use = np.zeros(len(max_use))
    if not quadratic:
        order = np.argsort(tariff, kind="stable")
        energy = (hours * max_use)[order]
        use[order] = np.clip(need - energy.cumsum() + energy, 0, energy) / hours[order]
        return use
    # The energy is a piecewise linear function of the marginal cost, which is equal in all periods.
    kinks = np.sort(np.concatenate([tariff, tariff + 2 * quadratic * max_use]))
    totals = np.clip((kinks[:, None] - tariff) / (2 * quadratic), 0, max_use) @ hours
    return np.asarray(np.clip((np.interp(need, totals, kinks) - tariff) / (2 * quadratic), 0, max_use))
