"""A check that a recorded run converged at least as fast as its theoretical contraction bound, which is
recomputed for the check.
"""

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.interface.checks import CONTRACTION, Check, inapplicable, measured, unchecked
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import message_rounding_error
from vicinal.mechanisms.goods._evaluation.checking.reported_outcomes import describe_wrong_field

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import (
        MessageProfile,
        RebuiltContracts,
    )

# The relative tolerance for comparing the observed convergence rate with its bound. It is needed because the
# rate is computed from residuals, which lose most of their digits to cancellation.
RATE_TOLERANCE = 1e-6
# The convergence rate is measured between pairs of rounds. At most this many rounds are used, evenly spread
# over the run.
MAX_COMPARED_ROUNDS = 600


def check_contraction_rate(
    evidence: RecordedRun, rebuilt: RebuiltContracts, profile: MessageProfile
) -> Check:
    """Check that the agents' largest residual shrank between recorded rounds at least as fast as the
    contraction bound requires.

    Under Cournot dynamics the largest residual is |beta(m) - m|, and |beta(beta(m)) - beta(m)| <= L |beta(m)
    - m|. So the bound holds for every pair of rounds, not just on average. Residuals at the level of rounding
    are ignored.
    """
    if flaw := _describe_parameter_mismatch(evidence, rebuilt):
        reason = "the reported parameters must equal those derived from the scenario, up to rounding"
        return measured(CONTRACTION, math.nan, rebuilt.factor, reason, flaw)
    if not rebuilt.guaranteed:
        return inapplicable(
            CONTRACTION, f"nothing is guaranteed: the bound is {rebuilt.bound:.6g}, not below 1"
        )
    if evidence.free:
        return inapplicable(CONTRACTION, "the bound is per round, and asynchronous mode has no rounds")
    if goods_rules(evidence.rules)["learning"] != "cournot":
        return inapplicable(
            CONTRACTION,
            "the bound is for best response to the last round; no rate is claimed for dynamics with memory",
        )
    missing = evidence.missing_rounds()
    if missing and (rebuilt.settled is None or not len(evidence.record)):
        # The check needs the residuals of all agents, because the contraction bound applies only to their
        # maximum. The maximum over a subset of the agents may grow.
        return unchecked(CONTRACTION, missing)
    rounds, values = evidence.complete("residual")
    if rounds.size < 2:
        return unchecked(
            CONTRACTION,
            f"all residuals are known in {format_count(rounds.size, 'round')}; two are needed",
        )
    residuals = values.max(axis=(1, 2))
    # Rounding errors grow with the size of the messages. Messages start at zero and approach their final
    # values, so use the final messages to estimate those errors.
    noise = 4.0 * message_rounding_error(rebuilt, profile) + 1e-300
    if rebuilt.settled is not None:
        return _check_only_rounding_remains(rounds, residuals, noise, rebuilt.settled, missing)
    rate, pair = _slowest_contraction(rounds, residuals, noise, rebuilt.constant)
    first, last = _round_range_above_noise(residuals, noise)
    description = f"rounds {pair[0]} to {pair[1]}" if pair else "none"
    if rebuilt.constant != 1.0 and rounds.size > MAX_COMPARED_ROUNDS:
        description += f"; {MAX_COMPARED_ROUNDS} of {rounds.size:,} were compared"
    mean = (
        f", {_mean_contraction_factor(rounds, residuals, first, last):.6g} on average" if last > first else ""
    )
    constant = "" if rebuilt.constant == 1.0 else f" up to a constant of {rebuilt.constant:.3g} between norms"
    return measured(
        CONTRACTION,
        rate,
        rebuilt.factor * (1.0 + RATE_TOLERANCE),
        f"the largest factor per round between two recorded rounds ({description}){constant}{mean}; "
        f"at most the bound, {rebuilt.norm}",
    )


def _describe_parameter_mismatch(run: RecordedRun, rebuilt: RebuiltContracts) -> str | None:
    """Describe the first reported parameter that differs from its recomputed value, or return None."""
    expected = {
        "parameters": rebuilt.parameters,
        "bound": rebuilt.bound,
        "diameter": rebuilt.diameter,
        "norm": rebuilt.norm,
        "guaranteed": rebuilt.guaranteed,
    }
    for agent, result in run.results.items():
        if flaw := describe_wrong_field(agent, result, expected):
            return flaw
    return None


def _round_range_above_noise(residuals: NDArray[np.float64], noise: float) -> tuple[int, int]:
    """Return the indices of the first and last rounds whose residual exceeds the rounding error ``noise``."""
    above = np.flatnonzero(residuals > noise)
    return (int(above[0]), int(above[-1])) if above.size else (0, 0)


def _mean_contraction_factor(
    rounds: NDArray[np.int64], residuals: NDArray[np.float64], first: int, last: int
) -> float:
    return float((residuals[last] / residuals[first]) ** (1.0 / (rounds[last] - rounds[first])))


def _slowest_contraction(
    rounds: NDArray[np.int64], residuals: NDArray[np.float64], noise: float, constant: float
) -> tuple[float, tuple[int, int] | None]:
    """Find the pair of recorded rounds between which the residual shrank most slowly. Return the factor per
    round and the two rounds.

    For residuals r and rounds s < t the factor is (r_t / (constant r_s))^(1/(t-s)). The result is (0, None)
    if no pair of residuals exceeds ``noise``.
    """
    # The contraction bound requires residual[t] <= constant * factor^(t-s) * residual[s] for all rounds s <
    # t. If the constant is 1, it is enough to test consecutive rounds. Otherwise distant pairs give a
    # stricter test.
    if constant == 1.0:
        s, t = np.arange(rounds.size - 1), np.arange(1, rounds.size)
    else:
        sampled = np.unique(
            np.linspace(0, rounds.size - 1, min(rounds.size, MAX_COMPARED_ROUNDS)).astype(np.int64)
        )
        s, t = (sampled[k] for k in np.triu_indices(sampled.size, 1))
    # Subtract the rounding error, which the contraction does not reduce.
    later = residuals[t] - noise
    informative = (residuals[s] > noise) & (later > 0.0)
    s, t, later = s[informative], t[informative], later[informative]
    if not s.size:
        return 0.0, None
    rates = (later / (constant * residuals[s])) ** (1.0 / (rounds[t] - rounds[s]))
    worst = int(rates.argmax())
    return float(rates[worst]), (int(rounds[s[worst]]), int(rounds[t[worst]]))


def _check_only_rounding_remains(
    rounds: NDArray[np.int64], residuals: NDArray[np.float64], noise: float, after: int, missing: str | None
) -> Check:
    """Check that only rounding error remains in the residuals once ``after`` rounds have been played.

    This applies to runs with a contraction bound of 0, which converge in finitely many rounds.
    """
    late = rounds >= rounds[0] + after
    largest = float(residuals[late].max(initial=0.0))
    flaw = None if late.any() else f"the record ends before round {after} of play"
    return measured(
        CONTRACTION,
        largest,
        noise,
        f"the bound is 0: the largest residual after {format_count(after, 'round')} of play (tree diameter "
        f"+ 1){'; ' + missing if missing else ''}; the limit is the rounding error",
        flaw,
    )
