"""Search for a message that gives an agent a higher payoff than its current message."""

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.goods._evaluation.checking.deviation_search import STEP_SIZES, DeviationSearch

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix


class UnilateralPayoff(DeviationSearch):
    """One agent's payoff as a function of its own message, with the other agents' messages fixed.

    Args:
        instance: the test instance.
        agent: the deviating agent.
        profile: all agents' messages.
        salt: added to the seed, to make separate searches independent.
    """

    def __init__(self, instance: Instance, agent: AgentId, profile: Profile, salt: int) -> None:
        super().__init__(instance.contracts[agent], instance.view(agent, profile), [instance.seed, 3, salt])
        self.instance = instance
        self.agent = agent
        self.profile = profile

    def utility(self, message: Matrix) -> float:
        """Return the agent's payoff for this message, or minus infinity if a neighbour would reject it."""
        if not self.instance.admissible(self.agent, message):
            return -math.inf
        return self.instance.utility(self.agent, self.contract.outcome(message.copy(), self.view))

    payoff = utility

    def deviation_scale(self, message: Matrix) -> float:
        """Return the scale of the deviations to try, which is the size of the equilibrium messages."""
        return self.instance.size

    def rounding_error_scale(self, message: Matrix) -> float:
        """Return the scale of the payoff's rounding error: the magnitude of the payoff's largest term, but at
        least 1.
        """
        outcome = self.contract.outcome(message.copy(), self.view)
        value = self.instance.utilities[self.agent].value(outcome.allocation)
        paid = float(np.abs(outcome.price * outcome.allocation).sum())
        return max(1.0, abs(value), abs(float(outcome.tax)), paid)


def find_best_deviation(instance: Instance, agent: AgentId, profile: Profile, salt: int) -> tuple[float, str]:
    """Search for an agent's most profitable deviation from its message in ``profile``.

    Returns:
        The largest gain found, relative to the payoff's largest term, and a description of the deviation.
    """
    search, message = UnilateralPayoff(instance, agent, profile, salt), profile[agent]
    payoff = search.utility(message)
    others = [instance.contracts[agent].opening(), *profile.values()]
    if instance.draw is not None:
        others += [instance.draw(agent, search.rng) for _ in range(20)]
    same = [other.copy() for other in others if other.shape == message.shape]
    best, description = search.find_highest_payoff(
        message, "its message", search.candidate_messages(message, same, STEP_SIZES)
    )
    return (best - payoff) / search.rounding_error_scale(message), (
        f"{agent} gains {best - payoff:.3g} (on a payoff of {payoff:.6g}) by {description}"
    )
