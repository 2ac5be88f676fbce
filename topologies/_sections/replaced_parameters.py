"""Drop the scenario's parameters for all agents when an override selects utilities that lack them."""

from collections.abc import Collection, Sequence
from typing import Any

from vicinal.interface._declarations.utility_parameters import is_scalar_utility
from vicinal.node.utilities._valuations import VALUATION_FAMILIES
from vicinal.topologies._sections.key_paths import is_overridden, look_up
from vicinal.topologies._sections.utility_families import FAMILY_SECTIONS

_SELECTING_KEYS = ("utilities.file", "utilities.agents", "utilities.family", "utilities.function")


def drop_replaced_parameters(data: dict[str, Any], key: str, overridden: Collection[str]) -> None:
    """Follow the override of a dotted key. Parameters that were ``overridden`` themselves stay."""
    if key == "environment.valuations.families":
        name, replaced = "environment.valuations", _list_unused_by_flows(data["environment"]["valuations"])
    elif is_overridden(key, _SELECTING_KEYS):
        name, replaced = "utilities", _list_unused_distributions(data["utilities"])
    else:
        return
    for parameter in replaced:
        if not is_overridden(f"{name}.{parameter}", overridden):
            look_up(data, name.split(".")).pop(parameter, None)


def drop_replaced_distribution(data: dict[str, Any], keys: Sequence[str]) -> None:
    """Prepare the override of one agent's input, whose table may so far hold a distribution for all."""
    table = look_up(data, keys[:2])
    is_distribution = isinstance(table, dict) and [*table] == ["uniform"]
    if is_distribution and keys[0] == "environment" and len(keys) > 2 and not keys[2].startswith("uniform"):
        table.clear()


def list_distributions(section: dict[str, Any]) -> set[str]:
    """Return the keys of a section whose values are distributions."""
    return {key for key in section if look_up(section, (key, "uniform")) is not None}


def _list_unused_by_flows(section: dict[str, Any]) -> set[str]:
    families = section["families"] if isinstance(section["families"], list) else []
    parameters = {family: set(names) for family, (_, names) in VALUATION_FAMILIES.items()}
    used = (names for family, names in parameters.items() if family in families)
    return set[str]().union(*parameters.values()).difference(*used)


def _list_unused_distributions(section: dict[str, Any]) -> set[str]:
    drawn = list_distributions(section)
    family = FAMILY_SECTIONS.get(str(section.get("family", "quadratic")))
    if family is None or "file" in section or "agents" in section or is_scalar_utility(section):
        return drawn
    return drawn - set(family.drawn)
