"""Who plays in a process: agents with a driver each, or many that are played as one party.

For the host both are players: a driver that speaks over a connection, and what is to be told of each agent.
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
    """One driver, and the agents that it plays.

    Attributes:
        driver: speaks for them.
    """

    driver: Agent

    @property
    def agents(self) -> Sequence[AgentId]:
        """Whom it plays."""

    @property
    def telemetry(self) -> Mapping[AgentId, Telemetry]:
        """What is measured of those that are recorded."""

    def links(self, agents: Set[tuple[AgentId, AgentId]]) -> Set[tuple[AgentId, AgentId]]:
        """Links between agents as links of the driver."""
        ...

    def progress(self, agent: AgentId) -> dict[str, Any]:
        """Where an agent stands."""
        ...

    def counts(self, agent: AgentId) -> dict[str, Any]:
        """What it has counted."""
        ...

    def describe(self, agent: AgentId) -> dict[str, Any]:
        """What came of it."""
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
    """All agents of a host, whose driver speaks for the host. See ``HostedDriver``.

    What they say to each other is counted as if it had been sent. What was: bytes, copies and what was
    dropped, counts for the first of them.

    Args:
        members: their parts, ascending.
        host: its name among the hosts.
        homes: agent of another host that a member hears or is heard by -> its host.
        hosts: how many there are.
        make: see ``vicinal.node.protocol.party``.

    Attributes:
        seat: the host's own part, for its driver.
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
        """What the driver plays, with the hosts that are there."""
        observe = partial(self._observe, own.epoch)
        # Where hosts may be lost on the way, no two that are left are further apart.
        stopping = counters(self._hosts - 1)
        return party(own, self._members, self._homes, self._make, observe, stopping)

    def links(self, agents: Set[tuple[AgentId, AgentId]]) -> Set[tuple[AgentId, AgentId]]:
        """See ``HostedDriver``. A link between two members cannot be cut alone: the party stands still."""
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
