"""The checks and statistics in the result table of a network run."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count
from vicinal.interface._judging.missing_results import list_unheard, needs_all_results
from vicinal.interface.checks import (
    DEVIATION,
    EFFICIENCY,
    FEASIBILITY,
    RATIONALITY,
    TAXES,
    Check,
    inapplicable,
    measured,
    shown,
)
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._evaluation.conditions import TESTED_CONDITIONS
from vicinal.mechanisms.network._evaluation.incentives import NEGLIGIBLE_GAIN
from vicinal.mechanisms.network._protocol.prices.price_taker import RELATIVE_ROUNDING

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result

# A duality gap counts as rounding error if it is below this * welfare * the number of agents.
GAP_ROUNDING = 4.0 * RELATIVE_ROUNDING


@needs_all_results(totals=["proved gap"])
def optimum_comparison_rows(found: Result) -> Iterator[Check]:
    """Yield the table rows that compare the outcome with the planner's optimum."""
    group = "outcome against the planner's optimum"
    allocation_error, welfare_loss = found.allocation_error, found.optimal_welfare - found.welfare
    text = f"relative to the largest; tolerance {found.tolerance:.1e}"
    if found.lonely and allocation_error > found.tolerance and not found.numbers.get("waivers"):
        text += f"; fewer than two agents demand {', '.join(found.lonely)}: (A4) may fail"
    text += f"; {TESTED_CONDITIONS}"
    flaw, value = found.numbers.get("unmet_condition"), f"{allocation_error:.1e} off"
    yield measured(EFFICIENCY, allocation_error, found.tolerance, text, flaw, value=value, group=group)
    if found.numbers.get("interior_agents") == 0:
        text = "every agent gets nothing or all that it can, so no marginal utility determines the price"
        yield Check(
            "price", "does not apply", found.price_error, None, text, value="does not apply", group=group
        )
    else:
        value = f"{found.price_error:.1e} off"
        yield shown("price", found.price_error, "relative to the largest", value=value, group=group)
    text = f"{abs(welfare_loss):.1e} {'below' if welfare_loss >= 0 else 'above'} the optimum, in money"
    yield shown("welfare", found.welfare, text, group=group, statement="the sum of all utilities")
    # Allow a tiny extra loss, because agents shrink every allocation by a relative 1e-12 against rounding.
    scale = found.numbers.get("welfare_scale", abs(found.optimal_welfare))
    max_loss = found.gap + 2e-12 * found.numbers.get("satiated_scale", scale)
    text = "the agents' bound on the welfare loss, excluding a safety margin of 1e-12"
    yield measured(
        "proved gap",
        welfare_loss,
        max_loss,
        text,
        value=f"{found.gap:.1e}",
        group=group,
        statement="the agents' own bound on the loss holds",
    )
    reached = _reach(found.errors, 1e-2) if found.errors else ""
    yield shown("steps", found.steps, reached, group=group)
    value, text = _accuracy_label(found), f"by the agents; prices {found.price_rule}"
    rounding = GAP_ROUNDING * len(found.allocation) * scale
    if not found.proved and found.gap <= rounding:
        value, text = "not provable", f"{text}; the gap is at the level of rounding error"
    yield shown("accuracy", None, text, value=value, group=group)


@needs_all_results(lower_bounds=[FEASIBILITY, TAXES, RATIONALITY, DEVIATION])
def guarantee_checks(found: Result) -> Iterator[Check]:
    """Yield the checks of feasibility, budget balance, individual rationality and deviations."""
    group = f"{found.mechanism}: guarantees"
    busiest = max(found.used, key=lambda name: found.used[name], default="-")
    text = f"relative overload or negative amount, at the end or in a recorded round; fullest link: {busiest}"
    yield measured(FEASIBILITY, found.overshoot, 0.0, text, found.numbers.get("overloaded_edge"), group=group)
    text = f"sum of taxes; relative imbalance {found.imbalance:.1e} ({found.balance} balance)"
    yield measured(
        TAXES,
        found.imbalance,
        outcome_measures.BALANCE_TOLERANCE,
        text,
        value=format_amount(found.tax_sum) if found.balance == "weak" else f"{found.tax_sum:.1e}",
        group=group,
        statement="the payments leave no deficit" if found.balance == "weak" else "",
    )
    # If taxes must also balance away from equilibrium (balance = "everywhere"), allow each agent a loss as
    # large as the run's tolerance. Refunds then depend on all demands and prices, which are only that
    # accurate.
    max_loss = max(NEGLIGIBLE_GAIN, found.tolerance if found.balance == "everywhere" else 0.0)
    value, text = format_amount(found.worst_payoff or 0.0, 3), "smallest gain of any agent from participating"
    for name, reason in found.numbers.get("waivers", {}).items():
        yield replace(inapplicable(name, reason), group=group)
    if found.worst_payoff is None:
        yield replace(
            inapplicable(RATIONALITY, "the utility of not participating is minus infinity"), group=group
        )
    elif found.loss is None:
        yield shown(RATIONALITY, found.worst_payoff, text, value=value, group=group)
    else:
        yield measured(RATIONALITY, found.loss, max_loss, text, value=value, group=group)
    agent_count, value = len(found.allocation), f"{found.regret:.1e}"
    searched = (
        format_count(agent_count, "agent")
        if found.regret_agents == agent_count
        else f"{found.regret_agents} of {format_count(agent_count, 'agent')}"
    )
    text = f"best one-shot deviation found, {searched}; {_kind(found)}"
    # A run that did not converge would pass the deviation check trivially, because the allowed gain grows
    # with the distance from equilibrium. In that case, show the gain without marking the check as passed or
    # failed.
    steady = found.temptation is None or found.temptation <= NEGLIGIBLE_GAIN
    all_exempt = not found.regret_agents and not list_unheard(found.components)
    if found.temptation is None or all_exempt or (steady and found.stopped_unsatisfied):
        yield shown(DEVIATION, found.regret, text, value=value, group=group)
    else:
        statement = "" if found.regret_agents == agent_count else f"no better reply found for {searched}"
        yield measured(
            DEVIATION, found.temptation, NEGLIGIBLE_GAIN, text, value=value, group=group, statement=statement
        )


def _accuracy_label(result: Result) -> str:
    # A run that stalled or hit ``max_rounds`` is labelled "not reached". It is not "proved", because it has
    # no proof of accuracy. It is not "observed", because its demands were never seen to match the capacities.
    if result.proved:
        return "proved"
    return "not reached" if result.stopped_unsatisfied else "observed"


def _kind(result: Result) -> str:
    if result.price_rule == "strategic":
        return "best responses: they do not converge"
    return "price-taking dynamics"


def _reach(errors: Mapping[int, float], tolerance: float) -> str:
    errors = {int(step): error for step, error in errors.items()}  # JSON keys are strings
    late = max((step for step, error in errors.items() if error >= tolerance), default=-1)
    if late == max(errors):
        return f"never within {tolerance:g}"
    return f"within {tolerance:g} after {format_count(late + 1, 'step')}"
