"""Change the numbers in an agent's input one at a time, for the search for a profitable false input."""

import math
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence

from vicinal._base.amounts import format_amount

# The relative distance at which a false number stays on one side of a rival's.
_NEARLY = 1e-4
# How far a false number lies outside the range of all agents' numbers, in widths of that range.
_OVERSHOOTS = (1 / 4, 1, 1 / 32, 4, 1 / 1024, 32)
# How far the grid reaches beyond each end of that range, in its widths. The number is arbitrary.
_GRID_MARGIN = 1 / 2


def vary_numbers(entry: object, factor: float, periods: Container[str] = ()) -> Iterator[object]:
    """Yield copies of JSON data in which one number, or one whole list of numbers, is smaller or larger by
    ``factor``. Whole numbers stay whole, and change by at least 1.

    Args:
        entry: the data.
        factor: a number above 1.
        periods: the keys that hold points in time. These move by ``round(factor)`` instead.
    """
    if type(entry) is float and entry:
        yield from (entry / factor, entry * factor)
    elif type(entry) is int:
        smaller, larger = sorted((round(entry / factor), round(entry * factor)))
        yield from (min(smaller, entry - 1), max(larger, entry + 1))
    elif isinstance(entry, list):
        if len(entry) > 1 and all(type(item) is float for item in entry) and any(entry):
            yield from ([item / factor for item in entry], [item * factor for item in entry])
        for k, item in enumerate(entry):
            yield from ([*entry[:k], new, *entry[k + 1 :]] for new in vary_numbers(item, factor, periods))
    elif isinstance(entry, dict):
        for key, item in entry.items():
            if key in periods:
                yield from (entry | {key: item + sign * round(factor)} for sign in (-1, 1))
            else:
                yield from (entry | {key: new} for new in vary_numbers(item, factor, periods))


def scale_whole_number_lists(entry: object, factor: float) -> Iterator[object]:
    """Yield copies of JSON data in which one list of whole numbers is smaller or larger by ``factor``, as
    ``vary_numbers`` does for a list of floats. Each item changes by at least 1, but 0 does not fall.
    """
    if isinstance(entry, dict):
        for key, item in entry.items():
            yield from (entry | {key: new} for new in scale_whole_number_lists(item, factor))
    elif isinstance(entry, list) and all(type(item) is int for item in entry):
        smaller_and_larger = [vary_numbers(item, factor) if item else (0, 1) for item in entry]
        yield from map(list, zip(*smaller_and_larger, strict=True))
    elif isinstance(entry, list):
        for k, item in enumerate(entry):
            yield from ([*entry[:k], new, *entry[k + 1 :]] for new in scale_whole_number_lists(item, factor))


def approach_rivals(entry: object, rivals: Sequence[object], public: Sequence[float]) -> list[object]:
    """Return copies of JSON data in which one number lies just above or below a rival's, the nearest rivals
    first. That is where ranks change, and with them the outcome of auctions and matchings.

    Args:
        entry: the data.
        rivals: the other agents' data. Only numbers under the same key are compared.
        public: further numbers to compare with, such as a reserve price.
    """
    ranked = _rank_changes(
        entry, rivals, lambda true_number, others: _rank_approaches(true_number, {*others, *public})
    )
    return [new for _, new in sorted(ranked, key=lambda pair: pair[0])]


def overshoot_rivals(entry: object, rivals: Sequence[object]) -> list[object]:
    """Return copies of JSON data in which one number lies outside all the rivals', or has the other sign."""
    return [new for _, new in sorted(_rank_changes(entry, rivals, _rank_outliers), key=lambda pair: pair[0])]


