"""Blocks: groups of agents that are stepped together in one process, without a network between them.

A block is a generator, like a single agent's protocol. It yields its members' messages and receives the
messages of outside agents; messages between members stay inside. ``step_protocols_in_turn`` builds a block
from any protocols. A mechanism may provide a faster, vectorised block, which must give bit-identical messages
and results. ``vicinal.node.protocol.lockstep`` runs a block that holds the whole network, and
``vicinal.node.protocol.host_group`` runs a block that holds the agents of one host.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

from vicinal.broker.codec import STANDARD_FORMAT, WireFormat
from vicinal.node.protocol._contract import format_round, require_generator, require_say
from vicinal.node.protocol._declarations import TwoWaySay
from vicinal.node.protocol._validation import as_decoded_by_receiver, describe_rejection, format_body
from vicinal.node.protocol.agent_config import AgentId
from vicinal.node.protocol.errors import AgentError, ProtocolMisaligned, describe_early_return
from vicinal.node.protocol.protocol import Heard, Protocol, Say

if TYPE_CHECKING:
    from vicinal.node.protocol._lockstep_wire import LockstepWire
    from vicinal.node.protocol.numbers import Flags, Vector

# A function that returns one round's measurements for a group of agents. It maps the name of each measured
# quantity to an array with one value per agent.
MeasureAgents = Callable[[], Mapping[str, "Vector"]]


@dataclass(slots=True)
class BlockMessages:
    """The messages sent in one round by a block, a group of agents that are stepped together in one process.

    Attributes:
        kind: the message kind, which is the same for all members.
        says: member -> its message. Entries may be built on demand.
        private: the members that send a direct message to some neighbour.
        shared: whether all bodies are pairs with the same first element, which is then transmitted only once.
    """

    kind: str
    says: Mapping[AgentId, Say]
    private: Collection[AgentId] = ()
    shared: bool = False
    # An optional function that returns the agents' measurements (``Say.record``) as arrays, in the order of
    # ``says``. Recording arrays is faster than recording each agent's values separately. The function must
    # still work when it is called after its round has ended. It must name the same quantities in consecutive
    # rounds. If no agent has measurements, pass the built-in ``dict``.
    _measure: MeasureAgents | None = None
    _wire: WireFormat = STANDARD_FORMAT  # the format in which the messages would be transmitted
    _is_checked: bool = False  # whether the block itself refuses exactly what a network would


class MemberMessages(Mapping[AgentId, Say]):
    """A lazy mapping from each agent of a group to its outgoing message. Messages are built on demand, since
    few of them are sent outside the group.

    Args:
        members: member -> its index.
        make: builds the message of the member with a given index. Valid only during the current round.
    """

    def __init__(self, members: Mapping[AgentId, int], make: Callable[[int], Say]) -> None:
        self._members = members
        self._build_message = make

    def __getitem__(self, member: AgentId) -> Say:
        return self._build_message(self._members[member])

    def __contains__(self, member: object) -> bool:
        return member in self._members

    def __iter__(self) -> Iterator[AgentId]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)


# The messages that a group of agents receives from agents outside the group, by sender.
ExternalMessages = Mapping[AgentId, Say]
# A generator that steps a group of agents together, and returns each agent's result by id.
Block = Generator[BlockMessages, ExternalMessages, Mapping[AgentId, Any]]


def all_stop_together(over: Flags, round_: int) -> bool:
    """Return True if all agents of a group stop in this round, and False if none does. ``over`` holds one
    flag per agent.

    Raises:
        ProtocolMisaligned: if only some of them stop.
    """
    if over.any() and not over.all():
        raise ProtocolMisaligned(f"round {round_}: {int(over.sum())} of {over.size} agents stop")
    return bool(over.all())


def step_protocols_in_turn(
    protocols: Mapping[AgentId, Protocol],
    hears: Mapping[AgentId, Sequence[AgentId]],
    *,
    validate: bool = False,
    wire: WireFormat = STANDARD_FORMAT,
    _spot_check: bool = False,
    _codec: LockstepWire | None = None,
) -> Block:
    """Step the protocols one after another until all of them return in the same round.

    Args:
        protocols: member -> a generator that has not been started.
        hears: member -> its in-neighbours, inside or outside the block.
        validate: whether to check messages between members as the network would.
        wire: the format in which the network would transmit them.
        _spot_check: without ``validate``, whether to check that one member's broadcast in each round can be
            transmitted. The members take turns, so numbers that are no longer finite soon end the run.
        _codec: encodes, checks and counts every message of a user's protocol.
    Raises:
        ProtocolMisaligned: if members send different kinds in a round, or return in different rounds.
        AgentError: if a validator rejects a message or raises.
        Exception: any error from a protocol, with a note that names the agent, round and kind.
    """
    members = [(i, tuple(sorted(hears[i]))) for i in sorted(protocols)]
    says, results = _start_protocols(protocols)
    if results:
        return results
    is_exact = _codec is not None and _codec.exact
    yielded_in = dict.fromkeys(protocols, 0)  # the round in which each agent's protocol last yielded
    changed = set(protocols)  # agents whose message differs from the previous round's
    decoded: dict[AgentId, Any] = {}  # each agent's broadcast as a receiver would decode it
    round_ = 0
    while True:
        kind = _common_kind(says, round_)
        direct = _direct_messages(says)
        outside = yield BlockMessages(kind, says, direct.keys(), _wire=wire, _is_checked=is_exact)
        if _codec is not None:
            bodies, direct = _codec.transmit(round_, kind, says)
            validate = any(say.accepts is not None or say.accepts_told is not None for say in says.values())
            to_decode: Iterable[AgentId] = says if validate else ()
        else:
            bodies = {i: say.body for i, say in says.items()}
            to_decode = sorted(changed) if validate else ()
            if _spot_check and not validate:
                i = members[round_ % len(members)][0]
                _simulate_transmission(says[i], bodies[i], i, round_, wire)
        for i in to_decode:
            decoded[i] = _simulate_transmission(says[i], bodies[i], i, round_, wire)
        if outside:
            bodies.update((i, say.body) for i, say in outside.items())
            direct.update(_direct_messages(outside))
            changed.update(outside)

        # This loop runs for every agent in every round, so its steps are not functions of their own.
        next_says: dict[AgentId, Say] = {}
        next_changed: set[AgentId] = set()
        accepted: dict[AgentId, object] = {}  # sender -> the validator that last accepted its broadcast
        for i, neighbours in members:
            say = says[i]
            skipped = round_ - yielded_in[i]
            if skipped < say.steady and yielded_in[i] and changed.isdisjoint(neighbours):
                next_says[i] = say
                continue
            heard = Heard({j: bodies[j] for j in neighbours}, skipped=skipped)
            if _codec is not None and _codec.mutable_payloads:
                _codec.decode_for_receiver(heard)
            if direct:
                heard.told = _messages_addressed_to(i, neighbours, direct)
            if validate:
                _validate_local_messages(say, i, round_, heard, decoded, accepted, wire)
            yielded_in[i] = round_ + 1
            try:
                next_says[i] = next_say = protocols[i].send(heard)
                if not isinstance(next_say, Say):
                    require_say(next_say, protocols[i])
                if next_say.body is not say.body or next_say.to:
                    next_changed.add(i)
            except StopIteration as stop:
                results[i] = stop.value
            except Exception as error:
                error.add_note(format_round(i, round_, say.kind))
                raise

        if results and next_says:
            raise ProtocolMisaligned(_explain_partial_return(round_, results, says, next_says))
        if results:
            return results
        round_ += 1
        says = next_says
        changed = next_changed


def _start_protocols(protocols: Mapping[AgentId, Protocol]) -> tuple[dict[AgentId, Say], dict[AgentId, Any]]:
    """Start the protocols in the order of their agents. Return their first messages, and the results of
    those that returned without one.

    Raises:
        ProtocolMisaligned: if only some of them returned.
    """
    says = {}
    results = {}
    for i in sorted(protocols):
        try:
            require_generator(protocols[i])
            says[i] = next(protocols[i])
            require_say(says[i], protocols[i])
        except StopIteration as stop:
            results[i] = stop.value
        except Exception as error:
            error.add_note(format_round(i, 0))
            raise
    if results and says:
        raise ProtocolMisaligned(describe_early_return(0, results, says))
    return says, results


def _common_kind(says: Mapping[AgentId, Say], round_: int) -> str:
    """Return the kind of a round's messages. Raise ProtocolMisaligned if they have several."""
    kinds = {say.kind for say in says.values()}
    if len(kinds) > 1:
        raise ProtocolMisaligned(f"round {round_}: agents are in different protocols: {sorted(kinds)}")
    return kinds.pop()


