"""The two ways to host agents: one driver per agent, or one driver for a whole host group.

Both give the host the same interface: a driver, and reports for each agent.
"""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Any
from typing import Protocol as Interface

from vicinal.node.consensus.counters import counters
from vicinal.node.driver.telemetry import Telemetry
from vicinal.node.process.account import counts, counts_of, describe, progress, result_of
from vicinal.node.protocol.party import HostGroupResult, party, seat

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence, Set

    from vicinal.node.driver.agent import Agent
    from vicinal.node.protocol import AgentConfig, Protocol
    from vicinal.node.protocol.block import BlockMessages
    from vicinal.node.protocol.part import AgentId
    from vicinal.node.protocol.party import BlockOf


class HostedDriver(Interface):
    """A driver together with the agents that it runs.

    Attributes:
        driver: the driver that sends and receives for these agents.
    """

    driver: Agent

    @property
    def agents(self) -> Sequence[AgentId]:
        """The ids of the agents that this driver runs."""

    @property
    def telemetry(self) -> Mapping[AgentId, Telemetry]:
        """The telemetry buffer of each recorded agent."""

    def links(self, agents: Set[tuple[AgentId, AgentId]]) -> Set[tuple[AgentId, AgentId]]:
        """Translate links between agents into links between drivers."""
        ...

    def progress(self, agent: AgentId) -> dict[str, Any]:
        """Return an agent's progress report."""
        ...

    def counts(self, agent: AgentId) -> dict[str, Any]:
        """Return an agent's message counters."""
        ...

    def describe(self, agent: AgentId) -> dict[str, Any]:
        """Return an agent's final report."""
        ...


class SingleAgent:
    """An agent with a driver of its own. See ``HostedDriver``."""

    def __init__(self, driver: Agent) -> None:
        self.driver = driver

    @property
    def agents(self) -> Sequence[AgentId]:
        """See ``HostedDriver``."""
        return (self.driver.id,)

    @property
    def telemetry(self) -> Mapping[AgentId, Telemetry]:
        """See ``HostedDriver``."""
        return {self.driver.id: self.driver.telemetry}

    def links(self, agents: Set[tuple[AgentId, AgentId]]) -> Set[tuple[AgentId, AgentId]]:
        """See ``HostedDriver``."""
        return agents

    def progress(self, agent: AgentId) -> dict[str, Any]:
        """See ``HostedDriver``."""
        return progress(self.driver)

    def counts(self, agent: AgentId) -> dict[str, Any]:
        """See ``HostedDriver``."""
        return counts(self.driver)

    def describe(self, agent: AgentId) -> dict[str, Any]:
        """See ``HostedDriver``."""
        return describe(self.driver)


