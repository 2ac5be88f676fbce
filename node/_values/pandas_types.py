"""How to take apart and rebuild the types of pandas. It is imported only when such a value occurs."""

import contextlib
import importlib
from datetime import timedelta, tzinfo
from typing import Any

import numpy as np

from vicinal.node._values.conversions import report_loss
from vicinal.node._values.pandas_columns import build_column, read_column
from vicinal.node._values.standard_types import (
    KnownType,
    UnsupportedValue,
    import_later,
    require_type,
    to_standard_zone,
)

TABLE_TYPES = ("pandas.Series", "pandas.DataFrame")
_INDEX_TYPES = (
    "Index",
    "CategoricalIndex",
    "DatetimeIndex",
    "IntervalIndex",
    "PeriodIndex",
    "TimedeltaIndex",
)


def _read_index(index: Any) -> tuple[Any, ...]:
    return read_column(index), index.name, _read_step(index)


def _read_step(index: Any) -> object:
    """Return the frequency of a time index as a string, or None if it has none that can be rebuilt.

    A string cannot express holidays or a ``DateOffset``, so those are given by their class and its arguments.
    """
    if index.dtype.kind not in "mM" or (step := getattr(index, "freq", None)) is None:
        return None
    settings = {name: x for name, x in step.kwds.items() if name != "calendar"}  # the other settings imply it
    forms: list[object] = [index.freqstr]
    if all(isinstance(x, int | float | str | tuple | timedelta | None) for x in settings.values()):
        forms.append((type(step).__name__, step.n, step.normalize, settings))
    for form in forms:
        with contextlib.suppress(ValueError):
            if _build_step(form) == step:
                return form
    report_loss(f"an index arrives without its frequency {step}, which cannot be rebuilt")
    return None


def _build_step(form: object) -> Any:
    import pandas as pd

    match form:
        case str(text):
            return pd.tseries.frequencies.to_offset(text)
        case str(name), int(count), bool(normalize), dict(settings) if name in pd.offsets.__all__:
            return getattr(pd.offsets, name)(count, normalize, **settings)
    raise ValueError("expected the frequency of an index")


