"""Check at every instant of a simulated run that the agents' total usage of each link is within its capacity.

Checking once per round is not enough: neighbours can be in different rounds, and a crashed agent keeps using
its share. The loads are therefore checked whenever any agent's amount changes.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node.protocol import AgentConfig, AgentId, Protocol


class CapacityMonitor:
    """A monitor of how much capacity each agent uses in a simulated run, in which agents may crash.

    Args:
        contracts: all agents' contracts.
        agents: returns the drivers of the live agents; empty before the simulation starts.

    Attributes:
        amounts: each agent's current amount. A crashed agent keeps it until it leaves permanently.
        changes: the number of updates to the amounts.
        fullest: the largest fraction of any capacity in use after any update.
        over: the number of updates after which a capacity was exceeded.
    """

    def __init__(
        self,
        contracts: Mapping[AgentId, NetworkContract],
        agents: Callable[[], Mapping[AgentId, AgentDriver]],
    ) -> None:
        self._contracts, self._agents = contracts, agents
        self.amounts = dict.fromkeys(contracts, 0.0)
        self._stamps = dict.fromkeys(contracts, (0, -1))
        self.changes = 0
        self.fullest = 0.0
        self.over = 0

    def monitored_protocol(self, config: AgentConfig, resume: tuple[object, ...] | None = None) -> Protocol:
        """Return an agent's protocol, set up to report every change in its usage to this monitor."""
        return run_network_agent(config, resume, partial(self._record_usage, config.agent))

    def _record_usage(self, agent: AgentId, stamp: int, amount: float) -> None:
        drivers = self._agents()
        epoch = drivers[agent].epoch if agent in drivers else 0
        if (epoch, stamp) <= self._stamps[agent]:
            return  # this call was already handled; a crashed agent repeats it during replay
        self._stamps[agent] = (epoch, stamp)
        self._check_changed_usage(agent, amount)

    def release_share(self, agent: AgentId) -> None:
        """Release the share of an agent that is about to leave permanently."""
        self._check_changed_usage(agent, 0.0)

    def _check_changed_usage(self, agent: AgentId, amount: float) -> None:
        self.amounts[agent] = amount
        self.changes += 1
        fraction = max(outcome_measures.capacity_fractions_used(self._contracts, self.amounts).values())
        self.fullest, self.over = max(self.fullest, fraction), self.over + (fraction > 1.0)
