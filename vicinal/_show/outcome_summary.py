"""Summarise who gets and pays what in a few lines, for the terminal and the web page."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount, format_decimals, zero_noise
from vicinal._results.judge.result import get_units
from vicinal._results.judge.returned_arrays import summarise_returned_arrays
from vicinal._results.judge.units import Units
from vicinal._show.declared_tables import list_table_names
from vicinal._show.outcome_text import estimate_rounding_error, get_outcome_table
from vicinal.interface._run_data.json_values import flatten_numbers
from vicinal.interface.legend import Legend
from vicinal.node.protocol._rules.async_rules import ASYNC_MECHANISM

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.legend import Quantity

MAX_GOODS = 3  # maximum number of goods that get a summary line
MAX_VECTOR_ENTRIES = 6  # Vectors with more entries than this are omitted from the summary.
INFINITY = "∞"
_NO_UNITS = Units()
_PRICES_AND_PAYMENTS = ("price", "tax", "payment")
_DIGITS = 4
# A user's values get up to so many digits where they differ. Further ones lie within the default tolerance.
_MOST_DIGITS = 6


def summarise_amounts(
    result: Result, legend: Legend | None = None, *, lists_values: bool = False
) -> list[str] | None:
    """Return lines with the range of the shares, prices and payments. Return None if the outcome is a choice
    instead, such as the winner of a vote. The default ``legend`` has the names that the result stores.
    If the caller ``lists_values`` that a user's function has returned, no line repeats them.
    """
    table, units = get_outcome_table(result), get_units(result)
    if "outcome_summary" in result.numbers or any(c.kind in ("lottery", "actions") for c in table.named):
        return None
    if "bills" in list_table_names(result):
        totals = {agent: bill["total"] for agent, bill in result.bills.items()}
        return list(_payment_lines(totals, table.labels, units.money))
    legend = legend or Legend(result.presentation.get("names", {}), givers=table.suppliers)
    # A mechanism lists its main quantities first. Of the others, keep prices and payments.
    per_agent = [quantity for quantity in result.quantities if quantity.of == "agent"]
    main = [
        q for k, q in enumerate(per_agent) if k < 2 or q.share or q.money or q.name in _PRICES_AND_PAYMENTS
    ]
    if result.mechanism in ("protocol", ASYNC_MECHANISM):  # a page's result has a stand-in for its class
        return list(_list_returned_ranges(result, main, legend, lists_values))
    main = [_zero_rounding_errors(q, estimate_rounding_error(result, q.name)) for q in main]
    return list(value_range_lines(main, legend, table.labels, units))


def _list_returned_ranges(
    result: Result, quantities: Iterable[Quantity], legend: Legend, lists_values: bool
) -> Iterator[str]:
    """Yield the range of what a user's function has returned. The quantities lack agents with infinity."""
    returned = summarise_returned_arrays(result.numbers).get("values", {})
    for quantity in quantities:
        if quantity.log or not quantity.values or (lists_values and _repeats_values(quantity, returned)):
            continue
        rows = {i: row for i, value in returned.items() if (row := flatten_numbers(value))}
        values = {**rows, **quantity.values}
        unit = get_units(result).of_quantity(quantity)
        line = _range_line(replace(quantity, values=values), legend, unit, most_digits=_MOST_DIGITS)
        if line and len(values) < len(returned):
            yield f"{line}, at the {len(values):,} of {len(returned):,} agents with a number"
        elif line:
            yield line


def _repeats_values(quantity: Quantity, returned: Mapping[str, object]) -> bool:
    """Return whether a quantity ends at the agents' return values, in the digits that a summary shows."""
    return all(
        [f"{x:.4g}" for x in values] == [f"{x:.4g}" for x in flatten_numbers(returned.get(i)) or ()]
        for i, values in quantity.values.items()
    )


def _zero_rounding_errors(quantity: Quantity, error: float) -> Quantity:
    values = {i: [0.0 if abs(x) < error else x for x in values] for i, values in quantity.values.items()}
    return replace(quantity, values=values)


def value_range_lines(
    quantities: Iterable[Quantity],
    legend: Legend,
    labels: Mapping[str, str] | None = None,
    units: Units = _NO_UNITS,
) -> Iterator[str]:
    """Yield summary lines with the smallest and largest allocations, payments and other values.

    ``labels`` maps agent ids to the names to display.
    """
    labels = labels or {}
    for quantity in quantities:
        if quantity.of != "agent" or quantity.log or not quantity.values:
            continue
        unit = units.of_quantity(quantity)
        if quantity.money:
            yield from _payment_lines(
                {i: values[0] for i, values in quantity.values.items() if values}, labels, unit
            )
        elif quantity.share:
            count = max(map(len, quantity.values.values()))
            for k in range(min(count, MAX_GOODS)):
                amounts = {i: values[k] for i, values in quantity.values.items() if len(values) > k}
                prefix = f"{good_label(quantity.each, k, legend)}: " if count > 1 else ""
                yield from (
                    f"{prefix}{line}" for line in _allocation_lines(amounts, legend.givers, labels, unit)
                )
        elif range_line := _range_line(quantity, legend, unit):
            yield range_line


