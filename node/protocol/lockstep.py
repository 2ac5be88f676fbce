"""The lockstep simulation, which steps all agents in turn without a network.

Every other way of running a round-based protocol must give bit-identical results.
"""

import gc
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any

from vicinal.broker import codec
from vicinal.node.protocol._contract import note_refused_message
from vicinal.node.protocol.block import step_protocols_in_turn
from vicinal.node.protocol.errors import ProtocolMisaligned
from vicinal.node.protocol.protocol import Heard, Protocol, Say

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.block import Block, BlockMessages

__all__ = [
    "MAX_CHECKED_AGENTS",
    "Heard",
    "LockstepResult",
    "Protocol",
    "ProtocolMisaligned",
    "Say",
    "run",
    "run_block",
]

# The simulation checks that messages could be encoded for a real network. It checks the first message of each
# kind, for only this many agents, since all agents use the same format.
MAX_CHECKED_AGENTS = 100


@dataclass(frozen=True, slots=True)
class LockstepResult:
    """The result of a lockstep simulation.

    Attributes:
        results: agent -> its protocol's return value.
        rounds: the number of rounds, which is the same for all agents.
    """

    results: Mapping[AgentId, Any]
    rounds: int


def run(
    protocols: Mapping[AgentId, Protocol],
    in_neighbours: Mapping[AgentId, Sequence[AgentId]],
    observe: Callable[[int, Mapping[AgentId, Say]], None] | None = None,
    *,
    wire: codec.WireFormat = codec.STANDARD_FORMAT,
) -> LockstepResult:
    """Step all protocols in rounds until they return.

    Every message is validated as on a network. Bodies are delivered by reference, without encoding, so
    receivers must not modify them.

    Args:
        protocols: agent -> a generator that has not been started.
        in_neighbours: agent -> its in-neighbours.
        observe: called with each round number (from 0) and the messages of that round.
        wire: the size and the types that messages may have.
    Raises:
        ProtocolMisaligned: if agents send different kinds in a round, or return in different rounds.
        AgentError: if ``accepts`` or ``accepts_direct`` rejects a message or raises.
        TypeError, ValueError: if a body cannot be encoded, or holds a number that is not finite.
        Exception: any error from a protocol, with a note that names the agent, round and kind.
    """

    def pass_on(round_: int, messages: BlockMessages) -> None:
        if observe is not None:
            observe(round_, messages.says)

    return run_block(step_protocols_in_turn(protocols, in_neighbours, validate=True, wire=wire), pass_on)


def run_block(
    block: Block, observe: Callable[[int, BlockMessages], None], *, collect_garbage: bool = False
) -> LockstepResult:
    """Run ``block``, a generator that steps all agents of the network together, until it returns their
    results.

    The first messages of each kind are encoded to check that they could be transmitted.

    Args:
        block: a block that has not been started.
        observe: called with each round number (from 0) and the messages of that round.
        collect_garbage: whether to leave the garbage collector on.
    Raises: as ``run``.
    """
    collecting = gc.isenabled()
    if not collect_garbage:
        gc.disable()  # a run creates millions of short-lived objects and almost no reference cycles
    rounds = 0
    checked_kinds: set[str] = set()
    try:
        messages = next(block)
        while True:
            if messages.kind not in checked_kinds and not messages._is_checked:
                checked_kinds.add(messages.kind)
                _check_encodable(rounds, messages)
            observe(rounds, messages)
            rounds += 1
            messages = block.send({})
    except StopIteration as stop:
        return LockstepResult(stop.value, rounds)
    finally:
        if collecting:
            gc.enable()


def _check_encodable(round_: int, messages: BlockMessages) -> None:
    """Check that the messages of the first ``MAX_CHECKED_AGENTS`` agents can be encoded."""
    wire = messages._wire
    for i, say in islice(messages.says.items(), MAX_CHECKED_AGENTS):
        try:
            for direct in say.to.values() or [None]:  # each receiver gets a message of its own
                codec.encode(codec.Prefix("", i, 0, wire=wire), 0, round_, say.kind, say.body, direct)
        except (TypeError, ValueError) as error:
            note_refused_message(error, i, round_, say.kind)
            messages._locate_refusal(error)
            raise
