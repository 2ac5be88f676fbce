"""Convert agents' values that are keyed by name, such as ``{"gas": 1, "water": 2}``, into the ordered lists
that a scenario stores.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from vicinal.interface.errors import format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies._files.table_loading import index_by_normalised_name, normalise_name

# While an environment expands its section, this returns agent id -> node name, or None for an invalid graph.
# The hook ``expand_section`` is public, and has no argument for the names.
NODE_NAMES: ContextVar[Callable[[], Mapping[str, Hashable] | None]] = ContextVar("node_names", default=dict)


@dataclass(slots=True)
class NamedValues:
    """A table of values with one row per agent and named columns, such as one per good. Its methods convert
    each row to a list in a required order.

    Attributes:
        rows: agent -> name -> value, without empty cells. Agents that gave a plain list are left out.
        places: agent -> where its row is, for error messages. Includes every agent of the table.
        ids: node name -> agent id.
        notes: notices for the user, added while the rows are matched.
        follows_graph: whether a position counts agents in the order of ``ids``, and not by ascending id.
        is_file: whether the table comes from a file, of which a scenario can select columns.
        key: the table's name in error messages.
        columns: all names, in order of first appearance, or ascending if they are 0, 1, ... or 1, 2, ...
    """

    rows: Mapping[str, Mapping[str, Any]]
    places: Mapping[str, str]
    ids: Mapping[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    follows_graph: bool = field(default=False, kw_only=True)
    is_file: bool = field(default=False, kw_only=True)
    key: str = field(default="utilities", kw_only=True)
    columns: list[str] = field(init=False)

    def __post_init__(self) -> None:
        names = list(dict.fromkeys(name for row in self.rows.values() for name in row))
        self.columns = _sort_numbered_columns(names, 0) or _sort_numbered_columns(names, 1) or names

    @property
    def rows_differ_in_columns(self) -> bool:
        """Whether the agents' rows differ in their column names or in the order of those names."""
        return len({tuple(row) for row in self.rows.values()}) > 1

    def ordered_row(self, agent: str, names: Sequence[str]) -> list[object]:
        """Return one agent's values as a list in the order of ``names``. If the table's columns are just
        numbered 0, 1, ..., match them by position instead of by name.

        Raises:
            Invalid: if the row has an unknown name or lacks a value.
        """
        row = self.rows[agent]
        place = f"{self.places[agent]}: " if self.places[agent] else ""
        if len(self.columns) == len(names) and row.keys() != set(names):
            names = _sort_numbered_columns(self.columns, 0) or names
        if unmatched := row.keys() - set(names):
            known = index_by_normalised_name((name, name) for name in names)
            renamed = {
                known.get(normalise_name(name), name) if name in unmatched else name: x
                for name, x in row.items()
            }
            row = renamed if len(renamed) == len(row) else row
        if unknown := sorted(row.keys() - set(names)):
            expected = f"one of {format_name_list(names)}{did_you_mean(unknown[0], names)}"
            raise invalid(self.key, f"{place}unknown name {unknown[0]!r}", expected)
        if missing := [name for name in names if name not in row]:
            expected = f"a value for each of {format_name_list(names)}"
            if self.is_file:
                expected += ". If a column is not needed, list the others in utilities.columns"
            raise invalid(self.key, f"{place}no value for {format_name_list(missing)}", expected)
        return [row[name] for name in names]

    def ordered_rows(self, names: Sequence[str] | None = None) -> dict[str, list[object]]:
        """Return each agent's values as a list in the order of ``names``. Without ``names``, use the order of
        the table's columns.
        """
        matched = {agent: self.ordered_row(agent, names or self.columns) for agent in self.rows}
        if not names and self.rows_differ_in_columns:
            if unnamed := [place for agent, place in self.places.items() if agent not in self.rows]:
                got = f"{unnamed[0]}: values without names, and the other rows differ in their order"
                raise invalid(self.key, got, "names in every row")
            self.notes.append(f"values were matched by name, in the order {format_name_list(self.columns)}")
        return matched

    def rows_by_position(self, names: Sequence[str]) -> dict[str, list[object]]:
        """Return each agent's values in the order of the columns, with a notice, if there are as many columns
        as ``names`` and none has one of these names. Otherwise return an empty dict.
        """
        shared = set(map(normalise_name, names)).intersection(map(normalise_name, self.columns))
        numbered = _sort_numbered_columns(self.columns, 0)
        if shared or numbered or len(self.columns) != len(names) or self.rows_differ_in_columns:
            return {}
        self.notes.append(
            f"the columns {format_name_list(self.columns)} "
            f"were matched by position to {format_name_list(names)}"
        )
        return self.ordered_rows()

    def rows_in_scenario_order(self, section: dict[str, object], key: str) -> dict[str, list[object]]:
        """Return each agent's values as a list in the scenario's order. ``section[key]`` is the scenario
        setting that lists the names, such as the goods, in that order.

        Without such a list, the table's column order is used. The column names are then stored in
        ``section[key]``, provided that this key is unset or holds the number of columns.
        """
        declared = section.get(key)
        if isinstance(declared, list | tuple | dict):
            names = [str(name) for name in declared]
            return self.rows_by_position(names) or self.ordered_rows(names)
        if declared in (None, len(self.columns)):
            section[key] = self.columns
        return self.ordered_rows()

    def with_agent_id_columns(self) -> NamedValues:
        """Return a copy of the table in which each column named after a graph node is renamed to that node's
        agent id.
        """
        rows = {i: {self.ids.get(name, name): x for name, x in row.items()} for i, row in self.rows.items()}
        for agent, row in rows.items():
            if len(row) < len(self.rows[agent]):
                got = f"{self.places[agent]}: an agent is named both by its node and by its id"
                raise invalid(self.key, got, "one value for each agent")
        return NamedValues(rows, self.places, notes=self.notes, is_file=self.is_file)


def _sort_numbered_columns(names: Sequence[str], start: int) -> list[str]:
    """Sort numbered column names, such as ``0, 1`` or ``x.0, x.1``, by number. Return [] unless the numbers
    are consecutive and begin at ``start``.
    """
    prefix = "".join(names[0].rpartition(".")[:2]) if names else ""
    numbered = [f"{prefix}{start + k}" for k in range(len(names))]
    return numbered if set(numbered) == set(names) else []
