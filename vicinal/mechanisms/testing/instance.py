"""A problem on which to test a mechanism. It holds every agent's allocation and tax rule (its contract), with
helpers to evaluate them.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.protocol.agent_config import AgentId
from vicinal.node.protocol.numbers import Matrix

if TYPE_CHECKING:
    from vicinal.interface.contract import Contract, Outcome
    from vicinal.mechanisms.testing.contraction import Contraction
    from vicinal.mechanisms.testing.problems import Problem
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility

type InNeighbourMap = Mapping[AgentId, tuple[AgentId, ...]]
Profile = Mapping[AgentId, Matrix]
type Build = Callable[[InNeighbourMap, "Mapping[AgentId, Utility]"], "Mapping[AgentId, Contract[Any]]"]
Draw = Callable[[AgentId, np.random.Generator], Matrix]


class TrackedMessages(Mapping[AgentId, Matrix]):
    """An inbox that records every attempt by its agent to read a non-neighbour's message.

    Such a read would raise KeyError in a run. Here it succeeds, so that only the check "distributed" fails.

    Args:
        profile: all agents' messages. The inbox returns copies.
        neighbours: the agent's in-neighbours.
    """

    def __init__(self, profile: Profile, neighbours: tuple[AgentId, ...]) -> None:
        self.messages = {j: profile[j].copy() for j in neighbours}
        self.strangers: list[AgentId] = []
        self._profile = profile

    def __getitem__(self, agent: AgentId) -> Matrix:
        if agent not in self.messages and agent in self._profile:
            self.strangers.append(agent)
            return self._profile[agent].copy()
        return self.messages[agent]

    def __contains__(self, agent: object) -> bool:
        return agent in self.messages

    def __iter__(self) -> Iterator[AgentId]:
        return iter(self.messages)

    def __len__(self) -> int:
        return len(self.messages)


@dataclass(frozen=True)
class Instance:
    """The problem instance on which a mechanism is checked.

    Attributes:
        build: builds all contracts from the in-neighbours and the utilities.
        in_neighbours: each agent's in-neighbours.
        utilities: each agent's valuation.
        problem: the planner's problem that the mechanism should solve, or None.
        contraction: the claimed contraction of best responses, or None.
        seed: the random seed.
        draw: samples an agent's message; None uses a normal distribution at the scale of the Nash message.
        contracts: each agent's contract.
        nash: the given or computed Nash message; None if none was found.
        found: a description of how the Nash message was obtained.
    """

    build: Build
    in_neighbours: InNeighbourMap
    utilities: Mapping[AgentId, Utility]
    problem: Problem | None
    contraction: Contraction | None
    seed: int
    draw: Draw | None
    contracts: Mapping[AgentId, Contract[Any]]
    nash: Profile | None = None
    found: str = ""

    @property
    def agents(self) -> tuple[AgentId, ...]:
        """All agent ids, sorted."""
        return tuple(sorted(self.in_neighbours))

    @property
    def some(self) -> tuple[AgentId, ...]:
        """The agents used in expensive per-agent checks: all of them, or a random sample of eight."""
        if len(self.agents) <= 8:
            return self.agents
        picked = np.random.default_rng([self.seed, 1]).choice(len(self.agents), 8, replace=False)
        return tuple(self.agents[k] for k in sorted(picked))

    def listeners(self, agent: AgentId) -> tuple[AgentId, ...]:
        """Return the agents that receive this agent's messages."""
        return tuple(i for i in self.agents if agent in self.in_neighbours[i])

    def opening(self) -> dict[AgentId, Matrix]:
        """Return every agent's first message."""
        return {i: self.contracts[i].opening() for i in self.agents}

    @property
    def size(self) -> float:
        """The typical size of the numbers in random test messages. It is the largest absolute value in the
        equilibrium messages, but at least 1. If no equilibrium is known, it is 10.
        """
        return 10.0 if self.nash is None else max(1.0, max_abs_entry(self.nash))

    def random(self, salt: int, scale: float = 1.0) -> dict[AgentId, Matrix]:
        """Sample a random message for every agent. By default its entries are normal with mean 0, and their
        standard deviation is ``scale`` times the size of the equilibrium messages.

        Raises:
            ValueError: if a neighbour rejects a sampled message, in which case ``draw`` is needed.
        """
        rng = np.random.default_rng([self.seed, 2, salt])
        profile = {}
        for i, opening in self.opening().items():
            message = (
                rng.normal(0.0, scale * self.size, opening.shape) if self.draw is None else self.draw(i, rng)
            )
            if not self.admissible(i, message):
                raise ValueError(
                    f"{i}: its neighbours reject a random message; pass `draw` to generate valid ones"
                )
            profile[i] = message
        return profile

    def admissible(self, agent: AgentId, message: Matrix) -> bool:
        """Return whether all of the agent's out-neighbours would accept this message."""
        return all(self.contracts[j].accepts(message, agent) for j in self.listeners(agent))

    def view(self, agent: AgentId, profile: Profile) -> Any:
        """Return the data that an agent extracts from its neighbours' messages to compute its response and
        tax.
        """
        return self.contracts[agent].view(TrackedMessages(profile, self.in_neighbours[agent]))

    def reply(self, agent: AgentId, profile: Profile) -> Matrix:
        """Return an agent's best response to the other agents' messages in ``profile``."""
        return self.contracts[agent].best_response(self.view(agent, profile))

    def replies(self, profile: Profile) -> dict[AgentId, Matrix]:
        """Return every agent's best response to the other agents' messages in ``profile``."""
        return {i: self.reply(i, profile) for i in self.agents}

    def outcome(self, agent: AgentId, profile: Profile) -> Outcome:
        """Return an agent's allocation, price and tax if the agents send the messages in ``profile``."""
        return self.contracts[agent].outcome(profile[agent].copy(), self.view(agent, profile))

    def utility(self, agent: AgentId, outcome: Outcome) -> float:
        """Return the agent's payoff in money: the value of its allocation minus its tax."""
        return self.utilities[agent].value(outcome.allocation) - float(outcome.tax)


def max_abs_entry(profile: Profile) -> float:
    """Return the largest absolute value in any agent's message."""
    return max((float(np.abs(m).max()) for m in profile.values() if m.size), default=0.0)


def flatten_profile(profile: Profile) -> Vector:
    """Concatenate all agents' messages into one vector, in order of agent id."""
    return np.concatenate([profile[i].ravel() for i in sorted(profile)])


def unflatten_profile(numbers: Vector, like: Profile) -> dict[AgentId, Matrix]:
    """Split a vector from ``flatten_profile`` into messages with the same shapes as in ``like``."""
    result, start = {}, 0
    for i in sorted(like):
        result[i] = numbers[start : start + like[i].size].reshape(like[i].shape)
        start += like[i].size
    return result


def are_bit_identical(one: Any, other: Any) -> bool:
    """Return whether two outcomes or arrays are equal bit for bit."""
    if isinstance(one, np.ndarray):
        return isinstance(other, np.ndarray) and one.shape == other.shape and one.tobytes() == other.tobytes()
    return (
        are_bit_identical(one.allocation, other.allocation)
        and are_bit_identical(one.price, other.price)
        and np.float64(one.tax).tobytes() == np.float64(other.tax).tobytes()
    )
