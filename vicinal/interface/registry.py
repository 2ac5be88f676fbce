"""Find the protocol that an agent should run, given the settings that all agents share (the public rules).
Protocols are imported on demand, because every agent loads this module.
"""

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
# Maps a mechanism's name to its (synchronous, asynchronous) protocols. Other mechanisms name their protocol
# under the key ``life`` in the settings that all agents share. Adding that key for the mechanisms listed here
# would change the hash of their settings, which would invalidate the state that agents have saved for crash
# recovery.
_LIVES: Mapping[str, tuple[str, str | None]] = {
    "private-goods": _ALLOCATE,
    "public-goods": _ALLOCATE,
    "summary": ("summary.agent:scalable", "summary.agent:scalable_freely"),
    "consensus": ("consensus.agent:consensus", "consensus.agent:consensus_freely"),
    **dict.fromkeys(("unicast", "multicast", "linear"), _NETWORK),
}
# Maps a mechanism's name to the protocol that its deviating agents run, called with (config, resume,
# strategy). Only mechanisms whose honest protocol is listed in ``_LIVES`` appear here.
_LYING: Mapping[str, str] = {
    **dict.fromkeys(("private-goods", "public-goods"), "goods.strategies:allocating"),
    "summary": "summary.strategies:scaling",
    **dict.fromkeys(("unicast", "multicast", "linear"), "network.strategies:quoting"),
}


# This maps a protocol to the module of its vectorised implementation, which runs all agents of one process
# together. Each module provides three functions: ``fits`` tells whether a configuration is supported,
# ``block`` creates the object that runs the agents, and ``longest`` bounds the message size.
_TOGETHER: Mapping[str, str] = {
    "summary.agent:scalable": "summary.block",
    "goods.agent:allocate": "goods.block",
    "consensus.agent:consensus": "consensus.block",
    "trading.agent:trading": "trading.arrays.block",
    "maxmin.agent:maxmin": "maxmin._block",
    "convex.agent:clearing": "convex._block",
    "apex.voting:voting": "apex._block",
}
# These protocols begin by counting the agents, and each process then sends a list of its agents' ids. The
# bound on message size must leave room for that list.
_COUNTED = ("consensus.agent:consensus", "trading.agent:trading")


def life_of(contract: Mapping[str, Any], *, free: bool = False) -> str:
    """Return the protocol's ``module:function`` path, given the settings that all agents share.

    Raises:
        ValueError: if the mechanism is unknown, or has no asynchronous protocol and ``free`` is set.
    """
    if "life" in contract:
        return str(contract["life"])
    name = str(contract.get("mechanism"))
    if name not in _LIVES:
        raise ValueError(
            f"unknown mechanism {name!r}; expected rules with a `life` key, or one of {', '.join(_LIVES)}"
        )
    life = _LIVES[name][free]
    if life is None:
        raise ValueError(f"mechanism {name!r} runs only in rounds, not in asynchronous mode")
    return f"vicinal.mechanisms.{life}"


def lying(contract: Mapping[str, Any]) -> str:
    """Return the import path of the protocol that a deviating agent runs.

    This covers only the built-in mechanisms listed in ``_LYING``, whose public rules do not name a protocol
    under the key ``life``.

    Raises:
        ValueError: for a mechanism without strategies.
    """
    name = str(contract.get("mechanism"))
    if name not in _LYING:
        raise ValueError(f"no strategies for the mechanism {name!r}; expected one that allocates")
    return f"vicinal.mechanisms.{_LYING[name]}"


def protocol_of(part: AgentConfig, resume: Any = None) -> Protocol:
    """Start an agent's protocol, from a snapshot or from the beginning.

    Raises:
        ValueError: for an unknown mechanism.
    """
    return start_protocol(resolve(life_of(part.rules, free=part.free)), part, resume)


def block_of(
    parts: Mapping[AgentId, AgentConfig], protocol: Callable[[AgentConfig, Any], Protocol] = protocol_of
) -> Block:
    """Return an object that advances several agents of one process together, round by round. It uses the
    mechanism's vectorised implementation if one applies, and each agent's own protocol otherwise.

    Args:
        parts: each member's configuration. All must have the same public rules.
        protocol: the function that starts a member's protocol.
    Raises:
        ValueError: for an unknown mechanism.
    """
    first = next(iter(parts.values()))
    module = _TOGETHER.get(_life(first)) if protocol is protocol_of else None
    if module is not None and resolve(f"vicinal.mechanisms.{module}:fits")(first):
        block: Block = resolve(f"vicinal.mechanisms.{module}:block")(parts)
        return block
    hears = {i: part.in_neighbours for i, part in parts.items()}
    return one_by_one({i: protocol(part, None) for i, part in parts.items()}, hears, validate=True)


def longest(part: AgentConfig, agents: int) -> int | None:
    """Return an upper bound on the number of bytes that one agent sends per round, or None if no bound is
    known. The bound applies to the vectorised implementation, which runs all agents of a process together.

    Args:
        part: the member's configuration.
        agents: the number of agents, whose ids are assumed to be about as long as the member's.
    """
    module = _TOGETHER.get(_life(part))
    bound = None if module is None else resolve(f"vicinal.mechanisms.{module}:longest")(part, agents)
    return None if bound is None else int(bound)


def longest_shared(parts: Mapping[AgentId, AgentConfig]) -> int:
    """Return an upper bound on the extra bytes per round that a process sends when it runs these agents
    together. These bytes come in addition to each agent's own data.
    """
    return sum(len(i) + 2 for i in parts) if _life(next(iter(parts.values()))) in _COUNTED else 0


def _life(part: AgentConfig) -> str:
    if MEMBERS_SHARE in part.rules:
        return MEMBERS_SHARE  # the protocol that scales the capacity has no vectorised implementation
    return life_of(part.rules, free=part.free).removeprefix("vicinal.mechanisms.")
