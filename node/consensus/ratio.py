"""Compute the mean by ratio consensus with running sums. The algorithm tolerates lost, delayed, reordered
and duplicated messages, and agents that lose their state.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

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

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence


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
    if resume is None:
        y, z = validate_input(x), validate_input(weight)
        estimate = y / z if z > MIN_DENOMINATOR else None
        report: float | bool = NO_ESTIMATE if estimate is None else estimate
        if tolerance is not None:
            report = False
        residual, rounds = math.inf, 0
        links = {j: [0.0, 0.0, 0.0, 0.0] for j in sorted(neighbours)}
    else:
        y, z, estimate, report, residual, rounds, ledger = resume
        links = {j: list(amounts) for j, *amounts in ledger}
    while True:
        # Take the crash-recovery snapshot before computing this round's messages. An agent restored from it
        # then sends exactly the same messages again.
        snapshot = (y, z, estimate, report, residual, rounds, tuple((j, *sums) for j, sums in links.items()))
        a, b = y / (1 + len(links)), z / (1 + len(links))
        for sums in links.values():
            sums[0] += a
            sums[1] += b
        even = len({(sums[0], sums[1]) for sums in links.values()}) == 1
        heard = yield Say(
            next((sums[0], sums[1]) for sums in links.values()) if even else None,
            to={} if even else {j: (sums[0], sums[1]) for j, sums in links.items()},
            kind="ratio",
            accepts=is_running_sums_message,
            report=report,
            record=round_measurements(estimate, residual, facts if rounds == 0 else None),
            snapshot=snapshot,
            survives=True,
        )
        rounds += 1
        y, z, shares = a, b, list[float]()
        for j, body in heard.said.items():
            offered = heard.told.get(j, body)
            if offered is None or not is_running_sums_message(offered, j) or j in heard.gone:
                continue  # treat an empty or malformed direct message as lost
            s, t = offered
            sums = links.setdefault(j, [0.0, 0.0, 0.0, 0.0])
            gain, more = s - sums[2], t - sums[3]
            y += gain
            z += more
            sums[2], sums[3] = s, t
            if gain or more:
                shares.append(gain / more if more > 0 else math.inf)
        for j in heard.gone:
            if (sums := links.pop(j, [])) != []:
                y += sums[0] - sums[2]
                z += sums[1] - sums[3]
        stands = z > MIN_DENOMINATOR
        if stands:
            estimate = y / z
        # The residual is the largest difference between this agent's estimate and a neighbour's. Keep its
        # previous value if the neighbours sent nothing new.
        residual = max((abs(e - y / z) for e in shares), default=residual) if stands else math.inf
        report = y / z if stands else NO_ESTIMATE
        if tolerance is not None:
            report = is_within(residual, tolerance, rounds)
        if heard.verdict is not None or rounds == max_rounds:
            return AverageResult(estimate, rounds, heard.verdict is not None)


def is_running_sums_message(body: object, src: AgentId) -> bool:
    """Return whether a message body is empty or a valid pair of running sums."""
    if body is None:
        return True  # the broadcast is empty when each neighbour gets its sums in a direct message
    return (
        type(body) is tuple and len(body) == 2 and is_plausible_value(body[0]) and is_plausible_value(body[1])
    )
