"""Keep the buyers' fees out of what a seller earns."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from vicinal.interface.errors import format_name_list, invalid

# For each kind of device that can supply power, the key that bounds its use from below, and the sign.
_LEAST_USE = {"load": ("power", 1), "generator": ("high", -1), "battery": ("power", -1)}


def require_export_price(section: Mapping[str, Any], tariff: object, names: Mapping[str, str]) -> None:
    """Raise ``Invalid`` if an agent could sell at a tariff that has fees.

    Args:
        section: the unvalidated ``[environment]``, with values by period in place of its series.
        tariff: as it was written.
        names: the id of each agent -> its name as the user wrote it.
    """
    agents = section.get("agents")
    if "export_price" in section or not (isinstance(tariff, Mapping) and isinstance(agents, dict)):
        return
    fees = [key for key, neutral in (("scale", 1), ("add", 0)) if tariff.get(key, neutral) != neutral]
    if not fees:
        return
    if sellers := [names.get(str(i), str(i)) for i, x in agents.items() if _can_sell(x, section["periods"])]:
        raise invalid(
            "environment.export_price",
            f"missing, but {format_name_list(sellers)} can sell, and would earn the fees that the tariff has "
            f"through {' and '.join(fees)}",
            "what is paid for energy that is fed in, such as export_price = 0.08, or the tariff's series "
            "without its fees",
        )


def _can_sell(entry: object, periods: int) -> bool:
    """Can a household supply more than it must use in some period? Validation reports malformed devices."""
    least = np.zeros(periods)
    for device in entry if isinstance(entry, list) else [entry]:
        if isinstance(device, dict) and (bound := _LEAST_USE.get(str(device.get("device")))):
            value = device.get(bound[0])
            values = value if isinstance(value, list) and len(value) == periods else [value]
            if all(isinstance(x, int | float) for x in values):
                least += bound[1] * np.array(values, float)
    return bool((least < 0).any())
