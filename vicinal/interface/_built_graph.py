"""A scenario's graph, with what its builders know besides the edges."""

from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import networkx as nx


@dataclass
class BuiltGraph:
    """A scenario's graph, with what its builders know besides the edges.

    Loading fills in the fields step by step. It replaces a field and never changes its content, because the
    scenarios of a sweep share that.

    Attributes:
        graph: an edge i -> j means that i receives messages from j. Undirected edges go both ways.
        labels: the display name of each agent whose name differs from its id.
        nodes: each agent's node, in the user's order. Only a file and a user's function have them.
        names_in_file: the names of agents that the environment has read from a file of its own.
        attributes: for a user's function, those of the ``nodes`` and ``edges`` by id, or {} if none has any.
        notes: notices about what was merged, left out or interpreted.
        reading: for a graph from a file, the sentences on how it was read.
        undecided_matrix: the file's name if it has a matrix whose direction matters, and is not stated.
    """

    graph: nx.DiGraph
    directed: bool = False
    labels: Mapping[str, str] = field(default_factory=dict)
    nodes: Mapping[str, Hashable] = field(default_factory=dict)
    names_in_file: Mapping[str, str] = field(default_factory=dict)
    attributes: Mapping[str, Any] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    reading: str | None = None
    undecided_matrix: str | None = None
