"""Graph generators and their scenario parameters.

A generator numbers its agents 0..N-1, and ``numbered_agent_ids`` names them so that string order is numeric
order. A generator without a ``seed`` uses the scenario's.
"""

from collections.abc import Callable
from typing import Annotated, ClassVar, Literal

import networkx as nx
import numpy as np
from pydantic import Field

from vicinal.interface.errors import Invalid, format_for_error, format_got, invalid
from vicinal.interface.footprint import ProblemSize
from vicinal.interface.section import Section

# Random generators try this many consecutive seeds to find a connected graph. Even at the connectivity
# threshold, about one graph in three is connected. If all tries fail, the requested graph is therefore far
# too sparse.
MAX_CONNECTED_ATTEMPTS = 200
# An Erdos-Renyi graph is rejected without sampling if its expected number of isolated agents exceeds this
# limit. At the limit, the chance of a connected graph is only about exp(-20).
MAX_EXPECTED_ISOLATED = 20.0
_MAX_EDGES = 10_000_000

AgentCount = Annotated[int, Field(ge=2, le=1048576, description="a number of agents, 2 to 1048576")]
# Generators whose cost is quadratic in the number of agents have a smaller maximum size.
SmallAgentCount = Annotated[int, Field(ge=2, le=4096, description="a number of agents, 2 to 4096")]
GridSide = Annotated[int, Field(ge=1, le=256, description="a whole number from 1 to 256")]
Seed = Annotated[int | None, Field(ge=0, description="a whole number >= 0; by default the scenario's seed")]
Probability = Annotated[float, Field(gt=0, le=1, description="a probability in (0, 1]")]


class GraphGenerator(Section):
    """Base class for generators. ``generate`` returns a graph on 0..N-1, directed if ``is_directed``."""

    is_directed: ClassVar[bool] = False

    def generate(self, seed: int) -> nx.Graph:
        """Generate the graph. The same parameters and seed always give the same graph.

        Raises:
            Invalid: if no connected graph was found, or the parameters contradict each other.
        """
        raise NotImplementedError

    def _estimate_size(self) -> ProblemSize:
        """Return lower bounds on the graph's size without generating it. By default, assume that the graph
        has only as many edges as a tree.

        Raises:
            Invalid: if the parameters contradict each other, or give too many edges.
        """
        agents = getattr(self, "agents", 0)
        return _undirected_problem_size(agents, agents - 1)


class DeterministicGenerator(GraphGenerator):
    """A generator without randomness."""

    seed: ClassVar[None] = None


class BinaryTree(DeterministicGenerator):
    """Full binary tree, filled level by level from the root."""

    generator: Literal["binary-tree"]
    agents: AgentCount = Field(title="the number of agents")

    def generate(self, seed: int) -> nx.Graph:
        return _build_full_tree(2, self.agents)


class FullTree(DeterministicGenerator):
    """Full tree in which every inner agent has ``branching`` children, filled level by level."""

    generator: Literal["tree"]
    agents: AgentCount = Field(title="the number of agents")
    branching: int = Field(
        ge=1, title="the number of children of an inner node", description="a whole number >= 1"
    )

    def _estimate_size(self) -> ProblemSize:
        return _undirected_problem_size(self.agents, self.agents - 1, min(self.branching, self.agents - 1))

    def generate(self, seed: int) -> nx.Graph:
        return _build_full_tree(self.branching, self.agents)


class RandomTree(GraphGenerator):
    """Tree drawn uniformly among all labelled trees (its Pruefer sequence is uniform)."""

    generator: Literal["random-tree"]
    agents: AgentCount = Field(title="the number of agents")
    seed: Seed = None

    def generate(self, seed: int) -> nx.Graph:
        sequence = np.random.default_rng(seed).integers(0, self.agents, self.agents - 2)
        return nx.from_prufer_sequence(sequence.tolist())


class ErdosRenyi(GraphGenerator):
    """A random graph in which each pair of agents is linked with probability ``p``. Consecutive seeds are
    tried until the graph is connected.
    """

    generator: Literal["erdos-renyi"]
    agents: SmallAgentCount = Field(title="the number of agents")
    p: Probability = Field(title="the probability of an edge (small-world: of rewiring an edge)")
    seed: Seed = None

    def _estimate_size(self) -> ProblemSize:
        expected = self.p * self.agents * (self.agents - 1) / 2
        return _undirected_problem_size(self.agents, int(expected - 6 * expected**0.5))

    def generate(self, seed: int) -> nx.Graph:
        isolated = self.agents * (1 - self.p) ** (self.agents - 1)
        if isolated > MAX_EXPECTED_ISOLATED:
            raise _parameter_error(
                "p",
                self.p,
                f"a larger value: this leaves {isolated:.0f} of {self.agents} agents isolated on average",
            )
        return _sample_until_connected(
            lambda s: nx.gnp_random_graph(self.agents, self.p, seed=s), seed, "p", self.p
        )


