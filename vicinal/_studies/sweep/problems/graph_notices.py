"""Give the notices from loading a sweep's drawn graphs once for each kind."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from vicinal._base.notice import Notice, name_of, reword
from vicinal._base.spelling import format_count
from vicinal._studies.sweep.options import GRAPH_NOTICES_KEY
from vicinal._studies.sweep.storing.row_notices import find_opening
from vicinal.interface.errors import format_name_list
from vicinal.topologies._python_api.sources import PSEUDO_PATH


def format_row_entry(notices: Iterable[str]) -> dict[str, Any]:
    """Return the entry in which a row stores the notices of its graph, if there are any."""
    stored = [[name_of(notice), str(notice)] for notice in notices]
    return {GRAPH_NOTICES_KEY: stored} if stored else {}


def list_graph_notices(row: Mapping[str, Any]) -> list[str]:
    """Return the notices of a row's graph, without the placeholder for the scenario's path."""
    return [_drop_path(notice) for notice in _read_row_entry(row)]


def _read_row_entry(row: Mapping[str, Any]) -> list[Notice]:
    return [Notice(name, text) for name, text in row.get(GRAPH_NOTICES_KEY, ())]


def summarise_graph_notices(
    rows: Sequence[tuple[str, Mapping[str, Any]]], *, is_by_seed: bool
) -> Iterator[str]:
    """Yield the first notice of each kind. It names its graphs, unless it is the same for all.

    Args:
        rows: each row, after the text of ``describe_draw`` for its graph.
        is_by_seed: whether the graphs differ only in their seeds.
    """
    labels = dict.fromkeys(label for label, _ in rows)
    kinds: dict[object, dict[str, set[str]]] = {}
    for label, row in rows:
        for notice in _read_row_entry(row):
            kind = (notice.name, find_opening(_drop_path(notice)))
            kinds.setdefault(kind, {}).setdefault(notice, set()).add(label)
    for by_notice in kinds.values():
        if all(len(graphs) == len(labels) for graphs in by_notice.values()):
            yield from by_notice
            continue
        first = next(iter(by_notice))
        affected = set().union(*by_notice.values())
        names = _name_graphs([label for label in labels if label in affected], is_by_seed=is_by_seed)
        yield reword(
            first,
            f"in {len(affected)} of {format_count(len(labels), 'graph')} ({names}): {_drop_path(first)}",
        )


def _name_graphs(labels: Sequence[str], *, is_by_seed: bool) -> str:
    if len(labels) == 1:
        return labels[0]
    if is_by_seed:
        return f"seeds {format_name_list([x.removeprefix('seed ') for x in labels])}, as in the first"
    return f"{format_name_list([x.replace(', ', ' ') for x in labels])}, as in the first"


def _drop_path(notice: str) -> str:
    return reword(notice, notice.removeprefix(f"{PSEUDO_PATH}: "))
