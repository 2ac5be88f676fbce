"""How to take apart and rebuild the types of NumPy, pandas, SciPy and networkx.

Plain arrays of numbers are not here, because the codec carries them itself. A library is imported only to
rebuild one of its values.
"""

from typing import Any

import numpy as np

from vicinal.node._values.pandas_types import PANDAS_TYPES
from vicinal.node._values.sparse_types import SPARSE_TYPES
from vicinal.node._values.standard_types import (
    KnownType,
    UnsupportedValue,
    require_type,
)

_COMPLEX_TYPES: dict[np.dtype[Any], np.dtype[Any]] = {
    np.dtype("f4"): np.dtype("c8"),
    np.dtype("f8"): np.dtype("c16"),
}
EDITED_ENTRIES = "numpy.entries"  # the type name of an input in which an override has replaced entries
_GRAPH_TYPES = ("Graph", "DiGraph", "MultiGraph", "MultiDiGraph")


def _read_array(array: Any) -> tuple[Any, ...]:
    """Return the type, the shape and the entries of an array.

    Complex numbers become pairs of floats, and not bytes, so that the checks for NaN and infinity see them.
    """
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


def _read_graph(graph: Any) -> list[Any]:
    edges = graph.edges(keys=True, data=True) if graph.is_multigraph() else graph.edges(data=True)
    kind = f"{'Multi' if graph.is_multigraph() else ''}{'Di' if graph.is_directed() else ''}Graph"
    return [kind, graph.graph, [*graph.nodes(data=True)], [*edges]]


def build_graph(content: list[Any]) -> Any:
    """Build a networkx graph from [the name of its class, its attributes, its nodes, its edges]."""
    import networkx as nx

    kind, attributes, nodes, edges = content
    graph = {name: getattr(nx, name) for name in _GRAPH_TYPES}[kind]()
    graph.graph.update(attributes)
    graph.add_nodes_from(require_type(nodes, list))
    graph.add_edges_from([require_type(edge, tuple) for edge in require_type(edges, list)])
    return graph


def _show_graph(graph: Any) -> dict[str, Any]:
    return {"nodes": dict(graph.nodes(data=True)), "edges": dict(graph.adjacency())}


def has_only_positions(value: Any) -> bool:
    """Return whether ``value[k]`` is sure to mean position k, and not a label of a Series."""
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
    **PANDAS_TYPES,
    **SPARSE_TYPES,
    "networkx.Graph": KnownType(list, _read_graph, build_graph, show=_show_graph),
}
