"""Run all agents of one process (a *host*) as a group, which acts as a single node in a network of such
processes.

Messages between members stay in the process. Each round, a host bundles all messages for agents on other
hosts into one, and each receiver validates its own entries. Two hosts are neighbours if any of their agents
are. A host group is an ordinary round-based protocol, so the driver (``vicinal.node._driver.agent``) handles
message loss, restarts and epochs.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from vicinal.node.protocol.agent_config import AgentConfig, AgentId
from vicinal.node.protocol.block import Block, BlockMessages
from vicinal.node.protocol.errors import ComponentTooSmall, ProtocolMisaligned
from vicinal.node.protocol.protocol import Accepts, Heard, Protocol, Say

KIND = "party"

BlockFactory = Callable[[Mapping[AgentId, AgentConfig]], Block]
RoundObserver = Callable[[int, BlockMessages], None]


@dataclass(slots=True)
class HostGroupResult:
    """The results of all agents that ran as a group in one process.

    Attributes:
        results: member -> its protocol's return value.
        stranded: member -> the reason why its component was too small to give a result.
        rounds: member -> the number of rounds that it ran.
    """

    results: dict[AgentId, Any] = field(default_factory=dict)
    stranded: dict[AgentId, str] = field(default_factory=dict)
    rounds: dict[AgentId, int] = field(default_factory=dict)


def build_host_config(
    host: AgentId, members: Mapping[AgentId, AgentConfig], homes: Mapping[AgentId, AgentId]
) -> AgentConfig:
    """Return the configuration that lets a process, with all its agents, act as a single network node.
    That node's neighbours are the other processes in which those agents have neighbours.

    Args:
        host: the host's name.
        members: the configurations of its agents.
        homes: neighbouring agent on another host -> that host.
    """
    first = next(iter(members.values()))

    def hosts(agents: Iterable[AgentId]) -> tuple[AgentId, ...]:
        return tuple(sorted({homes[j] for j in agents if j not in members}))

    return replace(
        first,
        agent=host,
        hears=hosts(j for part in members.values() for j in part.hears),
        heard_by=hosts(j for part in members.values() for j in part.heard_by),
        utility={},
        record_every=0,
    )


def run_host_group(
    own: AgentConfig,
    members: Mapping[AgentId, AgentConfig],
    homes: Mapping[AgentId, AgentId],
    make: BlockFactory,
    observe: RoundObserver,
    stopping: Protocol,
) -> Generator[Say, Heard, HostGroupResult]:
    """Run this process's agents until the agents of all processes have finished. Return the local agents'
    results.

    Args:
        own: the host's configuration (see ``build_host_config``), restricted to the hosts that are present.
        members, homes: as for ``build_host_config``.
        make: creates a block from members that share the same public rules.
        observe: called with each round number (from 0) and the members' messages.
        stopping: a side protocol that detects when all hosts have finished.
    """
    there = {*own.hears, *own.heard_by}
    gone = frozenset(j for j, host in homes.items() if host not in there)
    present = {i: _config_without_agents(part, gone, own.epoch) for i, part in members.items()}
    # Agents that are stepped together must finish in the same round. If a neighbouring process is missing,
    # the graph may split into parts that finish at different times. In that case, step each connected
    # component of the local agents separately.
    groups = list(_connected_components(present)) if gone else [present]
    ended = HostGroupResult()
    playing = [_LocalAgentGroup(group, make(group), observe, ended) for group in groups]
    side, accepts_told = next(stopping), partial(_accepts_direct_messages, playing, homes)
    while True:
        playing[:] = [group for group in playing if not group.finished]
        public = []
        private: dict[AgentId, list[tuple[AgentId, AgentId, Any]]] = {}
        for group in playing:
            public.append(group.outgoing_broadcasts())
            for i, j, told in group.outgoing_direct_messages() if group.messages.private else ():
                private.setdefault(homes[j], []).append((i, j, told))
        heard = yield Say(
            (tuple(public), side.body),
            to={host: tuple(told) for host, told in private.items()} if private else {},
            kind=KIND,
            accepts=partial(_accepts_broadcast_bundle, playing, homes, side.accepts),
            accepts_told=accepts_told,
        )
        side = stopping.send(Heard({j: body[1] for j, body in heard.said.items()}, report=not playing))
        if side.report is not None:
            return ended
        said = {
            i: (kind, Say((*shared, word) if shared else word))
            for words, _ in heard.said.values()
            for kind, entries, *shared in words
            for i, word in entries
        }
        for told in heard.told.values():
            for i, j, word in told:
                said[i][1].to = {**said[i][1].to, j: word}
        for group in playing:
            group.step(said)


class _LocalAgentGroup:
    """A set of agents that are stepped together in this process, with their links to agents in other
    processes.

    Attributes:
        finished: whether the members have finished.
        readers: agent on another host -> the members that receive its messages.
        messages: the members' messages in this round.
        says: the messages of those members that have a neighbour on another host.
    """

    def __init__(
        self,
        members: Mapping[AgentId, AgentConfig],
        block: Block,
        observe: RoundObserver,
        ended: HostGroupResult,
    ) -> None:
        self.finished = False
        self.readers: dict[AgentId, list[AgentId]] = {}
        self.messages: BlockMessages
        self.says: dict[AgentId, Say] = {}
        self._members = members
        self._block = block
        self._observe = observe
        self._result = ended
        self._round = 0
        self._broadcasters = [
            i for i, part in members.items() if any(j not in members for j in part.heard_by)
        ]
        for i, part in members.items():
            for j in part.hears:
                if j not in members:
                    self.readers.setdefault(j, []).append(i)
        self._border = sorted({*self._broadcasters, *(i for near in self.readers.values() for i in near)})
        self._advance(lambda: next(block))

    def outgoing_broadcasts(self) -> tuple[object, ...]:
        """Return this round's broadcasts for agents in other processes, as the message kind and a tuple of
        (sender, body) pairs.

        If all bodies are marked as having the same first element, that element is removed from them and
        returned once, as a third item.
        """
        bodies = tuple([(i, self.says[i].body) for i in self._broadcasters])
        if self.messages.shared and bodies:
            return self.messages.kind, tuple((i, own) for i, (_, own) in bodies), bodies[0][1][0]
        return self.messages.kind, bodies

    def outgoing_direct_messages(self) -> Iterator[tuple[AgentId, AgentId, object]]:
        """Yield (sender, receiver, body) for each direct message to an agent in another process."""
        for i, say in self.says.items():
            for j, word in say.to.items():
                if j not in self._members:
                    yield i, j, word

    def step(self, outside: Mapping[AgentId, tuple[str, Say]]) -> None:
        """Deliver one round of messages from other processes to this group's agents, and advance them by a
        round.

        Raises:
            ProtocolMisaligned: if agents of other hosts are in another protocol.
        """
        heard: dict[AgentId, Say] = {}
        for j in self.readers:
            kind, heard[j] = outside[j]
            if kind != self.messages.kind:
                raise ProtocolMisaligned(
                    f"round {self._round}: agent {j} sent kind {kind[:64]!r}, expected {self.messages.kind!r}"
                )
        self._round += 1
        self._advance(lambda: self._block.send(heard))

    def _advance(self, on: Callable[[], BlockMessages]) -> None:
        try:
            self.messages = on()
        except StopIteration as stop:
            self._result.results.update(stop.value)
        except ComponentTooSmall as few:
            self._result.stranded.update(dict.fromkeys(self._members, str(few)))
        else:
            self.says = {i: self.messages.says[i] for i in self._border}
            self._observe(self._round, self.messages)
            return
        self._result.rounds.update(dict.fromkeys(self._members, self._round))
        self.finished = True


def _accepts_broadcast_bundle(
    playing: Sequence[_LocalAgentGroup],
    homes: Mapping[AgentId, AgentId],
    stopping: Accepts | None,
    body: object,
    host: AgentId,
) -> bool:
    """Validate the bundle of agent broadcasts that another process has sent. Each local agent must find a
    valid message from each of its in-neighbours in that process.
    """
    # This runs in every round, so it avoids ``match`` class patterns, which are slow.
    if type(body) is not tuple or len(body) != 2 or type(body[0]) is not tuple:
        return False
    said: dict[AgentId, Any] = {}
    for words in body[0]:
        if (
            type(words) is not tuple
            or len(words) < 2
            or type(words[0]) is not str
            or type(words[1]) is not tuple
        ):
            return False
        shared = words[2:]
        for entry in words[1]:
            if type(entry) is not tuple or len(entry) != 2:
                return False
            i, word = entry
            if type(i) is not str or i in said or homes.get(i, host) != host:
                return False
            said[i] = (*shared, word) if shared else word
    for group in playing:
        for j in group.readers:
            if homes[j] == host and not (j in said and _is_valid_broadcast(group, j, said[j])):
                return False
    return stopping is None or stopping(body[1], host)


def _is_valid_broadcast(group: _LocalAgentGroup, src: AgentId, word: object) -> bool:
    # The last validator that accepted the message. Receivers often share a validator, so this avoids running
    # it again.
    passed = None
    for reader in group.readers[src]:
        accepts = group.says[reader].accepts
        if accepts is not None and accepts != passed and not accepts(word, src):
            return False
        passed = accepts
    return True


def _accepts_direct_messages(
    playing: Sequence[_LocalAgentGroup], homes: Mapping[AgentId, AgentId], told: object, host: AgentId
) -> bool:
    """Return whether every direct message from another process passes the validator of the local agent that
    it addresses.
    """
    if type(told) is not tuple:
        return False
    for entry in told:
        match entry:
            case (str(i), str(j), word) if homes.get(i) == host:
                group = next((group for group in playing if j in group.readers.get(i, ())), None)
                if group is None:
                    return False
                accepts = group.says[j].accepts_told
                if accepts is not None and not accepts(word, i):
                    return False
            case _:
                return False
    return True


def _config_without_agents(part: AgentConfig, gone: frozenset[AgentId], epoch: int) -> AgentConfig:
    """Return an agent's configuration for the computation numbered ``epoch``, with the agents in ``gone``
    removed from its neighbours.
    """
    if gone.isdisjoint(part.hears) and gone.isdisjoint(part.heard_by):
        return part if part.epoch == epoch else replace(part, epoch=epoch)
    return replace(
        part,
        hears=tuple(j for j in part.hears if j not in gone),
        heard_by=tuple(j for j in part.heard_by if j not in gone),
        absent=tuple(sorted(gone.intersection({*part.hears, *part.heard_by}))),
        epoch=epoch,
    )


def _connected_components(members: Mapping[AgentId, AgentConfig]) -> Iterator[dict[AgentId, AgentConfig]]:
    """Yield the connected components of the graph restricted to the agents in this process."""
    left = dict(members)
    while left:
        start = next(iter(left))
        found, reached = {start: left.pop(start)}, [start]
        while reached:
            part = members[reached.pop()]
            for j in (*part.hears, *part.heard_by):
                if j in left:
                    found[j] = left.pop(j)
                    reached.append(j)
        yield dict(sorted(found.items()))
