"""How to take apart and rebuild SciPy's sparse arrays and matrices. SciPy is imported only to rebuild."""

from functools import partial
from typing import Any

import numpy as np

from vicinal.node._values.standard_types import KnownType, require_type

# The format in which each is sent. "lil" and "dok" keep their entries in lists and dicts, so they are
# converted.
_SENT_FORMATS = {
    "csr": "csr",
    "csc": "csc",
    "bsr": "bsr",
    "coo": "coo",
    "dia": "dia",
    "lil": "csr",
    "dok": "coo",
}
# Tables and checks see a larger array as its entries by position, and not with all its zeros.
MAX_DENSE_CELLS = 100_000


def _read_sparse(array: Any) -> tuple[Any, ...]:
    """Return the shape, the values and their positions, in their order, which affects how sums round."""
    sent = array.asformat(_SENT_FORMATS[array.format])
    if sent.format == "coo":
        return sent.shape, sent.data, *sent.coords
    if sent.format == "dia":
        return sent.shape, sent.data, sent.offsets
    return sent.shape, sent.data, sent.indices, sent.indptr


def _build_sparse(layout: str, kind: str, content: tuple[Any, ...]) -> Any:
    import scipy.sparse

    shape, *arrays = content
    data, *positions = (np.array(require_type(array, np.ndarray)) for array in arrays)
    sent_format = _SENT_FORMATS[layout]
    parts = (data, tuple(positions)) if sent_format == "coo" else (data, *positions)
    array = getattr(scipy.sparse, f"{sent_format}_{kind}")(parts, shape=require_type(shape, tuple))
    if hasattr(array, "check_format"):  # SciPy's compiled code trusts the indices
        array.check_format(full_check=True)
    return array.asformat(layout)


def _show_sparse(array: Any) -> Any:
    if np.prod(array.shape, dtype=float) <= MAX_DENSE_CELLS:
        return array.toarray().tolist()
    entries = array.tocoo(copy=True)
    entries.sum_duplicates()
    entries.eliminate_zeros()
    positions = zip(*(axis.tolist() for axis in entries.coords), strict=True)
    return {"shape": array.shape, "entries": dict(zip(positions, entries.data.tolist(), strict=True))}


SPARSE_TYPES = {
    f"scipy.{layout}_{kind}": KnownType(
        tuple, _read_sparse, partial(_build_sparse, layout, kind), show=_show_sparse
    )
    for layout in _SENT_FORMATS
    for kind in ("array", "matrix")
}
