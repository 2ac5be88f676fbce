"""An async agent that follows the mean of changing readings.

The method is relaxed ADMM with penalty 1, for the sum of (x - reading)^2 / 2. An agent i keeps a *pull*
z_ij for each neighbour j. Its estimate x_i is the mean of its reading and its pulls. It offers
2 x_i - z_ij to j, which moves z_ji towards that.

At rest, z_ij + z_ji = 2 x_i = 2 x_j on every link, so all estimates are equal. The terms z_ij - x then cancel
in pairs, which leaves the sum of (reading - x) at zero. No step has to preserve a sum, so lost and repeated
messages and restarts cannot shift the result, and the agent needs neither a store nor sequence numbers.
"""

import asyncio
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from vicinal.node._async.node import Node

# The share of a neighbour's offer that is taken over. It must be below 1, and this value was fast on rings,
# stars, grids and complete graphs, with and without losses.
_RELAXATION = 0.8
_SILENT_PERIODS = 10  # by default, a neighbour counts as gone after so many periods; arbitrary
# When the last reading has gone, relays would pass its value around for ever. But their distances to it grow
# by one in each period, so they give up at this arbitrary distance.
_MAX_RELAY_HOPS = 30


@dataclass(slots=True)
class _Link:
    """A neighbour that has been heard lately.

    Attributes:
        pull: None unless messages pass both ways, and the neighbour has an estimate.
        hops: the neighbour's distance to the nearest reading.
    """

    heard_at: float = 0.0
    pull: Any = None
    hops: int = 0

    def receive(self, body: object) -> None:
        """Take ``(hops, offer)``. Anything else says that the neighbour has nothing to offer."""
        match body:
            case (int(hops), float() | np.ndarray() as offer) if _is_finite(offer):
                is_new = self.pull is None or np.shape(self.pull) != np.shape(offer)
                self.pull = offer if is_new else self.pull + _RELAXATION * (offer - self.pull)
                self.hops = hops
            case _:
                self.pull = None


async def live_average(node: Node) -> None:
    """Keep ``node.state["estimate"]`` near the mean of the present agents' readings, until cancelled.

    The reading is ``node.private``, a number or an array, and you may assign a new one at any time. An agent
    whose reading is None or not finite only relays. Each connected part of the agents that are present finds
    its own mean. After a change, estimates may briefly leave the range of the readings. The estimate is None
    while no reading is within 30 hops.

    ``rules["period"]`` is the seconds between two messages to a neighbour, by default 1.
    ``rules["patience"]`` is the seconds after which a silent neighbour is left out, by default 10 periods.

    The method is relaxed ADMM, which needs no store.

    Args:
        node: the agent's node, of which it takes all messages.

    Raises:
        ValueError: if an edge goes only one way, a reading is no number, or readings differ in shape.

    Examples:
        >>> import vicinal
        >>> from vicinal.agents import live_average
        >>> path = [("a", "b"), ("b", "c")]
        >>> readings = {"a": 18, "b": 21, "c": 27}
        >>> run = vicinal.Simulation(path, live_average, private=readings, duration=30).run()
        >>> round(run.states["a"]["estimate"], 3)
        22.0
    """
    if set(node.neighbours) != set(node.in_neighbours):
        raise ValueError(f"agent {node.id} has one-way edges; expected an undirected graph")
    period = _read_seconds(node, "period", 1.0, above=0.0)
    patience = _read_seconds(node, "patience", _SILENT_PERIODS * period, above=period)
    links: dict[Any, _Link] = {}

    async def listen() -> None:
        async for sender, body in node:
            link = links.setdefault(sender, _Link())
            link.heard_at = node.time()
            link.receive(body)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(listen())
        while True:
            for silent in [j for j, link in links.items() if node.time() - link.heard_at > patience]:
                del links[silent]
            estimate, hops = _estimate_mean(node, links)
            node.state["estimate"] = estimate
            if estimate is not None:
                node.record(estimate=estimate)
            for j in node.neighbours:
                if estimate is None or j not in links:
                    node.send(j, None)
                else:
                    pull = estimate if links[j].pull is None else links[j].pull
                    node.send(j, (hops, 2 * estimate - pull))
            await asyncio.sleep(period)


def _estimate_mean(node: Node, links: dict[Any, _Link]) -> tuple[Any, int]:
    """Return the estimate or None, and the agent's distance to the nearest reading."""
    terms = {j: link.pull for j, link in links.items() if link.pull is not None}
    hops = 1 + min((links[j].hops for j in terms), default=_MAX_RELAY_HOPS)
    if (reading := _read_input(node)) is not None:
        terms[node.id] = reading
        hops = 0
    if hops > _MAX_RELAY_HOPS:
        return None, hops
    shapes = {j: np.shape(term) for j, term in terms.items()}
    if len(set(shapes.values())) > 1:
        raise ValueError(f"agent {node.id} got readings of the shapes {shapes!r:.200}; expected one shape")
    return sum(terms.values()) / len(terms), hops


def _read_seconds(node: Node, key: str, default: float, *, above: float) -> float:
    seconds = node.rules.get(key, default)
    if not isinstance(seconds, int | float) or not above < seconds < math.inf:
        raise ValueError(f"rules[{key!r}]: got {seconds!r:.100}; expected more than {above:g} seconds")
    return seconds


def _read_input(node: Node) -> Any:
    """Return the reading as a float or an array of floats, or None if the agent only relays."""
    if node.private is None or (isinstance(node.private, dict) and not node.private):
        return None
    try:
        reading = np.array(node.private, float)
    except TypeError, ValueError:
        raise ValueError(
            f"agent {node.id}: node.private is {node.private!r:.100}; expected a number, an array or None"
        ) from None
    if not _is_finite(reading):
        return None
    return reading if reading.ndim else float(reading)


def _is_finite(value: Any) -> bool:
    return np.result_type(value).kind == "f" and bool(np.isfinite(value).all())
