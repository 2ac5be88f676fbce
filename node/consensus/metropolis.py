"""Metropolis averaging with optional Chebyshev acceleration. It is fast, but needs synchronous rounds in
which every message arrives.
"""

import math
from collections.abc import Generator, Mapping, Sequence

from vicinal.node.consensus.average import (
    AverageResult,
    Tolerance,
    is_plausible_value,
    is_within,
    round_measurements,
    validate_input,
)
from vicinal.node.protocol import AgentId, Heard, Say

Snapshot = tuple[float, float, float, int, bool, float, tuple[tuple[str, float], ...] | None]


def metropolis(
    x: float,
    neighbours: Sequence[AgentId],
    rho: float | None = None,
    tolerance: Tolerance | None = None,
    max_rounds: int | None = None,
    facts: Mapping[str, float] | None = None,
    resume: Snapshot | None = None,
) -> Generator[Say, Heard, AverageResult]:
    """Compute the mean by repeated averaging with neighbours. The edge between agents of degrees ``d_i`` and
    ``d_j`` has weight ``1 / (1 + max(d_i, d_j))``; the first round exchanges these degrees.

    ``rho`` is a bound on the second largest absolute eigenvalue of the weights. With it, the recursion
    ``x[k+1] = omega (W x[k] - x[k-1]) + x[k-1]`` needs about the square root of the plain number of rounds. A
    wrong ``rho`` below 1 only costs speed, and too high is better than too low.

    Guarantee, in rounds mode on a connected undirected graph: the sum of estimates is conserved up to
    rounding, and every estimate converges geometrically to the mean. Do *not* use this in asynchronous mode,
    where a repeated or missing value corrupts the sum permanently. A restart needs the latest snapshot and
    that round's messages. Without them, or after a neighbour has left, start a new epoch.

    Args:
        x: this agent's finite input.
        neighbours: the neighbours in an undirected graph.
        rho: in [0, 1), the same at every agent; None for the plain iteration.
        tolerance: if set, report whether all neighbours' values are this close, instead of the estimate.
        max_rounds: the limit on averaging rounds, the same at every agent.
        facts: measurements to record with the first round.
        resume: a snapshot, or None.
    Raises:
        ValueError: if ``x`` is not finite or ``rho`` is outside [0, 1).
        RuntimeError: if a neighbour has left.
    """
    squared = squared_eigenvalue_bound(rho)
    weights: dict[AgentId, float] | None = None
    if resume is None:
        estimate = previous = validate_input(x)
        omega = 1.0
        rounds = 0
        converged = False
        residual = math.inf
    else:
        estimate, previous, omega, rounds, converged, residual, packed_weights = resume
        weights = dict(packed_weights) if packed_weights is not None else None
    if weights is None:
        degree = len(neighbours)
        heard = yield Say(
            degree,
            kind="metropolis-degrees",
            accepts=is_degree,
            report=estimate if tolerance is None else converged,
            record=round_measurements(estimate, residual, facts),
            snapshot=(estimate, previous, omega, rounds, converged, residual, None),
        )
        _require_all_messages(heard)
        weights = {j: 1.0 / (1 + max(degree, other)) for j, other in heard.messages.items()}
    self_weight, pairs = 1.0 - math.fsum(weights.values()), tuple(weights.items())
    while True:
        heard = yield Say(
            estimate,
            kind="metropolis",
            accepts=lambda body, src: is_plausible_value(body),
            report=estimate if tolerance is None else converged,
            record=round_measurements(estimate, residual, None),
            snapshot=(estimate, previous, omega, rounds, converged, residual, pairs),
        )
        _require_all_messages(heard)
        residual = max((abs(other - estimate) for other in heard.messages.values()), default=0.0)
        converged = is_within(residual, tolerance, rounds + 1)
        mixed = self_weight * estimate
        for j, other in heard.messages.items():
            mixed += weights[j] * other
        if squared is None:
            estimate = mixed
        else:
            estimate, previous = omega * (mixed - previous) + previous, estimate
            omega = next_chebyshev_weight(omega, squared, rounds)
        rounds += 1
        if heard.decision is not None or rounds == max_rounds:
            return AverageResult(estimate, rounds, heard.decision is not None)


def squared_eigenvalue_bound(rho: float | None) -> float | None:
    """Validate the eigenvalue bound ``rho`` and return its square. Return None if no bound is given.

    Raises:
        ValueError: if it is outside [0, 1).
    """
    if rho is not None and not 0.0 <= rho < 1.0:
        raise ValueError(f"expected 0 <= rho < 1, got {rho}")
    return float(rho) ** 2 if rho is not None else None


def next_chebyshev_weight(omega: float, squared: float, rounds: int) -> float:
    """Return the extrapolation weight for the next round of Chebyshev acceleration. ``omega`` is the current
    weight, and ``rounds`` is the current round, counted from 0.
    """
    return 1.0 / (1.0 - squared * (0.5 if rounds == 0 else 0.25 * omega))


def is_degree(body: object, src: AgentId) -> bool:
    """Return whether a message body is a valid degree."""
    return type(body) is int and 1 <= body < 2**31


def _require_all_messages(heard: Heard) -> None:
    if heard.gone:
        raise RuntimeError(f"neighbours {list(heard.gone)} have gone: the weights need a new epoch")
