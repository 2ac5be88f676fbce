"""Check a finished run against the economic properties that its mechanism claims."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._results.record.run_files.earlier_words import mark_lacking_result
from vicinal.interface._default_evaluation import CLAIM_CHECKS, NO_OPTIMUM
from vicinal.interface._judging.comparison import relative_error
from vicinal.interface._judging.missing_results import leave_unchecked, list_unheard, withhold_verdict
from vicinal.interface._judging.unmet_assumptions import check_assumptions
from vicinal.interface.checks import EFFICIENCY, FEASIBILITY, RATIONALITY, Check, measured, shown, unchecked
from vicinal.interface.claims import KIT_CLAIMS, RUN_CLAIMS, get_claims
from vicinal.interface.mechanism import Mechanism
from vicinal.node.protocol._measuring.evidence import GAPS_KEY, describe_hidden_verdict
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.claims import Claims
    from vicinal.interface.environment import Environment
    from vicinal.interface.game import Amounts, FinishedRun, Game


@dataclass(frozen=True)
class _Outcome:
    """The allocation and payments of a run, with the problem that they solve.

    Attributes:
        gaps: collects the reasons for which a measurement of this outcome could not have failed.
    """

    environment: Environment
    game: Game
    amounts: Amounts
    payments: Mapping[str, float]
    gaps: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class _Violation:
    """How far an outcome is from having a property: a relative ``size``, which is 0 if it has it."""

    size: float
    description: str


def measure_claims(mechanism: Mechanism, run: FinishedRun) -> dict[str, object]:
    """Return the checks of a mechanism's claims as JSON data under the key ``CLAIM_CHECKS``.

    The result is empty if the mechanism declares no claims, or if it writes its own ``checks`` and claims
    nothing that a single run can show. A claim that could not have failed is described under ``GAPS_KEY``.
    """
    claims = get_claims(mechanism)
    if claims is None:
        return _describe_misdeclared_claims(mechanism)
    has_default_checks = type(mechanism).checks is Mechanism.checks
    if not (has_default_checks or claims.names.intersection(RUN_CLAIMS)):
        return {}
    names = [name for name in RUN_CLAIMS if name in claims or (has_default_checks and name != "no-deficit")]
    outcome = _read_outcome(mechanism, run)
    tolerance = run.game.rules.get("stopping", {}).get("tolerance", DEFAULT_TOLERANCE)
    if unheard := list_unheard(run.components):
        checks = (_check_with_missing_results(name, claims, outcome, tolerance, unheard) for name in names)
    else:
        checks = (_check_property(name, claims, outcome, tolerance) for name in names)
    rows = [check.as_dict() | {"value": check.value} for check in checks if check is not None]
    if isinstance(outcome, _Outcome) and outcome.gaps:
        return {CLAIM_CHECKS: rows, GAPS_KEY: outcome.gaps}
    return {CLAIM_CHECKS: rows}


def _describe_misdeclared_claims(mechanism: Mechanism) -> dict[str, object]:
    """Return a gap if ``claims`` names properties without ``Claims``. Any other value may be a parameter."""
    declared = getattr(mechanism, "claims", None)
    items = declared if isinstance(declared, list | tuple | set | frozenset) else [declared]
    names = sorted(item for item in items if isinstance(item, str) and item in (*RUN_CLAIMS, *KIT_CLAIMS))
    if not names:
        return {}
    expected = f"Claims({', '.join(map(repr, names))})"
    return {GAPS_KEY: [f"`claims` is a {type(declared).__name__}, which is ignored; write {expected}"]}


def list_mechanism_checks(mechanism: Mechanism, result: Result) -> list[Check]:
    """Return the checks of a mechanism's claims, followed by its own checks. An own check with a verdict
    replaces the claim's check of the same name.
    """
    mechanism_checks = list(mechanism.checks(result))
    decided = {check.name for check in mechanism_checks if check.verdict in ("pass", "fail")}
    rows = map(mark_lacking_result, result.numbers.get(CLAIM_CHECKS, ()))
    claimed = [Check(**row) for row in rows if row["name"] not in decided]
    replaced = {check.name for check in claimed}
    own = (check for check in mechanism_checks if check.name not in replaced)
    return [*claimed, *own, *check_assumptions(result.numbers)]


def _read_outcome(mechanism: Mechanism, run: FinishedRun) -> _Outcome | str:
    """Return the run's outcome, or the reason why it is unknown."""
    columns = mechanism.outcome
    if columns is None or columns.allocation is None or run.environment is None:
        return "the mechanism's `outcome` declares no allocation"
    return _Outcome(
        run.environment,
        run.environment.restrict_game_to_agents(run.game, run.results),
        {i: np.ravel(result[columns.allocation.name]).tolist() for i, result in run.results.items()},
        {
            i: float(result[columns.payment.name]) if columns.payment else 0.0
            for i, result in run.results.items()
        },
    )


