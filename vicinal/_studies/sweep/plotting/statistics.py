"""Compute the means of a sweep's metrics over seeds, with 95 % confidence intervals."""

import math
from collections.abc import Collection, Sequence
from dataclasses import astuple, dataclass
from statistics import NormalDist
from typing import TYPE_CHECKING, Any, TypedDict

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._functions.answer_check import CONVERGENCE_MEASURES
from vicinal._studies.sweep.options import (
    EXPECTED_COLUMN,
    LEADING_METRICS,
    PARTIAL_COUNTS,
    SAMPLE_COLUMN,
    SCALE_COLUMN,
)
from vicinal._studies.sweep.running.recorded_columns import FINAL_PREFIX

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

CONFIDENCE_LEVEL = 0.95
INTERVAL_METHODS = ("student", "bootstrap")
RESAMPLES = 10_000
SHARE_METRIC = "kept"  # as a metric, this column is the share of the runs that passed
# Larger values, as of a diverged run, are divided by this power of two, because their squares could overflow.
_HUGE = 2.0**480


@dataclass(frozen=True, slots=True)
class MeanEstimate:
    """The mean of a metric over runs, with its confidence interval.

    Attributes:
        runs: the number of runs that have the metric.
        mean: the sample mean, or None without runs. An infinite value makes it infinite, without an interval.
        deviation: the sample standard deviation (divisor n - 1), or None with fewer than two runs.
        low, high: the 95 % confidence interval of the mean, or None with fewer than two runs.
    """

    runs: int
    mean: float | None = None
    deviation: float | None = None
    low: float | None = None
    high: float | None = None

    @property
    def is_share(self) -> bool:
        """Whether it comes from ``estimate_share``, whose interval needs no deviation."""
        return self.low is not None and self.deviation is None


class ParameterGroup(TypedDict):
    """The summary of a sweep's runs for one combination of parameter values."""

    parameters: dict[str, object]
    runs: int
    failed: int
    broken: int
    metrics: dict[str, MeanEstimate]


def estimate_mean(values: Sequence[float], interval: str = "student") -> MeanEstimate:
    """Compute the mean and its 95 % confidence interval.

    Args:
        values: one value per run.
        interval: ``student`` gives mean -+ t s / sqrt(n), which is exact for normal values. ``bootstrap``
            gives the 2.5 and 97.5 percentiles of the means of 10,000 resamples with a fixed seed; it suits
            non-normal values but is too narrow for few runs.
    Raises:
        ValueError: if ``interval`` is unknown.
    """
    if interval not in INTERVAL_METHODS:
        raise ValueError(f"unknown interval {interval!r}; expected {' or '.join(INTERVAL_METHODS)}")
    x = np.asarray(values, dtype=np.float64)
    n = len(x)
    if n == 0:
        return MeanEstimate(0)
    if not np.isfinite(x).all():
        return MeanEstimate(n, sum(x[~np.isfinite(x)].tolist()))
    if np.abs(x).max() > _HUGE:
        _, *scaled = astuple(estimate_mean((x / _HUGE).tolist(), interval))
        return MeanEstimate(n, *(None if y is None else float(np.nan_to_num(y * _HUGE)) for y in scaled))
    mean = math.fsum(x.tolist()) / n
    if n == 1:
        return MeanEstimate(1, mean)
    deviation = float(x.std(ddof=1))
    if interval == "student":
        half = student_t_critical_value(n - 1) * deviation / math.sqrt(n)
        return MeanEstimate(n, mean, deviation, mean - half, mean + half)
    low, high = np.quantile(
        _bootstrap_interval(x), [0.5 - CONFIDENCE_LEVEL / 2, 0.5 + CONFIDENCE_LEVEL / 2]
    ).tolist()
    # If the values are equal, rounding can put every resampled mean on one side of the mean.
    return MeanEstimate(n, mean, deviation, min(low, mean), max(high, mean))


def estimate_share(successes: int, runs: int) -> MeanEstimate:
    """Compute a share and Wilson's 95 % interval, which has a width even if all runs agree."""
    z = NormalDist().inv_cdf(0.5 + CONFIDENCE_LEVEL / 2)
    middle = (successes + z**2 / 2) / (runs + z**2)
    half = z * math.sqrt(successes * (runs - successes) / runs + z**2 / 4) / (runs + z**2)
    low = middle - half if successes else 0.0
    high = middle + half if successes < runs else 1.0
    return MeanEstimate(runs, successes / runs, low=low, high=high)


