"""The update rules by which agents average arrays: push-sum, Metropolis averaging and flow updating.

Each rule is linear in the agent's mass vector, which holds its weighted values and its weight. In synchronous
rounds, the sum of these vectors over all agents is conserved.

Arrays are never modified in place, because lockstep runs deliver them by reference.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus.average import MAX_PLAUSIBLE_MAGNITUDE
from vicinal.node.protocol import shapes

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentId
    from vicinal.node.protocol.numbers import Vector


def array_validator(*shape: int) -> shapes.Shape:
    """Return a validator for arrays of this shape that can be added without overflow."""
    return lambda value, src="": (
        type(value) is np.ndarray
        and value.shape == shape
        and bool(np.abs(value).max() <= MAX_PLAUSIBLE_MAGNITUDE)
    )


class Mixer[Message](ABC):
    """The base class for one agent's part in a distributed averaging iteration.

    Attributes:
        mass: the current mass vector.
        links: neighbour -> the state of that link, as plain values.
        accepts: the validator of a message.
        broadcasts: whether all recipients of a round get the same message.
    """

    broadcasts = True

    def __init__(self, mass: Vector) -> None:
        self.mass = self._input = mass
        self._zero = np.zeros_like(mass)
        self.links: dict[AgentId, Any] = {}
        self.accepts = self._validator(array_validator(len(mass)))

    def _validator(self, array: shapes.Shape) -> shapes.Shape:
        return array

    @abstractmethod
    def send(self, targets: tuple[AgentId, ...], step: int) -> dict[AgentId, Message]:
        """Begin an averaging step, and return the message for each recipient."""

    @abstractmethod
    def receive(self, messages: Mapping[AgentId, Message]) -> None:
        """Complete the averaging step by merging the neighbours' messages into this agent's state."""


class PushSumMixer(Mixer["Vector"]):
    """Ratio consensus (push-sum) for rounds without message loss. In each round, an agent splits its values
    and weight equally between itself and its recipients.
    """

    def send(self, targets: tuple[AgentId, ...], step: int) -> dict[AgentId, Vector]:
        self.mass = self.mass / (1 + len(targets))
        return dict.fromkeys(targets, self.mass)

    def receive(self, messages: Mapping[AgentId, Vector]) -> None:
        self.mass = sum(messages.values(), self.mass)


class RunningSumsMixer(Mixer["Vector"]):
    """Ratio consensus (push-sum) for asynchronous agents, which tolerates lost messages by sending running
    totals. For each neighbour, an agent stores the total sent (None before the first send) and the total
    received.
    """

    broadcasts = False

    def send(self, targets: tuple[AgentId, ...], step: int) -> dict[AgentId, Vector]:
        # Each step gives part of this agent's weight to its neighbours. Stop giving when little is left.
        # Otherwise the weight of an agent that receives nothing would shrink until rounding errors dominate
        # its estimate.
        if self.mass[-1] > 1e-3 * self._input[-1]:
            self.mass = self.mass / (1 + len(targets))
            for j in targets:
                sent, received = self.links.get(j, (None, self._zero))
                self.links[j] = (self.mass if sent is None else sent + self.mass, received)
        return {j: sent for j, (sent, _) in self.links.items() if sent is not None}

    def receive(self, messages: Mapping[AgentId, Vector]) -> None:
        for j, total in messages.items():
            sent, received = self.links.get(j, (None, self._zero))
            self.mass = self.mass + (total - received)
            self.links[j] = (sent, total)


class MetropolisMixer(Mixer["tuple[int, Vector]"]):
    """Metropolis averaging on a graph that may change in every round. An edge counts only if both of its
    agents send on it, and its weight depends on their degrees in that round.
    """

    def _validator(self, array: shapes.Shape) -> shapes.Shape:
        return shapes.row(shapes.COUNT, array)

    def send(self, targets: tuple[AgentId, ...], step: int) -> dict[AgentId, tuple[int, Vector]]:
        self.links = dict.fromkeys(targets)
        return dict.fromkeys(targets, (len(targets), self.mass))

    def receive(self, messages: Mapping[AgentId, tuple[int, Vector]]) -> None:
        previous_mass = self.mass
        for j, (degree, neighbour_mass) in messages.items():
            if j in self.links:
                self.mass = self.mass + (neighbour_mass - previous_mass) / (1 + max(degree, len(self.links)))


class FlowUpdatingMixer(Mixer["tuple[int, Vector, Vector]"]):
    """Averaging by flow updating, in which an agent tracks the net value (the flow) that it has transferred
    to each neighbour.

    The agent also keeps each neighbour's latest average, and the step at which that average was sent.

    The two ends of a link disagree on its flow while they converge. ``mass`` uses the mean of both views,
    which makes its sum over all agents exact in every round.
    """

    broadcasts = False

    def _validator(self, array: shapes.Shape) -> shapes.Shape:
        return shapes.row(shapes.COUNT, array, array)

    def send(self, targets: tuple[AgentId, ...], step: int) -> dict[AgentId, tuple[int, Vector, Vector]]:
        links = self.links
        average = sum(
            (neighbour_average - flow for flow, neighbour_average, _ in links.values()), self._input
        ) / (1 + len(links))
        for j, (flow, neighbour_average, last_step) in links.items():
            links[j] = (flow + average - neighbour_average, average, last_step)
        return {j: (step, links[j][0] if j in links else self._zero, average) for j in targets}

    def receive(self, messages: Mapping[AgentId, tuple[int, Vector, Vector]]) -> None:
        self.mass = self._input
        for j, (step, flow, average) in messages.items():
            stored_flow, _, last_step = self.links.get(j, (self._zero, None, -1))
            self.mass = self.mass - 0.5 * (stored_flow - flow)
            if step != last_step:
                self.links[j] = (-flow, average, step)
