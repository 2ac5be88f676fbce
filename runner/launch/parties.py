"""Whether hosts play their agents as one, and what each is told for that."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.broker import codec
from vicinal.interface.registry import longest, longest_shared
from vicinal.node.protocol.party import seat

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.node.protocol import AgentConfig
    from vicinal.topologies import LoadedScenario

BLOCK = "vicinal.interface.registry:block_of"


@dataclass(frozen=True, slots=True)
class HostGroupPlan:
    """One host that plays its agents as one.

    Attributes:
        seat: its own part, among the hosts.
        start: what its start message says of it.
    """

    seat: AgentConfig
    start: dict[str, Any]


def parties_of(
    loaded: LoadedScenario,
    parts: Mapping[str, AgentConfig],
    shares: Sequence[Sequence[str]],
    word: int | None = None,
    block: str = BLOCK,
) -> list[HostGroupPlan] | None:
    """The hosts, if their agents can be played as one: nothing is asked for that concerns single agents, and
    what one host hears of another fits into one message a round.

    Args:
        loaded, parts: the scenario, and what each agent knows.
        shares: the agents of each host.
        word: how many bytes an agent says in a round at most; None: as the mechanism says.
        block: what steps the agents of a host, as ``module:function``.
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
    said: Counter[str] = Counter()  # bytes that a host says to others in a round
    for i, part in parts.items():
        bytes_ = word if word is not None else longest(part, len(parts))
        if bytes_ is None:
            return None
        if any(home[j] != home[i] for j in part.heard_by):
            said[home[i]] += bytes_
    shared = longest_shared(parts) if word is None else 0
    if max(said.values(), default=0) + shared > codec.SIZE_LIMIT:
        return None
    found = []
    for name, share in zip(names, shares, strict=True):
        members = {i: parts[i] for i in share}
        near = {j for part in members.values() for j in (*part.hears, *part.heard_by)} - members.keys()
        homes = {j: home[j] for j in sorted(near)}
        start = {"host": name, "homes": homes, "hosts": len(shares), "block": block}
        found.append(HostGroupPlan(seat(name, members, homes), start))
    return found
