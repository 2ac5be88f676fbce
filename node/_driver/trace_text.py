"""Write bodies and states as the short texts of a trace, without calling a user's ``__repr__``."""

from collections import deque
from collections.abc import Collection, Iterable
from enum import Enum
from itertools import islice
from typing import Any

import numpy as np

from vicinal.node._user_code.records import is_record, list_record_fields

TEXT_CHARS = 120
NAME_CHARS = 40  # of a kind, and of a name in a state
SCALARS = (bool, int, float, str, type(None), np.generic, Enum)
_COLLECTIONS = (dict, list, tuple, set, frozenset, deque)
_LAST_ITEMS = 3  # that a state shows of a long list
_MAX_INTEGER_BITS = 4096  # Python refuses to write much longer integers
_MODULES_WITH_PLAIN_REPR = ("datetime", "decimal", "uuid")


def describe(value: Any, room: int = TEXT_CHARS) -> str:
    """Return data as Python would write it, cut to ``room`` characters."""
    text = _write(value, room)
    return text if len(text) <= room else text[: room - 1] + "…"


def describe_in_state(value: Any) -> str | None:
    """Return the text of a value in a state, or None for what is not data, such as a task.

    A long collection gives its size. A long list shows its end, because that is where a log changes.
    """
    if isinstance(value, np.ndarray) or list_fields(value) is not None:
        return describe(value)
    if not isinstance(value, _COLLECTIONS):
        return None if (text := describe(value)).startswith("<") else text
    could_fit = len(value) * len("0, ") <= TEXT_CHARS
    if could_fit and len(text := _write(value, TEXT_CHARS)) <= TEXT_CHARS:
        return text
    size = f" ({len(value):,} in all)"
    room = TEXT_CHARS - len(size)
    if isinstance(value, list | tuple | deque) and len(value) > _LAST_ITEMS:
        last = list(islice(reversed(value), _LAST_ITEMS))[::-1]
        return "[…, " + describe(last, room - len("…, "))[1:] + size
    return (describe(value, room) if could_fit else "{…}") + size


def guess_kind(body: object) -> str:
    """Return a body's class name, or the word in ``"ping"``, ``("ping", 1)`` or ``{"type": "ping"}``."""
    if type(body) is dict:
        body = body.get("type", body.get("kind"))
    elif (type(body) is tuple or type(body) is list) and body:
        body = body[0]
    if type(body) is str:
        return body if len(body) <= NAME_CHARS else ""
    if isinstance(body, Enum):
        return describe(body, NAME_CHARS)
    return "" if list_fields(body) is None else type(body).__name__


def list_fields(value: object) -> list[tuple[str, Any]] | None:
    """Return the fields that the ``repr`` of a record, NamedTuple or pydantic model shows, or None.

    A model's excluded fields are left out.
    """
    cls: Any = type(value)
    if cls.__module__ == "builtins":
        return None
    if is_record(cls):
        names = [field.name for field in list_record_fields(cls) if field.repr]
    elif isinstance(value, tuple) and hasattr(cls, "_fields"):
        names = cls._fields
    elif hasattr(cls, "model_construct"):
        names = [name for name, field in cls.model_fields.items() if field.repr and not field.exclude]
    else:
        return None
    return [(name, getattr(value, name)) for name in names if hasattr(value, name)]


def _write(value: Any, room: int) -> str:
    """Return a text whose first ``room`` characters are right. It is longer only if the whole text is."""
    cls = type(value)
    if cls is str or cls is bytes:
        return repr(value[:room])
    if cls is int:
        return repr(value) if value.bit_length() < _MAX_INTEGER_BITS else "<int>"
    if cls is float or cls is bool or value is None:
        return repr(value)
    if cls in _COLLECTIONS:
        return _write_collection(value, room)
    if isinstance(value, Enum):
        return (
            f"{cls.__name__}.{value.name}" if value.name else f"{cls.__name__}({_write(value.value, room)})"
        )
    if (
        isinstance(value, np.ndarray | np.generic) and value.dtype.char not in "gG"
    ):  # those have no plain form
        return _write(_list_first_entries(np.asarray(value), room), room)
    if (fields := list_fields(value)) is not None:
        return f"{cls.__name__}({_write_labelled(((f'{name}=', x) for name, x in fields), room)})"
    if isinstance(value, _COLLECTIONS):
        return _write_collection(value, room)
    return repr(value) if _has_plain_repr(value) else f"<{cls.__name__}>"


def _has_plain_repr(value: Any) -> bool:
    module = type(value).__module__
    if module == "fractions":
        return bool(max(abs(value.numerator), value.denominator).bit_length() < _MAX_INTEGER_BITS)
    return module in _MODULES_WITH_PLAIN_REPR


def _list_first_entries(array: np.ndarray[Any, Any], count: int) -> object:
    if array.ndim == 0:
        return array.item()
    return array[:count].tolist() if array.ndim == 1 else list(array[:count])


def _write_collection(items: Collection[Any], room: int) -> str:
    if isinstance(items, tuple):
        return f"({_write_items(items, room)}{',' if len(items) == 1 else ''})"
    if isinstance(items, dict):
        return "{" + _write_labelled(((f"{_write(key, room)}: ", x) for key, x in items.items()), room) + "}"
    if isinstance(items, set | frozenset):
        return "{" + _write_members(items, room) + "}" if items else "set()"
    return f"[{_write_items(items, room)}]"


def _write_members(members: Collection[Any], room: int) -> str:
    """Write the members of a set in order, because each process has another. Each is written only once."""
    if room <= 0 or all(type(member) in (int, float) for member in members):
        return _write_items(sorted(members) if room > 0 else members, room)
    texts = sorted(_write(member, room - 1) for member in members)
    return ", ".join(texts[:room])[: room + 1]


def _write_items(items: Iterable[Any], room: int) -> str:
    texts = []
    for item in items:
        if room <= 0:
            texts.append("…")
            break
        texts.append(text := _write(item, room - 1))
        room -= len(text) + len(", ")
    return ", ".join(texts)


def _write_labelled(items: Iterable[tuple[str, Any]], room: int) -> str:
    texts = []
    for label, item in items:
        if room <= len(label):
            texts.append(f"{label}…")
            break
        texts.append(text := label + _write(item, room - len(label)))
        room -= len(text) + len(", ")
    return ", ".join(texts)
