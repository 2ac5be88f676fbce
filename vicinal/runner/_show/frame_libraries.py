"""Convert the result tables of parameter sweeps and mechanism comparisons to data frames."""

from __future__ import annotations

import importlib
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

from vicinal.runner._show.data_frame import FRAME_LIBRARIES
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    import pyarrow as pa


def choose_frame_library(library: str | None) -> str:
    """Return the name of the data frame library to use: ``library``, or the first installed one if it is
    None. Call this before starting any run, because it raises UserError for a missing library.
    """
    installed = [name for name in FRAME_LIBRARIES if find_spec(name) is not None]
    if library is not None and library not in installed:
        raise UserError(f"library = {library!r}: expected an installed library: {', '.join(installed)}")
    return library or installed[0]


def arrow_to_frame(table: pa.Table, library: str) -> Any:
    """Return an Arrow table as a frame of the given library."""
    if library == "pandas":
        return table.to_pandas()
    return importlib.import_module("polars").from_arrow(table) if library == "polars" else table