def _build_index(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    column, name, step = content
    values = build_column(column)
    index = pd.Index(values, values.dtype, name=name, tupleize_cols=False)
    return index if step is None else type(index)(index, freq=_build_step(step))


def _read_multi_index(index: Any) -> tuple[Any, ...]:
    """Return the levels and the codes. The order of a level decides that of ``unstack``."""
    trimmed = [*map(_trim_level, index.levels, map(np.asarray, index.codes))]
    return [level for level, _ in trimmed], [codes for _, codes in trimmed]


def _trim_level(level: Any, codes: Any) -> tuple[Any, Any]:
    """Return a level without the labels that a slice has left unused, and the new codes for it.

    ``unstack`` follows the order of a level, but that of the rows if the level has an unused label. So where
    the two orders differ, one unused label is kept, and the copy unstacks like the original.
    """
    import pandas as pd

    used = pd.unique(codes[codes >= 0])  # in the order of the rows; -1 is a gap
    if len(used) == len(level) or isinstance(level, pd.RangeIndex):  # a range has only positions
        return level, codes
    is_kept = np.zeros(len(level), bool)
    is_kept[used] = True
    if (np.diff(used) < 0).any():
        is_kept[is_kept.argmin()] = True
    new_codes = np.append(is_kept.cumsum() - 1, -1)
    return level[is_kept], new_codes[codes].astype(codes.dtype)


def _build_multi_index(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    match content:
        case list(levels), list(codes):
            names = [require_type(level, pd.Index).name for level in levels]
            copies = [np.array(require_type(part, np.ndarray)) for part in codes]
            return pd.MultiIndex(levels, copies, names=names)
    return pd.MultiIndex.from_arrays(
        [*map(_build_index, content)]
    )  # up to version 0.22, the labels of each row


def _build_range_index(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    labels, name = content
    return pd.RangeIndex.from_range(require_type(labels, range), name)


def _list_table_details(table: Any) -> tuple[Any, ...]:
    """Return the ``attrs`` and the flag of a Series or a frame, unless both have their defaults."""
    allows_duplicates = bool(table.flags.allows_duplicate_labels)
    return (dict(table.attrs), allows_duplicates) if table.attrs or not allows_duplicates else ()


def _add_table_details(table: Any, details: tuple[Any, ...]) -> Any:
    if details:
        attrs, allows_duplicates = details
        table.attrs = require_type(attrs, dict)
        table.flags.allows_duplicate_labels = require_type(allows_duplicates, bool)
    return table


def _read_series(series: Any) -> tuple[Any, ...]:
    return read_column(series), series.index, series.name


def _build_series(content: tuple[Any, ...], *details: Any) -> Any:
    import pandas as pd

    column, index, name = content
    values = build_column(column)
    if len(values) != len(require_type(index, pd.Index)):
        raise ValueError(f"got {len(values)} values for {len(index)} labels")
    return _add_table_details(pd.Series(values, index, values.dtype, name), details)


def _read_frame(frame: Any) -> tuple[Any, ...]:
    try:
        columns = tuple(read_column(column) for _, column in frame.items())
    except UnsupportedValue as error:
        column: Any = error.part
        if not hasattr(column, "iloc"):
            raise
        raise UnsupportedValue(frame, f"in the column {column.name!r:.50}, {error.advice}") from None
    return columns, frame.index, frame.columns


def _build_frame(content: tuple[Any, ...], *details: Any) -> Any:
    import pandas as pd

    columns, index, names = content
    rows = pd.RangeIndex(len(require_type(index, pd.Index)))
    frame = pd.DataFrame(dict(enumerate(_build_series((column, rows, None)) for column in columns)), rows)
    frame.index = index
    frame.columns = require_type(names, pd.Index)
    return _add_table_details(frame, details)


def _build_timestamp(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    instant, zone = content
    stamp = pd.Timestamp(require_type(instant, np.datetime64))
    return stamp if zone is None else stamp.tz_localize("UTC").tz_convert(require_type(zone, tzinfo))


def _build_period(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    ordinal, step = content
    return pd.Period(ordinal=ordinal, freq=step)


def _describe_missing_value(name: str) -> KnownType:
    return KnownType(type(None), lambda _: None, lambda _: getattr(importlib.import_module("pandas"), name))


def _list_entries(table: Any) -> Any:
    return table.to_numpy(object).tolist()


PANDAS_TYPES = {
    "pandas.Series": KnownType(tuple, _read_series, _build_series, _list_table_details, _list_entries),
    "pandas.DataFrame": KnownType(tuple, _read_frame, _build_frame, _list_table_details, _list_entries),
    **{f"pandas.{name}": KnownType(tuple, _read_index, _build_index, show=list) for name in _INDEX_TYPES},
    "pandas.MultiIndex": KnownType(tuple, _read_multi_index, _build_multi_index, show=list),
    "pandas.RangeIndex": KnownType(
        tuple, lambda x: (range(x.start, x.stop, x.step), x.name), _build_range_index, show=list
    ),
    "pandas.Timestamp": KnownType(
        tuple, lambda x: (x.asm8, to_standard_zone(x.tz)), _build_timestamp, show=lambda x: x.isoformat()
    ),
    "pandas.Timedelta": KnownType(
        np.timedelta64, lambda x: x.asm8, import_later("pandas", "Timedelta"), show=str
    ),
    "pandas.Period": KnownType(tuple, lambda x: (x.ordinal, x.freqstr), _build_period, show=str),
    "pandas.Interval": KnownType(
        tuple, lambda x: (x.left, x.right, x.closed), lambda x: import_later("pandas", "Interval")(*x)
    ),
    "pandas.NAType": _describe_missing_value("NA"),
    "pandas.NaTType": _describe_missing_value("NaT"),
}
