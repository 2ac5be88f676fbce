"""The search for a message that pays an agent more than the one it said."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.goods.checking.deviations import SIZES, Search

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.node.protocol.numbers import Matrix
    from vicinal.node.protocol.part import AgentId


class Deviations(Search):
    """One agent's utility as a function of its own message, the others' messages fixed.

    Args:
        instance: the mechanism.
        agent: who deviates.
        profile: what the others say.
        salt: tells random searches apart.
    """

    def __init__(self, instance: Instance, agent: AgentId, profile: Profile, salt: int) -> None:
        super().__init__(instance.contracts[agent], instance.view(agent, profile), [instance.seed, 3, salt])
        self.instance, self.agent, self.profile = instance, agent, profile

    def utility(self, message: Matrix) -> float:
        """u_i when the agent says this; minus infinity if its neighbours would not accept it."""
        if not self.instance.admissible(self.agent, message):
            return -math.inf
        return self.instance.utility(self.agent, self.contract.outcome(message.copy(), self.view))

    payoff = utility

    def size(self, message: Matrix) -> float:
        """That of the Nash message."""
        return self.instance.size

    def rounding(self, message: Matrix) -> float:
        """The size of the numbers that u_i is a sum of at this message, at least 1."""
        outcome = self.contract.outcome(message.copy(), self.view)
        value = self.instance.utilities[self.agent].value(outcome.allocation)
        paid = float(np.abs(outcome.price * outcome.allocation).sum())
        return max(1.0, abs(value), abs(float(outcome.tax)), paid)


def best_deviation(instance: Instance, agent: AgentId, profile: Profile, salt: int) -> tuple[float, str]:
    """How much more an agent gets by saying anything else than its message in ``profile``, and what.

    Returns:
        The largest gain found, relative to the size of the numbers that the utility is a sum of; and what the
        deviation is, in words.
    """
    search, message = Deviations(instance, agent, profile, salt), profile[agent]
    rest = search.utility(message)
    others = [instance.contracts[agent].opening(), *profile.values()]
    if instance.draw is not None:
        others += [instance.draw(agent, search.rng) for _ in range(20)]
    same = [other.copy() for other in others if other.shape == message.shape]
    best, how = search.best(message, "its message", search.candidates(message, same, SIZES))
    return (best - rest) / search.rounding(message), (
        f"{agent} gains {best - rest:.3g} (on a payoff of {rest:.6g}) by {how}"
    )
