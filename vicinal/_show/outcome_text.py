"""Format each agent's outcome as a table of text, for the terminal, the web page and notebooks."""

import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING, Any

from vicinal._base.amounts import format_cell, format_decimals, zero_noise
from vicinal._base.spelling import format_name_list
from vicinal._results.judge.outcome_table import tabulate_quantities
from vicinal._results.judge.result import get_units
from vicinal._results.judge.units import Units, add_unit
from vicinal._show.declared_tables import format_table, list_table_names
from vicinal.interface.outcome import NamedColumn

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.legend import Quantity
    from vicinal.interface.outcome import OutcomeTable

_MAX_ENTRIES = 4  # The maximum number of entries of a vector or lottery that an abbreviated table shows.
# A title with one of these words already says that its column is a reference.
_SAYS_CENTRAL = re.compile("optim|prescribed|expected|exact|central|planner|target|true|truth")
_ROUNDING = 1e-12  # Money below this fraction of the largest utility is rounding error.


@dataclass(frozen=True)
class OutcomeText:
    """The outcome of a run, formatted as table cells with one row per agent.

    Attributes:
        common: lines for what all agents share, such as the winner of a vote.
        header: the column titles.
        numeric: whether each column holds numbers.
        rows: the cells of the displayed agents.
        omitted: the number of agents that are not displayed.
    """

    common: list[str]
    header: list[str]
    numeric: list[bool]
    rows: list[list[str]]
    omitted: int


def get_outcome_table(result: Result) -> OutcomeTable:
    """Return the table of each agent's outcome. If the mechanism declares no outcome columns, build the table
    from the agents' final values instead.
    """
    return result.outcome_table or tabulate_quantities(result.quantities)


def sort_names(names: Iterable[str]) -> list[str]:
    """Sort names for a reader: as text, but with their numbers in order, so that 2 comes before 10."""

    def split_numbers(name: str) -> list[Any]:
        parts = re.split(r"((?:^-)?[0-9]{1,18})", name)
        return [int(part) if k % 2 else part for k, part in enumerate(parts)]

    return sorted(names, key=split_numbers)


def estimate_rounding_error(result: Result, name: str) -> float:
    """Return the size below which a price or payment is only rounding error, as when a good is not scarce.
    It is 0 for other columns or quantities, and if the run has no utilities in money to compare with.
    """
    utilities = result.presentation.get("utility") or {}
    money: float = _ROUNDING * max(map(abs, utilities.values()), default=0.0)
    if name != "price":
        return money if name in ("tax", "payment") else 0.0
    shares = [abs(x) for q in result.quantities if q.share for values in q.values.values() for x in values]
    return money / max(shares) if any(shares) else 0.0


def _zero_rounding_errors(column: NamedColumn, error: float) -> NamedColumn:
    if not (error and column.numeric):
        return column
    entries = {
        entry: {i: 0.0 if x and abs(x) < error else x for i, x in cells.items()}
        for entry, cells in column.entries.items()
    }
    return replace(column, entries=entries)


def format_outcome(result: Result, limit: int | None, *, private: bool = True) -> OutcomeText:
    """Format the outcome of a run.

    Args:
        limit: the maximum number of rows. None abbreviates nothing and adds the reference values.
        private: whether to include columns that are computed from private utilities.
    """
    payments = list_payment_summary(result)
    if names := list_table_names(result):
        return replace(format_declared_table(result, names[0], limit), common=payments)
    table = get_outcome_table(result)
    agents = sort_names(table.rows)[:limit]
    named_columns = _select_columns(result, table, private=private, abbreviated=limit is not None)
    is_vote = any(column.kind == "winner" for column in named_columns)
    max_entries = None if limit is None else _MAX_ENTRIES
    common = payments
    columns = [("agent", False, [table.labels.get(i, i) for i in agents])]
    for column in named_columns:
        if is_vote and column.kind in ("winner", "lottery") and column.unanimous:
            lead = "winner" if column.kind == "winner" else "drawn with the chances"
            common.append(f"{lead}: {_format_entries(column, agents[0], max_entries and 2 * max_entries)}")
        else:
            columns += _format_column(column, get_units(result), agents, max_entries)
    # The mechanism's summary, such as a tally, comes first, or directly after the winner.
    common[1:1] = result.numbers.get("outcome_summary", ())
    return OutcomeText(
        [replace_control_characters(line) for line in common],
        [replace_control_characters(title) for title, _, _ in columns],
        [numeric for _, numeric, _ in columns],
        [[replace_control_characters(cells[k]) for _, _, cells in columns] for k in range(len(agents))],
        len(table.rows) - len(agents),
    )


def _select_columns(
    result: Result, table: OutcomeTable, *, private: bool, abbreviated: bool
) -> list[NamedColumn]:
    named_columns = [column for column in table.named if private or column.kind != "private"]
    if abbreviated:
        return [_zero_rounding_errors(c, estimate_rounding_error(result, c.name)) for c in named_columns]
    _insert_target_column(named_columns, result)
    return named_columns


def _format_column(
    column: NamedColumn, units: Units, agents: list[str], max_entries: int | None
) -> Iterator[tuple[str, bool, list[str]]]:
    """Yield the title, whether it is numeric, and the cells of each printed column that shows ``column``.
    A cell lists at most ``max_entries`` entries; None abbreviates nothing.
    """
    title = column.name.replace("_", " ")
    unit = units.money if column.kind == "payment" else units.of_column(column.name)
    if column.kind in ("lottery", "actions") or len(column.entries) > 2:
        yield add_unit(title, unit), False, [_format_entries(column, i, max_entries) for i in agents]
    elif unit and column.numeric:
        yield from _format_with_unit(column, unit, agents, rounded=max_entries is not None)
    else:
        for entry, cells in column.entries.items():
            yield f"{title} {entry}".strip(), column.numeric, [_format_cell(cells.get(i)) for i in agents]


