"""Word an agent's own result for whoever has started its machine."""

from collections.abc import Mapping
from typing import Any

from vicinal._base.amounts import format_amount

# The fields that hold the answer of a function or of a bundled mechanism.
_OUTCOME_FIELDS = ("value", "allocation", "price", "tax", "payment")
# The fields that say how a run went. A result without any of the above shows all others.
_RUN_FIELDS = frozenset({"agents", "diameter", "play_rounds", "satisfied", "stalled", "stopped"})
_MAX_ENTRIES = 10  # of a list or dict; arbitrary, like the next
_MAX_CHARACTERS = 300


def describe_own_result(result: Mapping[str, Any]) -> str:
    """Return a text such as ``allocation 2.5, tax 0.75``. The recorder has all digits and entries."""
    if "returned" in result and result["value"] is None:  # an async agent that has only a state
        names = ["state"]
    else:
        names = [name for name in _OUTCOME_FIELDS if name in result]
    names = names or [name for name in result if name not in _RUN_FIELDS]
    text = ", ".join(f"{name} {_format_field(result[name])}" for name in names)
    if len(text) > _MAX_CHARACTERS:
        text = f"{text[:_MAX_CHARACTERS]}..."
    return text if result.get("satisfied", True) else f"{text} (not converged)"


def _format_field(value: object) -> str:
    """Return a field's value. Mechanisms keep a single amount in a list."""
    if isinstance(value, list | tuple) and len(value) == 1 and isinstance(value[0], float):
        return _format_value(value[0])
    return _format_value(value)


def _format_value(value: object) -> str:
    if isinstance(value, float):
        return format_amount(value)
    if isinstance(value, Mapping):
        entries = [f"{key!r}: {_format_value(x)}" for key, x in list(value.items())[:_MAX_ENTRIES]]
        return f"{{{_join(entries, len(value))}}}"
    if isinstance(value, list | tuple):
        return f"[{_join(list(map(_format_value, value[:_MAX_ENTRIES])), len(value))}]"
    return repr(value)


def _join(entries: list[str], count: int) -> str:
    return ", ".join(entries if count == len(entries) else [*entries, f"... {count:,} in all"])