def _check_property(name: str, claims: Claims, outcome: _Outcome | str, tolerance: float) -> Check | None:
    """Check a claimed property, or show an unclaimed one. Return None if there is nothing to show."""
    violation = outcome if isinstance(outcome, str) else _MEASURES[name](outcome)
    if isinstance(violation, str):
        return unchecked(name, violation) if name in claims else None
    value = ("no" if violation.size else "yes") if name == FEASIBILITY else f"{violation.size:.1e}"
    if name not in claims:
        return shown(
            name, violation.size, f"{violation.description}; {claims.explain_absence(name)}", value=value
        )
    return measured(
        name, violation.size, 0.0 if name == FEASIBILITY else tolerance, violation.description, value=value
    )


def _check_with_missing_results(
    name: str, claims: Claims, outcome: _Outcome | str, tolerance: float, unheard: Sequence[str]
) -> Check | None:
    """Check a property without the results of ``unheard``. Only an agent's own loss is certain then."""
    if name not in claims:
        return None
    if name == RATIONALITY and (check := _check_property(name, claims, outcome, tolerance)):
        return withhold_verdict(check, unheard, is_lower_bound=True)
    return leave_unchecked(name, unheard)


def _measure_welfare_loss(outcome: _Outcome) -> _Violation | str:
    environment, game = outcome.environment, outcome.game
    optimum = environment.optimum(game)
    if optimum is None:
        return NO_OPTIMUM
    welfare, best = environment.welfare(game, outcome.amounts), environment.welfare(game, optimum)
    utilities = environment.utilities_of_allocation(game, optimum).values()
    size = relative_error(welfare - best, best, welfare, *utilities)
    return _Violation(size, "relative distance from the optimal welfare")


def _measure_infeasibility(outcome: _Outcome) -> _Violation | str:
    feasible = outcome.environment.is_feasible(outcome.game, outcome.amounts)
    if feasible is None:
        return "is_feasible() is not defined"
    if gap := describe_hidden_verdict("is_feasible()", feasible):
        outcome.gaps.append(gap)
    return _Violation(
        float(not feasible), f"is_feasible() {'accepts' if feasible else 'rejects'} the allocation"
    )


def _measure_participation_loss(outcome: _Outcome) -> _Violation | str:
    try:
        utilities = outcome.environment.utilities_of_allocation(outcome.game, outcome.amounts)
    except NotImplementedError as error:
        return str(error)
    outside = {i: outcome.environment.outside_utility(outcome.game, i) for i in utilities}
    gain, agent = min((utilities[i] - outcome.payments[i] - outside[i], i) for i in utilities)
    size = relative_error(min(gain, 0.0), *utilities.values(), *outcome.payments.values(), *outside.values())
    return _Violation(
        size, f"relative loss from taking part; the smallest gain is {format_amount(gain)}, of {agent}"
    )


def _measure_budget_gap(outcome: _Outcome, *, allow_surplus: bool = False) -> _Violation:
    revenue = math.fsum(outcome.payments.values())
    cost = outcome.environment.allocation_cost(outcome.game, outcome.amounts)
    gap = min(revenue - cost, 0.0) if allow_surplus else revenue - cost
    gap_name = "deficit" if allow_surplus else "imbalance"
    return _Violation(
        relative_error(gap, cost, *outcome.payments.values()),
        f"relative {gap_name}; the payments sum to {format_amount(revenue)} "
        f"and the cost is {format_amount(cost)}",
    )


_MEASURES: Mapping[str, Callable[[_Outcome], _Violation | str]] = {
    EFFICIENCY: _measure_welfare_loss,
    FEASIBILITY: _measure_infeasibility,
    RATIONALITY: _measure_participation_loss,
    "budget-balance": _measure_budget_gap,
    "no-deficit": lambda outcome: _measure_budget_gap(outcome, allow_surplus=True),
}
