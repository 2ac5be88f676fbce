"""Compare agents by their ids, or by their nodes, which may mix numbers, text and tuples."""

from collections.abc import Collection
from typing import Any


def sort_nodes[Item: Any](nodes: Collection[Item]) -> list[Item]:
    """Sort nodes, or tuples that hold nodes. Numbers come before text, and text before tuples."""
    try:
        return sorted(nodes)
    except TypeError:
        return sorted(nodes, key=_rank)


def _rank(node: object) -> tuple[int, object]:
    if isinstance(node, tuple):
        return 2, tuple(map(_rank, node))
    return int(isinstance(node, str)), node
