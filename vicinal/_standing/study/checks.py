"""Check that a simulated standing network kept its guarantees, using the devices' usage limits and the
members' ledgers.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._standing.study.history import StudyHistory
    from vicinal._standing.study.simulation import StudyResult

# The relative rounding error allowed in the sum of the devices' usage limits.
_LIMIT_SUM_TOLERANCE = 1e-12


@dataclass(frozen=True, slots=True)
class StudyCheck:
    """The result of one check, with a description of what was measured."""

    name: str
    passed: bool
    text: str


def check_study(study: StudyResult, history: StudyHistory) -> Iterator[StudyCheck]:
    """Yield the checks that apply to this network."""
    if study.network.config.resource_count:
        yield _check_capacity(study)
    yield _check_agreement(history)
    if not np.isnan(history.imbalances).all():
        claim = "in each decision they sum to 0, within the price of members x step"
        if total := history.statement.comparison.imbalance:
            kind = "surplus" if total > 0 else "deficit"
            size = format_amount(abs(total), 5)
            claim = f"in each decision they sum to its imbalance; in all, a {kind} of {size}"
        yield _check_within_tolerance(study, "payments", history.imbalances, claim, "their sum is")
    if not np.isnan(history.errors).all():
        claim = "the shares are within members x step of the optimum, by the agents' error bound"
        yield _check_within_tolerance(study, "accuracy", history.errors, claim, "the error bound is")
    yield _check_progress(study, history)
    if history.chargers:
        yield _check_chargers(study, history)
    if history.shortfalls or history.infeasible.any():
        yield _check_demands(study, history)


def _check_capacity(study: StudyResult) -> StudyCheck:
    config = study.network.config
    pools = [math.fsum(shares) for shares in zip(*map(config.fallback_share_of, study.members), strict=True)]
    loads = [peak / pool if pool else peak and math.inf for peak, pool in zip(study.peak, pools, strict=True)]
    k = int(np.argmax(loads))
    resource = f" of {config.resources[k]}" if config.resource_count > 1 else ""
    peak, pool = format_amount(study.peak[k], 12), format_amount(pools[k], 12)
    text = f"the devices' limits{resource} peaked at {peak} of {pool}"
    return StudyCheck("capacity", loads[k] <= 1 + _LIMIT_SUM_TOLERANCE, text)


def _check_agreement(history: StudyHistory) -> StudyCheck:
    comparison = history.statement.comparison
    if conflicts := [*comparison.conflicts, *history.missing]:
        return StudyCheck("agreement", False, f"conflict 1 of {len(conflicts):,}: {conflicts[0]}")
    return StudyCheck(
        "agreement", True, f"the ledgers agree on all {comparison.shared:,} confirmed decisions"
    )


def _check_within_tolerance(
    study: StudyResult, name: str, ratios: NDArray[np.float64], claim: str, subject: str
) -> StudyCheck:
    """Check that a measurement is within its tolerance in every time interval. ``ratios`` holds the
    measurement divided by the tolerance for each interval.
    """
    k = int(np.nanargmax(ratios))
    if ratios[k] <= 1:
        return StudyCheck(name, True, claim)
    return StudyCheck(
        name, False, f"{_format_start(study, k)}, {subject} {ratios[k]:.3g} times the tolerance"
    )


def _check_progress(study: StudyResult, history: StudyHistory) -> StudyCheck:
    failed = np.flatnonzero(study.complete & ~history.confirmed.all(axis=1))
    if failed.size:
        reasons = history.reasons[int(failed[0])]
        cause = "; ".join(reasons) or "a member recorded nothing"
        first = _format_start(study, int(failed[0]))
        text = f"{_count_with_verb(failed.size, 'decision')} not confirmed, first {first}: {cause}"
        return StudyCheck("progress", False, text)
    if not history.confirmed.any():
        return StudyCheck("progress", False, "no decision was confirmed, because agents were offline")
    text = f"all {study.complete.sum():,} decisions with every agent online were confirmed"
    return StudyCheck("progress", True, text if study.complete.any() else "the agents were never all online")


def _check_chargers(study: StudyResult, history: StudyHistory) -> StudyCheck:
    faults = sorted(
        (k, member, limit, min_power)
        for member, record in history.chargers.items()
        for k, limit, min_power in record.undrawable
    )
    if not faults:
        return StudyCheck("chargers", True, "every confirmed limit is 0 or at least the charger's min_power")
    k, member, limit, min_power = faults[0]
    return StudyCheck(
        "chargers",
        False,
        f"{len(faults):,} confirmed limits cannot be drawn, first {_format_start(study, k)}: {member} has "
        f"{format_amount(limit)} and pauses below {format_amount(min_power)}; "
        'only "clearing" with a price_cap plans for min_power',
    )


def _check_demands(study: StudyResult, history: StudyHistory) -> StudyCheck:
    config, faults = study.network.config, []
    # Shares of the resource are rounded to multiples of `config.step`. Ignore a shortfall of up to the energy
    # that a share of this size delivers in one interval.
    tolerance = config.step * config.interval / 3600
    if short := [
        f"{member} by {format_amount(energy)}"
        for member, energy in history.shortfalls.items()
        if energy > tolerance
    ]:
        faults.append(f"cars fall short of their energy: {format_name_list(short)}")
    if (failed := np.flatnonzero(history.infeasible)).size:
        first = _format_start(study, int(failed[0]))
        faults.append(f"{_count_with_verb(failed.size, 'horizon')} infeasible, first {first}")
    text = "; ".join(faults) or "every horizon was feasible, and no car falls short of its energy"
    return StudyCheck("demands", not faults, text)


def _count_with_verb(count: int, noun: str) -> str:
    return f"{format_count(count, noun)} {'was' if count == 1 else 'were'}"


def _format_start(study: StudyResult, k: int) -> str:
    return f"at {study.interval_start(study.numbers[k]):%Y-%m-%d %H:%M:%S}".removesuffix(":00")