def good_label(each: str, k: int, legend: Legend) -> str:
    """Return the scenario's name for the k-th good or feature, or a numbered default such as "good 0"."""
    names = legend.names.get(each, ())
    return names[k] if k < len(names) else f"{each} {k}"


def _allocation_lines(
    amounts: Mapping[str, float], suppliers: frozenset[str], labels: Mapping[str, str], unit: str
) -> Iterator[str]:
    largest = max(map(abs, amounts.values()), default=0.0)
    amounts = {i: zero_noise(x, largest) for i, x in amounts.items()}
    received = {i: x for i, x in amounts.items() if x > 0 and i not in suppliers}
    supplied = {i: abs(x) for i, x in amounts.items() if x < 0 or (i in suppliers and x > 0)}
    for verb, shares in (("get", received), ("give", supplied)):
        if not shares:
            continue
        low, high = min(shares, key=lambda i: shares[i]), max(shares, key=lambda i: shares[i])
        lowest_name, highest_name = labels.get(low, low), labels.get(high, high)
        lowest, highest = _format_with_unit(shares[low], unit), _format_with_unit(shares[high], unit)
        total = f", {_format_with_unit(sum(shares.values()), unit)} in all" if unit else ""
        if len(shares) == 1:
            yield f"{highest_name} {verb}s {highest}"
        elif lowest == highest:
            yield f"{len(shares):,} agents {verb} {highest} each{total}"
        else:
            yield (
                f"{len(shares):,} agents {verb} {lowest} ({lowest_name}) to {highest} ({highest_name}){total}"
            )


def _format_span(low: float, high: float, most_digits: int) -> str:
    """Return two numbers in the fewest digits that tell them apart, or one if ``most_digits`` do not."""
    are_apart = high - low > 10.0 ** (1 - most_digits) * abs(high)
    for digits in range(_DIGITS, (most_digits if are_apart else _DIGITS) + 1):
        if f"{low:.{digits}g}" != f"{high:.{digits}g}":
            return f"{format_amount(low, digits)} to {format_amount(high, digits)}"
    return " to ".join(dict.fromkeys(format_amount(x, _DIGITS) for x in (low, high)))


def _range_line(quantity: Quantity, legend: Legend, unit: str, *, most_digits: int = _DIGITS) -> str:
    """Return a summary line with a quantity's range over the agents, or its single value if they agree.
    Return "" for vectors too long to list.
    """
    rows = [values for values in quantity.values.values() if values]
    count = max(map(len, rows), default=0)
    if not 0 < count <= MAX_VECTOR_ENTRIES or min(map(len, rows)) < count:
        return ""
    phrases = []
    for k in range(count):
        # Adding 0.0 turns a negative zero into zero, so that "-0" is never displayed.
        low, high = min(values[k] for values in rows) + 0.0, max(values[k] for values in rows) + 0.0
        span = _format_span(low, high, most_digits)
        span = f"{span.replace('inf', INFINITY)} {unit}".rstrip()
        phrases.append(f"{span} ({good_label(quantity.each, k, legend)})" if count > 1 else span)
    label = quantity.title.lower() if quantity.name == "norm" else quantity.key
    return f"{label}: {', '.join(phrases)}"


def _payment_lines(taxes: Mapping[str, float], labels: Mapping[str, str], currency: str) -> Iterator[str]:
    if not taxes:
        return
    low, high = min(taxes, key=lambda i: taxes[i]), max(taxes, key=lambda i: taxes[i])
    phrases = []
    if taxes[high] > 0:
        phrases.append(f"{labels.get(high, high)} pays most, {_format_money(taxes[high], currency)}")
    if taxes[low] < 0:
        phrases.append(f"{labels.get(low, low)} receives most, {_format_money(-taxes[low], currency)}")
    if phrases:
        yield "money: " + "; ".join(phrases)


def _format_with_unit(amount: float, unit: str) -> str:
    return f"{format_amount(amount, _DIGITS)} {unit}".rstrip()


def _format_money(amount: float, currency: str) -> str:
    """Format a sum of money, in hundredths if it has a currency."""
    return f"{format_decimals(amount, 2)} {currency}" if currency else format_amount(amount, _DIGITS)
