"""Tell what the agents' true inputs have in common, so that a false input can be kept to the same kind.

Inputs are JSON data. Only values under the same key are compared with each other.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from vicinal.interface._false_inputs.input_changes import collect_numbers


def has_foreign_sign(entry: object, true_entries: Sequence[object]) -> bool:
    """Return whether a number has a sign that no true input has. Zeros alone admit positive numbers."""
    for value, true_values in _pair_fields(entry, true_entries):
        numbers = list(collect_numbers(value))
        true_numbers = list(collect_numbers(true_values))
        negatives_occur = min(true_numbers, default=0) < 0
        positives_occur = max(true_numbers, default=0) > 0
        if min(numbers, default=0) < 0 and not negatives_occur:
            return True
        if max(numbers, default=0) > 0 and negatives_occur and not positives_occur:
            return True
    return False


def breaks_ranking(entry: object, true_entries: Sequence[object]) -> bool:
    """Return whether a list of whole numbers, which is a ranking in the true inputs, has other items."""
    for value, true_values in _pair_fields(entry, true_entries):
        if isinstance(value, list) and are_numbered_rankings(true_values):
            true_items = [sorted(ranking) for ranking in true_values]
            if sorted(value) not in true_items:
                return True
    return False


def has_several_fields(entry: object) -> bool:
    """Return whether an input has several fields besides words and truth values. The entries of a list
    count as fields, such as a value and a size, unless they rank the items numbered from 0 or 1.
    """
    if isinstance(entry, dict):
        items = list(entry.values())
    elif isinstance(entry, list) and not _ranks_counted_items(entry):
        items = entry
    else:
        return False
    fields = [item for item in items if not isinstance(item, str | bool | None)]
    return len(fields) > 1 or any(map(has_several_fields, fields))


def _ranks_counted_items(items: Sequence[object]) -> bool:
    """Return whether a list holds each of the whole numbers from 0 or 1 onwards once."""
    numbers = sorted(item for item in items if type(item) is int)
    return numbers in (list(range(len(items))), list(range(1, len(items) + 1)))


def are_numbered_rankings(values: Sequence[Any]) -> bool:
    """Return whether the values are rankings of numbered items, as opposed to lists of amounts.

    Each must count from 0 or 1, or list the items of another in a different order. Lists that all fall are
    taken for amounts, such as the marginal values [3, 2, 1].
    """
    if not all(isinstance(value, list) and all(type(item) is int for item in value) for value in values):
        return False
    if all(value == sorted(value, reverse=True) for value in values):
        return False
    for value in values:
        items = sorted(set(value))
        if len(items) < len(value):
            return False
        is_reordered_elsewhere = any(other != value and sorted(other) == items for other in values)
        if not _ranks_counted_items(value) and not is_reordered_elsewhere:
            return False
    return True


def _pair_fields(entry: object, true_entries: Sequence[object]) -> Iterator[tuple[object, Sequence[Any]]]:
    """Yield each value of an entry that is not a record, with the true values under the same key."""
    if isinstance(entry, dict):
        for key, item in entry.items():
            true_items = [true[key] for true in _list_records(true_entries) if key in true]
            yield from _pair_fields(item, true_items)
    elif isinstance(entry, list) and any(isinstance(item, dict) for item in entry):
        for item in entry:
            yield from _pair_fields(item, true_entries)
    else:
        yield entry, true_entries


def _list_records(values: Sequence[object]) -> Iterator[dict[str, object]]:
    """Yield the values that are records, and the records in those that are lists."""
    for value in values:
        if isinstance(value, dict):
            yield value
        elif isinstance(value, list):
            yield from _list_records(value)