def _bootstrap_interval(x: Vector) -> Vector:
    rng = np.random.default_rng(0)
    # Resample in batches, since 10,000 resamples of 10,000 runs would need too much memory.
    batch_size = max(1, 2_000_000 // len(x))
    means = [
        x[rng.integers(len(x), size=(min(batch_size, RESAMPLES - k), len(x)))].mean(axis=1)
        for k in range(0, RESAMPLES, batch_size)
    ]
    return np.concatenate(means)


def student_t_critical_value(freedom: int, level: float = CONFIDENCE_LEVEL) -> float:
    """Return the two-sided critical value of Student's t distribution for the confidence level ``level`` and
    ``freedom`` degrees of freedom.

    Substituting t = sqrt(freedom) tan(angle) makes the density proportional to cos(angle)^(freedom-1). The
    critical angle is found by bisection on the integral of that density.
    """
    # The t density is integrated over the angle atan(t / sqrt(n)), for n degrees of freedom. For large n,
    # stop at the angle 10 / sqrt(n), because the remaining tail is too small to affect a float.
    top = min(math.pi / 2, 10.0 / math.sqrt(freedom)) if freedom > 50 else math.pi / 2
    total = _integrate_t_density(freedom, top)
    low, high = 0.0, top
    for _ in range(60):
        middle = 0.5 * (low + high)
        if _integrate_t_density(freedom, middle) < level * total:
            low = middle
        else:
            high = middle
    return math.sqrt(freedom) * math.tan(low)


_NODES, _WEIGHTS = np.polynomial.legendre.leggauss(64)


def _integrate_t_density(freedom: int, end: float) -> float:
    """Integrate the unnormalised density of Student's t distribution with ``freedom`` degrees of freedom.

    Substituting t = sqrt(freedom) tan(angle) gives the integrand cos(angle)^(freedom-1). The angle runs from
    0 to ``end``.
    """
    angles = 0.5 * end * (_NODES + 1.0)
    return float(0.5 * end * (_WEIGHTS * np.cos(angles) ** (freedom - 1)).sum())


def has_convergence_metrics(rows: Sequence[dict[str, Any]]) -> bool:
    """Return whether some run of a sweep counted its rounds to an expected answer."""
    return any(row.get(EXPECTED_COLUMN) and row.get("rounds_to_tolerance") is not None for row in rows)


def count_broken_runs(rows: Sequence[dict[str, Any]]) -> int:
    """Return the number of runs that have failed a check, and not raised an error."""
    return sum(not row["kept"] and row["error"] is None for row in rows)


def lead_with_outcome(metrics: Sequence[str], rows: Sequence[dict[str, Any]]) -> tuple[str, ...]:
    """Return the default metrics, beginning with the outcome if the rows are of a mechanism."""
    of_mechanisms = [row for row in rows if not is_of_own_agents(row)]
    outcomes = [name for name in LEADING_METRICS if any(row.get(name) is not None for row in of_mechanisms)]
    return tuple(dict.fromkeys([*outcomes[:1], *metrics]))


def add_partial_counts(metrics: Sequence[str], rows: Sequence[dict[str, Any]]) -> tuple[str, ...]:
    """Return the default metrics, followed by each of ``PARTIAL_COUNTS`` that differs from one of them."""
    added = [
        part
        for part, whole in PARTIAL_COUNTS.items()
        if whole in metrics and any(row.get(part) not in (None, row.get(whole)) for row in rows)
    ]
    return (*metrics, *added)


def describe_overheads(rows: Sequence[dict[str, Any]]) -> dict[str, str]:
    """Return, by metric, what it counts in these rows besides the algorithm's own work."""
    overheads = {}
    if any("rounds_without_waits" in row for row in rows):
        overheads = dict.fromkeys(("rounds", "messages", "sent.messages", "sent.bytes"), "waits")
    if may_count_empty_messages(rows):
        overheads["messages"] = "empty ones"
    return overheads


def may_count_empty_messages(rows: Sequence[dict[str, Any]]) -> bool:
    """Return whether some row is of a protocol function, whose ``messages`` may not be those that it sent."""
    return any(
        row.get("rounds") and is_of_own_agents(row) and row.get("sent.messages") != row.get("messages")
        for row in rows
    )


def is_of_own_agents(row: dict[str, Any]) -> bool:
    """Return whether a row is of a user's agents. A table names no mechanism, but has their two measures."""
    return {"mean", "spread"} <= row.keys()


def comes_from_record(metric: str) -> bool:
    """Return whether a metric covers only the recorded agents."""
    return metric in CONVERGENCE_MEASURES or metric.startswith(FINAL_PREFIX)


def describe_recorded_agents(rows: Sequence[dict[str, Any]]) -> str:
    """Return a text such as "1,000 of 2,000 agents" for the runs that record a sample, or "" if none does."""
    sampled = [row for row in rows if row.get(SAMPLE_COLUMN)]
    if not sampled:
        return ""
    recorded = _format_range([row[SAMPLE_COLUMN] for row in sampled])
    # A run that failed has no count of its agents, and others count only those that stayed.
    totals = [row["agents"] for row in sampled if (row["agents"] or 0) > row[SAMPLE_COLUMN]]
    return f"{recorded} of {_format_range(totals) if totals else 'the'} agents"


def describe_error_scale(rows: Sequence[dict[str, Any]]) -> str:
    """Return "relative to 350" if that divides the runs' errors, "relative" if several numbers do, or ""."""
    compared = [row for row in rows if row.get(EXPECTED_COLUMN) and row["error"] is None]
    scales: set[Any] = {row.get(SCALE_COLUMN) for row in compared}
    if scales <= {None, 1.0}:
        return ""
    return f"relative to {format_amount(scales.pop(), 4)}" if len(scales) == 1 else "relative"


def _format_range(counts: Sequence[float]) -> str:
    low, high = int(min(counts)), int(max(counts))
    return f"{low:,}" if low == high else f"{low:,} to {high:,}"


def group_by_combination(
    rows: Sequence[dict[str, Any]], keys: Sequence[str]
) -> dict[tuple[Any, ...], list[dict[str, Any]]]:
    """Return the rows of each combination of the values of ``keys``, in order of first appearance."""
    groups: dict[tuple[Any, ...], list[dict[str, Any]]] = {}
    for row in rows:
        groups.setdefault(tuple(row[key] for key in keys), []).append(row)
    return groups


def summarise_by_parameters(
    rows: Sequence[dict[str, Any]],
    keys: Sequence[str],
    metrics: Sequence[str],
    interval: str,
    *,
    shares: Collection[str] = (),
) -> list[ParameterGroup]:
    """Group a sweep's runs by their parameter values, and estimate each metric's mean in each group. The
    groups are returned in order of first appearance.

    Args:
        rows: the sweep's rows.
        keys: the grid's keys.
        metrics: the metrics to estimate.
        interval: one of ``INTERVAL_METHODS``.
        shares: the metrics that are truth values, and get Wilson's interval instead.
    Returns:
        For each combination: ``parameters``, the counts ``runs``, ``failed`` (raised an error) and ``broken``
            (failed a check), and ``metrics``, a ``MeanEstimate`` per metric over the runs without an error.
            That of ``SHARE_METRIC`` covers all runs, since one that raised an error has not passed.
    """
    return [
        {
            "parameters": dict(zip(keys, values, strict=True)),
            "runs": len(group),
            "failed": sum(row["error"] is not None for row in group),
            "broken": count_broken_runs(group),
            "metrics": {
                name: _estimate_metric(group, name, interval, is_share=name in shares) for name in metrics
            },
        }
        for values, group in group_by_combination(rows, keys).items()
    ]


def _estimate_metric(
    rows: Sequence[dict[str, Any]], name: str, interval: str, *, is_share: bool
) -> MeanEstimate:
    if name == SHARE_METRIC:
        return estimate_share(sum(bool(row[name]) for row in rows), len(rows))
    values = [float(row[name]) for row in rows if row[name] is not None]
    if is_share and values:
        return estimate_share(int(sum(values)), len(values))
    return estimate_mean(values, interval)
