"""Recompute every agent's result from the true types, for ``vicinal check``."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from vicinal.mechanisms._result_fields import ExpectedField, compare_fields
from vicinal.mechanisms.fair import alone
from vicinal.mechanisms.fair.environment import counts_of
from vicinal.mechanisms.fair.judge import laws
from vicinal.mechanisms.fair.schema import fair_inputs, fair_results, fair_rules
from vicinal.mechanisms.fair.terms import beliefs_of, setting_of, solver_of, terms_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.checks import Check
    from vicinal.interface.game import Game
    from vicinal.mechanisms.fair.schema import StoredSharingResult
    from vicinal.mechanisms.fair.tables import Table
    from vicinal.runner.judge.recorded_run import RecordedRun


def checked(evidence: RecordedRun) -> Iterator[Check]:
    """Yield a check that compares each agent's result with recomputed values, then the checks of the
    mechanism's guarantees.
    """
    game, results = evidence.loaded.game(), fair_results(evidence.results)
    table: Table = ()
    if (solver := solver_of(fair_rules(game))) is not None:
        # The linear program for the taxes has many solutions. Verify the tax table that most agents report
        # instead of solving the program again.
        table = Counter(tuple(result["table"]) for result in results.values()).most_common(1)[0][0]
        if fault := solver.why_table_is_invalid(
            setting_of(fair_rules(game)), beliefs_of(fair_rules(game)), len(game.private), table
        ):
            holder = next(i for i, result in results.items() if tuple(result["table"]) == table)
            yield compare_fields(results, (), f"{holder} reports a table with {fault}")
            return
    yield compare_fields(results, _expected_fields(game, table, results))
    yield from laws(evidence.judged())


def _expected_fields(
    game: Game, table: Table, results: Mapping[str, StoredSharingResult]
) -> Iterator[ExpectedField]:
    rules = fair_rules(game)
    setting, counts, agents = setting_of(rules), counts_of(game), sorted(game.private)
    terms, kinds = terms_of(rules, counts, table), [fair_inputs(game)[i]["kind"] for i in agents]
    money = max(setting.value(terms.shares[kind], kind) for kind in kinds)
    by_agent = solver_of(rules) is alone
    floods = 0 if rules["mechanism"] == "peak-price" else 3 if table else 1
    for index, (i, kind) in enumerate(zip(agents, kinds, strict=True)):
        tax = table[alone.place(len(counts), kinds, index)] if by_agent else terms.taxes[kind]
        yield ExpectedField(i, "kind", kind)
        yield ExpectedField(i, "counts", () if rules["mechanism"] == "peak-price" else counts)
        yield ExpectedField(i, "allocation", [terms.shares[kind]], setting.largest_share)
        yield ExpectedField(i, "tax", tax, money)
        yield ExpectedField(i, "table", table, money)
        yield ExpectedField(i, "play_rounds", floods * results[i]["diameter"] + 1, source="its diameter")