class SmallWorld(GraphGenerator):
    """A Watts-Strogatz graph. Each agent on a ring is linked to its ``neighbours`` nearest agents, and each
    edge is then rewired with probability ``p``.
    """

    generator: Literal["small-world"]
    agents: AgentCount = Field(title="the number of agents")
    neighbours: int = Field(
        ge=2,
        title="the number of nearest neighbours of each agent before rewiring",
        description="a whole number >= 2",
    )
    p: float = Field(
        ge=0,
        le=1,
        title="the probability of an edge (small-world: of rewiring an edge)",
        description="a probability in [0, 1]",
    )
    seed: Seed = None

    def _estimate_size(self) -> ProblemSize:
        if self.neighbours >= self.agents:
            raise _parameter_error("neighbours", self.neighbours, f"fewer than agents = {self.agents}")
        edges = self.agents * (self.neighbours // 2)
        _check_edge_count("neighbours", self.neighbours, edges)
        return _undirected_problem_size(self.agents, edges)

    def generate(self, seed: int) -> nx.Graph:
        self._estimate_size()
        return _sample_until_connected(
            lambda s: nx.watts_strogatz_graph(self.agents, self.neighbours, self.p, seed=s), seed, "p", self.p
        )


class ScaleFree(GraphGenerator):
    """Barabasi-Albert graph: each new agent links to ``links`` earlier ones by preferential attachment."""

    generator: Literal["scale-free"]
    agents: AgentCount = Field(title="the number of agents")
    links: int = Field(
        default=2,
        ge=1,
        title="the number of existing agents that each new agent connects to",
        description="a whole number >= 1",
    )
    seed: Seed = None

    def _estimate_size(self) -> ProblemSize:
        if self.links >= self.agents:
            raise _parameter_error("links", self.links, f"fewer than agents = {self.agents}")
        edges = (self.agents - self.links) * self.links
        _check_edge_count("links", self.links, edges)
        return _undirected_problem_size(self.agents, edges)

    def generate(self, seed: int) -> nx.Graph:
        self._estimate_size()
        return nx.barabasi_albert_graph(self.agents, self.links, seed=seed)


class RandomRegular(GraphGenerator):
    """A random graph in which every agent has exactly ``degree`` neighbours. Consecutive seeds are tried
    until the graph is connected.
    """

    generator: Literal["random-regular"]
    agents: AgentCount = Field(title="the number of agents")
    degree: int = Field(
        default=3, ge=2, title="the number of neighbours of each agent", description="a whole number >= 2"
    )
    seed: Seed = None

    def _estimate_size(self) -> ProblemSize:
        return _undirected_problem_size(self.agents, self.agents * self.degree // 2)

    def generate(self, seed: int) -> nx.Graph:
        if self.degree >= self.agents or self.degree * self.agents % 2:
            raise _parameter_error(
                "degree",
                self.degree,
                f"less than agents = {self.agents}, with an even product agents x degree",
            )
        return _sample_until_connected(
            lambda s: nx.random_regular_graph(self.degree, self.agents, seed=s), seed, "degree", self.degree
        )


class RingGraph(DeterministicGenerator):
    """A cycle through all agents."""

    generator: Literal["ring"]
    agents: AgentCount = Field(title="the number of agents")

    def generate(self, seed: int) -> nx.Graph:
        return nx.cycle_graph(self.agents)


class PathGraph(DeterministicGenerator):
    """A path through all agents, which has the largest possible diameter."""

    generator: Literal["path"]
    agents: AgentCount = Field(title="the number of agents")

    def generate(self, seed: int) -> nx.Graph:
        return nx.path_graph(self.agents)


class StarGraph(DeterministicGenerator):
    """A star: one central agent is linked to all others."""

    generator: Literal["star"]
    agents: AgentCount = Field(title="the number of agents")

    def _estimate_size(self) -> ProblemSize:
        return _undirected_problem_size(self.agents, self.agents - 1, self.agents - 1)

    def generate(self, seed: int) -> nx.Graph:
        return nx.star_graph(self.agents - 1)


class CompleteGraph(DeterministicGenerator):
    """A complete graph: every pair of agents is linked."""

    generator: Literal["complete"]
    agents: SmallAgentCount = Field(title="the number of agents")

    def _estimate_size(self) -> ProblemSize:
        return _undirected_problem_size(self.agents, self.agents * (self.agents - 1) // 2)

    def generate(self, seed: int) -> nx.Graph:
        return nx.complete_graph(self.agents)


class GridGraph(DeterministicGenerator):
    """Rectangular grid, numbered row by row."""

    generator: Literal["grid"]
    rows: GridSide = Field(title="the number of rows")
    columns: GridSide = Field(title="the number of columns")

    def _estimate_size(self) -> ProblemSize:
        return _undirected_problem_size(
            self.rows * self.columns, 2 * self.rows * self.columns - self.rows - self.columns
        )

    def generate(self, seed: int) -> nx.Graph:
        return nx.convert_node_labels_to_integers(
            nx.grid_2d_graph(self.rows, self.columns), ordering="sorted"
        )


class DirectedRing(GraphGenerator):
    """A directed cycle in which agent k receives from agent k+1, plus ``chords`` random one-way edges."""

    is_directed: ClassVar[bool] = True
    generator: Literal["directed-ring"]
    agents: SmallAgentCount = Field(title="the number of agents")
    chords: int = Field(
        default=0,
        ge=0,
        title="the number of one-way edges added to the cycle",
        description="a whole number >= 0",
    )
    seed: Seed = None

    def _estimate_size(self) -> ProblemSize:
        return ProblemSize(self.agents, min(self.agents + self.chords, self.agents * (self.agents - 1)), 1)

    def generate(self, seed: int) -> nx.DiGraph:
        n, max_chords = self.agents, self.agents * (self.agents - 2)
        if self.chords > max_chords:
            raise _parameter_error("chords", self.chords, f"at most {max_chords} with agents = {n}")
        graph = nx.cycle_graph(n, create_using=nx.DiGraph)
        # An extra edge (chord) ends at least two positions further along the ring, so that it is neither a
        # self-loop nor one of the ring's own edges.
        for chord in sorted(
            np.random.default_rng(seed).choice(max_chords, self.chords, replace=False).tolist()
        ):
            i, step = divmod(chord, n - 2)
            graph.add_edge(i, (i + 2 + step) % n)
        return graph


AnyGenerator = (
    BinaryTree | FullTree | RandomTree | ErdosRenyi | SmallWorld | ScaleFree | RandomRegular
    | RingGraph | PathGraph | StarGraph
    | CompleteGraph | GridGraph | DirectedRing
)  # fmt: skip


def numbered_agent_ids(n: int) -> list[str]:
    """Return the ids ``a00``, ``a01``, ..., padded so that string order equals numeric order."""
    width = max(2, len(str(n - 1)))
    return [f"a{k:0{width}d}" for k in range(n)]


def _undirected_problem_size(agents: int, edges: int, degree: int = 0) -> ProblemSize:
    """Return the ``ProblemSize`` of an undirected graph. The mean degree serves as a lower bound on the
    largest degree.
    """
    edges = 2 * max(0, min(edges, agents * (agents - 1) // 2))
    return ProblemSize(agents, edges, max(degree, -(-edges // max(1, agents))))


def _build_full_tree(branching: int, agents: int) -> nx.Graph:
    """Return the same graph as ``networkx.full_rary_tree``, which takes quadratic time."""
    return nx.from_edgelist(((k - 1) // branching, k) for k in range(1, agents))


def _sample_until_connected(
    sample: Callable[[int], nx.Graph], seed: int, key: str, value: object
) -> nx.Graph:
    for s in range(seed, seed + MAX_CONNECTED_ATTEMPTS):
        graph = sample(s)
        if nx.is_connected(graph):
            return graph
    raise invalid(
        f"topology.{key}",
        f"got {format_for_error(value)}, "
        f"and none of the {MAX_CONNECTED_ATTEMPTS} graphs drawn with seeds {seed} to "
        f"{seed + MAX_CONNECTED_ATTEMPTS - 1} is connected",
        "parameters that make a connected graph likely",
    )


def _check_edge_count(key: str, value: int, edges: int) -> None:
    if edges > _MAX_EDGES:
        raise _parameter_error(
            key, value, f"fewer: the graph would have {edges} edges, and the limit is {_MAX_EDGES}"
        )


def _parameter_error(key: str, value: object, expected: str) -> Invalid:
    return invalid(f"topology.{key}", format_got(value), expected)
