"""Convert the few values that cannot be rebuilt as their own type, but have a close substitute.

For example, a subclass of ``str`` arrives as a ``str``. Any other value that cannot be rebuilt is refused.
"""

import os
from collections import UserString
from collections.abc import Mapping, MappingView, Sequence
from datetime import tzinfo
from enum import Enum
from typing import Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal.node._user_code.classes import NOTIFY, can_declare
from vicinal.node._user_code.instance_dict import read_instance_dict
from vicinal.node._user_code.own_classes import is_own_class
from vicinal.node._user_code.records import is_record, read_record
from vicinal.node._user_code.shared_state.contents import is_mock
from vicinal.node._values.standard_types import UnsupportedValue, to_standard_zone

# Base type -> a function that converts to it. Those for scalars bypass a subclass's own `__str__` or
# `__int__`.
_BASES: dict[type, Any] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    bytes: bytes.__bytes__,
    complex: complex.__complex__,
    memoryview: bytes,
    UserString: str,
    Mapping: dict,
    tuple: tuple,
    set: set,
    frozenset: frozenset,
    Sequence: list,
}
_EXPECTED = (
    "numbers, text, dates, containers, arrays, frames, graphs, or your own dataclass, enum, "
    "NamedTuple or pydantic model"
)
_MOCK_ADVICE = (
    "a mock does not travel; let the agents use it as a global variable, and run them in one process "
    "with lockstep=True or virtual=True"
)


def convert(value: Any, *, is_result: bool) -> Any:
    """Return the substitute for a value whose type cannot be rebuilt, or raise ``UnsupportedValue``.

    Args:
        is_result: whether the value is a return value or a final state. Those may hold any dataclass or enum.
    """
    cls: Any = type(value)
    if is_mock(value):  # it would seem to have each of the methods below
        raise UnsupportedValue(value, _MOCK_ADVICE)
    if isinstance(value, type):
        raise UnsupportedValue(value, expected=f"an instance, {value.__name__}(...), and not the class")
    if isinstance(value, np.generic):
        if type(item := value.item()) is cls:
            raise UnsupportedValue(value, "its precision differs between machines; convert it to a float")
        return item
    if hasattr(cls, "model_dump"):
        return dump_model(value, advise_on_class(cls))
    if is_record(cls) and isinstance(value, dict | list | set):
        report_conversion(cls, "plain data", "to keep its class, hold its items in a field")
        if not is_result:
            return next(base for base in (dict, list, set) if isinstance(value, base))(value)
    if is_record(cls) or isinstance(value, Enum):
        return _convert_instance(value, is_result=is_result)
    for base, to_base in _BASES.items():
        if isinstance(value, base):
            return to_base(value)
    if isinstance(value, tzinfo) and (zone := to_standard_zone(value)) is not value:
        return zone
    if isinstance(value, np.ndarray):
        if cls is not np.memmap:
            report_conversion(cls, "a plain array", "convert it yourself")
        return np.asarray(value)
    if (to_list := getattr(value, "tolist", None) or getattr(value, "to_list", None)) is not None:
        report_conversion(cls, "a list", "convert it to a list or a NumPy array yourself")
        return to_list()
    raise UnsupportedValue(value, _advise_on_value(value), expected=_EXPECTED)


def _convert_instance(value: Any, *, is_result: bool) -> Any:
    cls = type(value)
    is_enum = isinstance(value, Enum)
    if can_declare(cls):  # vicinal's own results are meant to become dicts
        if not (is_result or isinstance(value, (int, float, str, bytes, tuple, list, dict))):
            raise UnsupportedValue(value, advise_on_class(cls))
        report_conversion(cls, "its value" if is_enum else "a dict", advise_on_class(cls))
    return value.value if is_enum else read_record(value)


def dump_model(model: Any, advice: str) -> Any:
    """Return a pydantic model as plain data, without its hidden fields."""
    try:
        plain = model.model_dump(mode="json")
    except ValueError as error:
        raise UnsupportedValue(model, f"{error}; expected {_EXPECTED}") from None
    report_conversion(type(model), "a dict", advice)
    return plain


def advise_on_class(cls: type) -> str:
    """Return advice on how to make a class known to the receiver, so that its instances keep it."""
    if is_own_class(cls):
        return f"to keep its class, define {cls.__name__} at the top level of your file"
    return f"to keep its class, call vicinal.message({cls.__name__}) at the top level of your file"


def report_conversion(cls: type, plain: str, advice: str) -> None:
    """Give the notice that the values of a class arrive as ``plain``."""
    text = f"each {cls.__name__} arrives as {plain}, in which `match` and `isinstance` do not find the class"
    report_loss(f"{text}; {advice}")


def report_loss(text: str) -> None:
    """Give the notice that a value does not arrive as it was."""
    notice = Notice("changed-types", text)
    NOTIFY.get()(notice, notice)


def is_own_object(value: object) -> bool:
    """Return whether a value is of one of the user's own classes, and holds data in its attributes."""
    return is_own_class(type(value)) and not callable(value) and read_instance_dict(value) is not None


def _advise_on_value(value: Any) -> str:
    if isinstance(value, MappingView) or hasattr(value, "__next__"):
        return "convert it with list(...)"
    if hasattr(value, "toarray"):  # a subclass of SciPy's, or an array of another library
        return "convert it with its toarray()"
    if isinstance(value, os.PathLike):
        return "convert it with os.fspath(...)"
    if callable(value):
        return "code does not travel; use its name or its parameters, and let the agent call it"
    if is_own_class(type(value)):
        return f"to keep it, make {type(value).__name__} a dataclass"
    return ""
