"""Learning dynamics: what an agent believes its neighbours will say, after what it heard.

The belief is a profile of messages, and the agent's next message is its best response to it. All dynamics
here are *adaptive best-response dynamics* (thesis Definition 5.1, after Healy and Mathevet): no belief is
further from the equilibrium than the furthest message of some finite past, and that past moves on. If best
response contracts, every dynamic of this class converges to the unique Nash equilibrium (Fact 5.3).
Beliefs are formed of neighbours' messages only, so what travels does not change with the dynamic; only the
agent's own memory does.

**Where averaging beliefs is exact.** The thesis defines k-period best response and fictitious play by the
*distribution* of past messages: maximise the expected utility. For quadratic v the gradient of u_i is
affine in the others' messages, so its mean is its value at the mean, and the best response to the
distribution is the best response to the average message. For any other v it is not: there the dynamics of
this package are the ones that respond to the average, which is a different rule. It belongs to the class
as well, since an average of messages is no further from the equilibrium than the furthest of them, in
every norm; so it converges to the same equilibrium.

All agents start from the same opening message m_0.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

import numpy as np

from vicinal.interface.contract import OWN

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol.numbers import Matrix
    from vicinal.node.protocol.part import AgentId


__all__ = ["OWN", "Cournot", "Exponential", "Fictitious", "KPeriod", "Learning"]


class Learning(Protocol):
    """Beliefs about the neighbours' next messages. What is remembered of one agent depends on that agent's
    messages alone, and is never changed in place: snapshots hold on to it."""

    def update(self, said: Mapping[AgentId, Matrix]) -> Mapping[AgentId, Matrix]:
        """Take in this round's messages; return the messages to respond to.

        Args:
            said: what each neighbour said, and under ``OWN`` what the agent said itself.
        Returns:
            A belief for every key of ``said``; ``said`` itself if nothing before it counts.
        """
        ...

    def spread(self, agent: AgentId) -> float:
        """How far what is remembered of an agent is from its newest message at most: max |.| over all
        numbers.

        If everything remembered is within some distance of the equilibrium, then so are all beliefs to come
        and, since best response contracts, all messages to come.
        """
        ...

    def state(self) -> Any:
        """All that ``restore`` needs, as plain values; never None."""
        ...

    def restore(self, state: Any) -> None:
        """Go back to a state that ``state`` returned."""
        ...


class Cournot:
    """Respond to what was said last: m_n = beta(m_{n-1}), thesis section 5.

    An adaptive best-response dynamic with a past of one round; nothing needs to be remembered. Nothing is
    averaged, so it is the same rule for every utility.
    """

    def update(self, said: Mapping[AgentId, Matrix]) -> Mapping[AgentId, Matrix]:
        """This round's messages themselves."""
        return said

    def spread(self, agent: AgentId) -> float:
        """0: nothing is remembered but the newest message."""
        return 0.0

    def state(self) -> tuple[()]:
        """Nothing."""
        return ()

    def restore(self, state: Any) -> None:
        """Nothing to restore."""


class _HistoryDynamics:
    """What the dynamics below have in common: of everybody heard something is kept, which is their state."""

    def __init__(self) -> None:
        self._kept: dict[AgentId, Any] = {}
        self._newest: Mapping[AgentId, Matrix] = {}

    def state(self) -> dict[AgentId, Any]:
        """What is kept of everybody heard."""
        return self._kept

    def restore(self, state: Any) -> None:
        """See ``Learning``."""
        self._kept = dict(state)


class Exponential(_HistoryDynamics):
    """m_n = beta((m_{n-1} + r_{n-1}) / 2) with r_n = (m_n + r_{n-1}) / 2 and r_0 = m_0, thesis (4.31).

    The newest message counts 3/4, the one before 1/8, then 1/16 and so on. An adaptive best-response
    dynamic: the weight of everything older than some finite past goes to zero, and the average r stays
    within any ball around the equilibrium that holds it and the messages to come. Remembers r, one average
    per neighbour, (N+1) K numbers each.
    """

    def update(self, said: Mapping[AgentId, Matrix]) -> Mapping[AgentId, Matrix]:
        """(m + r) / 2 for each agent, r taken with m in it."""
        self._newest = said
        self._kept = {j: 0.5 * (m + self._kept.get(j, m)) for j, m in said.items()}
        return {j: 0.5 * (m + self._kept[j]) for j, m in said.items()}

    def spread(self, agent: AgentId) -> float:
        """max |r - m|."""
        return float(np.abs(self._kept[agent] - self._newest[agent]).max())


class Fictitious(_HistoryDynamics):
    """Respond to the mean of all messages so far, the opening included (Brown; thesis section 5).

    An adaptive best-response dynamic: whatever was said up to some round loses its weight in the mean. It
    does so like 1/n and not geometrically, so the distance to the equilibrium falls like a power of n:
    tight tolerances are out of reach. Remembers the number of messages and their mean per neighbour,
    (N+1) K numbers each.
    """

    def update(self, said: Mapping[AgentId, Matrix]) -> Mapping[AgentId, Matrix]:
        """The mean of all messages of each agent."""
        self._newest = said
        kept = {}
        for j, message in said.items():
            count, mean = self._kept.get(j, (0, message))
            kept[j] = (count + 1, mean + (message - mean) / (count + 1))
        self._kept = kept
        return {j: mean for j, (_, mean) in kept.items()}

    def spread(self, agent: AgentId) -> float:
        """max |mean - newest message|."""
        return float(np.abs(self._kept[agent][1] - self._newest[agent]).max())


class KPeriod(_HistoryDynamics):
    """Respond to the mean of the last k messages, thesis section 5; in the first rounds, of all there are.

    An adaptive best-response dynamic with a past of k rounds. Remembers the last k messages of every
    neighbour, the oldest first: k (N+1) K numbers each. k = 1 is Cournot best response.

    Args:
        k: how many messages, at least 1.
    Raises:
        ValueError: if k is less.
    """

    def __init__(self, k: int) -> None:
        if k < 1:
            raise ValueError(f"a learning window of k = {k} rounds; expected a whole number >= 1")
        super().__init__()
        self.k = k

    def update(self, said: Mapping[AgentId, Matrix]) -> Mapping[AgentId, Matrix]:
        """The mean of each agent's last k messages."""
        self._kept = {j: (*self._kept.get(j, ()), m)[-self.k :] for j, m in said.items()}
        return {j: np.add.reduce(last) / len(last) for j, last in self._kept.items()}

    def spread(self, agent: AgentId) -> float:
        """max |m - newest m| over the last k messages."""
        last = self._kept[agent]
        return float(np.abs(np.array(last) - last[-1]).max())
