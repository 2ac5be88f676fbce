"""Compute the mean by ratio consensus with running sums. The algorithm tolerates lost, delayed, reordered
and duplicated messages, and agents that lose their state.
"""

import math
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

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

type RunningSums = tuple[float, float]
Snapshot = tuple[
    float, float, float | None, float | bool, float, int, tuple[tuple[str, float, float, float, float], ...]
]

# An agent's estimate of the mean is a ratio, and is valid only if its denominator exceeds this threshold.
# After a restart, the denominator can be zero or negative for a while.
MIN_DENOMINATOR = 1e-6


def ratio(
    x: float,
    neighbours: Sequence[AgentId],
    weight: float = 1.0,
    tolerance: Tolerance | None = None,
    max_rounds: int | None = None,
    facts: Mapping[str, float] | None = None,
    resume: Snapshot | None = None,
) -> Generator[Say, Heard, AverageResult]:
    """Compute the mean of all agents' inputs by ratio consensus.

    An agent's estimate is y / z, where y starts as its input and z as its weight. In every round it gives a
    share of both to each neighbour.

    An agent sends the running sums (S, T) of all shares offered on a link. The receiver adds their difference
    from the sums (RS, RT) that it received before. The latest message thus supersedes all earlier ones, which
    may be lost, duplicated or reordered. Agents send first and then absorb that round's messages, which takes
    at most half as many rounds as the opposite order.

    Guarantee: every agent always satisfies ``y + sum_j S_j - sum_j RS_j = x`` up to rounding, and likewise
    for z. On a connected undirected graph without permanent link failures, every estimate therefore converges
    geometrically to ``sum x / sum weight``. An agent may restart from any snapshot or from none: its sums are
    then *lower*, and the difference takes back the shares of its previous incarnation. Estimates differ
    slightly between agents, so never compare them with ``==`` or base payments on them.

    While all of an agent's links are equally old, their sums are equal and are sent as one broadcast, in
    either mode and regardless of loss. A link that is added later starts from zero at both ends, and the sums
    then travel as direct messages. When a neighbour leaves, all shares exchanged with it are reversed once.

    In asynchronous mode, equal estimates and small residuals do not prove convergence, because shares with
    other ratios may be in transit. Stop with ``asynchronous_windows``, which accounts for them.

    S grows by about mean / (1 + d) per round and loses precision, so start a new epoch every 1e5 rounds.

    Args:
        x: this agent's finite input.
        neighbours: the neighbours in an undirected graph.
        weight: the initial z. Use 1 everywhere for the mean, or 1 at one agent and 0 elsewhere for the sum.
        tolerance: if set, report whether all neighbours' ratios are this close, instead of the estimate.
        max_rounds: the round limit, the same at every agent.
        facts: measurements to record with the first round.
        resume: a snapshot, or None.
    Raises:
        ValueError: if ``x`` or ``weight`` is not finite.
    """
    report: float | bool
    if resume is None:
        mass = _Mass(
            validate_input(x), validate_input(weight), {j: _new_link() for j in sort_nodes(neighbours)}
        )
        estimate = mass.ratio()
        residual = math.inf
        rounds = 0
        report = False if tolerance is not None else _estimate_to_report(estimate)
    else:
        y, z, estimate, report, residual, rounds, links = resume
        mass = _Mass(y, z, {j: list(sums) for j, *sums in links})
    while True:
        # Take the crash-recovery snapshot before computing this round's messages. An agent restored from it
        # then sends exactly the same messages again.
        snapshot = (mass.y, mass.z, estimate, report, residual, rounds, mass.pack_links())
        broadcast, direct = mass.offer_shares()
        heard = yield Say(
            broadcast,
            to=direct,
            kind="ratio",
            accepts=is_running_sums_message,
            report=report,
            record=round_measurements(estimate, residual, facts if rounds == 0 else None),
            snapshot=snapshot,
            survives=True,
        )
        rounds += 1
        received_ratios = mass.absorb_shares(heard)
        mass.reverse_shares(heard.gone)
        current = mass.ratio()
        if current is None:
            residual = math.inf
        elif not mass.links:
            estimate = current
            residual = 0.0  # an agent that is left alone has its exact mean
        else:
            estimate = current
            # The residual is the largest difference between this agent's estimate and a neighbour's. Keep its
            # previous value if the neighbours sent nothing new.
            residual = max((abs(share_ratio - current) for share_ratio in received_ratios), default=residual)
        report = _estimate_to_report(current) if tolerance is None else is_within(residual, tolerance, rounds)
        if heard.decision is not None or rounds == max_rounds:
            return AverageResult(estimate, rounds, heard.decision is not None)


def _estimate_to_report(estimate: float | None) -> float:
    return NO_ESTIMATE if estimate is None else estimate


def _new_link() -> list[float]:
    return [0.0, 0.0, 0.0, 0.0]


@dataclass(slots=True)
class _Mass:
    """An agent's numerator and denominator, and what it has exchanged of them.

    Attributes:
        links: neighbour -> [S, T, RS, RT], the running sums of y and z that were offered and received.
    """

    y: float
    z: float
    links: dict[AgentId, list[float]]

    def ratio(self) -> float | None:
        """Return y / z, or None if z is too small for an estimate."""
        return self.y / self.z if self.z > MIN_DENOMINATOR else None

    def pack_links(self) -> tuple[tuple[Any, ...], ...]:
        """Return the running sums as plain values, for a snapshot."""
        return tuple((j, *sums) for j, sums in self.links.items())

    def offer_shares(self) -> tuple[RunningSums | None, dict[AgentId, RunningSums]]:
        """Keep one share and offer one to each neighbour. Return the broadcast and the direct messages, of
        which one is empty.
        """
        self.y /= 1 + len(self.links)
        self.z /= 1 + len(self.links)
        offers = {}
        for j, sums in self.links.items():
            sums[0] += self.y
            sums[1] += self.z
            offers[j] = (sums[0], sums[1])
        if len(set(offers.values())) == 1:
            return next(iter(offers.values())), {}
        return None, offers

    def absorb_shares(self, heard: Heard) -> list[float]:
        """Add what the neighbours have newly offered, and return the ratio of each new share."""
        ratios = []
        for j, body in heard.messages.items():
            offered = heard.direct.get(j, body)
            if offered is None or not is_running_sums_message(offered, j) or j in heard.gone:
                continue  # treat an empty or malformed direct message as lost
            if j not in self.links:
                self.links[j] = _new_link()
            sums = self.links[j]
            new_y = offered[0] - sums[2]
            new_z = offered[1] - sums[3]
            self.y += new_y
            self.z += new_z
            sums[2], sums[3] = offered
            if new_y or new_z:
                ratios.append(new_y / new_z if new_z > 0 else math.inf)
        return ratios

    def reverse_shares(self, gone: Sequence[AgentId]) -> None:
        """Take back what was offered to neighbours that have left, and give up what came from them."""
        for j in gone:
            if j in self.links:
                offered_y, offered_z, received_y, received_z = self.links.pop(j)
                self.y += offered_y - received_y
                self.z += offered_z - received_z


def is_running_sums_message(body: object, src: AgentId) -> bool:
    """Return whether a message body is empty or a valid pair of running sums."""
    if body is None:
        return True  # the broadcast is empty when each neighbour gets its sums in a direct message
    return (
        type(body) is tuple and len(body) == 2 and is_plausible_value(body[0]) and is_plausible_value(body[1])
    )
