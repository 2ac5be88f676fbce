"""False inputs that no change of a single number reaches: other rankings, reduced demand, other choices."""

import itertools
from collections.abc import Iterator, Sequence
from typing import Any

from vicinal.interface._false_inputs.input_changes import collect_numbers

# A ranking of up to this many items is also tried in every order. Four items have 24 orders, and five 120.
MAX_FULLY_PERMUTED = 4


def reshape_input(entry: object, others: Sequence[object]) -> list[object]:
    """Return the reshaped copies of an agent's input, those that pay most often first.

    A word or a truth value is replaced only if it is the whole input, as in a plurality vote. In a record it
    often states a role, such as buyer or seller, which the agent's utility takes for granted. Likewise, a
    list of words stays in a record with numbers, where it often names what is valued, such as a route.

    Args:
        entry: the input, as JSON data.
        others: the inputs of all agents.
    """
    if isinstance(entry, bool):
        return [not entry]
    if isinstance(entry, str):
        return list(dict.fromkeys(other for other in others if isinstance(other, str) and other != entry))
    if isinstance(entry, list) and all(isinstance(item, bool) for item in entry):
        return [[*entry[:k], not item, *entry[k + 1 :]] for k, item in enumerate(entry)]
    has_numbers = any(not isinstance(number, bool) for number in collect_numbers(entry))
    return [new for new in _reshape_lists(entry, others, int if has_numbers else str) if new != entry]


def _reshape_lists(entry: object, others: Sequence[object], ranked_type: type) -> Iterator[object]:
    if isinstance(entry, dict):
        for key, item in entry.items():
            other_items = [other.get(key) for other in others if isinstance(other, dict)]
            yield from (entry | {key: new} for new in _reshape_lists(item, other_items, ranked_type))
    elif isinstance(entry, list) and len(entry) > 1:
        kinds = {type(item) for item in entry}
        # Whole numbers can be amounts or items, so they get both kinds of change, in turn.
        groups: list[Iterator[object]] = []
        if kinds <= {int, float}:
            groups.append(_reduce_tail(entry))
        if kinds == {ranked_type} and len(set(entry)) == len(entry):
            lengths = {len(other) for other in others if isinstance(other, list)}
            groups.append(_reorder(entry, may_shorten=len(lengths) > 1))
        for changes in itertools.zip_longest(*groups):
            yield from (new for new in changes if new is not None)


def _reduce_tail(numbers: list[Any]) -> Iterator[object]:
    """Yield the list with each tail set to 0, and then halved. This is demand reduction in an auction of
    several units. Bids that fell before still fall.
    """
    for share in (0.0, 0.5):
        for kept in range(1, len(numbers)):
            yield [*numbers[:kept], *(type(x)(x * share) for x in numbers[kept:])]


def _reorder(ranking: list[Any], *, may_shorten: bool) -> Iterator[object]:
    """Yield a ranking with one item moved to the end (burying) or to the front (compromising), then cut
    short, and then with two neighbours swapped.
    """
    for k, item in enumerate(ranking):
        rest = [*ranking[:k], *ranking[k + 1 :]]
        yield [*rest, item]
        yield [item, *rest]
    if may_shorten:
        yield from (ranking[:kept] for kept in range(1, len(ranking)))
    for k in range(len(ranking) - 1):
        yield [*ranking[:k], ranking[k + 1], ranking[k], *ranking[k + 2 :]]
    if len(ranking) <= MAX_FULLY_PERMUTED:
        yield from map(list, itertools.permutations(ranking))
