"""Store and compare expected answers that are not just finite numbers."""

import math
import sys
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from vicinal._functions.answer_labels import add_labels
from vicinal.interface.errors import ScenarioError
from vicinal.node._user_code.classes import can_declare, find_name
from vicinal.node._user_code.records import is_record
from vicinal.node._values.data_limits import describe_excess
from vicinal.node._values.instances import KNOWN_TYPES, name_known_type, show_plain
from vicinal.node._values.pandas_columns import find_nans
from vicinal.node._values.standard_types import sort_members
from vicinal.node._values.typed_json import are_plain_scalars, name_keys, pack_input, stays_array

_SEQUENCES = (list, tuple)
_SETS = (set, frozenset)


class Mismatch(Exception):
    """A returned value differs from the expected one by more than its floats."""


def pack_answer(part: Any) -> Any:
    """Return an expected answer, or a part of it, as a scenario holds it, except that arrays of numbers stay.

    Unlike ``pack_input``, it adds no tags for tuples and keys, which the comparison does not need.
    """
    if hasattr(part, "iloc"):
        # One array would turn a column of integers, which must be equal, into floats, which need not.
        is_matrix = part.ndim > 1 and len(set(part.dtypes)) == 1 and stays_array(part.to_numpy())
        if is_matrix and not part.isna().any(axis=None):
            return add_labels(part, part.to_numpy())
        return add_labels(part, pack_answer(_list_expected_entries(part)))
    if isinstance(part, float) and math.isnan(part):  # no answer holds one, so it stays to be refused
        return part
    if is_decimal(part) and part.is_finite():  # its places decide whether it must be met exactly
        return pack_input(part)
    if _is_compared_by_parts(part):
        return pack_answer(show_plain(part))
    if isinstance(part, Mapping):
        return dict(zip(name_keys(part), map(pack_answer, part.values()), strict=True))
    if isinstance(part, range) and (problem := describe_excess(part)):
        raise ScenarioError(f"expected: {part!r} {problem}")
    if isinstance(part, list | tuple | range):
        return [*part] if are_plain_scalars(part) else [*map(pack_answer, part)]
    return pack_input(part)


def _list_expected_entries(table: Any) -> Any:
    """Return the entries of a Series or a frame, with ``NA`` for a missing text or category.

    Among floats, NaN stays to be refused, because a diverged answer must not confirm a diverged run.
    """
    entries = table.to_numpy(object, copy=True)
    dtypes = table.dtypes if table.ndim > 1 else [table.dtype]
    may_have_gaps = np.array([dtype.kind not in "fc" for dtype in dtypes], bool)
    entries[find_nans(entries.ravel()).reshape(entries.shape) & may_have_gaps] = sys.modules["pandas"].NA
    return entries.tolist()


def _is_gap(value: object) -> bool:
    """Return whether a value is one of those that pandas has for a missing entry."""
    if isinstance(value, float):
        return math.isnan(value)
    cls: Any = type(value)
    return (name_known_type(cls) or "") in ("pandas.NAType", "pandas.NaTType")


def is_decimal(value: object) -> bool:
    """Return whether a value is a ``Decimal``, without importing its module."""
    return type(value) is getattr(sys.modules.get("decimal"), "Decimal", None)


def replace_decimals(value: Any) -> Any:
    """Return a number, or nested lists of them, with floats for the decimals."""
    if isinstance(value, _SEQUENCES) and not are_plain_scalars(value):
        return [*map(replace_decimals, value)]
    return show_plain(value) if is_decimal(value) else value


def list_numbers(value: Any) -> Iterator[Any]:
    """Yield the numbers of a value that stands for an array, row by row. Decimals keep their type."""
    if is_decimal(value):
        yield value
    elif isinstance(value := _to_containers(value), _SEQUENCES + _SETS):
        for part in sort_members(value) if isinstance(value, _SETS) else value:
            yield from list_numbers(part)
    else:
        yield value


def _is_compared_by_parts(value: Any) -> bool:
    """Return whether a value stands for the numbers and containers that it shows, and is not yet those."""
    cls: Any = type(value)
    if cls in (list, tuple, dict, set, frozenset, range) or isinstance(value, type) or stays_array(value):
        return False
    if name_known_type(cls):
        return not isinstance(show_plain(value), str | bytes | None)
    is_instance = (can_declare(cls) or is_record(cls)) and not callable(value)
    return is_instance or isinstance(value, np.generic)


def _list_parts(value: Any) -> Any:
    """Return the items of a container, and None for a single value."""
    if isinstance(value, np.ndarray):
        return value.tolist() if value.ndim else None
    if isinstance(value, dict):
        return value.values()
    if isinstance(value, _SEQUENCES + _SETS):
        return value
    return None


def measure_depth(value: Any) -> int:
    """Return the levels of containers in a value."""
    if isinstance(value, np.ndarray):
        return value.ndim
    parts = _list_parts(value)
    return 0 if parts is None else 1 + max(map(measure_depth, parts), default=0)


