"""Vectorised ratio consensus, Metropolis averaging and flow updating.

Each class mirrors its protocol in rounds mode, where every neighbour's message arrives in every round.
Operations keep their order, so results are bit-identical. The protocols document the guarantees.
"""

import abc
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus import flow, metropolis, ratio
from vicinal.node.consensus.average import NO_ESTIMATE, is_plausible_value

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentId
    from vicinal.node.protocol.numbers import Flags, Vector
    from vicinal.node.protocol.segments import IncomingEdges

    DirectMessages = Mapping[tuple[AgentId, AgentId], Any]


class VectorisedAveraging(abc.ABC):
    """The averaging state of a group of n agents, held in arrays.

    In each round, ``prepare_messages`` computes the outgoing messages, ``message_of`` returns them, and
    ``process_round`` processes the incoming ones.

    Args:
        edges: the members' incoming edges. The graph must be undirected, without isolated agents.
        x: the inputs, shape (n,).

    Attributes:
        kind: the message kind of the current round.
        private: whether this round includes direct messages to individual neighbours.
        estimate: the estimates, shape (n,); nan for an agent without one.
        rounds: the number of averaging rounds so far.
    """

    kind: str
    private = False
    # A function that returns the agents' residuals for the latest round. Storing a function lets the
    # computation be deferred until the residuals are needed.
    _residual: Callable[[], Vector]

    def __init__(self, edges: IncomingEdges, x: Vector) -> None:
        self.edges, self.estimate = edges, x
        self.residual, self.rounds = np.full(len(x), np.inf), 0

    @property
    def residual(self) -> Vector:
        """The residuals of the last round, shape (n,)."""
        return self._residual()

    @residual.setter
    def residual(self, values: Vector) -> None:
        self._residual = lambda: values

    @property
    def reported_estimates(self) -> Vector:
        """Each agent's estimate of the mean, for the convergence test. A non-finite entry means that the
        agent has no valid estimate.
        """
        return self.estimate

    def prepare_messages(self) -> None:
        """Compute the messages of the next round."""
        return

    @abc.abstractmethod
    def message_of(self, k: int) -> object:
        """Return the message that the group's k-th agent broadcasts."""

    def direct_messages_of(self, k: int) -> dict[AgentId, float]:
        """Return the direct messages that the group's k-th agent sends, keyed by recipient."""
        return {}

    @abc.abstractmethod
    def accepts(self, body: object, src: AgentId) -> bool:
        """Return whether a message from an agent outside this vectorised group is well-formed."""

    @abc.abstractmethod
    def process_round(self, messages: Sequence[Any], direct: DirectMessages) -> None:
        """Process one round's messages.

        Args:
            messages: the broadcasts of ``edges.outside``.
            direct: direct messages, by (member, outside sender).
        """


class VectorisedRatioConsensus(VectorisedAveraging):
    """Ratio consensus, vectorised over a group of agents.

    The running sums of sent shares are stored per agent instead of per link. They are equal on all of an
    agent's links, because those links start in the same round.
    """

    kind = "ratio"

    def __init__(self, edges: IncomingEdges, x: Vector) -> None:
        super().__init__(edges, x)
        # Each pair of numerator and denominator is stored as one complex number, which halves the number of
        # array operations. Complex addition and subtraction round each part separately.
        self._mass = np.stack([x, np.ones(len(x))], axis=1).ravel().view(np.complex128)
        self._offered, self._read = np.zeros(len(x), complex), np.zeros(len(edges.owner), complex)
        self._parts, self._divisors = self._mass.view(np.float64), (1.0 + edges.sizes).repeat(2)
        self._has_estimate: Flags | None = None  # which agents have a valid estimate; None if all have

    @property
    def reported_estimates(self) -> Vector:
        if self._has_estimate is None:
            return self.estimate
        return np.where(self._has_estimate, self.estimate, NO_ESTIMATE)

    def prepare_messages(self) -> None:
        self._parts /= self._divisors
        self._offered += self._mass

    def message_of(self, k: int) -> tuple[float, float]:
        pair = complex(self._offered[k])
        return pair.real, pair.imag

    def accepts(self, body: object, src: AgentId) -> bool:
        return body is not None and ratio.is_running_sums_message(body, src)

    def process_round(self, messages: Sequence[Any], direct: DirectMessages) -> None:
        edges = self.edges
        offered = (
            np.append(self._offered, [complex(*body) for body in messages]) if messages else self._offered
        )
        read = offered.take(edges.speaker)
        received, self._read = read - self._read, read
        np.add.at(self._mass, edges.owner, received)
        y = self._mass.real
        z = self._mass.imag
        numerators = received.real
        denominators = received.imag
        self.rounds += 1
        if z[z.argmin()] > ratio.MIN_DENOMINATOR and denominators[denominators.argmin()] > 0.0:
            # This is the usual case: every agent has an estimate, and the running sums have grown on every
            # edge. The residuals then do not depend on earlier rounds, and can be computed when they are
            # needed.
            self.estimate, self._has_estimate = y / z, None
            self._residual = _RatioResiduals(edges, numerators, denominators, self.estimate)
            return
        self._has_estimate = z > ratio.MIN_DENOMINATOR
        self.estimate = np.where(self._has_estimate, y / z, self.estimate)
        new = (numerators != 0.0) | (denominators != 0.0)
        errors = np.abs(
            np.where(denominators > 0.0, numerators / denominators, np.inf) - self.estimate[edges.owner]
        )
        residual = np.where(edges.any(new), edges.max(np.where(new, errors, 0.0)), self.residual)
        self.residual = np.where(self._has_estimate, residual, np.inf)