def _direct_messages(says: Mapping[AgentId, Say]) -> dict[AgentId, Mapping[AgentId, Any]]:
    """Return sender -> receiver -> direct message, for the senders that have any."""
    return {i: say.to for i, say in says.items() if say.to}


def _messages_addressed_to(
    receiver: AgentId, senders: Sequence[AgentId], direct: Mapping[AgentId, Mapping[AgentId, Any]]
) -> dict[AgentId, Any]:
    """Return the direct messages that one agent receives, by sender."""
    received = {}
    for j in senders:
        if j in direct and (message := direct[j].get(receiver)) is not None:
            received[j] = message
    return received


def _explain_partial_return(
    round_: int,
    returned: Collection[AgentId],
    says: Mapping[AgentId, Say],
    next_says: Mapping[AgentId, Say],
) -> str:
    """Describe a round after which some agents have returned, while the others sent ``next_says``."""
    text = describe_early_return(round_ + 1, returned, next_says)
    if all(isinstance(says[i], TwoWaySay) and isinstance(say, TwoWaySay) for i, say in next_says.items()):
        text += "; tree_sum and convergecast need edges in both directions"
    return text


def _simulate_transmission(say: Say, body: object, sender: AgentId, round_: int, wire: WireFormat) -> object:
    """Return a body as it would arrive over a network. Errors name the sender, the round and the body."""
    try:
        return as_decoded_by_receiver(body, wire)
    except (TypeError, ValueError) as error:
        error.args = (f"{error}; the message is {format_body(body)}",)
        error.add_note(format_round(sender, round_, say.kind))
        raise


