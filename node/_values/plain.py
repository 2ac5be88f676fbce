"""Split a result into plain JSON data and a description of its *types*.

Tables and checks need plain data, but the user wants back the tuples, sets and instances that the agent
returned. So both are stored, and ``restore_types`` combines them again.
"""

import contextlib
import math
from enum import Enum
from functools import partial
from types import SimpleNamespace
from typing import Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal.broker._arrays import has_portable_type
from vicinal.node._arrays.array_file import ArrayFile
from vicinal.node._arrays.references import KEY as ARRAY_KEY
from vicinal.node._arrays.references import is_reference, to_numpy
from vicinal.node._user_code.classes import NOTIFY
from vicinal.node._user_code.records import is_record
from vicinal.node._values.conversions import is_own_object, report_conversion
from vicinal.node._values.data_limits import TOO_DEEP, describe_excess
from vicinal.node._values.instances import (
    KNOWN_TYPES,
    MODEL_KEY,
    UnreadableInstance,
    encode_parts,
    locate_refusal,
    name_known_type,
    rebuild,
    show_plain,
)
from vicinal.node._values.nodes import key_from_json
from vicinal.node._values.pandas_columns import list_float_gaps
from vicinal.node._values.pandas_types import PANDAS_TYPES, TABLE_TYPES
from vicinal.node._values.standard_types import UnsupportedValue, sort_members
from vicinal.node._values.typed_json import (
    JSON_SCALARS,
    RESULT_PACKER,
    name_keys,
    stays_array,
    unpack_input,
    unpack_key,
)

_MAX_FLOAT_BITS = 1023  # tables and checks read a result's numbers as floats


def split_result(value: Any, subject: str) -> tuple[Any, Any]:
    """Like ``to_plain``, but also check the limits. Errors are ``ValueError`` and begin with ``subject``."""
    if problem := describe_excess(value, "result"):
        raise ValueError(f"{subject} {problem}")
    try:
        return to_plain(value)
    except RecursionError:
        raise ValueError(f"{subject} {TOO_DEEP}") from None
    except (TypeError, ValueError) as error:
        raise ValueError(f"{subject}: {error}") from None


def require_reportable(data: Any, subject: str) -> None:
    """Raise ``ValueError`` unless a report can hold the types of a value."""
    if problem := describe_excess(data):
        raise ValueError(f"{subject} {problem}")


def to_plain(value: Any, *, is_state: bool = False, lost_classes: set[str] | None = None) -> tuple[Any, Any]:
    """Return a result as JSON data, and its types: [kind, details], or None if JSON loses nothing.

    Keys become strings, sets become lists, and instances become their fields. Infinity becomes "inf" or
    "-inf". An array becomes a reference to an ``ArrayFile`` in memory.

    Args:
        is_state: whether the value is an agent's state. That may hold NaN, and its arrays become lists.
        lost_classes: a set that receives the name of each class whose instances come back as plain data. If
            it is given, the value may also hold ordinary objects of the user's classes, which are reported by
            their attributes.
    Raises:
        TypeError: naming a part that cannot be encoded, and its path in the value.
        ValueError: for NaN, which is a sign of divergence. In pandas it marks a missing value, and becomes
            None.
    """
    try:
        return _Splitter(is_state, lost_classes).split(value)
    except UnsupportedValue as error:
        raise TypeError(str(locate_refusal(error, value))) from None


