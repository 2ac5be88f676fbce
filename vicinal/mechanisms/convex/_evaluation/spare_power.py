"""The power that a charger with a minimum is granted beyond its car's need.

The plan reserves whole periods at ``min_power``, so that the limits hold while the charger runs. The car
stops when it is full, so the rest of its last period is neither drawn nor bought.
"""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector
from vicinal.mechanisms.convex._protocol.device_programs import list_devices, list_hours

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput, ClearingResultData

_ROUNDING = 1e-9  # of a need, relative to it


def list_spare_powers(private_input: ClearingInput, result: ClearingResultData) -> Array:
    """Return for each of an agent's devices and each period the mean power that is granted and not drawn."""
    devices, hours = list_devices(private_input["device"]), list_hours(private_input)
    spare = np.zeros((len(devices), len(hours)))
    vehicles = [(k, device) for k, device in enumerate(devices) if "min_power" in device]
    for (k, device), energy, running in zip(
        vehicles, result.get("energies", ()), result.get("running", ()), strict=False
    ):
        if (excess := energy - device["energy"]) > _ROUNDING * device["energy"]:
            last = np.flatnonzero(running)[-1]
            spare[k, last] = excess / (device.get("efficiency", 1.0) * hours[last])
    return spare


def find_spare_power(private_input: ClearingInput, result: ClearingResultData) -> Array:
    """Return the sum of ``list_spare_powers`` over the devices."""
    return np.asarray(list_spare_powers(private_input, result).sum(0))


def compute_tariff_cost(private_input: ClearingInput, use: Array) -> float:
    """Return what an agent pays the supplier for a use."""
    tariff = broadcast_to_vector(private_input["tariff"], len(use))
    export = broadcast_to_vector(private_input.get("export_price", tariff), len(use))
    return float(np.where(use > 0, tariff, export) @ (list_hours(private_input) * use))


def compute_spare_cost(private_input: ClearingInput, result: ClearingResultData, use: Array) -> float:
    """Return what the spare power in a planned ``use`` would cost at the supplier's prices."""
    drawn = use - find_spare_power(private_input, result)
    return compute_tariff_cost(private_input, use) - compute_tariff_cost(private_input, drawn)
