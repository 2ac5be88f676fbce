"""A stopping rule that floods the largest and smallest estimate during fixed periods of rounds (windows). All
agents stop in the same round, once the two differ by no more than the tolerance.
"""

import math
from collections.abc import Callable, Generator

from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound

Pair = tuple[float, float]
Snapshot = tuple[int, Pair | None, bool]
type AsynchronousSnapshot = tuple[Snapshot, Pair]
# The (maximum, minimum) of estimates that are not all known.
UNBOUNDED = (math.inf, -math.inf)


def windows(
    diameter: int, tolerance: float | Callable[[float], float], resume: Snapshot | None = None
) -> Generator[Say, Heard]:
    """Detect when all agents' estimates are within ``tolerance`` of each other. Use ``together`` to run this
    stopping rule alongside the averaging protocol.

    Rounds are grouped into windows of D. At the start of a window, each agent takes the estimate that its
    main protocol reports. The maximum and minimum are flooded, so all agents hold the same pair at the end.
    An agent without a finite estimate vetoes the window. It sends an empty tuple, which overrides every pair,
    because messages cannot carry (inf, -inf).

    Guarantee: the report changes from None to True at all agents in the last round of a window at whose start
    the spread was within the tolerance. This happens within 2D rounds after the spread stays that small.

    In asynchronous mode, this rule can stop too early under loss and delay. Use ``asynchronous_windows``
    inside ``in_rounds`` there.

    Args:
        diameter: an upper bound on the diameter D, the same at every agent. If agents may leave, it must also
            hold for the remaining graph; N - 1 always does.
        tolerance: >= 0, the same at every agent. A tolerance below rounding error is never met. A function
            gets the largest estimate at the end of each window, and must be the same at every agent.
        resume: a snapshot, or None.
    Raises:
        ValueError: if the tolerance is negative or not finite.
    """
    if not callable(tolerance) and not 0.0 <= tolerance < math.inf:
        raise ValueError(f"expected a tolerance >= 0, got {tolerance}")
    require_diameter_bound("windows", diameter)
    length = max(1, diameter)
    # The agents have no estimates to compare at the start, so the first convergence check never stops the
    # run.
    rounds_left, pair, stop = resume if resume is not None else (length, None, False)
    while True:
        heard = yield Say(
            () if pair is None else pair,
            kind="windows",
            accepts=is_range_message,
            report=True if stop else None,
            snapshot=(rounds_left, pair, stop),
            survives=True,
        )
        for other in heard.messages.values():
            pair = (max(pair[0], other[0]), min(pair[1], other[1])) if pair and other else None
        rounds_left -= 1
        if rounds_left == 0:
            if pair is not None and not stop:
                stop = pair[0] - pair[1] <= (tolerance(pair[0]) if callable(tolerance) else tolerance)
            estimate_range = _as_range(heard.report)
            rounds_left, pair = length, None if estimate_range == UNBOUNDED else estimate_range


def asynchronous_windows(
    diameter: int, tolerance: float | Callable[[float], float], resume: AsynchronousSnapshot | None = None
) -> Generator[Say, Heard]:
    """Detect when asynchronous ratio consensus is within ``tolerance`` of the mean, despite mass in transit.
    Run this rule inside ``in_rounds`` with ``fold=widen``, in the same messages as ``ratio``.

    It works like ``windows``, but each agent contributes the range of *all* its estimates in two consecutive
    rounds, k and k + 1. An agent enters round k + 1 only with a message of round k or later from every
    neighbour, whose running sums deliver all shares sent before round k. Every share that is still in transit
    therefore has the ratio of an estimate from round k or later.

    Guarantee, up to rounding: each later estimate is a weighted average of values in the flooded range. So
    the range contains all final estimates and their limit, the mean, whatever is lost or delayed.

    The arguments are those of ``windows``.
    """
    state, previous = resume if resume is not None else (None, UNBOUNDED)
    rule = windows(diameter, tolerance, state)
    say = next(rule)
    while True:
        say.snapshot = (say.snapshot, previous)
        heard = yield say
        say = rule.send(Heard(heard.messages, report=widen(previous, heard.report)))
        previous = _as_range(heard.report)


def widen(old: object, new: object) -> Pair:
    """Return the (maximum, minimum) of two estimates or ranges of estimates."""
    (high, low), (other_high, other_low) = _as_range(old), _as_range(new)
    return max(high, other_high), min(low, other_low)


def _as_range(report: object) -> Pair:
    if type(report) is tuple and len(report) == 2:
        return report
    return (report, report) if type(report) is float and math.isfinite(report) else UNBOUNDED


def is_range_message(body: object, src: AgentId) -> bool:
    """Return whether a message body is a valid pair (maximum, minimum) of estimates, or the empty tuple,
    which means that some agent has no estimate.
    """
    return type(body) is tuple and (
        body == ()
        or (len(body) == 2 and type(body[0]) is float and type(body[1]) is float and body[0] >= body[1])
    )
