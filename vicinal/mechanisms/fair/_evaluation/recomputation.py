"""Recompute every agent's result from the true types, and test the taxes by the judge's own sums."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.mechanisms._result_fields import ExpectedField, compare_result_fields
from vicinal.mechanisms.fair._evaluation.judge import guarantee_checks
from vicinal.mechanisms.fair._evaluation.tax_conditions import describe_wrong_taxes
from vicinal.mechanisms.fair._protocol import unique_taxes
from vicinal.mechanisms.fair._protocol.outcome_rules import (
    build_common_prior,
    build_sharing_problem,
    compute_shares_and_taxes,
    tax_table_solver,
)
from vicinal.mechanisms.fair._protocol.schema import fair_inputs, fair_results, fair_rules
from vicinal.mechanisms.fair._scenario.environment import count_agents_by_type

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.interface.checks import Check
    from vicinal.interface.game import FinishedRun, Game
    from vicinal.mechanisms.fair._protocol.correlated_taxes import TaxTable
    from vicinal.mechanisms.fair._protocol.schema import StoredSharingResult


def compare_outcome(run: FinishedRun, numbers: Mapping[str, object]) -> Check:
    """Compare each agent's result with the one that the true types give."""
    results = fair_results(run.results)
    table = _find_majority_table(run.game, results)
    return _reject_invalid_table(run.game, table, results) or _compare_results(run.game, table, results)


def check_recorded_run(run: RecordedRun) -> Iterator[Check]:
    """Yield a check that compares each agent's result with recomputed values, then the checks of the
    mechanism's guarantees.
    """
    game = run.loaded.game()
    results = fair_results(run.results)
    table = _find_majority_table(game, results)
    if rejection := _reject_invalid_table(game, table, results):
        yield rejection
        return  # the guarantees cannot be evaluated with an invalid table
    yield _compare_results(game, table, results)
    yield from guarantee_checks(run.judged())


def _compare_results(game: Game, table: TaxTable, results: Mapping[str, StoredSharingResult]) -> Check:
    """Check that the agents report the rule's outcome, and that the rule's taxes are as promised."""
    rules, counts = fair_rules(game), count_agents_by_type(game)
    flaw = describe_wrong_taxes(rules, counts, compute_shares_and_taxes(rules, counts, table), table)
    check = compare_result_fields(results, _recompute_result_fields(game, table, results), flaw)
    tested = "the table of taxes is balanced and truthful" if table else "the taxes meet their definition"
    return replace(check, reason=f"{check.reason}; by separate sums, {tested}, within a thousandth")


def _find_majority_table(game: Game, results: Mapping[str, StoredSharingResult]) -> TaxTable:
    """Return the table of taxes that most agents report, or () if the rules use none.

    The linear program for the taxes has many solutions, so the table is verified and not solved again.
    """
    if tax_table_solver(fair_rules(game)) is None:
        return ()
    return Counter(tuple(result["table"]) for result in results.values()).most_common(1)[0][0]


def _reject_invalid_table(
    game: Game, table: TaxTable, results: Mapping[str, StoredSharingResult]
) -> Check | None:
    """Return a failed check if the table does not solve the program for the taxes, and otherwise None."""
    rules = fair_rules(game)
    solver = tax_table_solver(rules)
    if solver is None:
        return None
    fault = solver.why_table_is_invalid(
        build_sharing_problem(rules), build_common_prior(rules), len(game.private), table
    )
    if not fault:
        return None
    holder = next(i for i, result in results.items() if tuple(result["table"]) == table)
    return compare_result_fields(results, (), f"{holder} reports a table with {fault}")


def _recompute_result_fields(
    game: Game, table: TaxTable, results: Mapping[str, StoredSharingResult]
) -> Iterator[ExpectedField]:
    rules = fair_rules(game)
    problem = build_sharing_problem(rules)
    counts = count_agents_by_type(game)
    agents = sorted(game.private)
    outcome = compute_shares_and_taxes(rules, counts, table)
    kinds = [fair_inputs(game)[i]["kind"] for i in agents]
    money_scale = max(problem.value(outcome.shares[kind], kind) for kind in kinds)
    by_agent = tax_table_solver(rules) is unique_taxes
    floods = 0 if rules["mechanism"] == "peak-price" else 3 if table else 1
    for index, (i, kind) in enumerate(zip(agents, kinds, strict=True)):
        tax = table[unique_taxes.tax_index(len(counts), kinds, index)] if by_agent else outcome.taxes[kind]
        yield ExpectedField(i, "kind", kind)
        yield ExpectedField(i, "counts", () if rules["mechanism"] == "peak-price" else counts)
        yield ExpectedField(i, "allocation", [outcome.shares[kind]], problem.largest_share)
        yield ExpectedField(i, "tax", tax, money_scale)
        yield ExpectedField(i, "table", table, money_scale)
        yield ExpectedField(i, "play_rounds", floods * results[i]["diameter"] + 1, source="its diameter")
