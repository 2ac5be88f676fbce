"""Hold integers and decimals to equality. Unlike floats, they have no rounding to allow for."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal._functions.answer_forms import is_decimal, list_numbers, pair_leaves
from vicinal.node._arrays.references import load_arrays
from vicinal.node._values.plain import restore_types

if TYPE_CHECKING:
    from vicinal._functions.expected_answer import ExpectedAnswer
    from vicinal.interface.game import Results

# The default precision of `decimal`. A number that fills it is a rounded quotient, such as a mean.
_ROUNDED_DIGITS = 28


class _Entry(NamedTuple):
    """A returned number beside the expected one. The place is "" unless the value has several."""

    place: str
    returned: Any
    expected: Any

    @property
    def is_exact(self) -> bool:
        """Whether both are integers, or decimals of which the returned one has no more places."""
        if not (is_decimal(self.returned) and is_decimal(self.expected)):
            return isinstance(self.returned, int) and isinstance(self.expected, int)
        _, digits, exponent = self.expected.as_tuple()
        if len(digits) >= _ROUNDED_DIGITS or not (self.returned.is_finite() and self.expected.is_finite()):
            return False
        return bool(min(self.returned.as_tuple().exponent, 0) >= min(exponent, 0))


def describe_unequal_entry(expected: ExpectedAnswer, results: Results) -> str | None:
    """Describe the first exact number that differs, in return values that are within the tolerance."""
    if expected.accepts_errors:
        return None
    for agent, entry in _list_entries(expected, results):
        if entry.is_exact and entry.returned != entry.expected:
            kind = "decimals" if is_decimal(entry.expected) else "integers"
            return (
                f"agent {agent} returned {entry.returned}{entry.place and f' in entry {entry.place}'}; "
                f"expected {entry.expected} ({kind} must be equal, unless you state stopping.tolerance)"
            )
    return None


def is_judged_exactly(expected: ExpectedAnswer, results: Results) -> bool:
    """Return whether the tolerance plays no part for return values that are within it."""
    return not expected.accepts_errors and all(x.is_exact for _, x in _list_entries(expected, results))


def _list_entries(expected: ExpectedAnswer, results: Results) -> Iterator[tuple[str, _Entry]]:
    """Yield the agent and each entry of the values that are judged. Floats may stand for each other."""
    for agent, result in results.items():
        if agent in expected.values:
            entries = _pair_array_entries(result, expected.exact_values[agent])
        elif agent in expected.targets:
            entries = map(_Entry._make, pair_leaves(_restore(result), expected.targets[agent]))
        else:
            continue
        yield from ((agent, entry) for entry in entries)


def _pair_array_entries(result: Mapping[str, Any], target: Any) -> Iterator[_Entry]:
    """Yield the entries of a value that has the shape of an array from ``exact_values``."""
    if target is None:
        yield _Entry("", 0.0, 0.0)
        return
    returned = load_arrays(result["value"])
    if isinstance(returned, np.ndarray) and target.dtype != object:  # it may be long
        first = int((returned.ravel() != target.ravel()).argmax())
        pairs = [(first, (returned.item(first), target.item(first)))]
    else:
        has_decimals = target.dtype == object and any(map(is_decimal, target.flat))
        numbers = list_numbers(_restore(result) if has_decimals else returned)
        pairs = list(enumerate(zip(numbers, target.ravel().tolist(), strict=True)))
    yield from (_Entry(str(k) if target.size > 1 else "", *pair) for k, pair in pairs)


def _restore(result: Mapping[str, Any]) -> Any:
    return restore_types(load_arrays(result["value"]), result.get("value_types"))