def list_leaves(value: Any) -> Iterator[Any]:
    """Yield the single values inside a value."""
    if (parts := _list_parts(value)) is None:
        yield value.item() if isinstance(value, np.ndarray) else value
    for part in parts or ():
        yield from list_leaves(part)


def can_be_expected(leaf: Any) -> bool:
    """Return whether an agent can return a single value."""
    cls: Any = type(leaf)
    if isinstance(leaf, float):
        return not math.isnan(leaf)
    return isinstance(leaf, int | str | None) or bool(name_known_type(cls) or find_name(cls))


def measure_difference(returned: Any, target: Any, place: str = "") -> tuple[float, str]:
    """Return the largest difference between the finite floats of two values, and describe it.

    Lists, tuples and arrays are alike, a set has no order, and keys are compared as text. A gap matches
    only a gap or None.

    Raises:
        Mismatch: with such a description, if anything else differs.
    """
    returned, target = _to_containers(returned, target), _to_containers(target, returned)
    if (pairs := _pair_parts(returned, target, place)) is not None:
        return max((measure_difference(x, y, f"{place}[{key!r}]") for key, x, y in pairs), default=(0.0, ""))
    if _is_gap(returned) or _is_gap(target):
        is_equal = all(x is None or _is_gap(x) for x in (returned, target))
    else:
        is_equal = returned == target
    if is_equal:
        return 0.0, ""
    text = f"{returned!r:.100}{place and f' in entry {place}'}; expected {target!r:.100}"
    are_finite = all(isinstance(x, int | float) and abs(x) <= sys.float_info.max for x in (returned, target))
    if not are_finite or (isinstance(returned, int) and isinstance(target, int)):
        raise Mismatch(text)
    return abs(returned - target), text


def pair_leaves(returned: Any, target: Any, place: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yield the place, the returned and the expected part of each single value in matching values."""
    if not (is_decimal(returned) and is_decimal(target)):
        returned, target = _to_containers(returned, target), _to_containers(target, returned)
    if (pairs := _pair_parts(returned, target, place)) is None:
        yield place, returned, target
    for key, x, y in pairs or ():
        yield from pair_leaves(x, y, f"{place}[{key!r}]")


def pair_numbers(returned: Any, target: Any) -> Iterator[tuple[str, float, float]]:
    """Do as ``pair_leaves`` for the finite numbers, as floats."""
    for place, x, y in pair_leaves(returned, target):
        if isinstance(y := replace_decimals(y), int | float) and abs(y) <= sys.float_info.max:
            yield place, float(x), float(y)


def _to_containers(value: Any, other: Any = None) -> Any:
    """Return an array, a frame or an instance as lists and dicts, to be compared with ``other``."""
    if hasattr(value, "iloc") and isinstance(other, dict):
        if value.index.has_duplicates:  # which a dict would lose
            value = value.set_axis(name_keys(value.index))
        return value.to_dict() if value.ndim == 1 else value.to_dict("index")
    cls: Any = type(value)
    known = KNOWN_TYPES.get(name_known_type(cls) or "")
    if isinstance(other, str) and known is not None and known.content_type is str:
        return known.read(value)  # a file can state a date or a path only as text
    while _is_compared_by_parts(value):
        value = show_plain(value)
    if type(value) is range:
        return [*value]
    return value.tolist() if isinstance(value, np.ndarray) else value


def _pair_parts(returned: Any, target: Any, place: str) -> list[tuple[Any, Any, Any]] | None:
    """Return the key, the returned part and the expected part of each entry, if the containers are alike."""
    if isinstance(returned, dict) and isinstance(target, dict):
        keys = dict(zip(name_keys(returned), returned, strict=True))
        for name in sorted(keys.keys() ^ target.keys()):
            problem = "an unexpected entry" if name in keys else "no entry"
            raise Mismatch(f"{problem} {place}[{name}]")
        return [(key, returned[key], target[name]) for name, key in keys.items()]
    if isinstance(returned, _SETS):
        returned = sort_members(returned)
    if (
        isinstance(returned, _SEQUENCES)
        and isinstance(target, _SEQUENCES + _SETS)
        and len(returned) == len(target)
    ):
        if isinstance(target, _SETS):
            returned, target = (sorted(x, key=_rank_member) for x in (returned, target))
        return [(k, x, y) for k, (x, y) in enumerate(zip(returned, target, strict=True))]
    return None


def _rank_member(member: Any) -> tuple[int, Any]:
    """Return a key that orders any members. A list among them has been a frozenset."""
    member = _to_containers(member)
    if isinstance(member, tuple):
        return 0, [*map(_rank_member, member)]
    if isinstance(member, list | frozenset):
        return 0, sorted(map(_rank_member, member))
    return (1, member) if isinstance(member, int | float) else (2, str(member))


def measure_largest_float(value: Any) -> float:
    """Return the largest absolute finite float or decimal in a value, or 0."""
    leaves = map(replace_decimals, list_leaves(value))
    return max((abs(x) for x in leaves if isinstance(x, float) and math.isfinite(x)), default=0.0)
