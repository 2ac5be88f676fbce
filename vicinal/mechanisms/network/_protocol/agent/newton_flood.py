"""Send every agent the data that it needs to update prices with Newton's method.

Agents flood a summary of each link. In the same rounds, they find the network-wide minima of their values.
"""

from collections.abc import Callable, Generator, Mapping
from typing import Any

from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol.shapes import exactly, many, reals, row

Numbers = tuple[float, ...]
type PackedSummary = tuple[object, ...]


def flood_newton_inputs(
    values: Numbers,
    own: Mapping[str, PackedSummary],
    rounds: int,
    summary: Callable[[str, object], bool],
) -> Generator[Say, Heard, tuple[Numbers, dict[str, PackedSummary]]]:
    """Flood the inputs of a Newton price update to all agents. Return the element-wise minimum of all agents'
    ``values``, and a summary of each link's prices and demands.

    Every agent returns the same result if ``rounds`` is at least the diameter. Each agent broadcasts each
    summary once.

    Args:
        values: this agent's finite numbers. All agents must pass the same number of values.
        own: the summaries that this agent computed, as plain values. Only one agent summarises each link.
        rounds: the number of rounds, the same at every agent.
        summary: the validator of a received link name and summary.
    """
    width, summaries = len(values), dict(own)
    # Adding 0.0 turns -0.0 into 0.0, so that all agents get the same bits.
    minima = tuple(v + 0.0 for v in values)
    fresh = tuple(summaries.items())

    shape = row(reals(width), many(row(exactly(str), lambda packed: True)))

    def accepts(body: Any, src: AgentId) -> bool:
        return shape(body) and all(summary(*item) for item in body[1])

    for _ in range(rounds):
        heard = yield Say((minima, fresh), kind="agreement", accepts=accepts)
        received: dict[str, Any] = {}
        for numbers, items in heard.messages.values():
            minima = tuple(map(min, minima, numbers))
            received.update({name: packed for name, packed in items if name not in summaries})
        summaries.update(received)
        fresh = tuple(received.items())
    return minima, {name: summaries[name] for name in sorted(summaries)}
