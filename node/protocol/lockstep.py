"""The sequential simulation: all agents in turn, no network. Every other run must equal it, bit for bit."""

from __future__ import annotations

import gc
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any

from vicinal.broker import codec
from vicinal.node.protocol.block import one_by_one
from vicinal.node.protocol.errors import Misaligned
from vicinal.node.protocol.protocol import Heard, Protocol, Say

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal.node.protocol.block import Block, BlockMessages
    from vicinal.node.protocol.part import AgentId

__all__ = ["CHECKED", "Heard", "LockstepResult", "Misaligned", "Protocol", "Say", "play", "run"]

# Agents whose first words of a kind are encoded: what all say has one form.
CHECKED = 100


@dataclass(frozen=True, slots=True)
class LockstepResult:
    """How a sequential simulation ended.

    Attributes:
        results: agent -> what its protocol returned.
        rounds: rounds until then, the same for all.
    """

    results: Mapping[AgentId, Any]
    rounds: int


def run(
    protocols: Mapping[AgentId, Protocol],
    hears: Mapping[AgentId, Sequence[AgentId]],
    observe: Callable[[int, Mapping[AgentId, Say]], None] | None = None,
) -> LockstepResult:
    """Step all protocols in rounds until they return.

    What is said is handed over as it is, not encoded: readers must leave it as it is, too. Some 2
    microseconds an agent and round come on top of what the protocols take.

    Args:
        protocols: agent -> a generator not yet started.
        hears: agent -> the agents it listens to.
        observe: called with every round (from 0) and what everybody says in it.
    Raises:
        Misaligned: if two agents' kinds differ in a round, or some return in a round and others do not.
        TypeError, ValueError: for words that no message can carry.
        Exception: whatever a protocol raises; a note names the agent, the round and the kind.
    """

    def pass_on(round_: int, spoken: BlockMessages) -> None:
        if observe is not None:
            observe(round_, spoken.says)

    return play(one_by_one(protocols, hears, validate=True), pass_on)


def play(block: Block, observe: Callable[[int, BlockMessages], None]) -> LockstepResult:
    """Step a block that is the whole network until it returns.

    The first words of every kind are encoded to see whether a network could carry them.

    Args:
        block: not yet started.
        observe: called with every round (from 0) and what is said in it.
    Raises: as ``run``.
    """
    collecting = gc.isenabled()
    gc.disable()  # a run makes millions of small objects, which end with their round, and hardly any cycle
    rounds, seen = 0, set[str]()
    try:
        spoken = next(block)
        while True:
            if spoken.kind not in seen:
                seen.add(spoken.kind)
                _check(rounds, spoken.says)
            observe(rounds, spoken)
            rounds += 1
            spoken = block.send({})
    except StopIteration as stop:
        return LockstepResult(stop.value, rounds)
    finally:
        if collecting:
            gc.enable()


def _check(round_: int, says: Mapping[AgentId, Say]) -> None:
    """Encode what some agents say."""
    for i, say in islice(says.items(), CHECKED):
        try:
            codec.encode(codec.Prefix("", i, 0), 0, round_, say.kind, say.body, dict(say.to))
        except (TypeError, ValueError) as error:
            error.add_note(f"agent {i}, round {round_} ({say.kind})")
            raise
