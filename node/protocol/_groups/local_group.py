"""Step the members of a host group, and exchange their messages with the agents of other hosts."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.node.protocol._contract import format_round
from vicinal.node.protocol._exceptions.error_advice import describe_user_error
from vicinal.node.protocol._rules.stopping import format_kind_advice, may_return_alone
from vicinal.node.protocol._rules.world import ANY_KIND, find_world, remove_world
from vicinal.node.protocol.errors import (
    AgentError,
    ComponentTooSmall,
    ProtocolMisaligned,
    describe_early_return,
)

if TYPE_CHECKING:
    from vicinal.node.protocol._stepping.lockstep_wire import LockstepWire
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block, BlockMessages
    from vicinal.node.protocol.host_group import HostGroupResult, RoundObserver
    from vicinal.node.protocol.protocol import Say


class LocalAgentGroup:
    """A set of agents that are stepped together in this process, with their links to agents in other
    processes. Call ``advance`` to start them.

    Attributes:
        finished: whether the members have finished.
        round: the current round, from 0.
        readers: agent on another host -> the members that receive its messages.
        messages: the members' messages in this round.
        border: the members that have a neighbour on another host.
        says: the messages of those of them that have not returned.
        reports_early_returns: whether a neighbour without a message has returned. Otherwise its host's bundle
            is invalid.
    """

    reports_early_returns = False

    def __init__(
        self,
        members: Mapping[AgentId, AgentConfig],
        block: Block,
        observe: RoundObserver,
        result: HostGroupResult,
    ) -> None:
        self.finished = False
        self.may_return_alone = may_return_alone(next(iter(members.values())))
        self.round = 0
        self.readers: dict[AgentId, list[AgentId]] = {}
        self.messages: BlockMessages
        self.says: dict[AgentId, Say] = {}
        self._members = members
        self._block = block
        self._observe = observe
        self._result = result
        self._broadcasters = [
            i
            for i, config in members.items()
            if any(j not in members for j in remove_world(config).out_neighbours)
        ]
        for i, config in members.items():
            for j in config.in_neighbours:
                if j not in members:
                    self.readers.setdefault(j, []).append(i)
        self.border = sorted(
            {*self._broadcasters, *(i for readers in self.readers.values() for i in readers)}
        )
        # Agent on another host that must send in every round -> one of its neighbours here.
        self._awaited = {j: readers[0] for j, readers in self.readers.items()}

    def outgoing_broadcasts(self) -> tuple[object, ...]:
        """Return this round's broadcasts for agents in other processes, as the message kind and a tuple of
        (sender, body) pairs.

        If all bodies are marked as having the same first element, that element is removed from them and
        returned once, as a third item.
        """
        bodies = tuple([(i, self.says[i].body) for i in self._broadcasters])
        if self.messages.shared and bodies:
            return self.messages.kind, tuple((i, rest) for i, (_, rest) in bodies), bodies[0][1][0]
        return self.messages.kind, bodies

    def outgoing_direct_messages(self) -> Iterator[tuple[AgentId, AgentId, object]]:
        """Yield (sender, receiver, body) for each direct message to an agent in another process."""
        for i, say in self.says.items():
            for j, message in say.to.items():
                if j not in self._members:
                    yield i, j, message

    def step(self, outside: Mapping[AgentId, tuple[str, Say]]) -> None:
        """Deliver one round of messages from other processes to this group's agents, and advance them by a
        round.

        Raises:
            ProtocolMisaligned: if agents of other hosts are in another protocol, or have returned.
        """
        received: dict[AgentId, Say] = {}
        for j, i in self._awaited.items():
            if j not in outside and self.may_return_alone:
                self._result.rounds.setdefault(j, self.round)
                continue
            if j not in outside:
                is_heard = j in self._members[i].out_neighbours
                raise ProtocolMisaligned(describe_early_return(self.round, [j], [i], hears_others=is_heard))
            kind, received[j] = outside[j]
            if kind != self.messages.kind:
                self._require_same_kind(j, kind)
        self.round += 1
        self.advance(received)

    def _require_same_kind(self, sender: AgentId, kind: str) -> None:
        """Raise ProtocolMisaligned if a running member is in another protocol than this neighbour of its."""
        for i, say in self.says.items():
            is_neighbour = (
                sender in self._members[i].in_neighbours or sender in self._members[i].out_neighbours
            )
            if is_neighbour and kind != say.kind and ANY_KIND not in (kind, say.kind):
                raise ProtocolMisaligned(
                    f"{format_round(i, self.round)}: neighbour {sender} sent kind {kind[:64]!r}, "
                    f"expected {say.kind!r}{format_kind_advice(kind, say.kind)}"
                )

    def advance(self, received: Mapping[AgentId, Say] | None = None) -> None:
        """Let the members compute their next messages from those received, or else their first ones."""
        try:
            self.messages = next(self._block) if received is None else self._block.send(received)
        except StopIteration as stop:
            self._result.results.update(stop.value)
        except ComponentTooSmall as error:
            self._result.stranded.update(dict.fromkeys(self._members, str(error)))
        else:
            self.says = {i: self.messages.says[i] for i in self.border if i in self.messages.says}
            self._result.rounds.update(dict.fromkeys(self.messages._returned, self.round))
            self._observe(self.round, self.messages)
            return
        self._result.rounds.update({i: self.round for i in self._members if i not in self._result.rounds})
        self.finished = True


class UserFunctionGroup(LocalAgentGroup):
    """Members that run a user's function, which may send anything, fail, or return too early.

    Every member at the border sends in every round, if only None. A neighbour on another host thus notices
    that it has returned, whichever way their edge points.

    Args:
        wire: the one through which ``block`` sends the members' messages.
    """

    reports_early_returns = True

    def __init__(
        self,
        members: Mapping[AgentId, AgentConfig],
        block: Block,
        observe: RoundObserver,
        result: HostGroupResult,
        wire: LockstepWire,
    ) -> None:
        super().__init__(members, block, observe, result)
        self._wire = wire
        self._awaited |= {
            j: i for i in self._broadcasters for j in members[i].out_neighbours if j not in members
        }
        world = find_world(next(iter(members.values())).rules)
        listeners = {i for j, readers in self.readers.items() if j != world for i in readers}
        self._only_listeners = sorted(listeners - {*self._broadcasters})
        self._bodies: Mapping[AgentId, object] = {}
        self._direct: Mapping[AgentId, Mapping[AgentId, object]] = {}

    def outgoing_broadcasts(self) -> tuple[object, ...]:
        """Return this round's message kind, and a (sender, body) pair for each member at the border."""
        bodies = tuple([(i, self._bodies[i]) for i in self._broadcasters if i in self.says])
        return self.messages.kind, bodies + tuple((i, None) for i in self._only_listeners if i in self.says)

    def outgoing_direct_messages(self) -> Iterator[tuple[AgentId, AgentId, object]]:
        """Yield (sender, receiver, body) for each direct message to a listener in another process."""
        for i, messages in self._direct.items():
            for j, message in messages.items():
                if j not in self._members:
                    yield i, j, message

    def advance(self, received: Mapping[AgentId, Say] | None = None) -> None:
        """Compute the next messages, and check those at the border before they leave the host.

        Raises:
            AgentError: naming the member, as its own driver would.
        """
        try:
            super().advance(received)
            if not self.finished:
                self._require_text_as_kind()
                try:
                    self._bodies, self._direct = self._wire.transmit(
                        self.round, self.messages.kind, self.says
                    )
                except (TypeError, ValueError) as refusal:
                    self.messages._locate_refusal(refusal)
                    raise
        except AgentError:
            raise
        except (Exception, SystemExit) as error:
            if not getattr(error, "__notes__", None):
                raise
            *notes, member = error.__notes__  # the block or the wire has added the last one
            text = f"{member}: {describe_user_error(error)}"
            raise AgentError(f"{text} ({'; '.join(notes)})" if notes else text) from error

    def _require_text_as_kind(self) -> None:
        kind: object = self.messages.kind
        if not isinstance(kind, str):  # the other hosts would drop the bundle
            error = TypeError(f"Say(kind={kind!r:.60}); expected a string")
            error.add_note(format_round(next(iter(self._members)), self.round))
            raise error
