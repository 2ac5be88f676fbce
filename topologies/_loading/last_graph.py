"""Build a graph once for all the scenarios of a job that have it in a row, as the runs of a sweep do."""

import gc
import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.input_snapshot import compute_once_here
from vicinal.topologies._graphs.generators import DeterministicGenerator, GraphGenerator
from vicinal.topologies._loading.graph_building import build_any_graph

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface._built_graph import BuiltGraph
    from vicinal.topologies._loading.graph_building import AnyTopology

# A graph with so many directed edges takes several megabytes, and as long to build as a full collection.
_LARGE_GRAPH_EDGES = 20_000


class _LastGraph:
    """The graph that a job has built last in this process, with all that it was built from."""

    entry: tuple[object, BuiltGraph] | None = None

    def release(self) -> None:
        """Forget the graph. A graph and its views refer to each other, so only the collector frees it."""
        is_large = self.entry is not None and self.entry[1].graph.size() >= _LARGE_GRAPH_EDGES
        self.entry = None
        if is_large:
            gc.collect()


def reuse_or_build_graph(topology: AnyTopology, seed: int, folder: Path, for_function: bool) -> BuiltGraph:
    """Return what ``build_any_graph`` returns. A file stays as the job first read it.

    Its fields may be replaced. Their content is shared with other scenarios, and must not be changed.
    """
    last = compute_once_here("last graph", _LastGraph)
    # Unlike `==`, the text tells the node or the weight 1 from 1.0, and shows the order of attributes.
    section = hashlib.sha256(repr(topology).encode()).digest()
    uses_seed = isinstance(topology, GraphGenerator) and not isinstance(topology, DeterministicGenerator)
    key = section, seed if uses_seed else None, folder.absolute(), for_function
    entry = last.entry
    if entry is None or entry[0] != key:
        del entry
        last.release()  # first, because two large graphs may not fit in memory
        entry = last.entry = key, build_any_graph(topology, seed, folder, for_function)
    return replace(entry[1])