def spread_over_range(entry: object, rivals: Sequence[object], fraction: float) -> Iterator[object]:
    """Yield copies of JSON data in which one number lies at ``fraction`` of the range of all agents' numbers.
    That range is widened at both ends, but not across 0.
    """

    def place(true_number: float, others: set[float]) -> Iterator[tuple[int, float]]:
        least, largest = min({true_number, *others}), max({true_number, *others})
        margin = _GRID_MARGIN * (largest - least or abs(true_number) or 1)
        low = max(least - margin, 0) if least >= 0 else least - margin
        high = min(largest + margin, 0) if largest < 0 else largest + margin
        number = low + fraction * (high - low)
        if math.isfinite(number):
            yield 0, round(number) if isinstance(true_number, int) else number

    return (new for _, new in _rank_changes(entry, rivals, place))


def _rank_changes(
    entry: object,
    rivals: Sequence[object],
    change: Callable[[float, set[float]], Iterable[tuple[int, float]]],
) -> Iterator[tuple[int, object]]:
    if isinstance(entry, dict):
        for key, item in entry.items():
            rival_items = [rival.get(key) for rival in rivals if isinstance(rival, dict)]
            yield from ((rank, entry | {key: new}) for rank, new in _rank_changes(item, rival_items, change))
    elif isinstance(entry, list):
        for k, item in enumerate(entry):
            rival_items = [x for rival in rivals if isinstance(rival, list) for x in rival]
            for rank, new in _rank_changes(item, rival_items, change):
                yield rank, [*entry[:k], new, *entry[k + 1 :]]
    elif isinstance(entry, int | float) and not isinstance(entry, bool):
        yield from change(entry, set(collect_numbers(list(rivals))))


def _rank_approaches(true_number: float, others: set[float]) -> Iterator[tuple[int, float]]:
    for sign in (-1, 1):
        beyond = sorted((x for x in others if sign * x >= sign * true_number), key=lambda x: sign * x)
        for rank, number in enumerate(beyond):
            step = sign * (1 if isinstance(true_number, int) else _NEARLY * abs(number or true_number))
            sides = (type(true_number)(number - step), type(true_number)(number + step))
            yield from ((rank, x) for x in sides if sign * x > sign * true_number and x * true_number >= 0)


def _rank_outliers(true_number: float, others: set[float]) -> Iterable[tuple[int, float]]:
    low, high = min({true_number, *others}), max({true_number, *others})
    steps = [share * (high - low or abs(true_number) or 1) for share in _OVERSHOOTS]
    return enumerate(
        [*(type(true_number)(x) for step in steps for x in (low - step, high + step)), -true_number]
    )


def collect_numbers(data: object) -> Iterator[float]:
    """Yield every number in JSON data."""
    if isinstance(data, dict | list | tuple):
        for item in data.values() if isinstance(data, dict) else data:
            yield from collect_numbers(item)
    elif isinstance(data, int | float):
        yield data


def list_changes(true: object, false: object, key: str = "") -> dict[str, object]:
    """Return the values of ``false`` that differ from ``true``, by dotted key. A list of numbers counts as
    one value, and an entry that is not a table has the key "value".
    """
    if isinstance(true, list) and isinstance(false, list) and any(isinstance(x, dict) for x in false):
        true, false = dict(enumerate(true)), dict(enumerate(false))
    if isinstance(true, dict) and isinstance(false, dict):
        return {
            path: value
            for name, item in false.items()
            for path, value in list_changes(true.get(name), item, f"{key}.{name}".lstrip(".")).items()
        }
    return {} if true == false else {key or "value": false}


def format_values(values: Mapping[str, object], digits: int = 6) -> str:
    """Format the result of ``list_changes`` for a message."""
    return ", ".join(f"{key} = {format_value(value, digits)}" for key, value in values.items())


def format_value(value: object, digits: int = 6) -> str:
    """Format JSON data for a message. A list of one item is shown as that item."""
    if isinstance(value, dict):
        return format_values(value, digits)
    if isinstance(value, list):
        items = [format_value(item, digits) for item in value]
        return items[0] if len(items) == 1 else f"[{', '.join(items)}]"
    return format_amount(value, digits) if isinstance(value, float) else str(value)