class _Splitter:
    """The work of ``to_plain``."""

    def __init__(self, is_state: bool, lost_classes: set[str] | None, *, has_gaps: bool = False) -> None:
        self._is_state = is_state
        self._has_gaps = has_gaps
        self._lost_classes = lost_classes

    def split(self, value: Any) -> tuple[Any, Any]:
        kind: Any = type(value)
        if kind is float:
            return (value, None) if math.isfinite(value) else self._split_not_finite(value)
        if kind in JSON_SCALARS:
            is_huge = kind is int and value.bit_length() > _MAX_FLOAT_BITS
            return (hex(value), ["integer", None]) if is_huge else (value, None)
        if kind is dict:
            return self._split_dict(value)
        if kind in (list, tuple, set, frozenset):
            parts = [*map(self.split, value if kind in (list, tuple) else sort_members(value))]
            details = [types for _, types in parts] if any(types for _, types in parts) else None
            return [x for x, _ in parts], [kind.__name__, details] if details or kind is not list else None
        if isinstance(value, np.generic) and has_portable_type(value):
            return self.split(value.item())
        if stays_array(value):
            return self._split_array(value) if kind is np.ndarray else self.split(np.asarray(to_numpy(value)))
        return self._split_object(value)

    def _split_not_finite(self, number: float) -> tuple[Any, Any]:
        if not math.isnan(number) or self._is_state:
            return str(number), ["infinity", None]
        if self._has_gaps:
            return None, None
        raise ValueError("got nan; expected finite numbers, or None in place of NaN")

    def _split_object(self, value: Any) -> tuple[Any, Any]:
        cls: Any = type(value)
        if (name := name_known_type(cls)) is not None and KNOWN_TYPES[name].show is not None:
            packed = RESULT_PACKER.pack(value)
            if name in TABLE_TYPES and not self._is_state:
                _report_float_gaps(value)
            splitter = _Splitter(self._is_state, self._lost_classes, has_gaps=name in PANDAS_TYPES)
            plain, types = splitter.split(show_plain(value))
            return plain, ["packed", [packed, holds_infinity(types)]]
        try:
            return encode_parts(value, "result", partial(self._split_parts, cls))
        except UnsupportedValue as error:
            if self._lost_classes is None or error.part is not value or not is_own_object(value):
                raise
        self._lost_classes.add(cls.__name__)
        report_conversion(cls, "a SimpleNamespace", f"to keep it, make {cls.__name__} a dataclass")
        return self.split(SimpleNamespace(vars(value)))

    def _split_parts(self, cls: type, name: str | None, content: Any, *details: Any) -> tuple[Any, Any]:
        plain, types = self.split(content)
        if name is not None and (packed := RESULT_PACKER.pack_details(cls, details)) is not None:
            return plain, ["instance", [name, types, *packed]]
        is_record_or_enum = issubclass(cls, Enum) or is_record(cls)
        if is_record_or_enum and self._lost_classes is not None and not issubclass(cls, dict | list | str):
            self._lost_classes.add(cls.__name__)
        return plain, types

    def _split_array(self, array: Any) -> tuple[Any, Any]:
        layout = [array.dtype.str, [*array.shape]]
        if array.dtype.kind == "f" and not np.isfinite(array).all():
            if not (self._is_state or self._has_gaps) and np.isnan(array).any():
                raise ValueError("got an array with NaN; expected finite numbers")
            return self.split(array.tolist())[0], ["infinite array", layout]
        if self._is_state:
            return array.tolist(), ["array", layout]
        return {ARRAY_KEY: ArrayFile.in_memory(array)}, None

    def _split_dict(self, table: dict[Any, Any]) -> tuple[Any, Any]:
        plain, details = {}, []
        for name, (key, item) in zip(name_keys(table), table.items(), strict=True):
            plain[name], types = self.split(item)
            details.append([name, key if type(key) is str else RESULT_PACKER.pack_key(key), types])
        if is_reference(plain) and not self._is_state:
            raise ValueError(f"got {plain!r:.100}; expected another key, as this one marks a stored array")
        loses_nothing = all(name == key and types is None for name, key, types in details)
        return plain, None if loses_nothing else ["dict", details]


def _report_float_gaps(table: Any) -> None:
    if names := list_float_gaps(table):
        where = f" in the columns {names!r:.100}" if table.ndim > 1 else ""
        text = f"a returned {type(table).__name__} has NaN{where}, which counts as a gap"
        notice = Notice(
            "divergence", f"{text}; if no value should be missing, the algorithm may have diverged"
        )
        NOTIFY.get()(notice, notice)


def holds_infinity(types: Any) -> bool:
    """Return whether the result with these types holds infinity."""
    kind, details = types or (None, ())
    if kind in ("instance", "object"):
        return holds_infinity(types[1][1])
    if kind == "packed":
        return bool(types[1][1])
    if kind == "dict":
        return any(holds_infinity(inner) for _, _, inner in details if inner)
    if kind in ("list", "tuple", "set", "frozenset"):
        return any(map(holds_infinity, details or ()))
    return kind in ("infinity", "infinite array")


def restore_types(plain: Any, types: Any) -> Any:
    """Undo ``to_plain``."""
    if types is None:
        return plain
    kind, details = types
    if kind in ("infinity", "integer"):
        return float(plain) if kind == "infinity" else int(plain, 16)
    if kind in ("array", "infinite array"):
        dtype, shape = details
        return np.array(plain, dtype).reshape(shape)
    try:
        if kind == "packed":
            return unpack_input(details[0])
        if kind == "instance":
            name, inner, *packed = details
            return rebuild(name, restore_types(plain, inner), *map(unpack_input, packed))
        if kind == "object":  # up to version 0.21
            name, inner, model = details
            content = restore_types(plain, inner)
            return rebuild(name, {**content, MODEL_KEY: key_from_json(model)} if model else content)
        if kind == "dict":
            return {unpack_key(key): restore_types(plain[name], inner) for name, key, inner in details}
    except UnreadableInstance:  # a stored run opens also if its classes are gone or have changed
        return plain
    items = list(plain if details is None else map(restore_types, plain, details))
    if kind in ("set", "frozenset"):
        with contextlib.suppress(TypeError):  # members that have become dicts stay in a list
            return set(items) if kind == "set" else frozenset(items)
    return tuple(items) if kind == "tuple" else items
