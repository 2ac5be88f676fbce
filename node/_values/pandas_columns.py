"""Encode the values of a pandas Series or Index as a tuple whose first item names their kind.

Messages must not hold NaN, which is a sign of divergence. But in pandas, NaN marks a missing value. So it is
replaced by zero, and a mask says where it was.
"""

from datetime import tzinfo
from typing import Any

import numpy as np

from vicinal.node._values.standard_types import UnsupportedValue, require_type, to_standard_zone

_FLOATS = (float, np.floating)


def read_column(column: Any) -> tuple[Any, ...]:
    """Encode a Series or an Index, or raise ``UnsupportedValue`` if it would not arrive equal."""
    import pandas as pd

    dtype = column.dtype
    if isinstance(dtype, np.dtype):
        return _read_values(column.to_numpy())
    array = column.array
    if isinstance(dtype, pd.CategoricalDtype):
        return "category", np.asarray(array.codes), dtype.categories, bool(dtype.ordered)
    if isinstance(dtype, pd.DatetimeTZDtype):
        return "zoned", array.tz_convert(None).to_numpy(), to_standard_zone(dtype.tz)
    if isinstance(dtype, pd.IntervalDtype):
        return "ranges", read_column(array.left), read_column(array.right), dtype.closed
    if isinstance(dtype, pd.SparseDtype):
        positions = array.sp_index.to_int_index().indices
        fill_value = _read_values(np.array([dtype.fill_value], object))
        return "sparse", len(array), positions, _read_values(array.sp_values), fill_value
    if isinstance(dtype, pd.ArrowDtype):
        return _require_equal_copy(column, _read_arrow_column(array))
    items = array.to_numpy(object, na_value=None).tolist()
    if isinstance(dtype, pd.StringDtype) and pd.api.types.pandas_dtype(str(dtype)) != dtype:
        return "text", items, dtype.storage, dtype.na_value is pd.NA
    if isinstance(dtype, pd.StringDtype) or (dtype.kind in "biuf" and _is_of_pandas(dtype)):
        return str(dtype), items
    return _require_equal_copy(column, (str(dtype), items))


def _is_of_pandas(dtype: object) -> bool:
    return type(dtype).__module__.partition(".")[0] == "pandas"


def _read_values(values: Any) -> tuple[Any, ...]:
    if values.dtype.kind not in "fcO":
        return "numpy", values
    gaps = find_nans(values)
    if not gaps.any():
        return "numpy", values
    filled = values.copy()
    filled[gaps] = 0
    return "gaps", filled, gaps


def find_nans(values: Any) -> Any:
    """Return where an array of floats, complex numbers or objects holds NaN."""
    if values.dtype.kind != "O":
        return np.isnan(values)
    return np.fromiter((isinstance(x, _FLOATS) and x != x for x in values), bool, len(values))


def _read_arrow_column(array: Any) -> tuple[Any, ...]:
    """Return the schema and the items. Arrow's own buffers would also hold the data outside a slice."""
    import pyarrow as pa

    schema = pa.schema([("", array.dtype.pyarrow_dtype)]).serialize().to_pybytes()
    items = pa.array(array).to_pylist()
    return "arrow", schema, _read_values(np.fromiter(items, object, len(items)))


def _require_equal_copy(column: Any, content: tuple[Any, ...]) -> tuple[Any, ...]:
    """Return ``content`` if it rebuilds the column's type and values, or raise ``UnsupportedValue``."""
    advice = f"pandas cannot rebuild its type {column.dtype}; convert it with astype(...)"
    try:
        copy = build_column(content)
    except Exception as error:  # a type of another library may raise anything
        raise UnsupportedValue(column, f"{advice} ({error!s:.100})") from None
    if copy.dtype != column.dtype or not _have_equal_items(copy, column.array):
        raise UnsupportedValue(column, advice)
    return content


def _have_equal_items(first: Any, second: Any) -> bool:
    if not hasattr(first.dtype, "pyarrow_dtype"):
        return bool(first.equals(second))
    import pyarrow as pa

    kind = first.dtype.pyarrow_dtype
    if pa.types.is_floating(kind):  # Python's floats hold them all, and NaN would differ from itself
        return True
    if pa.types.is_dictionary(kind) and not kind.ordered:  # its numbering means nothing
        return bool(pa.array(first).cast(kind.value_type).equals(pa.array(second).cast(kind.value_type)))
    return bool(first.equals(second))


def build_column(content: object) -> Any:
    """Undo ``read_column``, and return an array of NumPy or pandas."""
    import pandas as pd

    match content:
        case "numpy", np.ndarray() as values:
            return values.copy()
        case "gaps", np.ndarray() as filled, np.ndarray() as gaps:
            values = filled.copy()
            values[gaps] = np.nan
            return values
        case "category", np.ndarray() as codes, pd.Index() as categories, bool(is_ordered):
            return pd.Categorical.from_codes(codes.copy(), categories, is_ordered)
        case "zoned", np.ndarray() as times, tzinfo() as zone:
            return pd.DatetimeIndex(times, tz="UTC").tz_convert(zone).array
        case "ranges", left, right, str(closed):
            return pd.arrays.IntervalArray.from_arrays(build_column(left), build_column(right), closed)
        case "sparse", int(length), np.ndarray() as positions, values, fill_value:
            return _build_sparse_column(length, positions, build_column(values), build_column(fill_value)[0])
        case "arrow", bytes(schema), items:
            return _build_arrow_column(schema, require_type(build_column(items), np.ndarray).tolist())
        case "text", list(items), str(storage), bool(has_na):
            return pd.array(items, pd.StringDtype(storage, pd.NA if has_na else np.nan))
        # pandas would open the file that such a time zone names.
        case str(name), list(items) if "dateutil" not in name:
            return pd.array(items, name)
    raise ValueError("expected the type and the values of a column")


def _build_sparse_column(length: int, positions: Any, values: Any, fill_value: object) -> Any:
    import pandas as pd

    sparse_array = pd.arrays.SparseArray
    if hasattr(sparse_array, "from_indices"):  # new in pandas 3.1, which deprecates the other way
        return sparse_array.from_indices(values, np.array(positions), length, fill_value, dtype=values.dtype)
    index = type(sparse_array([0]).sp_index)(length, np.array(positions))
    return sparse_array(values, sparse_index=index, dtype=pd.SparseDtype(values.dtype, fill_value))


def _build_arrow_column(schema: bytes, items: list[Any]) -> Any:
    import pandas as pd
    import pyarrow as pa

    (kind,) = pa.ipc.read_schema(pa.py_buffer(schema)).types
    return pd.arrays.ArrowExtensionArray(pa.array(items, kind))


def list_float_gaps(table: Any) -> list[Any]:
    """Return the names of the columns of floats that hold NaN, in a Series or a frame."""
    columns = table.items() if table.ndim == 2 else [(table.name, table)]
    return [name for name, column in columns if column.dtype.kind in "fc" and _has_nan(column)]


def _has_nan(column: Any) -> bool:
    is_plain = isinstance(column.dtype, np.dtype)
    return bool(find_nans(column.to_numpy() if is_plain else column.to_numpy(object)).any())
