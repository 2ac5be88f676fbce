"""What the network agrees on in a step with Newton's prices: least numbers, and all links' summaries."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol.shapes import many, reals, row, text

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping


Numbers = tuple[float, ...]
Packed = tuple[Any, ...]

# Letters of a name: of a link, or a group and a number behind it.
LONGEST = 80


def agreement(
    values: Numbers,
    own: Mapping[str, Packed],
    rounds: int,
    summary: Callable[[str, Any], bool],
) -> Generator[Say, Heard, tuple[Numbers, dict[str, Packed]]]:
    """The smallest of every value, as ``vicinal.node.consensus.extremes.minimum``, and the summaries of all
    links.

    Guarantee: the same at every agent if ``rounds`` is at least the diameter. A summary is said once by every
    agent.

    Args:
        values: this agent's numbers, finite; as many as every other agent's.
        own: the summaries that this agent has made, as plain values; no other agent makes one of the same
            link.
        rounds: the same at every agent.
        summary: whether a name and a value may be a link and its summary.
    """
    width, held = len(values), dict(own)
    best = tuple(v + 0.0 for v in values)  # no -0.0, which equals 0.0 but has other bits
    fresh = tuple(held.items())

    shape = row(reals(width), many(row(text(1, LONGEST), lambda packed: True)))

    def accepts(body: Any, src: AgentId) -> bool:
        return shape(body) and all(summary(*item) for item in body[1])

    for _ in range(rounds):
        heard = yield Say((best, fresh), kind="agreement", accepts=accepts)
        found: dict[str, Any] = {}
        for numbers, items in heard.messages.values():
            best = tuple(map(min, best, numbers))
            found.update({name: packed for name, packed in items if name not in held})
        held.update(found)
        fresh = tuple(found.items())
    return best, {name: held[name] for name in sorted(held)}
