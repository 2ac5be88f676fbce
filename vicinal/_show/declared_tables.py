"""The tables that a mechanism declares beside its outcome columns, such as bills."""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.amounts import format_amount, format_decimals, zero_noise
from vicinal._results.judge.result import get_units
from vicinal._results.judge.units import add_unit
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result

_DIGITS = 5  # significant digits of a column's scale
# The name of the table that each value of ``of`` selects in ``Result.to_frame`` and ``Result.to_csv``.
TABLE_OF_ROW_KIND = {"bill": "bills", "period": "periods", "equilibrium": "equilibrium"}
_EQUILIBRIUM_COLUMNS = ("stage", "agent", "type", "belief", "action", "probability", "expected_payoff")


def list_table_names(result: Result) -> list[str]:
    """Return the names of this result's tables that are displayed instead of the outcome's columns."""
    return list(_find_tables(result, "tables"))


def list_tables_after_outcome(result: Result) -> list[str]:
    """Return the names of the tables that are displayed after the one with a row for each agent."""
    return [*list_table_names(result)[1:], *_find_tables(result, "extra_tables")]


def _find_tables(result: Result, kind: str) -> dict[str, Any]:
    """Return the rows of each table that a field of ``OutcomeSpec`` declares and the result holds."""
    declared = result.presentation.get(kind, ())
    return {name: rows for name, key in declared if (rows := result.numbers.get(key))}


def read_table(result: Result, name: str) -> dict[str, list[object]]:
    """Return a declared table as column -> cells, with the user's names for agents.

    Raises:
        UserError: if the result has no such table.
    """
    extra_tables = _find_tables(result, "extra_tables")
    rows = (_find_tables(result, "tables") | extra_tables).get(name)
    if rows is None:
        owners = (
            "dynamic games that were run with version 0.6 or later"
            if name == "equilibrium"
            else "solved runs of convex agents"
        )
        raise UserError(
            f"{result.scenario}: this run of {result.mechanism} has no table of {name}; "
            f"only {owners} have one"
        )
    table = result.outcome_table
    labels = table.labels if table else {}
    if isinstance(rows, Mapping):
        rows = [{"agent": labels.get(agent, agent), **row} for agent, row in rows.items()]
    elif name in extra_tables and "agent" in rows[0]:
        rows = [{**row, "agent": labels.get(row["agent"], row["agent"])} for row in rows]
    return {_name_agent(column, labels): [row[column] for row in rows] for column in rows[0]}


def _name_agent(column: str, labels: Mapping[str, str]) -> str:
    """Replace the agent's id in a column name such as ``use.ID`` or ``use.ID.vehicle``."""
    kind, *rest = column.split(".")
    if not rest or kind not in ("use", "energy", "stored", "temperature"):
        return column
    return ".".join([kind, labels.get(rest[0], rest[0]), *rest[1:]])


def _merge_actions(table: Mapping[str, list[Any]]) -> dict[str, list[object]]:
    """Return a dynamic game's equilibrium with one row per type, instead of one per action.

    The expected payoff belongs to the type. Beside each action, it would read as indifference between them.
    """
    chances: dict[tuple[object, ...], dict[str, float]] = {}
    for *type_, action, probability, payoff in zip(*table.values(), strict=True):
        if rounded := round(probability, _DIGITS - 1):
            chances.setdefault((*type_, payoff), {})[action] = rounded
    rows = [(*type_, _format_strategy(actions), payoff) for (*type_, payoff), actions in chances.items()]
    names = ("stage", "agent", "type", "belief", "strategy", "expected_payoff")
    return {name: [row[k] for row in rows] for k, name in enumerate(names)}


def _format_strategy(chances: Mapping[str, float]) -> str:
    if len(chances) == 1:
        return next(iter(chances))
    return ", ".join(f"{action} {chance:g}" for action, chance in chances.items())


def format_table(result: Result, name: str) -> list[tuple[str, bool, list[str]]]:
    """Return the title of each column of a declared table, whether it holds numbers, and its cells as text.

    Numbers keep their hundredths, and five digits of their column's scale. The solver's noise is 0.
    """
    table, scales = read_table(result, name), result.numbers.get("column_scales", {}).get(name, {})
    if name == "equilibrium" and tuple(table) == _EQUILIBRIUM_COLUMNS:
        table = _merge_actions(table)
    if name == "periods" and len(set(table.get("hours", ()))) == 1:
        del table["hours"]  # a terminal has room for few columns
    numbers = {column: [x for x in cells if isinstance(x, float)] for column, cells in table.items()}
    columns = []
    for column, cells in table.items():
        title = column.replace(".", " ", 1) if "." in column else column.replace("_", " ")
        title = add_unit(title, get_units(result).of_column(column))
        if not numbers[column]:
            columns.append((title, isinstance(cells[0], int), list(map(str, cells))))
            continue
        scale = scales.get(column) or 1.0
        if name == "bills":  # an agent's own amounts are in its row, and otherwise in its column
            alike = [x for other, x in numbers.items() if x and scales.get(other) == scales.get(column)]
            own_sizes = [max(map(abs, row)) for row in zip(*alike, strict=True)]
        else:
            own_sizes = [max(map(abs, numbers[column]))] * len(numbers[column])
        amounts = [zero_noise(x, scale, size) for x, size in zip(numbers[column], own_sizes, strict=True)]
        columns.append((title, True, _format_amounts(amounts, scale)))
    return columns


def _format_amounts(amounts: list[float], scale: float) -> list[str]:
    """Return a column's cells with equal decimals, without those that are 0 in all of them."""
    places = max(2, _DIGITS - 1 - math.floor(math.log10(scale)))
    if places >= 10:
        return [format_amount(x, _DIGITS) for x in amounts]
    needed = next(k for k in range(places + 1) if all(round(x, k) == round(x, places) for x in amounts))
    return [format_decimals(x, needed and max(needed, 2)) for x in amounts]
