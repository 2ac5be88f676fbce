"""Keep a helper from trusting a given diameter after ``run_rounds`` has left agents out.

A ring without one agent is a path of twice the diameter. Only the neighbours of the missing agent know of it,
but it is enough that they refuse. If an agent's shortest path to another is broken, one of them is closer to
it than the given diameter, so it never completes the helper's rounds.
"""

import math
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from vicinal.node.protocol.errors import ComponentTooSmall


@dataclass(slots=True)
class ReducedGraph:
    """What an agent that has left out neighbours knows of the remaining graph."""

    left_out: tuple[Any, ...]
    measured_diameter: float = math.inf  # an upper bound


# Set in the context of such an agent's protocol function.
REDUCED_GRAPH: ContextVar[ReducedGraph | None] = ContextVar("reduced graph", default=None)


def note_measured_diameter(bound: int) -> None:
    """Remember an upper bound on the diameter that the agents themselves have measured."""
    if (graph := REDUCED_GRAPH.get()) is not None:
        graph.measured_diameter = min(graph.measured_diameter, bound)


def require_diameter_bound(helper: str, bound: int) -> None:
    """Raise ``ComponentTooSmall`` if the diameter may have grown beyond what a helper was given."""
    if (graph := REDUCED_GRAPH.get()) is not None and bound < graph.measured_diameter:
        cause = f"without {list(graph.left_out)!r:.200}" if graph.left_out else "among unlisted members"
        raise ComponentTooSmall(
            f"{cause}, the diameter may exceed the {bound} that {helper} was "
            "given; expected the `diameter` of what survey or tree_sum returns in the same function"
        )
