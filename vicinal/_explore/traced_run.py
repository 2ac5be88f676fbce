"""What a snapshot or a failure keeps of a traced run. It holds no code, so it can be pickled."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal._explore.search_defaults import SEARCH_DEFAULTS
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.script_objects import function_name

if TYPE_CHECKING:
    import os

    from vicinal._explore.setup import Setup
    from vicinal._results.record.journal.run_trace import RunTrace

_VIEWS = "vicinal._explore.trace_page"


@dataclass(frozen=True)
class TracedRun:
    """A trace, or the lines of one, with the graph on which to draw it.

    Attributes:
        nodes, senders: each agent's node as the user's code sees it, and its in-neighbours.
        attributes: those of the graph's ``nodes`` and ``edges``, by id.
    """

    trace: RunTrace | Sequence[str]
    title: str
    nodes: Mapping[str, Any]
    senders: Mapping[str, Sequence[str]]
    attributes: Mapping[str, Any]
    has_sockets: bool

    @classmethod
    def from_setup(cls, setup: Setup, trace: RunTrace | Sequence[str]) -> TracedRun:
        """Join a trace with the graph of the run that it comes from."""
        own = {i: config._own_graph for i, config in setup.configs.items() if config._own_graph}
        return cls(
            trace,
            title=function_name(setup.agent),
            nodes=dict(setup.nodes.by_id),
            senders={i: config.in_neighbours for i, config in setup.configs.items()},
            attributes={"nodes": {i: own[i]["node"] for i in own}, "edges": {i: own[i]["out"] for i in own}},
            has_sockets=bool(setup.intercept),
        )

    def to_frame(self, library: str | None, of: str) -> Any:
        """Return the messages as a data frame."""
        return import_object(f"{_VIEWS}:trace_to_frame")(self, library, of)

    def save_page(self, file: str | os.PathLike[str]) -> None:
        """Save the page in which to step through the run."""
        import_object(f"{_VIEWS}:save_trace_page")(self, file)


def resolve_trace(trace: object) -> bool | int:
    """Return the argument ``trace``, or for None pytest's default. Raise ``ValueError`` if it is invalid."""
    if trace is None:
        return SEARCH_DEFAULTS.is_traced
    if not isinstance(trace, int) or trace < 0:
        raise ValueError(f"trace: got {trace!r:.100}; expected True, False, or the most entries to keep")
    return trace
