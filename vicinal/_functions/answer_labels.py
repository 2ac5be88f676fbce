"""Keep the labels of an expected Series or frame, and hold a returned one against it by those labels.

Such a part of an answer is stored as {LABELS_TAG: its rows' labels as text, "entries": its values}, and a
frame also has ``COLUMNS_TAG``. A list, an array or a table that is merely numbered is compared by position.
"""

import contextlib
from collections.abc import Callable
from datetime import datetime
from typing import Any

import numpy as np

from vicinal.node._arrays.references import find_parts
from vicinal.node._user_code.records import is_record
from vicinal.node._values.instances import show_plain
from vicinal.node._values.typed_json import name_keys

LABELS_TAG = "vicinal:labels"
COLUMNS_TAG = "vicinal:columns"
_MATRIX_TAG = "vicinal:matrix"  # marks a frame whose rows are only counted, and so name no agents

type _LabelReader = Callable[[str], object]


def add_labels(table: Any, entries: Any) -> dict[str, Any]:
    """Return the stored form of a Series or a frame, given that of its values."""
    labels = dict(zip((LABELS_TAG, COLUMNS_TAG), map(name_keys, table.axes), strict=False))
    return labels | {"entries": entries}


def pack_computed_frame(frame: Any) -> dict[str, Any]:
    """Return the stored form of a frame of numbers that the user's function has returned.

    Such a function gets the inputs in the graph's order. So if it leaves the rows numbered, they are in that
    order too, even if the nodes are the same numbers in another.
    """
    # One array would turn a column of integers, which must be equal, into floats, which need not.
    rows = frame.to_numpy() if len(set(frame.dtypes)) == 1 else frame.to_numpy(object).tolist()
    if len(frame) == 1:
        return add_labels(frame.iloc[0], frame.to_numpy(object)[0].tolist())
    packed = add_labels(frame, rows)
    return packed | {_MATRIX_TAG: True} if _is_numbered(packed[LABELS_TAG]) else packed


def is_labelled(part: object) -> bool:
    """Return whether a part of a stored answer has been a Series or a frame."""
    return isinstance(part, dict) and LABELS_TAG in part


def has_labels(answer: object) -> bool:
    """Return whether any part of a stored answer has labels."""
    return any(find_parts(answer, is_labelled))


def get_row_labels(answer: Any) -> list[str]:
    """Return the labels that may name agents."""
    if not is_labelled(answer) or _MATRIX_TAG in answer:
        return []
    labels: list[str] = answer[LABELS_TAG]
    return labels


def without_labels(mechanism: Any) -> Any:
    """Return the section ``[mechanism]`` with only the entries of an expected Series, as 0.11 hashed it."""
    expected = mechanism.get("expected") if isinstance(mechanism, dict) else None
    return mechanism | {"expected": mechanism["expected"]["entries"]} if is_labelled(expected) else mechanism


def list_rows(answer: Any) -> Any:
    """Return the entries of a Series, the labelled rows of a frame, and any other answer as it is."""
    if not is_labelled(answer):
        return answer
    if COLUMNS_TAG not in answer:
        return answer["entries"]
    return [{LABELS_TAG: answer[COLUMNS_TAG], "entries": row} for row in answer["entries"]]


def align(answer: Any, returned: Any = None) -> Any:
    """Return an answer without labels, in the order of each Series or frame in a returned value."""
    if not has_labels(answer):
        return answer
    if is_record(type(returned)) or hasattr(returned, "model_dump"):
        returned = show_plain(returned)
    if is_labelled(answer):
        if not isinstance(returned, dict):
            return _align_table(answer, returned) if hasattr(returned, "iloc") else align(answer["entries"])
        rows = list_rows(answer)
        rows = rows.tolist() if isinstance(rows, np.ndarray) else rows
        answer = dict(zip(answer[LABELS_TAG], rows, strict=True))
    if isinstance(answer, dict):
        parts = (
            dict(zip(name_keys(returned), returned.values(), strict=True))
            if isinstance(returned, dict)
            else {}
        )
        return {name: align(part, parts.get(name)) for name, part in answer.items()}
    is_alike = isinstance(returned, list | tuple) and len(returned) == len(answer)
    return [*map(align, answer, returned if is_alike else [None] * len(answer))]


def _align_table(answer: dict[str, Any], returned: Any) -> Any:
    entries = align(answer["entries"])
    axes = [answer[tag] for tag in (LABELS_TAG, COLUMNS_TAG) if tag in answer]
    if returned.ndim > len(axes):
        returned = returned.squeeze(axis=0) if len(returned) == 1 else returned.squeeze(axis=1)
    elif returned.ndim < len(axes) and len(axes[0]) == 1:  # a Series stands for the only row or column
        entries, axes = entries[0], axes[1:]
    elif returned.ndim < len(axes) and len(axes[1]) == 1:
        entries, axes = [row[0] for row in entries], axes[:1]
    if returned.ndim != len(axes):
        return entries
    orders = [_find_order(labels, name_keys(own)) for labels, own in zip(axes, returned.axes, strict=True)]
    if None in orders:  # as dicts, the comparison names the label that differs
        rows = entries.tolist() if isinstance(entries, np.ndarray) else entries
        if len(axes) == 2:
            rows = [dict(zip(axes[1], row, strict=True)) for row in rows]
        return dict(zip(axes[0], rows, strict=True))
    return _reorder(entries, orders)


def _find_order(labels: list[str], own_labels: list[str]) -> list[int] | None:
    """Return the place among the expected labels of each returned one, or None if they do not fit."""
    readers: tuple[_LabelReader, ...] = str, _read_label  # text first, as "1.1" and "1.10" may be two labels
    for read in readers:
        places = {read(label): place for place, label in enumerate(labels)}
        own = [*map(read, own_labels)]
        if len(places) == len(labels) and places.keys() == set(own):
            return [places[label] for label in own]
    return [*range(len(labels))] if _is_numbered(labels) or _is_numbered(own_labels) else None


def _read_label(label: str) -> object:
    """Return the number or the time that a label spells, so that 10 equals 10.0, and zones do not matter."""
    readers: tuple[_LabelReader, ...] = int, float, datetime.fromisoformat
    for read in readers:
        with contextlib.suppress(ValueError):
            return read(label)
    return label


def _is_numbered(labels: list[str]) -> bool:
    return labels == [*map(str, range(len(labels)))]


def _reorder(entries: Any, orders: list[Any]) -> Any:
    if isinstance(entries, np.ndarray):
        return entries[np.ix_(*orders)]
    return [_reorder(entries[place], orders[1:]) for place in orders[0]] if orders else entries
