"""Check the slopes on which a result rests against the values of the users' utilities.

The agents and the central optimum use the same slopes, so their agreement cannot show a wrong one.
"""

import math
from collections.abc import Mapping
from typing import Any

from vicinal._results.record.run_files.earlier_words import recognise_flat_slope
from vicinal.interface._judging.comparison import relative_error
from vicinal.interface.checks import Check, measured, unchecked
from vicinal.node.protocol._rules.utility_tables import (
    BELOW_ZERO,
    MOST,
    find_scalar_utility,
    mirror_utility,
    negate_utility,
)

# The key in a result's numbers. Only a run with utilities of one amount has it.
UTILITY_SLOPES = "utility_slopes"
_FLAT = (
    "is lost in rounding, as the function is flat there. If it still rises, give its gradient; if not, let "
    "capacity go unused, with environment.at_most for goods or the mechanism linear for networks"
)
_FLAT_IN_MARKET = "is lost in rounding; give the function's gradient, or capacities nearer to the trade"


def measure_utility_slopes(private: Mapping[str, Any], allocation: Mapping[str, Any]) -> dict[str, Any]:
    """Return the largest relative error of a slope at its agent's amount, with the agent and the cause."""
    from vicinal.node.utilities._fitted_slope import SLOPE_ACCURACY

    measures = {}
    at_a_bound = set()
    is_public = False
    for agent, (amount,) in allocation.items():
        if table := find_scalar_utility(private[agent]):
            is_public = table[MOST] is None
            spec = {key: value for key, value in table.items() if key not in ("floor", "ceiling", "form")}
            if "cost" in private[agent]:
                spec = negate_utility(spec)
            (floor,) = table.get("floor", [0.0])
            if not amount or any(math.isclose(amount, bound) for bound in (floor, table[MOST] or math.inf)):
                at_a_bound.add(agent)
            measures[agent] = _measure_near(spec, amount)
    total_size = sum(size for _, _, size in measures.values())
    worst: dict[str, Any] = {"error": 0.0, "agents": len(measures), "cause": None}
    for agent, (contradiction, hidden, size) in measures.items():
        wrong = relative_error(max(contradiction - hidden, 0.0), size)
        # Beside the others' slopes, a tiny one decides neither a public good nor an amount at a bound.
        lost = relative_error(hidden, total_size if is_public or agent in at_a_bound else size)
        if (error := wrong + lost) > worst["error"]:
            cause = _FLAT if lost > wrong else "contradicts its values"
            if lost > wrong and error > SLOPE_ACCURACY and "role" in private[agent]:
                cause = _FLAT_IN_MARKET
            worst["error"] = error
            worst["cause"] = f"the slope of agent {agent} at x = {allocation[agent][0]:.6g} {cause}"
            worst["is_flat"] = lost > wrong
    return worst


def _measure_near(spec: Mapping[str, Any], amount: float) -> tuple[float, float, float]:
    """Apply ``measure_slope`` at an amount or, if that is nearly 0, where there are chords on both sides."""
    from vicinal.node.utilities._fitted_slope import SLOPE_ACCURACY
    from vicinal.node.utilities._function_checks import measure_slope
    from vicinal.node.utilities._valuations import build_valuation

    if amount < 0.0 and spec[MOST] is None:
        if BELOW_ZERO not in spec:  # no value supports the slope here
            return 1.0, 0.0, 1.0
        return _measure_near(mirror_utility(spec), -amount)
    valuation = build_valuation(spec)
    x = max(amount, 1e-6 * spec[MOST] if spec[MOST] else 1e-12)
    if not (amount or spec[MOST]):  # a public good that is not provided
        x = 1e-6 * getattr(valuation, "reach", 1.0)
    contradiction, hidden, size = measure_slope(valuation, x)
    if spec[MOST] and 0.0 < amount < x and hidden > SLOPE_ACCURACY * size:
        return measure_slope(valuation, amount)  # beside a vast capacity, x may lie beyond the agent's peak
    return contradiction, hidden, size


def check_utility_slopes(worst: Mapping[str, Any], *, is_final: bool) -> Check:
    """Return the check for a result of ``measure_utility_slopes``.

    If the run was cut short, its amounts are not final, and may lie where no slope can be measured.
    """
    from vicinal.node.utilities._fitted_slope import SLOPE_ACCURACY

    reason = f"largest relative error of a slope, by the values of {worst['agents']} utilities"
    flaw = worst["cause"] if worst["error"] > SLOPE_ACCURACY else None
    if flaw and not is_final and worst.get("is_flat", recognise_flat_slope(flaw)):
        return unchecked("slopes", "the run has ended before its amounts were final")
    statement = "the slopes agree with the utilities' values"
    return measured("slopes", worst["error"], SLOPE_ACCURACY, reason, flaw, statement=statement)
