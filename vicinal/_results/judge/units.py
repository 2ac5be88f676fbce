"""The units that a scenario declares, and the columns and quantities to which each applies."""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.interface.legend import Quantity
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

_AMOUNTS = frozenset({"allocation", "optimum", "value", "found", "load", "upper", "lower", "equal", "use"})
_PRICES = frozenset({"price", "tariff", "export_price"})
_MONEY = frozenset(
    {"tax", "market_tax", "payment", "utility", "payoff", "tariff_cost", "congestion_payment", "total", "bid"}
)


@dataclass(frozen=True)
class Units:
    """The labels of amounts, money and prices. Each is empty unless the scenario declares it."""

    amount: str = ""
    money: str = ""
    price: str = ""

    def of_column(self, name: str) -> str:
        """Return the unit of a column such as ``tax`` or ``load.transformer``, or "" if it has none."""
        kind = name.partition(".")[0]
        if kind in _AMOUNTS:
            return self.amount
        if kind in _PRICES:
            return self.price
        return self.money if kind in _MONEY else ""

    def of_quantity(self, quantity: Quantity) -> str:
        """Return the unit of a plotted quantity, or "" if it has none."""
        if quantity.money:
            return self.money
        if quantity.of == "link":  # loads are fractions of a capacity
            return self.price if quantity.key == "prices" else ""
        return self.of_column(quantity.name)

    def label(self, quantity: Quantity) -> Quantity:
        """Return the quantity with its declared unit in place of a general one such as "money"."""
        if not (unit := self.of_quantity(quantity)):
            return quantity
        _, separator, remark = quantity.unit.partition("; ")
        return replace(quantity, unit=f"{unit}{separator}{remark}")


def read_declared_units(loaded: LoadedScenario) -> dict[str, str]:
    """Return the scenario's ``[units]`` as JSON data. Prices default to money per amount, or per energy."""
    section = loaded.spec.units
    if section is None:
        return {}
    units = section.model_dump(exclude_none=True)
    if section.money and section.amount:
        is_power = loaded.spec.environment.kind == "convex"
        priced = _name_energy(section.amount) if is_power else section.amount
        units.setdefault("price", f"{section.money}/{priced}")
    return units


def _name_energy(power: str) -> str:
    """Return the unit of a power times an hour."""
    if power.endswith("/h"):
        return power.removesuffix("/h")
    return f"{power}h" if power.endswith(("W", "VA")) else f"({power} h)"


def add_unit(title: str, unit: str) -> str:
    """Return a title such as ``allocation (kW)``, or the bare title if there is no unit."""
    return f"{title} ({unit})" if unit else title
