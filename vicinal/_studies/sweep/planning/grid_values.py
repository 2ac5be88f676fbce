"""Turn the texts that identify a grid's values back into values, and into the cells of a table."""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._studies.sweep.options import AGENT_KEY, MAX_WHOLE_NUMBER
from vicinal.node._arrays.references import bind_references, find_parts, is_reference, summarise_arrays
from vicinal.node._values.typed_json import strip_tags, unpack_input
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies._sections.overrides import NONE_TABLE, parse_toml_value, tag_none

if TYPE_CHECKING:
    from vicinal.node._arrays.array_file import ArrayFile

_MAX_LABELLED_ENTRIES = 16  # a longer array is labelled by its type and shape
_MAX_EXACT_WHOLE_FLOAT = 2**53
_SCALARS = (bool, int, float, str, type(None))
_DATA_TAGS = re.compile(r'"vicinal:(?!(tuple|keys|none|infinity|set|frozenset)")')


def label_value(text: str, arrays: Mapping[str, ArrayFile] | None = None) -> str:
    """Return a grid's value as text without tags, and with the content of these arrays."""
    if '"vicinal:' not in text and not any(name in text for name in arrays or ()):
        return text
    value = bind_references(strip_tags(parse_toml_value(text)), arrays or {})
    shown = summarise_arrays(value, _MAX_LABELLED_ENTRIES)
    if isinstance(shown, str):
        return shown
    return format_value(tag_none(shown)).replace(format_value(NONE_TABLE), "None")


def read_value(text: str, arrays: Mapping[str, ArrayFile] | None = None) -> Any:
    """Return a grid's value as it was given, or its label if it holds an array, a graph or an object."""
    value = parse_toml_value(text)
    if _DATA_TAGS.search(text) or any(True for _ in find_parts(value, is_reference)):
        return label_value(text, arrays)
    return unpack_input(value)


def drop_module_names(labels: Sequence[str]) -> list[str]:
    """Return ``name`` for each ``module:name``, unless two functions would then read alike."""
    names = [re.sub(r"^[\w.]+:(?=\S)", "", label) for label in labels]
    return names if len(set(names)) == len(set(labels)) else list(labels)


def find_column_type(values: Collection[object]) -> type | None:
    """Return the one type of column that holds all these values, with a gap for None, if there is one."""
    kinds = {type(value) for value in values if value is not None} or {str}
    largest = max((abs(value) for value in values if type(value) is int), default=0)
    if kinds == {int, float} and largest <= _MAX_EXACT_WHOLE_FLOAT:
        return float
    kind = kinds.pop()
    return kind if not kinds and kind in _SCALARS and largest <= MAX_WHOLE_NUMBER else None


def convert_grid_values(
    grid: Mapping[str, Sequence[str]], arrays: Mapping[str, ArrayFile] | None = None
) -> dict[str, dict[str, Any]]:
    """Return, by key and text, what a table holds whose columns have one type each.

    If no such type holds the values of a key, its column has a different label for each.
    """
    return {
        key: dict(zip(texts, _make_cells(key, texts, arrays), strict=True)) for key, texts in grid.items()
    }


def _make_cells(key: str, texts: Sequence[str], arrays: Mapping[str, ArrayFile] | None) -> list[Any]:
    values = [read_value(text, arrays) for text in texts]
    if (kind := find_column_type(values)) not in (None, str):
        return [None if value is None else kind(value) for value in values]
    labels = [
        str(value) if isinstance(value, _SCALARS) else label_value(text, arrays)
        for text, value in zip(texts, values, strict=True)
    ]
    if key == AGENT_KEY:
        labels = drop_module_names(labels)
    shown = [None if value is None else label for value, label in zip(values, labels, strict=True)]
    return distinguish_equal_labels(shown)


def distinguish_equal_labels(labels: Sequence[str | None]) -> list[str | None]:
    """Tell apart the equal labels of different values, which would merge their runs."""
    return [
        f"{label} (value {number})" if labels.count(label) > 1 else label
        for number, label in enumerate(labels, 1)
    ]
