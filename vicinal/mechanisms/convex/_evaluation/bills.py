"""The bill of each household, and the table with one row per period."""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.convex._evaluation.period_times import format_period_starts
from vicinal.mechanisms.convex._evaluation.spare_power import (
    compute_tariff_cost,
    find_spare_power,
    list_spare_powers,
)
from vicinal.mechanisms.convex._protocol.batteries import locate_batteries
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector, largest_entry
from vicinal.mechanisms.convex._protocol.device_programs import list_devices, list_hours, split_variables
from vicinal.mechanisms.convex._protocol.schema import typed_inputs, typed_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput, ClearingResultData

_NEGLIGIBLE_SHORTFALL = 1e-4  # rounding may withhold this fraction of a need, to keep the plan feasible
_LATER_COLUMNS = ("energy.", "stored.", "temperature.")


def tabulate_bills_and_periods(
    game: Game,
    results: Mapping[str, ClearingResultData],
    loads: Mapping[str, list[float]],
    prices: Mapping[str, list[float]],
) -> dict[str, object]:
    """Return the entries of a result that hold its tables.

    ``outside_cost`` is computed from the periods, so that it checks the bills. ``column_scales`` holds the
    magnitude by which each column is rounded for display.
    """
    private = typed_inputs(game.private)
    common = next(iter(private.values()))
    hours, periods = list_hours(common), common["periods"]
    times = format_period_starts(game.rules)
    tariff = broadcast_to_vector(common["tariff"], periods)
    export = broadcast_to_vector(common.get("export_price", tariff), periods)
    uses = {i: np.array(results[i]["allocation"]) for i in sorted(results)}
    drawn = {i: use - find_spare_power(private[i], results[i]) for i, use in uses.items()}
    bills = {}
    for agent, use in drawn.items():
        cost, tax = compute_tariff_cost(private[agent], use), results[agent]["tax"]
        bills[agent] = {
            "bought": float((hours * use.clip(0)).sum()),
            "sold": float((hours * (-use).clip(0)).sum()),
            "tariff_cost": cost,
            "congestion_payment": tax,
            "total": cost + tax,
        }
    bought, sold = (hours * (sign * np.array([*drawn.values()])).clip(0).sum(0) for sign in (1, -1))
    missing = {i: _find_missing_energy(private[i], results[i]) for i in uses}
    if any(missing.values()):
        bills = {i: bill | {"missing": missing[i]} for i, bill in bills.items()}
    power = largest_entry(np.abs([*uses.values()]), np.abs([*loads.values()]))
    price = largest_entry(np.abs([tariff, export]), np.abs([*prices.values()]))
    columns = {"hours": (hours, largest_entry(hours)), "tariff": (tariff, price)}
    for name, bounds in sorted(typed_rules(game.rules)["limits"].items()):
        columns[f"load.{name}"] = np.array(loads[name]), power
        columns[f"price.{name}"] = np.array(prices[name]), price
        columns |= {f"{side}.{name}": (broadcast_to_vector(x, periods), power) for side, x in bounds.items()}
    if "export_price" in common:
        columns["export_price"] = export, price
    scales = {"use": power, "energy": power * largest_entry(hours)}
    columns |= {"bought": (bought, scales["energy"]), "sold": (sold, scales["energy"])}
    for agent, use in uses.items():
        columns[f"use.{agent}"] = use, power
        columns |= {
            name: (values, scales.get(name.partition(".")[0], largest_entry(np.abs(values))))
            for name, values in _tabulate_devices(agent, private[agent], results[agent])
        }
    # Keep the uses together, before the energies and states.
    columns = dict(sorted(columns.items(), key=lambda item: item[0].startswith(_LATER_COLUMNS)))
    energy = max(max(bill["bought"], bill["sold"]) for bill in bills.values())
    money = max(abs(bill[key]) for bill in bills.values() for key in ("tariff_cost", "total"))
    return {
        "bills": bills,
        "energy": {i: (hours * use).tolist() for i, use in drawn.items()},
        "outside_cost": math.fsum(tariff * bought - export * sold),
        "by_period": [
            {"period": t}
            | ({"time": times[t]} if times else {})
            | {name: float(values[t]) for name, (values, _) in columns.items()}
            for t in range(periods)
        ],
        "column_scales": {
            "bills": dict.fromkeys(("bought", "sold", "missing"), energy)
            | dict.fromkeys(("tariff_cost", "congestion_payment", "total"), money),
            "periods": {name: scale for name, (_, scale) in columns.items()},
        },
    }


def name_devices(private_input: ClearingInput) -> dict[str, str]:
    """Return name -> kind for an agent's devices, in order. The names are ``vehicle``, ``vehicle-2``, ..."""
    kinds = [device["device"] for device in list_devices(private_input["device"])]
    return {
        f"{kind}-{kinds[:k].count(kind) + 1}" if kind in kinds[:k] else kind: kind
        for k, kind in enumerate(kinds)
    }


def _find_missing_energy(private_input: ClearingInput, result: ClearingResultData) -> float:
    """Return the energy that an agent's vehicles asked for and do not get after rounding."""
    needs = [device["energy"] for device in list_devices(private_input["device"]) if "min_power" in device]
    pairs = zip(needs, result.get("energies", ()), strict=False)
    return math.fsum(
        need - received for need, received in pairs if need - received > _NEGLIGIBLE_SHORTFALL * need
    )


def _tabulate_devices(
    agent: str, private_input: ClearingInput, result: ClearingResultData
) -> Iterator[tuple[str, Array]]:
    """Yield the columns of an agent's devices: their uses in a household, the energy that a vehicle draws,
    and each period's final state.
    """
    z, spare_powers = np.array(result["variables"]), list_spare_powers(private_input, result)
    household = private_input["device"]["device"] == "household"
    batteries = iter(locate_batteries(private_input))
    programs = split_variables(private_input, z)
    devices = zip(name_devices(private_input).items(), programs, spare_powers, strict=True)
    for (name, kind), (program, variables), spare in devices:
        label = f"{agent}.{name}" if household else agent
        if household:
            yield f"use.{label}", program.use(variables)
        if kind == "vehicle":
            yield f"energy.{label}", list_hours(private_input) * (program.use(variables) - spare)
        elif kind == "battery":
            # The next plan must be able to start from it. The check `batteries` measures the overrun.
            battery = next(batteries)
            yield f"stored.{label}", battery.stored_energy(z).clip(0.0, battery.capacity)
        elif kind == "heat-pump":
            yield f"temperature.{label}", variables[private_input["periods"] :]