class HostGroup:
    """All agents of a host, run behind a single driver. See ``HostedDriver``.

    Messages between members are counted as if they had been sent. The host's actual bytes, retransmissions
    and dropped messages are attributed to the first member.

    Args:
        members: the agents' configurations, sorted by id.
        host: the host's name.
        homes: neighbouring agent on another host -> that host.
        hosts: the total number of hosts.
        make: creates the block; see ``vicinal.node.protocol.party``.
    Attributes:
        seat: the configuration of the host's driver.
    """

    driver: Agent

    def __init__(
        self,
        members: Mapping[AgentId, AgentConfig],
        host: AgentId,
        homes: Mapping[AgentId, AgentId],
        hosts: int,
        make: BlockOf,
    ) -> None:
        self.seat = seat(host, members, homes)
        self.telemetry: dict[AgentId, Telemetry] = {}
        self._members, self._homes, self._hosts, self._make = members, homes, hosts, make
        self._first = next(iter(members))
        self._abroad = {
            i: near
            for i, part in members.items()
            if (near := [j for j in sorted({*part.hears, *part.heard_by}) if j not in members])
        }
        self._epoch, self._kind = -1, ""
        self._private: Counter[AgentId] = Counter()

    @property
    def agents(self) -> Sequence[AgentId]:
        """See ``HostedDriver``."""
        return tuple(self._members)

    def protocol(self, own: AgentConfig, resume: Any) -> Protocol:
        """Create the protocol that the host's driver runs with the active hosts."""
        observe = partial(self._observe, own.epoch)
        # hosts - 1 bounds the diameter of the host graph, even after hosts have failed.
        stopping = counters(self._hosts - 1)
        return party(own, self._members, self._homes, self._make, observe, stopping)

    def links(self, agents: Set[tuple[AgentId, AgentId]]) -> Set[tuple[AgentId, AgentId]]:
        """Translate cut links to host links. A cut between two members isolates the whole host."""
        own = {**self._homes, **dict.fromkeys(self._members, self.seat.agent)}
        cut = {(own.get(i, ""), own.get(j, "")) for i, j in agents}
        if (self.seat.agent, self.seat.agent) in cut:
            cut |= {(self.seat.agent, host) for host in self._homes.values()}
        return cut

    def _observe(self, epoch: int, round_: int, spoken: BlockMessages) -> None:
        if epoch != self._epoch:
            self._begin(epoch)
        self._kind = spoken.kind
        if spoken.private:
            self._private.update(spoken.private)
        for i, telemetry in self.telemetry.items():
            if i in spoken.says and (record := spoken.says[i].record) is not None:
                telemetry.add(max(round_ - 1, 0), record)

    def _begin(self, epoch: int) -> None:
        self._epoch = epoch
        self._private.clear()
        if not self.telemetry:
            life = self.driver.incarnation
            self.telemetry.update(
                (i, Telemetry(part.run, i, life, part.record_every))
                for i, part in self._members.items()
                if part.record_every
            )
        for telemetry in self.telemetry.values():
            telemetry.begin(epoch)

    def progress(self, agent: AgentId) -> dict[str, Any]:
        """See ``HostedDriver``."""
        driver, abroad = self.driver, self._abroad.get(agent, ())
        suspects = driver.suspects()
        awaited = driver.waiting_for() if abroad else ()
        return {
            "state": driver.state,
            "round": driver.round,
            "kind": self._kind,
            "free": False,
            "record": self.telemetry[agent].latest if agent in self.telemetry else {},
            "waiting_for": [j for j in abroad if self._homes[j] in awaited][:5],
            "stalled_by": driver.conversation.rejections.stall,
            "suspects": {j: suspects[home] for j in abroad if (home := self._homes[j]) in suspects},
            "absent": self._absent(agent),
            "not_durable": None,
            "epoch": driver.epoch,
            **self.counts(agent),
        }

    def counts(self, agent: AgentId) -> dict[str, Any]:
        """See ``HostedDriver``."""
        rounds = self._ended.rounds.get(agent, 0) if self._ended else self.driver.round
        own = counts(self.driver)
        if agent != self._first:
            own.update(sent_bytes=0, received_bytes=0, resent=0, rejected={}, restarted_by={})
        return {**own, **counts_of(self._members[agent], rounds, self._private[agent])}

    def describe(self, agent: AgentId) -> dict[str, Any]:
        """See ``HostedDriver``."""
        ended, driver = self._ended, self.driver
        absent = self._absent(agent)
        part = self._members[agent]
        return {
            "agent": agent,
            **result_of(ended.results.get(agent) if ended else None),
            "stranded": ended.stranded.get(agent) if ended else driver.conversation.stranded,
            "rounds": ended.rounds[agent] if ended else driver.round + 1,
            "epoch": driver.epoch,
            "neighbours": tuple(j for j in sorted({*part.hears, *part.heard_by}) if j not in absent),
            "absent": absent,
            "replayed": 0,
            "not_durable": None,
            **self.counts(agent),
        }

    @property
    def _ended(self) -> HostGroupResult | None:
        result: HostGroupResult | None = self.driver.result
        return result

    def _absent(self, agent: AgentId) -> dict[AgentId, str]:
        gone = self.driver.neighbours.absent
        return {j: gone[home] for j in self._abroad.get(agent, ()) if (home := self._homes[j]) in gone}
