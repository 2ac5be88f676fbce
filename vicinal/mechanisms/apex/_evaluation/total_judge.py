"""Evaluate a run of the rule ``total``."""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal.interface._judging.missing_results import needs_all_results
from vicinal.interface.checks import DEVIATION, EFFICIENCY, FEASIBILITY, inapplicable, measured
from vicinal.interface.errors import format_name_list
from vicinal.mechanisms.apex._evaluation.judge import (
    AGREEMENT_CHECK,
    REPORTS_CHECK,
    describe_alarm,
    name_drawn_outcomes,
)
from vicinal.mechanisms.apex._evaluation.stated_scores import find_infeasible, list_stated_scores
from vicinal.mechanisms.apex._evaluation.summary import summarise_decision
from vicinal.mechanisms.apex._protocol.highest_total import (
    TIE_TOLERANCE,
    build_integer_market,
    create_participant,
)
from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment
from vicinal.mechanisms.apex._protocol.schema import typed_inputs, typed_rules

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.checks import Check
    from vicinal.interface.game import FinishedRun
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import Aggregate
    from vicinal.mechanisms.apex._protocol.schema import ApexInput

_MANIPULATION = "this rule can be manipulated: an agent may gain by misreporting its scores"


def evaluate_total_run(run: FinishedRun) -> dict[str, object]:
    """Compare the agents' outcome with the highest total score. Return the keys of ``summarise_decision``,
    and the following ones.

    Returns:
        drawn_names: agent -> the name of its alternative, item or partner; None for no partner.
        scores, welfare: each agent's score for its outcome, and their sum.
        tie: whether several outcomes have the highest total.
        optimal_welfare, resolution: the highest total, which the runner computes, and the largest effect of
            rounding on it.
        infeasible, misreported: the agents whose outcome is impossible, or differs from a recomputation.
            These and ``optimal_welfare`` are None if an agent did not report.
        alarm: the first inconsistency that the agents found between their sums, or None.
    """
    rules = typed_rules(run.game.rules)
    private = typed_inputs(run.game.private)
    results = run.results
    vote = rules["mechanism"] == "apex-voting"
    scores = {
        i: dict(enumerate(list_stated_scores(private[i]))).get(r["drawn"], 0.0) for i, r in results.items()
    }
    alarms = sorted(tuple(r["alarm"]) for r in results.values() if r["alarm"] is not None)
    numbers: dict[str, Any] = {
        **summarise_decision(run),
        "drawn_names": name_drawn_outcomes(run),
        "scores": scores,
        "welfare": math.fsum(scores.values()),
        "tie": any(len(r["tied"]) > 1 for r in results.values()),
        "alarm": list(alarms[0]) if alarms else None,
        **dict.fromkeys(("optimal_welfare", "infeasible", "misreported")),
    }
    if numbers["tie"]:
        numbers["outcome_summary"].append(_describe_tie(run, vote))
    numbers["outcome_summary"].append(f"the highest total score decides; {_MANIPULATION}")
    if any(component.unheard for component in run.finished_components):
        return numbers
    numbers |= {"optimal_welfare": 0.0, "resolution": 0.0, "infeasible": [], "misreported": []}
    for component in run.finished_components:
        private_inputs = {i: private[i] for i in component.agents}
        participants = {i: create_participant(vote, i, private_inputs[i]) for i in private_inputs}
        first = participants[component.agents[0]]
        total = first.finalise_total(
            first.merge_partials([p.next_contribution() for p in participants.values()])
        )
        for i, participant in participants.items():
            drawn, tied = participant.choose(total, rules["draw"])
            expected = (
                drawn,
                tied,
                tuple(float(k == drawn) for k in range(len(list_stated_scores(private_inputs[i])))),
            )
            result = results[i]
            if (result["drawn"], tuple(result["tied"]), tuple(result["allocation"])) != expected:
                numbers["misreported"].append(i)
        best, resolution = (
            _best_alternative_total(private_inputs) if vote else _best_assignment_total(private_inputs, total)
        )
        numbers["optimal_welfare"] += best
        numbers["resolution"] += resolution
        numbers["infeasible"] += find_infeasible(
            private_inputs, {i: results[i]["drawn"] for i in private_inputs}, vote
        )
    return numbers


