"""Name links and groups. Agents know them by these names, which are the user's and need not be ids."""

import itertools
import re
from collections.abc import Container, Iterable, Iterator
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.schema import name_route_nodes

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.schema import FlowRoute

type Ends = tuple[str, str]


def list_edges(route: FlowRoute) -> Iterator[Ends]:
    """Yield the ends of each edge of a route. An undirected edge has them in the order of the alphabet."""
    for a, b in itertools.pairwise(name_route_nodes(route)):
        yield (a, b) if route["directed"] or a < b else (b, a)


def name_edges(routes: Iterable[FlowRoute]) -> dict[Ends, str]:
    """Return a name such as ``Denver--Seattle`` for each edge of these routes."""
    edges = sorted({ends for route in routes for ends in list_edges(route)})
    names = choose_distinct_names(f"{a}--{b}" for a, b in edges)
    return dict(zip(edges, names, strict=True))


def choose_distinct_names(wanted: Iterable[str], reserved: Container[str] = ()) -> list[str]:
    """Return the names with blanks for control characters, and a number after each that is taken."""
    names: dict[str, None] = {}
    for text in wanted:
        name = stem = re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", text)
        numbers = itertools.count(2)
        while name in names or name in reserved:
            name = f"{stem} ({next(numbers)})"
        names[name] = None
    return list(names)
