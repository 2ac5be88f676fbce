"""Find NaN or infinity, which JSON cannot store, in the result of a user's mechanism."""

import math
from collections.abc import Iterator, Mapping


def describe_not_finite_number(numbers: Mapping[str, object]) -> str | None:
    """Name a field that is not finite, if there is one. An agent's field comes before totals."""
    not_finite = [entry for name, value in numbers.items() for entry in _find_not_finite(value, (name,))]
    if not not_finite:
        return None
    (name, *agent), number = max(not_finite, key=lambda entry: len(entry[0]))
    label = f"{name} of {agent[0]}" if agent else name
    return f"the result has {label} = {number}; expected the mechanism to give finite numbers"


def _find_not_finite(value: object, keys: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], float]]:
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _find_not_finite(item, (*keys, str(key)))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _find_not_finite(item, keys)
    elif isinstance(value, float) and not math.isfinite(value):
        yield keys, value