@dataclass(slots=True)
class _RatioResiduals:
    """A callable that computes the residuals of ratio consensus on first use. An agent's residual is the
    largest difference between its estimate and a ratio that it received from a neighbour.
    """

    edges: IncomingEdges
    numerators: Vector
    denominators: Vector
    estimate: Vector
    values: Vector | None = None

    def __call__(self) -> Vector:
        if self.values is None:
            with np.errstate(all="ignore"):
                errors = self.numerators / self.denominators
                errors -= self.estimate.take(self.edges.owner)
                self.values = self.edges.max(np.abs(errors, out=errors))
        return self.values


class VectorisedMetropolis(VectorisedAveraging):
    """Vectorised Metropolis averaging; see ``vicinal.node.consensus.metropolis``."""

    def __init__(self, edges: IncomingEdges, x: Vector, rho: float | None) -> None:
        super().__init__(edges, x)
        self.kind = "metropolis-degrees"
        self._squared = metropolis.squared_eigenvalue_bound(rho)
        self._before = x
        self._omega = 1.0
        self._weights: tuple[Vector, Vector] | None = None  # self-weights and edge weights

    def message_of(self, k: int) -> int | float:
        return int(self.edges.sizes[k]) if self._weights is None else float(self.estimate[k])

    def accepts(self, body: object, src: AgentId) -> bool:
        return metropolis.is_degree(body, src) if self._weights is None else is_plausible_value(body)

    def process_round(self, messages: Sequence[Any], direct: DirectMessages) -> None:
        edges, current = self.edges, self.estimate
        if self._weights is None:
            degrees = edges.sizes.astype(np.float64)
            weights = 1.0 / (
                1.0 + np.maximum(degrees[edges.owner], edges.gather_sender_values(degrees, messages))
            )
            self.kind, self._weights = "metropolis", (1.0 - edges.sum(weights), weights)
            return
        (self_weights, weights), others = self._weights, edges.gather_sender_values(current, messages)
        self.residual = edges.max(np.abs(others - current[edges.owner]))
        self.estimate = edges.sum_left_to_right(weights * others, self_weights * current)
        if self._squared is not None:
            self.estimate, self._before = self._omega * (self.estimate - self._before) + self._before, current
            self._omega = metropolis.next_chebyshev_weight(self._omega, self._squared, self.rounds)
        self.rounds += 1


class VectorisedFlowUpdating(VectorisedAveraging):
    """Vectorised flow updating; see ``vicinal.node.consensus.flow``."""

    kind = "flow"

    def __init__(self, edges: IncomingEdges, x: Vector) -> None:
        super().__init__(edges, np.full(len(x), np.nan))
        # Adding 0.0 turns -0.0 into 0.0, to match the per-agent protocol bit for bit.
        self._x, self._average = x, x + 0.0
        self._flows = self._neighbour_averages = np.zeros(len(edges.owner))
        number = {pair: e for e, pair in enumerate(edges.pairs)}
        self._back = np.array([number.get((j, i), e) for (i, j), e in number.items()], dtype=np.intp)
        self._crossing = {pair: e for pair, e in number.items() if pair[1] not in edges.members}

    def prepare_messages(self) -> None:
        if not self.rounds:
            return
        edges = self.edges
        local_estimates = self._x - edges.sum(self._flows)
        self.estimate = self._average = (local_estimates + edges.sum(self._neighbour_averages, sum)) / (
            1 + edges.sizes
        )
        self._flows = self._flows + self._average[edges.owner] - self._neighbour_averages
        self.private = True

    def message_of(self, k: int) -> tuple[int, float]:
        return self.rounds, float(self._average[k])

    def direct_messages_of(self, k: int) -> dict[AgentId, float]:
        edge_slice = self.edges.slices[k]
        return {
            j: f
            for (_, j), f in zip(self.edges.pairs[edge_slice], self._flows[edge_slice].tolist(), strict=True)
        }

    def accepts(self, body: object, src: AgentId) -> bool:
        return flow.is_flow_message(body, src)

    def process_round(self, messages: Sequence[Any], direct: DirectMessages) -> None:
        edges = self.edges
        self._neighbour_averages = edges.gather_sender_values(
            self._average, [average for _, average in messages]
        )
        if self.private:
            flows = -self._flows[self._back]
            for pair, e in self._crossing.items():
                flows[e] = (
                    -received_flow
                    if is_plausible_value(received_flow := direct.get(pair))
                    else self._flows[e]
                )
            self._flows = flows
        self.estimate = self._average
        self.residual = edges.max(np.abs(self._neighbour_averages - self._average[edges.owner]))
        self.rounds += 1
