"""Trimmed averaging (W-MSR): agreement within the range of honest inputs despite Byzantine agents."""

import math
from collections.abc import Generator, Iterable, Mapping, Sequence

from vicinal.node._values.node_order import sort_nodes
from vicinal.node.consensus.average import AverageResult, round_measurements, validate_input
from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.shapes import COUNT, ID, REAL, row

Snapshot = tuple[float, int, float, bool]
_DEGREE = row(COUNT, ID)


class NotRobust(AgentError):
    """The graph cannot tolerate the declared number of Byzantine agents. The error message names a cut of
    the graph that proves this.
    """


def verify_minimum_degree(
    me: AgentId, neighbours: Sequence[AgentId], liars: int, rounds: int
) -> Generator[Say, Heard]:
    """Verify that every agent has at least ``2 f + 1`` neighbours, where f is ``liars``, the number of
    Byzantine agents to tolerate.

    This is necessary for the (2f+1)-robustness of trimmed averaging, because an agent with fewer neighbours
    forms a cut with all the others (see ``vicinal.node.consensus._analysis.robustness``).

    Guarantee: if ``rounds`` is at least the diameter, all agents finish in the same round, and either all or
    none raise. Reported degrees are trusted. The runner's check of the graph does not depend on them.

    Args:
        me: this agent's id.
        neighbours: this agent's in-neighbours.
        liars: the number f >= 0 of Byzantine agents to tolerate, the same at every agent.
        rounds: an upper bound on the diameter, the same at every agent.
    Raises:
        NotRobust: naming the agent of smallest degree, with ties broken by id.
    """
    require_diameter_bound("verify_minimum_degree", rounds)
    smallest = (len(neighbours), me)
    for _ in range(rounds):
        heard = yield Say(smallest, kind="trimmed-degrees", accepts=_DEGREE)
        smallest = sort_nodes([smallest, *heard.messages.values()])[0]
    degree, weakest = smallest
    if liars > 0 and degree < 2 * liars + 1:
        raise NotRobust(
            f"agent {me}: {liars} Byzantine agents need a {2 * liars + 1}-robust graph, "
            f"but agent {weakest} has only "
            f"{degree} neighbours: the cut {{{weakest}}} | all others shows that it is not"
        )


def trimmed(
    x: float,
    liars: int,
    tolerance: float | None = None,
    max_rounds: int | None = None,
    facts: Mapping[str, float] | None = None,
    resume: Snapshot | None = None,
) -> Generator[Say, Heard, AverageResult]:
    """Repeatedly average with the neighbours, ignoring the most extreme of their values. Up to f = ``liars``
    values above this agent's own are dropped, and up to f below it.

    Guarantee, in rounds mode on a (2f+1)-robust graph with at most ``f`` Byzantine agents: honest estimates
    always stay within the range of the honest inputs, and converge to a common value. That value is *not* the
    mean. The range holds on any graph where no agent has more than ``f`` Byzantine in-neighbours; only
    agreement needs robustness. A Byzantine agent may send different values to different neighbours.

    It could also delay or trigger the ``counters`` and ``windows`` rules, so stop by ``max_rounds`` instead.

    Args:
        x: this agent's finite input.
        liars: the number f >= 0 of Byzantine agents to tolerate, the same at every agent.
        tolerance: if set, report whether all kept values are this close, instead of the estimate.
        max_rounds: the round limit, the same at every agent.
        facts: measurements to record with the first round.
        resume: a snapshot, or None.
    Raises:
        ValueError: if ``x`` is not finite or ``liars`` is negative.
    """
    if liars < 0:
        raise ValueError(f"expected f >= 0, got {liars}")
    estimate, rounds, residual, converged = (
        resume if resume is not None else (validate_input(x), 0, math.inf, False)
    )
    while True:
        heard = yield Say(
            estimate,
            kind="trimmed",
            accepts=REAL,
            report=estimate if tolerance is None else converged,
            record=round_measurements(estimate, residual, facts if rounds == 0 else None),
            snapshot=(estimate, rounds, residual, converged),
        )
        kept = drop_extreme_values(estimate, heard.messages.values(), liars)
        residual = max((abs(other - estimate) for other in kept), default=0.0)
        converged = tolerance is not None and residual <= tolerance
        # Rounding can move a mean outside the range of its terms. Clamp it, because the algorithm guarantees
        # that estimates stay within that range.
        lowest, highest = min([estimate, *kept]), max([estimate, *kept])
        # Divide before adding, so that huge Byzantine values cannot overflow the sum.
        mean = math.fsum(term / (1 + len(kept)) for term in (estimate, *kept))
        estimate = min(max(mean, lowest), highest)
        rounds += 1
        if heard.decision is not None or rounds == max_rounds:
            return AverageResult(estimate, rounds, heard.decision is not None)


def drop_extreme_values(own: float, heard: Iterable[float], liars: int) -> list[float]:
    """Sort the received values and drop up to ``liars`` extreme ones on each side of ``own``."""
    values = sorted(heard)
    low = min(liars, sum(value < own for value in values))
    high = min(liars, sum(value > own for value in values))
    return values[low : len(values) - high]