def _validate_local_messages(
    say: Say,
    receiver: AgentId,
    round_: int,
    heard: Heard,
    decoded: Mapping[AgentId, object],
    accepted: dict[AgentId, object],
    wire: WireFormat,
) -> None:
    """Raise AgentError if the receiver's validators reject a message from an agent in the same group.
    Messages from other agents are validated when they arrive over the network.
    """
    if say.accepts is not None:
        for j in heard.said:
            # Agents often share a validator, which then need not see the same message again.
            if j in decoded and accepted.get(j) is not say.accepts:
                if reason := describe_rejection(say, receiver, round_, j, decoded[j]):
                    raise AgentError(reason)
                accepted[j] = say.accepts
    for j, direct_message in heard.told.items():
        if j in decoded:
            body = _simulate_transmission(say, direct_message, j, round_, wire)
            if reason := describe_rejection(say, receiver, round_, j, body, direct=True):
                raise AgentError(reason)


_Protocol = TypeVar("_Protocol", bound="Callable[..., object]")


def vectorised(module: str) -> Callable[[_Protocol], _Protocol]:
    """Declare the module that runs many agents of the decorated protocol at once, with identical results.

    The module is imported on demand, and defines these functions:

    - ``fits(config)``: whether it supports an agent's configuration. If not, the agents run one by one. It
      should decline rules that it does not implement, which it would otherwise ignore.
    - ``block(configs)``: a ``Block`` that runs the agents.
    - ``longest(config, agents)``: an upper bound on the bytes that one agent sends per round, or None.
    - ``longest_shared(configs)``, optional: the bytes per round that their process sends in addition.
    """

    def declare(protocol: _Protocol) -> _Protocol:
        vars(protocol)["_vectorised"] = protocol, module
        return protocol

    return declare


def find_vectorised_module(protocol: object) -> str | None:
    """Return the name of the module that ``vectorised`` declared for a protocol, or None."""
    decorated, module = getattr(protocol, "_vectorised", (None, None))
    # ``functools.wraps`` copies the attribute to a wrapper, which may behave differently.
    return module if decorated is protocol else None


def has_only_rules(rules: Mapping[str, Any], implemented: str) -> bool:
    """Return whether a vectorised protocol implements every key of the public rules.

    ``implemented`` lists the keys, separated by spaces, with ``stopping.rule`` for a key of that table. Write
    it by hand: a list derived from the schema would accept a key that only the ordinary protocol knows.
    """
    keys = {*rules, *(f"stopping.{key}" for key in rules.get("stopping", ()))}
    return keys <= {"mechanism", "life", "stopping", *implemented.split()}
