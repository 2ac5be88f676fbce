"""Check and complete the inputs, rules and expected answer of a user's function."""

from collections.abc import Mapping
from typing import Any

from vicinal.interface.errors import ScenarioError, invalid
from vicinal.node._arrays.references import find_parts
from vicinal.node._values.typed_json import PACKED_NAN, find_refusal, find_tag, is_json_data, pack_input

_USERS_DATA = (("mechanism", "rules"), ("mechanism", "expected"), ("environment", "values"))


def index_rows_by_node(private: Any) -> Any:
    """Return the entries of a Series or the rows of a DataFrame by label, and any other value as it is."""
    if not hasattr(private, "iloc"):
        return private
    for labels in private.axes:
        if labels.has_duplicates:
            label = labels[labels.duplicated()][0]
            raise ScenarioError(f"private: has the label {label} twice; expected each label once")
    return private.to_dict() if private.ndim == 1 else private.to_dict("index")


def complete_function_inputs(data: dict[str, Any]) -> None:
    """Pack what files and overrides have added to the unvalidated sections, such as ``inf``.

    Raises:
        Invalid: naming the first value that cannot be stored.
    """
    for name, key in _USERS_DATA:
        section = data.get(name)
        if isinstance(section, dict) and not is_json_data(section.get(key)):
            given, section[key] = section[key], pack_input(section[key])
            _require_storable(section[key], f"{name}.{key}")
            if key == "rules" and not isinstance(given, Mapping):
                expected = 'a table of public parameters, such as {"settings": your value}'
                raise invalid(f"{name}.{key}", f"got a value of type {type(given).__name__}", expected)
    if any(find_parts(data["mechanism"].get("expected"), _is_packed_nan)):
        raise invalid("mechanism.expected", "got nan", "numbers other than NaN")


def _is_packed_nan(part: object) -> bool:
    return type(part) is dict and part == PACKED_NAN


def _require_storable(value: object, key: str) -> None:
    if is_json_data(value):
        return
    if isinstance(value, dict):
        for name, item in value.items():
            _require_storable(item, key if find_tag(value) else f"{key}.{name}")
    elif isinstance(value, list):
        for index, item in enumerate(value):
            _require_storable(item, f"{key}[{index}]")
    refusal = find_refusal(value)
    if refusal is None:
        raise invalid(key, f"got a value of type {type(value).__name__}", "a table")
    raise invalid(key, refusal.got, f"data; {refusal.advice}" if refusal.advice else refusal.expected)
