"""Summarise a simulated standing network as JSON data. The tables printed in the terminal are built from
the same data.
"""

import math
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict

import numpy as np

from vicinal._standing.service.outcomes import PAYMENT
from vicinal._standing.study.checks import check_study

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._standing.study.history import StudyHistory
    from vicinal._standing.study.simulation import StudyResult

# The format version of the JSON summary. Adding a key needs no new version.
FORMAT = 1


class ResourceSummary(TypedDict):
    """The load and price of one resource over a study."""

    capacity: float
    peak_load: float
    mean_load: float
    scarce_hours: float
    mean_price: float | None
    peak_price: float | None


class StudySummary(TypedDict):
    """The contents of ``study.json``."""

    format: int
    network: str
    mechanism: str
    start: str
    end: str
    interval: float
    decisions: int
    members: dict[str, dict[str, Any]]
    resources: dict[str, ResourceSummary]
    passed: bool
    checks: list[dict[str, Any]]
    seed: NotRequired[int]
    overrides: NotRequired[list[str]]


def summarise_study(study: StudyResult, history: StudyHistory) -> StudySummary:
    """Return the outcome of a study by member and by resource, and its checks."""
    config, checks = study.network.config, list(check_study(study, history))
    return {
        "format": FORMAT,
        "network": config.name,
        "mechanism": study.network.spec.mechanism.name,
        "start": study.interval_start(study.numbers.start).isoformat(),
        "end": study.interval_start(study.numbers.stop).isoformat(),
        "interval": config.interval,
        "decisions": len(study.numbers),
        "members": {member: _describe_member(study, history, k) for k, member in enumerate(study.members)},
        "resources": {name: _describe_resource(study, history, k) for k, name in enumerate(config.resources)},
        "passed": all(check.passed for check in checks),
        "checks": list(map(asdict, checks)),
    }


def _describe_member(study: StudyResult, history: StudyHistory, column: int) -> dict[str, Any]:
    config, member = study.network.config, study.members[column]
    totals = history.statement.totals[member]
    summary: dict[str, Any] = asdict(totals)
    summary["offline"] = len(study.numbers) - totals.confirmed - totals.unconfirmed - totals.fallback
    summary["resources"] = {
        name: {
            "fallback": config.fallback_share_of(member)[k],
            "peak_limit": float(study.limits[:, column, k].max()),
            "limit_hours": float(study.limit_hours[column, k]),
        }
        for k, name in enumerate(config.resources)
        if config.fallback_share_of(member)[k] or name in study.network.adapter.list_resources(member)
    }
    means = {name: _mean(values[:, column]) for name, values in history.outcomes.items() if name != PAYMENT}
    summary["mean_outcome"] = {name: mean for name, mean in means.items() if mean is not None}
    if charger := history.chargers.get(member):
        summary["charged"], summary["starts"] = charger.charged, charger.starts
    if member in history.shortfalls:
        summary["shortfall"] = history.shortfalls[member]
    return summary


def _describe_resource(study: StudyResult, history: StudyHistory, k: int) -> ResourceSummary:
    config, prices = study.network.config, history.prices[:, k]
    return {
        "capacity": config.capacity[k],
        "peak_load": study.peak[k],
        "mean_load": float(study.limit_hours[:, k].sum()) / (len(study.numbers) * config.interval / 3600),
        "scarce_hours": int((prices > 0).sum()) * config.interval / 3600,
        "mean_price": _mean(prices),
        "peak_price": None if np.isnan(prices).all() else float(np.nanmax(prices)),
    }


def _mean(values: NDArray[np.float64]) -> float | None:
    known = values[~np.isnan(values)]
    return math.fsum(known) / known.size if known.size else None