def _describe_tie(run: FinishedRun, vote: bool) -> str:
    seed = typed_rules(run.game.rules)["draw"]
    tied = {i: result["tied"] for i, result in run.results.items() if len(result["tied"]) > 1}
    if not vote:
        return f"a tie was drawn with seed {seed}: other outcomes for {len(tied)} agents have the same total"
    agent = next(iter(tied))
    names = [name for k, name in enumerate(run.game.private[agent]["names"]) if k in tied[agent]]
    return f"a tie was drawn with seed {seed} among {format_name_list(names)}"


def _rounding_allowance(private_inputs: Mapping[str, ApexInput]) -> float:
    return (
        2
        * TIE_TOLERANCE
        * math.fsum(
            max(map(abs, list_stated_scores(private_input))) for private_input in private_inputs.values()
        )
    )


def _best_alternative_total(private_inputs: Mapping[str, ApexInput]) -> tuple[float, float]:
    first = next(iter(private_inputs.values()))
    candidates = [k for k in range(len(first["scores"])) if k not in first.get("excluded", ())]
    best = max(
        math.fsum(private_input["scores"][k] for private_input in private_inputs.values()) for k in candidates
    )
    return best, _rounding_allowance(private_inputs)


def _best_assignment_total(private_inputs: Mapping[str, ApexInput], rows: Aggregate) -> tuple[float, float]:
    """Return the highest total of the unrounded scores, and the agents' rounding error.

    The solver's answer counts only if its prices confirm it: by weak duality, any prices of the columns bound
    the total from above. Otherwise that bound is returned, which fails the check.
    """
    market, step = build_integer_market(rows, next(iter(private_inputs.values())))
    weights, offset = np.zeros(market.own.shape), 0.0
    for i, (side, k) in market.seats.items():
        scores = np.array(list_stated_scores(private_inputs[i]))
        outcomes = [market.to_outcome_index(i, j) for j in range(len(market.places))]
        (weights.T if side else weights)[k] += scores[outcomes] - scores.min()
        offset += scores.min()
    if market.allowed is not None:
        weights[~market.allowed] = -np.inf
    assignment = solve_assignment(market.own + market.theirs, market.allowed, market.places)
    best, prices = math.fsum(weights[np.arange(market.size), assignment.column]), step * assignment.prices
    bound = math.fsum([*(weights - prices).max(axis=1), *(prices * market.places)])
    error = len(private_inputs) * step + _rounding_allowance(private_inputs)
    return float(offset + (best if bound <= best + error else bound)), error


@needs_all_results(skipped=[EFFICIENCY, FEASIBILITY, REPORTS_CHECK])
def list_total_checks(result: Result) -> Iterator[Check]:
    """Yield the checks that the outcome is possible, has the highest total, and is the one drawn."""
    alarm = None if result.alarm is None else describe_alarm(result.alarm)
    text = "whether two agents hold different sums"
    yield measured(AGREEMENT_CHECK, float(alarm is not None), 0.0, text, alarm)
    if result.optimal_welfare is not None:
        yield from _list_recomputed_checks(result)
    yield inapplicable(DEVIATION, _MANIPULATION)


def _list_recomputed_checks(result: Result) -> Iterator[Check]:
    highest = format_amount(result.optimal_welfare, 9)
    text = f"distance from the highest total score, {highest}; only rounding is allowed"
    distance = abs(result.optimal_welfare - result.welfare)
    statement = "the total score is the highest that a recomputation finds"
    yield measured(EFFICIENCY, distance, result.resolution, text, statement=statement)
    for name, agents, text in (
        (FEASIBILITY, result.infeasible, "number of agents with an impossible or forbidden outcome"),
        (REPORTS_CHECK, result.misreported, "number of agents whose outcome differs from a recomputation"),
    ):
        yield measured(name, float(len(agents)), 0.0, text, format_name_list(agents) if agents else None)
