"""Flow updating: distributed averaging that recovers from lost messages and lost state. It is faster than
ratio consensus on sparse graphs.
"""

import math
from collections.abc import Generator, Mapping, Sequence

from vicinal.node._values.node_order import sort_nodes
from vicinal.node.consensus.average import (
    NO_ESTIMATE,
    AverageResult,
    Tolerance,
    is_plausible_value,
    is_within,
    round_measurements,
    validate_input,
)
from vicinal.node.protocol import AgentId, Heard, Say

# What an agent stores about one neighbour: (id, net value transferred to it, its latest estimate of the mean,
# the step at which it sent that estimate). The estimate is None before the neighbour's first message.
Link = tuple[str, float, float | None, int]
Snapshot = tuple[int, bool, float, tuple[Link, ...]]
type _Links = dict[AgentId, tuple[float, float | None, int]]  # the other entries of each `Link`, by its id


def flow_updating(
    x: float,
    neighbours: Sequence[AgentId],
    tolerance: Tolerance | None = None,
    max_rounds: int | None = None,
    facts: Mapping[str, float] | None = None,
    resume: Snapshot | None = None,
) -> Generator[Say, Heard, AverageResult]:
    """Compute the mean by flow updating. An agent's estimate is its input minus its outgoing flows.

    Each message carries a link's total flow, and the receiver adopts its negative. The next message that
    arrives therefore repairs any loss, duplicate or state loss at either end.

    Guarantee: the estimates add up to the inputs whenever no message is in flight. On a connected undirected
    graph without permanent link failures, every estimate converges geometrically to the mean.

    An agent sends a link's flow only after receiving from that neighbour. This changes nothing at a fresh
    start, when all flows are zero. After a restart without a snapshot, it makes the agent adopt the
    neighbour's flow. The estimate is invalid until every neighbour has sent a message. Flows travel as direct
    messages, and the broadcast is (tick, estimate). The tick identifies repeated messages, which must not
    undo later updates.

    Args:
        x: this agent's finite input.
        neighbours: the neighbours in an undirected graph.
        tolerance: if set, report whether all neighbours' estimates are this close, instead of the estimate.
        max_rounds: the round limit, the same at every agent.
        facts: measurements to record with the first round.
        resume: a snapshot, or None.
    Raises:
        ValueError: if ``x`` is not finite.
    """
    x = validate_input(x)
    links: _Links
    if resume is None:
        tick = 0
        converged = False
        residual = math.inf
        links = dict.fromkeys(sort_nodes(neighbours), (0.0, None, -1))
    else:
        tick, converged, residual, packed_links = resume
        links = {
            j: (flow, neighbour_estimate, last_tick)
            for j, flow, neighbour_estimate, last_tick in packed_links
        }
    while True:
        snapshot = (tick, converged, residual, tuple((j, *link) for j, link in links.items()))
        average, is_valid = _level_estimates(x, links)
        report: float | bool = average if is_valid else NO_ESTIMATE
        heard = yield Say(
            (tick, average),
            to={
                j: flow
                for j, (flow, neighbour_estimate, _) in links.items()
                if neighbour_estimate is not None
            },
            kind="flow",
            accepts=is_flow_message,
            report=report if tolerance is None else converged and is_valid,
            record=round_measurements(average if is_valid else None, residual, facts if tick == 0 else None),
            snapshot=snapshot,
            survives=True,
        )
        tick += 1
        _adopt_flows(links, heard)
        residual = max(
            (abs(neighbour_estimate - average) for _, neighbour_estimate in heard.messages.values()),
            default=math.inf if links else 0.0,  # an agent that is left alone has its exact mean
        )
        converged = is_within(residual, tolerance, tick)
        if heard.decision is not None or tick == max_rounds:
            return AverageResult(average, tick, heard.decision is not None)


def _level_estimates(x: float, links: _Links) -> tuple[float, bool]:
    """Adjust the flows so that the estimates of this agent and its neighbours all equal their average.

    Return that average, and whether it includes every neighbour.
    """
    local_estimate = x - math.fsum(flow for flow, _, _ in links.values())
    estimates = [
        neighbour_estimate for _, neighbour_estimate, _ in links.values() if neighbour_estimate is not None
    ]
    average = (local_estimate + sum(estimates)) / (1 + len(estimates))
    for j, (flow, neighbour_estimate, last_tick) in links.items():
        if neighbour_estimate is not None:
            links[j] = (flow + average - neighbour_estimate, average, last_tick)
    return average, len(estimates) == len(links)


def _adopt_flows(links: _Links, heard: Heard) -> None:
    """Take over the flows and estimates in new messages, and forget the neighbours that are gone."""
    for j, body in heard.messages.items():
        sent_tick, neighbour_estimate = body
        flow, _, last_tick = links.get(j, (0.0, None, -1))
        if sent_tick != last_tick and j not in heard.gone:
            received_flow = heard.direct.get(j)
            links[j] = (
                -received_flow if is_plausible_value(received_flow) else flow,
                neighbour_estimate,
                sent_tick,
            )
    for j in heard.gone:
        links.pop(j, None)


def is_flow_message(body: object, src: AgentId) -> bool:
    """Return whether a message body is a valid pair of the sender's step count and its estimate."""
    return (
        type(body) is tuple
        and len(body) == 2
        and type(body[0]) is int
        and 0 <= body[0] < 2**62
        and is_plausible_value(body[1])
    )