def _format_with_unit(
    column: NamedColumn, unit: str, agents: list[str], *, rounded: bool
) -> Iterator[tuple[str, bool, list[str]]]:
    """Yield the title, True for numeric, and the cells of each entry of a column that has a unit. Payments
    are split into what agents pay and what they receive, so that no sign needs explaining.
    """
    for entry, cells in column.entries.items():
        known = {i: float(x) for i, x in cells.items() if x is not None}
        write: Callable[[float], str] = format_cell
        if rounded:
            largest = max(map(abs, known.values()), default=0.0)
            known = {i: zero_noise(x, largest) for i, x in known.items()}
            write = _choose_format(largest)
        amounts_by_title = {column.name.replace("_", " "): known}
        if column.kind == "payment":
            received = {i: -x for i, x in known.items() if x < 0}
            paid = {i: x for i, x in known.items() if i not in received}
            amounts_by_title = {
                title: amounts for title, amounts in (("pays", paid), ("receives", received)) if amounts
            }
        for title, amounts in amounts_by_title.items():
            texts = [write(amounts[i]) if i in amounts else "" for i in agents]
            yield add_unit(f"{title} {entry}".strip(), unit), True, texts


def _choose_format(largest: float) -> Callable[[float], str]:
    """Return a format with at least two decimals, and enough for three digits of the largest number."""
    largest = float(format_cell(largest, 3)) or 1.0
    if not 1e-6 <= largest < math.inf:
        return format_cell
    decimals = max(2, 2 - math.floor(math.log10(largest)))
    return lambda number: format_decimals(number, decimals)


def list_payment_summary(result: Result) -> list[str]:
    """Return the sentences on the deficit or surplus of VCG payments; none for other payments."""
    return list(result.numbers.get("payment_summary", ())) if "payment_rule" in result.numbers else []


def format_declared_table(result: Result, name: str, limit: int | None) -> OutcomeText:
    """Format the first ``limit`` rows of a table that the mechanism declares."""
    titles, numeric, cells = zip(*format_table(result, name), strict=True)
    rows = [list(map(replace_control_characters, row)) for row in zip(*cells, strict=True)]
    header = list(map(replace_control_characters, titles))
    if header[0] == "agent" and (names := [row[0] for row in rows]) == sorted(names):
        ranks = {name: k for k, name in enumerate(sort_names(names))}
        rows.sort(key=lambda row: ranks[row[0]])
    return OutcomeText([], header, list(numeric), rows[:limit], len(rows) - len(rows[:limit]))


def _insert_target_column(named_columns: list[NamedColumn], result: Result) -> None:
    """Insert a column of centrally computed target values, such as the optimal allocation, after the column
    with the values that the agents reached.
    """
    quantity = next((q for q in result.quantities if q.of == "agent" and q.values and q.targets), None)
    for position, column in enumerate(named_columns):
        if quantity and all(list(column.row(i).values()) == list(x) for i, x in quantity.values.items()):
            entries = {
                entry: {i: x[k] for i, x in quantity.targets.items() if k < len(x)}
                for k, entry in enumerate(column.entries)
            }
            named_columns.insert(position + 1, NamedColumn(_title_targets(quantity), "amounts", entries))
            return


def _title_targets(quantity: Quantity) -> str:
    """Return the title of a column of central values, which must not read as what the agents have found."""
    title = quantity.target.removeprefix("the ")
    return title if _SAYS_CENTRAL.search(title) else f"exact {title}"


def _format_entries(column: NamedColumn, agent: str, max_entries: int | None) -> str:
    row = column.row(agent)
    if column.kind == "lottery":
        parts = _format_chances(row)
    elif column.kind == "actions":
        parts = _format_actions(row)
    else:
        parts = _format_vector(row, max_entries)
    return format_name_list(parts, len(parts) if max_entries is None else max_entries)


def _format_chances(row: Mapping[str, Any]) -> list[str]:
    likely = sorted((name for name in row if row[name] > 0), key=lambda name: -row[name])
    return [f"{name} {row[name]:.1%}" if row[name] >= 5e-4 else f"{name} <0.1%" for name in likely]


def _format_actions(row: Mapping[str, Any]) -> list[str]:
    """Return one phrase for each span of stages with the same action."""
    parts = []
    for action, span in groupby(row, key=row.__getitem__):
        first, *later = span
        parts.append(f"{action} in stages {first} to {later[-1]}" if later else f"{action} in stage {first}")
    return parts


def _format_vector(row: Mapping[str, Any], max_entries: int | None) -> list[str]:
    is_numbered = "0" in row and all(name == str(k) for k, name in enumerate(row) if name.isdecimal())
    # Shorten a long vector by omitting its zeros, but only if its entries have names to identify them.
    if max_entries and len(row) > max_entries and not is_numbered:
        row = {name: cell for name, cell in row.items() if cell != 0} or row
    parts = []
    for k, (name, cell) in enumerate(row.items()):
        is_unnamed = name == "" or (is_numbered and name == str(k))
        parts.append(_format_cell(cell) if is_unnamed else f"{name} {_format_cell(cell)}")
    return parts


def _format_cell(cell: object) -> str:
    if cell is None:
        return ""
    return format_cell(cell) if isinstance(cell, float) else str(cell)


def replace_control_characters(text: str) -> str:
    """Replace control characters, since names come from users' files."""
    return "".join(c if c.isprintable() else " " for c in text)
