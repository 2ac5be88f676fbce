"""Turn a table by name, such as ``floor = { gas = 1, water = 2 }``, into the list that its key stores."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_key_path, format_name_list, invalid
from vicinal.topologies._sections.merging import is_table
from vicinal.topologies._tables.named_values import NamedValues

if TYPE_CHECKING:
    from vicinal.interface.environment import Environment

type KeyPath = tuple[str, ...]  # in a pattern, "*" stands for every entry of a table or a list
# This key marks a table that was a pandas Series, whose order counts if its things turn out to have no names.
ORDERED_TAG = "vicinal:ordered"
_NUMBER = re.compile(r"[-+]?[\d.]+(e[-+]?\d+)?")


def spell_name(name: object) -> str:
    """Return a name as text, in which the numbers 2 and 2.0 are alike."""
    return str(name).removesuffix(".0")


def order_named_lists(data: dict[str, Any], environment: Environment, notes: list[str]) -> None:
    """Replace the tables by name in an unvalidated scenario with lists in the order of the names.

    Things without names are counted as a Series or a utility lists them. Validation refuses any other
    table for them.

    Raises:
        Invalid: for an unknown or a missing name, or if unnamed things are listed in two orders.
    """
    first: tuple[str, list[str]] | None = None  # the first key that lists unnamed things, and their order
    for pattern, names in environment._list_named_keys(data).items():
        tables = [(path, x) for path, x in _find_entries(data, pattern, ()) if is_table(x[path[-1]])]
        if pattern == (*str(environment.agent_table).split("."), "*"):
            _order_rows(tables, data["environment"], environment, notes)
            continue
        for path, container in tables:
            key, row = format_key_path(path), container[path[-1]]
            is_ordered = row.pop(ORDERED_TAG, False) or path[:2] == ("utilities", "agents")
            labels = [spell_name(label) for label in row]
            if can_match_names(names, labels):
                container[path[-1]] = order_by_names(row, names, path)
                continue
            if not is_ordered:
                continue
            first = first or (key, labels)
            if labels != first[1] and set(labels) == set(first[1]):
                got = f"{format_name_list(labels)} appear in different orders here and in {first[0]}"
                raise invalid(
                    key, got, "one order in both, or goods with names, as in capacities={name: amount}"
                )
            container[path[-1]] = order_by_names(row, labels, path)


def order_by_names(row: Mapping[Any, object], names: Any, path: KeyPath) -> list[object]:
    """Return the values of the table at ``path`` in the order of ``names``, which must be its keys."""
    spelled = {spell_name(name): x for name, x in row.items()}
    table = NamedValues({"": spelled}, {"": ""}, key=format_key_path(path))
    return table.ordered_row("", [spell_name(name) for name in names])


def can_match_names(names: object, labels: Iterable[object]) -> bool:
    """Return whether things have names. Those that are numbers, such as types, have none for a text."""
    if not (isinstance(names, list | tuple) and names):
        return False
    return any(isinstance(name, str) for name in names) or any(_NUMBER.fullmatch(str(x)) for x in labels)


def _order_rows(
    tables: list[tuple[tuple[Any, ...], Any]],
    section: dict[str, Any],
    environment: Environment,
    notes: list[str],
) -> None:
    """Match the agents' rows as those of the argument ``utilities``, whose labels may name the things."""
    if not tables:
        return
    rows = tables[0][1]
    named = {path[-1]: {str(name): x for name, x in rows[path[-1]].items()} for path, _ in tables}
    places = {agent: f"agent {agent}" for agent in rows}
    values = NamedValues(named, places, notes=notes, key=str(environment.agent_table))
    rows.update(environment.match_names(section, values))


def _find_entries(
    container: Any, pattern: KeyPath, path: tuple[Any, ...]
) -> Iterator[tuple[tuple[Any, ...], Any]]:
    """Yield the path of each entry that fits a pattern, and the table or list that holds it."""
    if not isinstance(container, Mapping | list):
        return
    step, rest = pattern[0], pattern[1:]
    keys: Iterable[Any] = container if isinstance(container, Mapping) else range(len(container))
    if step != "*":
        keys = [step] if step in keys else []
    for key in keys:
        if rest:
            yield from _find_entries(container[key], rest, (*path, key))
        elif isinstance(container[key], Mapping):
            yield (*path, key), container
