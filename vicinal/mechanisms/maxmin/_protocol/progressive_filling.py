"""The protocol that computes dominant resource fairness by progressive filling.

An agent's dominant share is the largest fraction of any one supply that it uses. All dominant shares rise
together. When a link is full its users keep their shares, and the others continue.
"""

import math
import sys
from collections.abc import Generator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.maxmin._protocol.schema import typed_input
from vicinal.node.consensus.extremes import minimum
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import POSITIVE, TEXT, many, optional, real, row

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig

# Marks a link that can no longer limit anyone's share, because all its users' shares are final.
UNLIMITED_SHARE = sys.float_info.max
# The relative tolerance for ties between links. As the agents' shares rise, links that become full at nearly
# the same share are treated as filling together.
TIE_TOLERANCE = 1e-13
# The message format in which an agent states the capacities of the links that it manages.
_SUPPLIES = many(row(TEXT, POSITIVE))
# The message format in which an agent lists those of its links that are full.
_LINKS = many(TEXT)
# The message format in which an agent states its needs. Each entry is (link, fraction of the link used per
# unit of dominant share, final dominant share or None). An agent's dominant share is the largest fraction of
# any link that the agent uses.
_DEMANDS = many(row(TEXT, real(5e-324, 1.0), optional(real(0.0, 1.0))))


def run_progressive_filling(
    config: AgentConfig, claimed: Mapping[str, str], agents: int, diameter: int
) -> Generator[Say, Heard, tuple[float, int]]:
    """Run progressive filling, and return the number of jobs allocated to this agent and the rounds taken.

    Each stage takes ``diameter + 2`` rounds, as does a final stage that detects the end.

    Args:
        claimed: the agent that manages each of the links that this agent claims to need.
        agents, diameter: the size and diameter of the graph, from discovery.
    """
    private = typed_input(config.private)
    me = config.agent
    holds = private["holds"]
    coefficients = private.get("coefficients", {})

    def accepts_supplies(body: Any, src: str) -> bool:
        return _SUPPLIES(body) and {j for j, holder in claimed.items() if holder == src} <= dict(body).keys()

    def accepts_demands(demands: Any, src: str) -> bool:
        return _DEMANDS(demands) and len({entry[0] for entry in demands} & holds.keys()) == len(demands)

    heard = yield Say(tuple(holds.items()), kind="supplies", accepts=accepts_supplies)
    fractions = {
        j: coefficients.get(j, 1.0) / (holds if holder == me else dict(heard.messages[holder]))[j]
        for j, holder in claimed.items()
    }
    per_job = max(fractions.values(), default=0.0)
    share: float | None = None
    level, rounds = 0.0, 1
    for _ in range(agents + 1):  # every stage but the last fixes at least one agent's share
        to: dict[str, tuple[Any, ...]] = {}
        for j, holder in claimed.items():
            to[holder] = (*to.get(holder, ()), (j, fractions[j] / per_job, share))
        local_demands = to.pop(me, ())
        heard = yield Say(
            None,
            to=to,
            kind="demands",
            accepts=lambda body, src: body is None,
            accepts_direct=accepts_demands,
        )
        entries = [entry for demands in (local_demands, *heard.direct.values()) for entry in demands]
        levels = {j: _saturating_share([entry[1:] for entry in entries if entry[0] == j]) for j in holds}
        (lowest,) = yield from minimum((min(levels.values(), default=UNLIMITED_SHARE),), diameter)
        rounds += 1 + diameter
        if lowest == UNLIMITED_SHARE:
            break
        level = min(max(level, lowest), 1.0)
        full = tuple(j for j in holds if levels[j] <= level * (1.0 + TIE_TOLERANCE))
        heard = yield Say(full, kind="full-links", accepts=_LINKS)
        rounds += 1
        full_links = {**heard.messages, me: full}
        if share is None and any(j in full_links[holder] for j, holder in claimed.items()):
            share = level
    return (share / per_job if share else 0.0), rounds


def _saturating_share(users: Sequence[tuple[float, float | None]]) -> float:
    """Return the dominant share at which a link becomes full if the shares of its users rise together.
    Shares that are already final stay fixed. Return ``UNLIMITED_SHARE`` if all shares are final.
    """
    rising = math.fsum(rate for rate, share in users if share is None)
    taken = math.fsum(rate * share for rate, share in users if share is not None)
    return min(max(1.0 - taken, 0.0) / rising, UNLIMITED_SHARE) if rising else UNLIMITED_SHARE
