"""Blocks: several agents that are stepped together, with no network between them.

A block is a generator like the protocol of one agent. It yields what its members say and is sent what agents
outside say to them; what members say to each other stays inside. ``one_by_one`` makes a block of any
protocols. A mechanism may have a faster program, one for the arrays of all members, which must say and return
the same, bit for bit. ``vicinal.node.protocol.lockstep`` plays a block that is the whole network, and
``vicinal.node.protocol.party`` one that is all agents of a host.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol._validation import as_received, find_rejection, show
from vicinal.node.protocol.errors import AgentError, Misaligned
from vicinal.node.protocol.part import AgentId
from vicinal.node.protocol.protocol import Heard, Protocol, Say

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Flags


@dataclass(slots=True)
class BlockMessages:
    """What the members of a block say in one round.

    Attributes:
        kind: which protocol they speak.
        says: member -> what it says. May be made only when it is asked for.
        private: the members that tell some neighbour something of its own.
        shared: whether bodies are pairs whose first halves are all the same, and need to travel only once.
    """

    kind: str
    says: Mapping[AgentId, Say]
    private: Collection[AgentId] = ()
    shared: bool = False


class MemberMessages(Mapping[AgentId, Say]):
    """What every member says in one round; made when somebody asks, for most are heard by members alone.

    Args:
        members: member -> its number.
        make: what the member of a number says; not to be called once the round is over.
    """

    def __init__(self, members: Mapping[AgentId, int], make: Callable[[int], Say]) -> None:
        self._members, self._make = members, make

    def __getitem__(self, member: AgentId) -> Say:
        return self._make(self._members[member])

    def __contains__(self, member: object) -> bool:
        return member in self._members

    def __iter__(self) -> Iterator[AgentId]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)


Outside = Mapping[AgentId, Say]  # what agents outside say of which members hear
Block = Generator[BlockMessages, Outside, Mapping[AgentId, Any]]  # what it returns: member -> its result


def all_or_none(over: Flags, round_: int) -> bool:
    """Whether the members stop.

    Raises:
        Misaligned: if some do and others do not.
    """
    if over.any() and not over.all():
        raise Misaligned(f"round {round_}: {int(over.sum())} of {over.size} agents stop")
    return bool(over.all())


def one_by_one(
    protocols: Mapping[AgentId, Protocol],
    hears: Mapping[AgentId, Sequence[AgentId]],
    *,
    validate: bool = False,
) -> Block:
    """Step protocols in turn, until all return in the same round.

    Args:
        protocols: member -> a generator not yet started.
        hears: member -> the agents it listens to, members or not.
    Raises:
        Misaligned: if two members' kinds differ in a round, or some return in a round and others do not.
        Exception: whatever a protocol raises; a note names the agent, the round and the kind.
    """
    members = [(i, tuple(sorted(hears[i]))) for i in sorted(protocols)]
    round_ = 0
    spoke = dict.fromkeys(protocols, 0)  # in which round each has last been stepped
    changed = set(protocols)  # who says something else than in the round before
    says: dict[AgentId, Say] = {}
    arriving: dict[AgentId, Any] = {}  # each member's broadcast as a receiver would decode it
    for i, _ in members:
        try:
            says[i] = next(protocols[i])
        except Exception as error:
            error.add_note(f"agent {i}, round 0 ()")
            raise
    while True:
        kinds = {say.kind for say in says.values()}
        if len(kinds) > 1:
            raise Misaligned(f"round {round_}: agents are in different protocols: {sorted(kinds)}")
        private = {i: say.to for i, say in says.items() if say.to}
        outside = yield BlockMessages(kinds.pop(), says, private.keys())
        bodies = {i: say.body for i, say in says.items()}
        if validate:
            for i in sorted(changed):
                arriving[i] = _transmit(says[i], bodies[i], i, round_)
        if outside:
            bodies.update((i, say.body) for i, say in outside.items())
            private.update((i, say.to) for i, say in outside.items() if say.to)
            changed.update(outside)
        following: dict[AgentId, Say] = {}
        results: dict[AgentId, Any] = {}
        news: set[AgentId] = set()
        for i, neighbours in members:
            say, skipped = says[i], round_ - spoke[i]
            if skipped < say.steady and spoke[i] and changed.isdisjoint(neighbours):
                following[i] = say
                continue
            heard = Heard({j: bodies[j] for j in neighbours}, skipped=skipped)
            if private:
                heard.told = {
                    j: told for j in neighbours if j in private and (told := private[j].get(i)) is not None
                }
            if validate:
                _validate(say, i, round_, heard, arriving)
            spoke[i] = round_ + 1
            try:
                following[i] = new = protocols[i].send(heard)
                if new.body is not say.body or new.to:
                    news.add(i)
            except StopIteration as stop:
                results[i] = stop.value
            except Exception as error:
                error.add_note(f"agent {i}, round {round_} ({says[i].kind})")
                raise
        if results:
            if following:
                raise Misaligned(f"round {round_}: {sorted(results)} returned, {sorted(following)} did not")
            return results
        round_ += 1
        says, changed = following, news


def _transmit(say: Say, body: Any, sender: AgentId, round_: int) -> Any:
    """Return a body as it would arrive over a network. Errors name the sender, the round and the body."""
    try:
        return as_received(body)
    except (TypeError, ValueError) as error:
        error.args = (f"{error}; the message is {show(body)}",)
        error.add_note(f"agent {sender}, round {round_} ({say.kind})")
        raise


def _validate(
    say: Say, receiver: AgentId, round_: int, heard: Heard, arriving: Mapping[AgentId, Any]
) -> None:
    """Raise AgentError if the receiver rejects a member's message. The driver validates all other senders."""
    if say.accepts is not None:
        for j in heard.said:
            if j in arriving and (reason := find_rejection(say, receiver, round_, j, arriving[j])):
                raise AgentError(reason)
    for j, told in heard.told.items():
        if j in arriving:
            body = _transmit(say, told, j, round_)
            if reason := find_rejection(say, receiver, round_, j, body, direct=True):
                raise AgentError(reason)
