"""The types of NumPy, pandas and networkx that travel, beside the arrays of numbers that the codec knows.

pandas and networkx are imported only to rebuild one of their values.
"""

import importlib
from datetime import tzinfo
from typing import Any

import numpy as np

from vicinal.node._values.standard_types import (
    KnownType,
    UnsupportedValue,
    import_later,
    require_type,
    to_standard_zone,
)

_COMPLEX_TYPES: dict[np.dtype[Any], np.dtype[Any]] = {
    np.dtype("f4"): np.dtype("c8"),
    np.dtype("f8"): np.dtype("c16"),
}
EDITED_ENTRIES = "numpy.entries"  # stands for an input of which an override has replaced entries
_GRAPH_TYPES = ("Graph", "DiGraph", "MultiGraph", "MultiDiGraph")
_INDEX_TYPES = (
    "Index",
    "CategoricalIndex",
    "DatetimeIndex",
    "IntervalIndex",
    "PeriodIndex",
    "TimedeltaIndex",
)


def _read_array(array: Any) -> tuple[Any, ...]:
    """Return the type, the shape and the entries of an array. The floats of complex numbers stay in sight."""
    dtype = array.dtype
    if dtype.char in "gG" and dtype.itemsize > (8 if dtype.kind == "f" else 16):
        raise UnsupportedValue(array, f"{dtype.type.__name__} differs between machines; use 64 bits")
    entries = np.ravel(array)
    if dtype.kind == "c":
        return "complex", array.shape, np.stack([entries.real, entries.imag], axis=-1)
    if dtype.kind in "OT":
        return dtype.kind, array.shape, entries.tolist()
    if dtype.hasobject:
        raise UnsupportedValue(array, "its records hold objects; use its tolist()")
    return np.lib.format.dtype_to_descr(dtype), array.shape, entries.tobytes()


def _build_array(content: tuple[Any, ...]) -> Any:
    match content:
        case "complex", tuple(shape), np.ndarray() as pairs:
            entries = np.array(pairs, order="C").view(_COMPLEX_TYPES[pairs.dtype])
        case "O", tuple(shape), list(items):
            entries = np.fromiter(items, object, len(items))
        case "T", tuple(shape), list(items):
            entries = np.array([require_type(item, str) for item in items], "T")
        case str() | list() as description, tuple(shape), bytes(data):
            entries = np.frombuffer(data, np.lib.format.descr_to_dtype(description)).copy()
        case _:
            raise ValueError("expected the type, the shape and the entries of an array")
    return entries.reshape(shape)


def _show_array(array: Any) -> Any:
    return (array.astype(str) if array.dtype.kind in "mM" else array).tolist()


def _read_masked_array(array: Any) -> tuple[Any, ...]:
    data = array.data
    if data.dtype.kind == "f":  # a NaN that is masked is no sign of divergence
        data = np.where(array.mask & np.isnan(data), 0, data)
    return data, np.asarray(array.mask), np.asarray(array.fill_value)


def _build_masked_array(content: tuple[Any, ...]) -> Any:
    data, mask, fill_value = (require_type(part, np.ndarray) for part in content)
    return np.ma.array(data, mask=mask if mask.ndim else mask[()], fill_value=fill_value, copy=True)


def _read_column(column: Any) -> tuple[Any, ...]:
    """Return the name of the type of a Series or an Index, and its values."""
    dtype = column.dtype
    if isinstance(dtype, np.dtype):
        return "numpy", column.to_numpy()
    if dtype.name == "category":
        return "category", np.asarray(column.array.codes), dtype.categories, bool(dtype.ordered)
    if hasattr(dtype, "tz"):
        return "zoned", column.array.tz_convert(None).to_numpy(), to_standard_zone(dtype.tz)
    return str(dtype), column.array.to_numpy(object, na_value=None).tolist()


def _build_column(content: object) -> Any:
    import pandas as pd

    match content:
        case "numpy", np.ndarray() as values:
            return values.copy()
        case "category", np.ndarray() as codes, pd.Index() as categories, bool(is_ordered):
            return pd.Categorical.from_codes(codes.copy(), categories, is_ordered)
        case "zoned", np.ndarray() as times, tzinfo() as zone:
            return pd.DatetimeIndex(times, tz="UTC").tz_convert(zone).array
        case str(name), list(items) if "dateutil" not in name:  # which would name a file
            return pd.array(items, name)
    raise ValueError("expected the type and the values of a column")


def _read_index(index: Any) -> tuple[Any, ...]:
    return _read_column(index), index.name, _name_step(index)


