"""Turn the ``capacities`` argument of ``vicinal.run`` into keys of the section ``[environment]``."""

from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vicinal.interface.environment import Environment
from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.topologies._python_api.named_links import assign_link_ids
from vicinal.topologies._sections.key_paths import LINK_NAMES
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies._tables.agent_table import is_file_reference, to_builtins_keeping_labels
from vicinal.topologies._tables.agent_table import read_agent_table as read_table
from vicinal.topologies._tables.table_columns import drop_non_value_columns


@dataclass(frozen=True)
class CapacitySettings:
    """The keys of ``[environment]`` that state some capacities, and the ids of the links among them."""

    values: dict[str, Any] = field(default_factory=dict)
    link_ids: dict[str, str] = field(default_factory=dict)


def translate_capacities(
    capacities: object, environment: Environment | None, nodes: Mapping[str, Hashable], notes: list[str]
) -> CapacitySettings:
    """Return the settings that share the capacities. ``environment`` is None if its name is unknown."""
    amounts = _capacities_by_name(capacities)
    if environment is None:
        return CapacitySettings(Environment().shared_capacity_settings(amounts, list(nodes)))
    values = environment.shared_capacity_settings(amounts, list(nodes))
    # If the capacities are a pandas Series, use its labels as the names of goods. Do not use them to name
    # network links, because they may be invalid as link ids.
    if "capacities" in values:
        labelled = _capacities_by_name(to_builtins_keeping_labels(capacities))
        values = environment.shared_capacity_settings(labelled, list(nodes))
    if "links" not in values or not environment._links_need_ids:
        return CapacitySettings(values)
    link_ids = assign_link_ids(amounts, nodes)
    by_id = {link_ids[str(name)]: amount for name, amount in amounts.items()}
    values = environment.shared_capacity_settings(by_id, list(nodes))
    names = {i: name for name, i in link_ids.items() if i != name and i not in nodes}
    if names and LINK_NAMES in environment.section.model_fields:
        values[LINK_NAMES] = names
    elif names:
        changed = [f"{format_for_error(name)} as {i}" for i, name in names.items()]
        notes.append(f"links appear under their ids: {format_name_list(changed)}")
    return CapacitySettings(values, link_ids)


def refuse_overwriting(section: Mapping[str, Any], settings: CapacitySettings) -> None:
    """Refuse capacities that would overwrite a key of a scenario's ``[environment]`` which gives both a
    resource's capacity and the agents that use it.
    """
    if keys := sorted(settings.values.keys() & section.keys() - {"capacity", "capacities"}):
        expected = f"overrides of single amounts in environment.{keys[0]}"
        raise invalid("capacities", f"the scenario has {', '.join(keys)} of its own", expected)


def read_capacities(capacities: object, notes: list[str]) -> object:
    """If the capacities are given as a file or a data frame, read them into a dict from good to amount.
    Return any other value unchanged.
    """
    if not (
        isinstance(capacities, str | Path) or is_file_reference(capacities) or hasattr(capacities, "columns")
    ):
        return capacities
    rows = read_table(capacities, "capacities", notes=notes)
    drop_non_value_columns([row.said for row in rows], (), notes, scores=False)
    amounts: dict[str, Any] = {}
    for row in rows:
        name, cells = str(row.agent), list(row.said.values())
        got = (
            f"{row.place}: got {format_name_list([format_for_error(cell) for cell in cells]) or 'no amount'} "
            f"for {format_for_error(name)}"
        )
        if name in amounts or len(cells) != 1:
            raise invalid("capacities", got, "one row for each good, with one amount")
        if isinstance(cells[0], str):
            raise invalid("capacities", got, "a finite number")
        amounts[name] = cells[0]
    return amounts


def _capacities_by_name(capacities: Any) -> dict[str, Any]:
    """Return the capacities by name, numbering the goods if they have no names."""
    amounts = to_builtin_types(capacities)
    if isinstance(amounts, dict):
        return amounts
    return {
        f"good-{k}": amount for k, amount in enumerate(amounts if isinstance(amounts, list) else [amounts])
    }
