"""Which protocol a run's mechanism is played by. Agents import this: names only, whatever they lead to."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.interface._members_share import MEMBERS_SHARE, start_protocol
from vicinal.node.protocol.block import one_by_one
from vicinal.node.protocol.imports import resolve

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.node.protocol import AgentConfig, AgentId, Protocol
    from vicinal.node.protocol.block import Block

_ALLOCATE = ("goods.agent:allocate", "goods.free_play:allocate_freely")
_NETWORK = ("network.agent.protocol:network", None)
# Contracts of these name their mechanism only, and agents' stores hold their fingerprints: mechanism -> what
# is played in rounds, and freely. All others name what is played as ``life``.
_LIVES: Mapping[str, tuple[str, str | None]] = {
    "private-goods": _ALLOCATE,
    "public-goods": _ALLOCATE,
    "summary": ("summary.agent:scalable", "summary.agent:scalable_freely"),
    "consensus": ("consensus.agent:consensus", "consensus.agent:consensus_freely"),
    **dict.fromkeys(("unicast", "multicast", "linear"), _NETWORK),
}
# What agents with a strategy play by these contracts, as ``module:function`` of (part, resume, strategy).
_LYING: Mapping[str, str] = {
    **dict.fromkeys(("private-goods", "public-goods"), "answers:allocating"),
    "summary": "answers:scaling",
    **dict.fromkeys(("unicast", "multicast", "linear"), "takers:quoting"),
}


# Lives that all agents of a host may lead as one party, and the module of their program for many agents: with
# ``fits(part)``, whether it plays by these public rules, ``block(parts)`` and ``longest(part, agents)``.
_TOGETHER: Mapping[str, str] = {
    "summary.agent:scalable": "summary.block",
    "goods.agent:allocate": "goods.block",
    "consensus.agent:consensus": "consensus.block",
    "trading.agent:trading": "trading.arrays.block",
}
# These begin with a census, in which a block says everybody's id.
_COUNTED = ("consensus.agent:consensus", "trading.agent:trading")


def life_of(contract: Mapping[str, Any], *, free: bool = False) -> str:
    """What agents play by these public rules, as ``module:function`` of (part, resume).

    Raises:
        ValueError: for an unknown mechanism, and one that cannot be played freely.
    """
    if "life" in contract:
        return str(contract["life"])
    name = str(contract.get("mechanism"))
    if name not in _LIVES:
        raise ValueError(
            f"unknown mechanism {name!r}; expected a contract with a life, or one of {', '.join(_LIVES)}"
        )
    life = _LIVES[name][free]
    if life is None:
        raise ValueError(f"mechanism {name!r} keeps rounds; expected no free-running agents")
    return f"vicinal.mechanisms.{life}"


def lying(contract: Mapping[str, Any]) -> str:
    """What an agent with a strategy plays by the public rules of a mechanism that has no ``life``.

    Raises:
        ValueError: for a mechanism without strategies.
    """
    name = str(contract.get("mechanism"))
    if name not in _LYING:
        raise ValueError(f"no strategies for the mechanism {name!r}; expected one that allocates")
    return f"vicinal.interface.strategies.{_LYING[name]}"


def protocol_of(part: AgentConfig, resume: Any = None) -> Protocol:
    """The protocol of ``part.contract``, from a snapshot or from the start.

    Raises:
        ValueError: for an unknown mechanism.
    """
    return start_protocol(resolve(life_of(part.rules, free=part.free)), part, resume)


def block_of(
    parts: Mapping[AgentId, AgentConfig], protocol: Callable[[AgentConfig, Any], Protocol] = protocol_of
) -> Block:
    """Agents that are stepped together: as arrays if their mechanism has a program for that, else in turn.

    Args:
        parts: member -> what it knows; the public rules are the same for all.
        protocol: what every member plays.
    Raises:
        ValueError: as ``protocol_of``.
    """
    first = next(iter(parts.values()))
    module = _TOGETHER.get(_life(first)) if protocol is protocol_of else None
    if module is not None and resolve(f"vicinal.mechanisms.{module}:fits")(first):
        block: Block = resolve(f"vicinal.mechanisms.{module}:block")(parts)
        return block
    hears = {i: part.in_neighbours for i, part in parts.items()}
    return one_by_one({i: protocol(part, None) for i, part in parts.items()}, hears, validate=True)


def longest(part: AgentConfig, agents: int) -> int | None:
    """How many bytes a member of a block says in a round at most; None: that is not known.

    Args:
        part: of the agent.
        agents: how many there are; their ids are about as long as its own.
    """
    module = _TOGETHER.get(_life(part))
    return None if module is None else int(resolve(f"vicinal.mechanisms.{module}:longest")(part, agents))


def longest_shared(parts: Mapping[AgentId, AgentConfig]) -> int:
    """How many bytes a block of some of these agents says for all its members in a round at most."""
    return sum(len(i) + 2 for i in parts) if _life(next(iter(parts.values()))) in _COUNTED else 0


def _life(part: AgentConfig) -> str:
    if MEMBERS_SHARE in part.rules:
        return MEMBERS_SHARE  # has no vectorised form
    return life_of(part.rules, free=part.free).removeprefix("vicinal.mechanisms.")
