"""Read any graph file: check its size, decode it, detect its format, and validate its edges."""

from __future__ import annotations

import codecs
import functools
import re
from typing import TYPE_CHECKING, Literal

from vicinal.interface.errors import invalid, shown
from vicinal.topologies.files import _dot, _tabular, gml, markup, matrix_market, objects, pajek, sndlib, table
from vicinal.topologies.files.sheet import GraphData, Unreadable, counted
from vicinal.topologies.text import NotText

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

_DECLARED = re.compile(rb"""<\?xml[^>]*encoding=["']([A-Za-z0-9._-]+)["']""")
MOST_BYTES = _tabular.MOST_BYTES
Format = Literal[
    "graphml",
    "gexf",
    "sndlib",
    "gml",
    "pajek",
    "json",
    "matrix-market",
    "edges",
    "adjacency",
    "matrix",
    "dot",
]

_READERS: dict[str, Callable[[str], GraphData]] = {
    "graphml": markup.read,
    "gexf": markup.read,
    "dot": _dot.read,
    "gml": gml.read,
    "pajek": pajek.read,
    "json": objects.read,
    "matrix-market": matrix_market.read,
    "edges": functools.partial(table.read, form="edges"),
    "adjacency": functools.partial(table.read, form="adjacency"),
    "matrix": functools.partial(table.read, form="matrix"),
}
SUFFIXES: dict[str, Callable[[str], GraphData]] = {
    ".graphml": markup.read,
    ".gexf": markup.read,
    ".xml": markup.read,
    ".gml": gml.read,
    ".net": pajek.read,
    ".pajek": pajek.read,
    ".json": objects.read,
    ".mtx": matrix_market.read,
    ".edgelist": functools.partial(table.read, form="edges", blanks=True),
    ".adjlist": functools.partial(table.read, form="adjacency", blanks=True),
    ".dot": _dot.read,
    ".gv": _dot.read,
    ".xlsx": table.read,
    ".csv": table.read,
    ".tsv": table.read,
    ".txt": table.read,
}
# A file that starts with one of these strings is read in that format, regardless of its suffix.
_BEGINNINGS: tuple[tuple[str, Callable[[str], GraphData]], ...] = (
    *((mark, markup.read) for mark in ("<?xml", "<!", "<graphml", "<gexf", "<network")),
    ("{", objects.read),
    ("*network", pajek.read),
    ("*vertices", pajek.read),
    ("%%matrixmarket", matrix_market.read),
    ("?sndlib native", sndlib.read),
)


def read(
    key: str,
    name: str,
    folder: Path,
    kind: str | None = None,
    encoding: str | None = None,
    *,
    columns: Sequence[str] | None = None,
    worksheet: str | None = None,
) -> GraphData:
    """Read and validate a graph file.

    Args:
        key: the scenario table that names the file, such as ``topology``, for error messages.
        name: the path, relative to ``folder``.
        kind: one of ``Format``; None detects it from the file's beginning or suffix.
        encoding: see ``vicinal.topologies.text.decode``.
        columns: the headers of both ends and, optionally, the capacity in a table of edges.
        worksheet: the sheet of a workbook; by default the first.

    Raises:
        Invalid: naming the file and the error.
    """
    path, where = folder / name, f"{key}.file"
    suffix = path.suffix.lower()
    if kind is None and suffix not in SUFFIXES:
        expected = f"a suffix out of {', '.join(sorted(SUFFIXES))}, or {key}.format"
        raise invalid(where, f"got {shown(name)}", expected)
    if not path.is_file():
        raise invalid(where, f"got {shown(name)}; there is no file {path}", "a graph file")
    what = f"a graph in {kind or suffix} format"
    try:
        size = path.stat().st_size
        if size > MOST_BYTES:
            got = f"{shown(name)} has {size / 2**20:.0f} MiB"
            raise invalid(where, got, f"{MOST_BYTES // 2**20} MiB at most")
        notes: list[str] = []
        text = _tabular.load_text(path, notes, encoding or _declared(path.read_bytes()), worksheet)
        reader = _reader(text, suffix, kind)
        if columns and reader not in (table.read, _READERS["edges"], SUFFIXES[".edgelist"]):
            raise invalid(f"{key}.columns", f"given for {shown(name)}", "it only with a table of edges")
        sheet = table.read(text, "edges", names=columns) if columns else reader(text)
        sheet.notes += notes
        if idle := [flow for flow, demand in sheet.demands.items() if not demand.value]:
            sheet.demands = {flow: demand for flow, demand in sheet.demands.items() if demand.value}
            sheet.capacity_notes.append(f"{counted(len(idle), 'demand')} of 0 left out")
        sheet.validate_endpoints()
    except NotText as error:
        expected = f'UTF-8, or its encoding as {key}.encoding, such as "cp1252" or "cp1250"'
        raise invalid(where, f"{shown(name)} could not be read ({error})", expected) from None
    except LookupError as error:
        raise invalid(f"{key}.encoding", f"got {shown(encoding)}", "an encoding that Python knows") from error
    except (OSError, Unreadable) as error:
        raise invalid(where, f"{shown(name)} could not be read ({error})", what) from None
    return sheet


def _declared(data: bytes) -> str | None:
    """Return the encoding in an XML declaration; None if there is none, or the file has a byte-order mark.

    Raises:
        Unreadable: if Python does not know it.
    """
    match = _DECLARED.match(data)
    # Ignore a declaration that the file is UTF-16. It must be wrong, because it was readable as ASCII.
    if match is None or match[1].lower().startswith(b"utf-16"):
        return None
    try:
        return codecs.lookup(match[1].decode("ascii")).name
    except LookupError:
        raise Unreadable(f"line 1: unknown encoding {match[1].decode()}") from None


def _reader(text: str, suffix: str, kind: str | None) -> Callable[[str], GraphData]:
    start = text[:200].lstrip().casefold()
    if kind == "sndlib":
        return sndlib.read if start.startswith("?") else markup.read
    if kind is not None:
        return _READERS[kind]
    return next((reader for mark, reader in _BEGINNINGS if start.startswith(mark)), SUFFIXES[suffix])
