"""Plan how agents that share a process combine their messages. Such a process (a host group) steps all its
agents together, and appears to the other processes as a single node.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.broker import codec
from vicinal.interface.registry import max_group_overhead_bytes, max_message_bytes
from vicinal.node.protocol.host_group import build_host_config

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.node.protocol import AgentConfig
    from vicinal.topologies import LoadedScenario

VECTORISED_FACTORY = "vicinal.interface.registry:block_of"


@dataclass(frozen=True, slots=True)
class HostGroupPlan:
    """The configuration of a host group: a process whose agents communicate with other processes as a single
    node.

    Attributes:
        seat: the host's configuration as a node in the graph of hosts.
        start: the group's section of the host's start message.
    """

    seat: AgentConfig
    start: dict[str, Any]


def plan_host_groups(
    loaded: LoadedScenario,
    parts: Mapping[str, AgentConfig],
    shares: Sequence[Sequence[str]],
    word: int | None = None,
    block: str = VECTORISED_FACTORY,
) -> list[HostGroupPlan] | None:
    """Plan how the agents in each process form a group that communicates with other processes as a single
    node. Return one plan per process, or None if the run does not allow such groups.

    Groups require synchronous rounds without faults or durable stores, and each host's outgoing traffic must
    fit into one message per round.

    Args:
        loaded, parts: the scenario and each agent's configuration.
        shares: the agents of each host.
        word: maximum bytes that an agent sends per round. None uses the mechanism's bound.
        block: ``module:function`` that steps the agents of a host.
    """
    spec, one = loaded.spec, next(iter(parts.values()))
    if (
        len(shares) in (1, len(parts))
        or one.free
        or spec.faults is not None
        or spec.recovery.durable != "none"
    ):
        return None
    names = [f"host-{host}" for host in range(len(shares))]
    home = {agent: name for name, share in zip(names, shares, strict=True) for agent in share}
    said: Counter[str] = Counter()  # bytes that each host sends to other hosts per round
    for i, part in parts.items():
        bytes_ = word if word is not None else max_message_bytes(part, len(parts))
        if bytes_ is None:
            return None
        if any(home[j] != home[i] for j in part.heard_by):
            said[home[i]] += bytes_
    shared = max_group_overhead_bytes(parts) if word is None else 0
    if max(said.values(), default=0) + shared > codec.SIZE_LIMIT:
        return None
    found = []
    for name, share in zip(names, shares, strict=True):
        members = {i: parts[i] for i in share}
        near = {j for part in members.values() for j in (*part.hears, *part.heard_by)} - members.keys()
        homes = {j: home[j] for j in sorted(near)}
        start = {"host": name, "homes": homes, "hosts": len(shares), "block": block}
        found.append(HostGroupPlan(build_host_config(name, members, homes), start))
    return found