def _name_step(index: Any) -> str | None:
    """Return the frequency of times, if text can state it. It cannot state holidays or a ``DateOffset``."""
    from pandas.tseries.frequencies import to_offset

    if index.dtype.kind not in "mM" or index.freq is None:
        return None
    try:
        return str(index.freqstr) if to_offset(index.freqstr) == index.freq else None
    except ValueError:
        return None


def _build_index(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    column, name, step = content
    values = _build_column(column)
    index = pd.Index(values, values.dtype, name=name, tupleize_cols=False)
    return index if step is None else type(index)(index, freq=require_type(step, str))


def _read_multi_index(index: Any) -> tuple[Any, ...]:
    return tuple(_read_index(index.get_level_values(level)) for level in range(index.nlevels))


def _build_multi_index(levels: tuple[Any, ...]) -> Any:
    import pandas as pd

    return pd.MultiIndex.from_arrays([*map(_build_index, levels)])


def _build_range_index(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    labels, name = content
    return pd.RangeIndex.from_range(require_type(labels, range), name)


def _build_series(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    column, index, name = content
    values = _build_column(column)
    if len(values) != len(require_type(index, pd.Index)):
        raise ValueError(f"got {len(values)} values for {len(index)} labels")
    return pd.Series(values, index, values.dtype, name)


def _read_frame(frame: Any) -> tuple[Any, ...]:
    return tuple(_read_column(column) for _, column in frame.items()), frame.index, frame.columns


def _build_frame(content: tuple[Any, ...]) -> Any:
    import pandas as pd

    columns, index, names = content
    rows = pd.RangeIndex(len(require_type(index, pd.Index)))
    frame = pd.DataFrame(dict(enumerate(_build_series((column, rows, None)) for column in columns)), rows)
    frame.index = index
    frame.columns = require_type(names, pd.Index)
    return frame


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


def _read_graph(graph: Any) -> list[Any]:
    edges = graph.edges(keys=True, data=True) if graph.is_multigraph() else graph.edges(data=True)
    kind = f"{'Multi' if graph.is_multigraph() else ''}{'Di' if graph.is_directed() else ''}Graph"
    return [kind, graph.graph, [*graph.nodes(data=True)], [*edges]]


def build_graph(content: list[Any]) -> Any:
    """Return the networkx graph with a name of a class, attributes, nodes and edges."""
    import networkx as nx

    kind, attributes, nodes, edges = content
    graph = {name: getattr(nx, name) for name in _GRAPH_TYPES}[kind]()
    graph.graph.update(attributes)
    graph.add_nodes_from(require_type(nodes, list))
    graph.add_edges_from([require_type(edge, tuple) for edge in require_type(edges, list)])
    return graph


def _show_graph(graph: Any) -> dict[str, Any]:
    return {"nodes": dict(graph.nodes(data=True)), "edges": dict(graph.adjacency())}


def _list_entries(table: Any) -> Any:
    return table.to_numpy(object).tolist()


def has_only_positions(value: Any) -> bool:
    """Return whether ``value[k]`` can mean nothing but the entry at that position."""
    if not hasattr(value, "iloc") or value.index.dtype.kind not in "iuf":
        return True
    return list(value.index) == list(range(len(value)))


def _build_edited(entries: list[Any], original: Any) -> Any:
    """Return a Series or an array like the original, with other entries. A range becomes a list."""
    if isinstance(original, np.ndarray):
        is_text = original.dtype.kind == "U"  # whose width must fit the new entries
        return np.array(entries, str if is_text else original.dtype)
    if isinstance(original, range):
        return entries
    import pandas as pd

    # Numbers take the type that holds them all, so that 0.5 among integers is not cut to 0.
    dtype = None if require_type(original, pd.Series).dtype.kind in "iu" else original.dtype
    return pd.Series(entries, original.index, dtype, original.name)


LIBRARY_TYPES = {
    EDITED_ENTRIES: KnownType(list, list, _build_edited),
    "numpy.ndarray": KnownType(tuple, _read_array, _build_array, show=_show_array),
    **{
        f"numpy.{name}": KnownType(np.ndarray, np.asarray, lambda array: array[()], show=str)
        for name in ("datetime64", "timedelta64")
    },
    "numpy.matrix": KnownType(np.ndarray, np.asarray, lambda array: array.copy().view(np.matrix)),
    "numpy.recarray": KnownType(np.ndarray, np.asarray, lambda array: array.view(np.recarray)),
    "numpy.MaskedArray": KnownType(tuple, _read_masked_array, _build_masked_array, show=_show_array),
    "pandas.Series": KnownType(
        tuple, lambda x: (_read_column(x), x.index, x.name), _build_series, show=_list_entries
    ),
    "pandas.DataFrame": KnownType(tuple, _read_frame, _build_frame, show=_list_entries),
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
    "networkx.Graph": KnownType(list, _read_graph, build_graph, show=_show_graph),
}
