"""What a graph file says, whatever its format, before any of it becomes an agent or a link."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable


MOST_NODES = 262_144  # as many as a generator draws
MOST_EDGES = 1_000_000


class Unreadable(ValueError):
    """What is wrong with a graph file, naming the place."""


class FileEdge(NamedTuple):
    """One edge as the file has it.

    Attributes:
        a, b: ids of nodes.
        capacity: what the file says that it carries, as it is written there.
        one_way: whether it goes from a to b only; None: as the whole graph does.
        line: where it stands; 0 if the format is not read line by line.
    """

    a: str
    b: str
    capacity: str | None = None
    one_way: bool | None = None
    line: int = 0


class Demand(NamedTuple):
    """Traffic that wants to go from a node to a node.

    Attributes:
        source, target: ids of nodes.
        value: how much.
        unit: how much of a link a unit of it takes.
    """

    source: str
    target: str
    value: float
    unit: float = 1.0


@dataclass
class GraphData:
    """A graph file, read.

    Attributes:
        nodes: id -> label, None if it has none; in the order of the file.
        links: edges in the order of the file; ``check`` holds their ends against the nodes.
        directed: whether edges go one way; None: the file does not say.
        by_label: whether nodes are usually called by their labels in this format, not by their ids.
        both_named: whether an edge is usually named at both of its ends, as in lists of neighbours.
        demands: name -> traffic.
        notes: what was left out or understood in a way that its owner should know of.
        capacity_notes: likewise, for whom capacities matter.
    """

    nodes: dict[str, str | None] = field(default_factory=dict)
    links: list[FileEdge] = field(default_factory=list)
    directed: bool | None = None
    by_label: bool = False
    both_named: bool = False
    demands: dict[str, Demand] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    capacity_notes: list[str] = field(default_factory=list)

    def add(self, node: str, label: str | None = None) -> None:
        """Take in a node.

        Raises:
            Unreadable: if there is one with this id.
        """
        if node in self.nodes:
            raise Unreadable(f"node id {node!r} twice")
        not_too_many(len(self.nodes) + 1)
        self.nodes[node] = label.strip() or None if label is not None else None

    def check(self) -> None:
        """Hold the edges against the nodes. Where a file lists no nodes, the ends of its edges are them.

        Raises:
            Unreadable: if an edge ends at something that is no node, or there are too many.
        """
        if len(self.links) > MOST_EDGES:
            raise Unreadable(f"more than {MOST_EDGES} edges")
        if not self.nodes:
            self.nodes.update(dict.fromkeys(end for link in self.links for end in (link.a, link.b)))
            not_too_many(len(self.nodes))
            return
        ends = ((link.a, link.b) for link in self.links)
        for a, b in (*ends, *((demand.source, demand.target) for demand in self.demands.values())):
            if a not in self.nodes or b not in self.nodes:
                stranger = b if a in self.nodes else a
                raise Unreadable(f"the edge {a} -- {b} ends at {stranger!r}, which is not a node")

    def without_groups(self, groups: set[str]) -> None:
        """Leave out groups that only hold other nodes together: those that no edge touches."""
        touched = {end for link in self.links for end in (link.a, link.b)}
        if idle := [node for node in self.nodes if node in groups and node not in touched]:
            for node in idle:
                del self.nodes[node]
            self.notes.append(f"{counted(len(idle), 'group')} that no edge touches left out")


def counted(n: int, what: str) -> str:
    """``1 edge``, ``2 edges``."""
    return f"{n} {what}{'' if n == 1 else 's'}"


def not_too_many(nodes: int) -> None:
    """Refuse more nodes than can be agents.

    Raises:
        Unreadable: if there are.
    """
    if nodes > MOST_NODES:
        raise Unreadable(f"more than {MOST_NODES} nodes")


def mirrored(links: Iterable[FileEdge]) -> bool:
    """Whether every edge is there in both directions."""
    pairs = {(link.a, link.b) for link in links}
    return all((b, a) in pairs for a, b in pairs)
