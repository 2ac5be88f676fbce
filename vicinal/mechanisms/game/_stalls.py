"""Detection of repeated play that has stalled, so that the agents stop instead of running for ever.

A proved contraction bound gives a limit on the rounds. This module also detects stalls in asynchronous mode.
"""

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus._stall_detection import StallMonitor

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.game.play import PlayResult
    from vicinal.node.protocol import Factory, Protocol

# Agents give up after enough rounds to shrink the initial error by this factor in exact arithmetic. This
# factor is about 1e8 times smaller than the precision of a float64, so any remaining error is due to
# rounding.
_REQUIRED_ERROR_REDUCTION = 1e-24
_MIN_ROUNDS = 1000
_STALL_REASON = "rounding errors keep the residual above its threshold; raise stopping.tolerance"


def sufficient_rounds(rules: GoodsRules, bound: float, diameter: int) -> int | None:
    """Return a number of rounds within which play would converge in exact arithmetic. If play takes
    longer, the cause is floating-point error.

    All agents compute the same number. It is None if the user set a limit or no geometric rate is proved.
    """
    if rules["stopping"].get("max_rounds") is not None or not bound < 1.0 or "contract" in rules:
        return None
    # Allow ten extra rounds per hop of the network's diameter, for two reasons. First, the agents need time
    # to agree to stop. Second, on a tree the residual can be 2^diameter times the error in the convergence
    # proof. A round may only halve the residual, so closing that gap can take one round per hop.
    gap = 1.0 - max(bound, 0.5)
    rounds = max(_MIN_ROUNDS, math.ceil(-math.log(_REQUIRED_ERROR_REDUCTION) / gap) + 10 * diameter)
    slowdown = _find_slowdown(rules["learning"])
    return None if slowdown is None else slowdown * rounds


def _find_slowdown(learning: str | Mapping[str, Any]) -> int | None:
    """Return at most how many times the rounds of Cournot play the slowest rule of learning takes, or None if
    some rule has no geometric rate.
    """
    table: Mapping[str, Any] = {"dynamics": learning} if isinstance(learning, str) else learning
    factors: dict[str, int] = {"cournot": 1, "exponential": 4, "k-period": table.get("k", 1)}
    names = {table["dynamics"], *table.get("agents", {}).values()}
    return max(factors[name] for name in names) if names <= factors.keys() else None


def mark_if_stalled(result: PlayResult, limit: int | None) -> PlayResult:
    """Mark the result as stalled if play ran until the round limit from ``sufficient_rounds``. Otherwise
    return it unchanged.
    """
    return replace(result, satisfied=False, stalled=_STALL_REASON) if result.rounds == limit else result


class AsynchronousStallDetector:
    """A detector that makes all agents give up together when asynchronous play stops making progress.

    It wraps an agent's play and stopping rule, so that the agents stop in the same round of that rule.

    A proved contraction makes at least one step per round of the stopping rule, so ``sufficient_rounds``
    applies. Without a proof, a ``StallMonitor`` follows the demands.
    """

    def __init__(self, rules: GoodsRules) -> None:
        self._rules = rules
        self._monitor = StallMonitor(enabled=bool(rules.get("detect_stall")))
        self._reason: str | None = None

    def wrap_stopping_rule(self, counters: Factory, bound: float, diameter: int, resume: object) -> Protocol:
        """Wrap the stopping protocol ``counters`` so that the agents also stop if play makes no more
        progress.
        """
        if not bound < 1.0:
            return self._monitor.add_stall_detection(counters, diameter, resume)
        return self._limit(counters(resume), sufficient_rounds(self._rules, bound, diameter))

    def run_and_record_stall(self, play: Protocol) -> Protocol:
        """Run the protocol ``play``. If it stops making progress, record the reason in its result."""
        say = next(play)
        while True:
            self._monitor.position = tuple(say.body[0].tolist())
            heard = yield say
            try:
                say = play.send(heard)
            except StopIteration as stop:
                reason = self._reason or self._monitor.progress.stalled
                return replace(stop.value, satisfied=False, stalled=reason) if reason else stop.value

    def _limit(self, counters: Protocol, limit: int | None) -> Protocol:
        say = next(counters)
        while True:
            _, _, round_ = say.snapshot
            if limit is not None and round_ >= limit and say.report is None:
                say.report, self._reason = True, _STALL_REASON
            say = counters.send((yield say))
