"""The properties that a consensus algorithm declares. Scenarios that need an undeclared one are refused."""

from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from vicinal.node.consensus._gossip.mixers import Mixer
    from vicinal.node.consensus._primitives.result import ConsensusAgentResult
    from vicinal.node.consensus._vectorised.averaging import VectorisedAveraging
    from vicinal.node.consensus.average import Tolerance
    from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say
    from vicinal.node.protocol.free_run import AsynchronousPlan
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.protocol.segments import IncomingEdges

Values = tuple[float, ...]


@dataclass(frozen=True, kw_only=True)
class Average:
    """An iteration whose estimates approach the mean, until a stopping rule ends it.

    Attributes:
        name: the value of ``mechanism.primitive``.
        mixer: the update rule in synchronous rounds. It must conserve the sum of the agents' masses.
        asynchronous_mixer: the update rule without rounds, if there is one. It must tolerate lost and
            repeated messages.
        accepts_directed: whether it is correct on strongly connected graphs with one-way edges.
        accepts_varying_graphs: whether it is correct if the edges change from round to round.
        accepts_acceleration: whether ``rho`` and ``accelerate`` apply, which needs symmetric weights.
        is_convex: whether every estimate is a convex combination of the inputs. Runs then check that.
        edge_weights: maps the agents' degrees to the weight that agent i gives to its neighbour j, as an
            array that broadcasts to (i, j). Runs then report the second eigenvalue.
        scalar: a faster implementation for one unweighted number on a fixed undirected graph.
    """

    name: str
    mixer: type[Mixer[Any]]
    asynchronous_mixer: type[Mixer[Any]] | None = None
    accepts_directed: bool = False
    accepts_varying_graphs: bool = False
    accepts_acceleration: bool = False
    is_convex: bool = False
    edge_weights: Callable[[Vector], Vector] | None = None
    scalar: ScalarAverage | None = None


class ScalarOptions(NamedTuple):
    """The last arguments of every scalar averaging protocol; see ``metropolis``."""

    tolerance: Tolerance | None
    max_rounds: int | None
    facts: Mapping[str, float]
    resume: Any


class ScalarAverage(NamedTuple):
    """The protocol of an ``Average`` for one number per agent.

    Attributes:
        create: (config, input, options) -> a protocol that returns an ``AverageResult``.
        vectorise: (edges, inputs, rules) -> the same iteration for many agents at once, with the same bits.
        setup_rounds: the protocol's rounds that its result does not count.
    """

    create: Callable[[AgentConfig, float, ScalarOptions], Protocol]
    vectorise: Callable[[IncomingEdges, Vector, Mapping[str, Any]], VectorisedAveraging] | None = None
    setup_rounds: int = 0


@dataclass(frozen=True, kw_only=True)
class FiniteAlgorithm:
    """An algorithm that ends by itself, and so needs no stopping rule.

    Attributes:
        name: the value of ``mechanism.primitive``.
        run: (config, input, number of agents, diameter) -> the protocol that follows discovery.
        reference: computes one coordinate of the result centrally, from all agents' inputs. It is None for
            the diameter and for trimmed averaging, which have checks of their own.
        plan_asynchronously: (config, input) -> the plan of a run without rounds, if there is one.
        is_exact: whether all agents return the same bits.
        accepts_directed, is_convex: as for ``Average``.
        counts_agents: whether it records the number of inputs ``known`` so far, instead of an ``estimate``.
        relays_inputs: whether a message may hold the inputs of all agents.
    """

    name: str
    run: Callable[[AgentConfig, Values, int, int], Generator[Say, Heard, ConsensusAgentResult]]
    reference: Callable[[Sequence[float]], float] | None
    plan_asynchronously: Callable[[AgentConfig, Values], AsynchronousPlan[Any]] | None = None
    is_exact: bool = True
    accepts_directed: bool = False
    is_convex: bool = False
    counts_agents: bool = False
    relays_inputs: bool = False
