"""Combine the rows of ``utilities.file`` with what the scenario and its overrides state about the agents."""

from collections.abc import Hashable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_for_error, format_got, format_key_path, invalid
from vicinal.topologies._loading.node_names import index_by_id
from vicinal.topologies._sections.key_paths import (
    find_place,
    is_overridden,
    list_enclosing_keys,
    look_up,
    split_key,
)
from vicinal.topologies._sections.merging import is_table, merge
from vicinal.topologies._sections.overrides import add_table_origins

if TYPE_CHECKING:
    from vicinal.topologies._sections.key_paths import KeyPath


class StatedEntries:
    """The entries that stand in a scenario's table of agents before the rows of its file do.

    Args:
        data: the scenario's sections, from which the entries are removed.
        key: the dotted key of the table of agents.
        origins: those of the overrides that ``data`` has got.
    Attributes:
        replaces_rows: whether an override has given the whole table.
    Raises:
        Invalid: if the scenario states a distribution beside the file, or an override gives no table.
    """

    def __init__(self, data: dict[str, Any], key: str, origins: Mapping[str, str]) -> None:
        self._path = tuple(key.split("."))
        self._origins = origins
        self._overridden = _take_overridden_entries(data, key, origins)
        self._restored: dict[str, str] = {}  # the key of an overridden entry among the rows -> its origin
        self._amended: set[str] = set()  # the keys that the scenario has set among the rows
        section = look_up(data, self._path[:-1])
        self._stated = section.pop(self._path[-1], None) if isinstance(section, dict) else None
        # An override of a section, such as [environment], may or may not hold a table of agents.
        self.replaces_rows = bool(self._stated) and is_overridden(key, origins)
        self._is_file_later = is_overridden("utilities.file", origins)
        if self._path[0] == "utilities" and "utilities" in origins:  # it has given both file and entries
            self.replaces_rows, self._is_file_later = key in origins, "utilities.file" in origins
        if not (self._stated is None or is_table(self._stated) or self.replaces_rows or self._is_file_later):
            raise invalid(key, f"{format_got(self._stated)} beside utilities.file", "only one of the two")
        if self.replaces_rows and not isinstance(self._stated, dict):
            raise invalid(key, format_got(self._stated), "a table with an entry for each agent, by its name")

    @property
    def agents(self) -> list[str]:
        """The agents that have entries, as the user has written them."""
        overridden = (split_key(key)[len(self._path)].partition("[")[0] for key in self._overridden)
        return [*(self._stated if is_table(self._stated) else ()), *overridden]

    def amend(self, rows: dict[str, Any], nodes: Mapping[str, Hashable], *, is_own: bool) -> dict[str, Any]:
        """Return the file's rows with these entries. Agents that the file lacks join the others."""
        stated = index_by_id(self._stated, nodes)
        if self.replaces_rows:
            self._amended.add(format_key_path(self._path))
            rows = stated
        elif is_table(stated):
            for agent, entry in stated.items():
                if agent in rows and self._is_file_later:
                    rows[agent] = merge(entry, rows[agent], is_own=is_own)
                else:
                    if is_own and agent in rows:
                        self._require_named_entries(agent, rows[agent], entry)
                    rows[agent] = merge(rows.get(agent), entry, is_own=is_own)
                    names = [[name] for name in entry] if is_table(entry) else [[]]
                    self._amended.update(format_key_path((*self._path, agent, *x)) for x in names)
        ids = {str(node): agent for agent, node in nodes.items()} if self._overridden else {}
        for key, value in self._overridden.items():
            name, *rest = split_key(key)[len(self._path) :]
            place = find_place(rows, [name if name in nodes else ids.get(name, name), *rest], key)
            place.container[place.path[-1]] = value
            self._restored[format_key_path((*self._path, *place.path))] = self._origins[key]
        return rows

    def _require_named_entries(self, agent: str, row: object, entry: object) -> None:
        """Raise ``Invalid`` if a table should amend a row that has no names, and so would replace it."""
        if is_table(entry) and entry and not isinstance(row, Mapping):
            got = f"{format_got(entry)}, but utilities.file gives {format_for_error(row)}, which has no names"
            expected = "the whole input in that form, or no row for this agent in the file"
            raise invalid(format_key_path((*self._path, agent)), got, expected)

    def locate(self, places: Mapping[str, str]) -> dict[str, str]:
        """Return the origin of each key of the amended rows, given their ``places`` in the file."""
        kept = {key: place for key, place in places.items() if not is_overridden(key, self._amended)}
        return add_table_origins(self._restored, kept)


def _take_overridden_entries(data: dict[str, Any], key: str, origins: Mapping[str, str]) -> dict[str, Any]:
    """Remove the values that overrides have set within the table under a dotted key, and return them by key.

    Before the rows are there, an index such as ``car.0`` makes a table where they may have a list.
    """
    within = dict.fromkeys(other for other in origins if other.startswith(f"{key}."))
    entries = {}
    for other in within:
        if within.keys().isdisjoint(list_enclosing_keys(other)):
            place = find_place(data, split_key(other), other)
            if place.exists:  # or a later override has replaced the table
                entries[other] = place.container[place.path[-1]]
            _remove_entry(look_up(data, key.split(".")), place.path[key.count(".") + 1 :])
    return entries


def _remove_entry(table: object, path: KeyPath) -> None:
    """Remove an entry of nested tables, and the tables that it leaves empty."""
    if isinstance(table, dict) and path[0] in table:
        if len(path) > 1:
            _remove_entry(table[path[0]], path[1:])
        if len(path) == 1 or table[path[0]] == {}:
            del table[path[0]]
