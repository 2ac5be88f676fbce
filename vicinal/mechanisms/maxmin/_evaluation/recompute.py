"""Recompute every agent's result of a maxmin run from the scenario, for ``vicinal check``."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from vicinal.mechanisms._result_fields import ExpectedField
from vicinal.mechanisms.maxmin._protocol.schema import typed_inputs, typed_results, typed_rules
from vicinal.mechanisms.trading._evaluation import optimum

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun


def recompute_result_fields(recorded_run: RecordedRun) -> Iterator[ExpectedField]:
    """Yield the expected fields of each agent's result, assuming that all agents state their true needs."""
    game = recorded_run.loaded.game()
    optimal_amounts, reachable = optimum.optimal_bandwidths(game, -math.inf), optimum.reachable_needs(game)
    needs = {
        i: sorted(private_input["needs"])
        for i, private_input in typed_inputs(game.private).items()
        if private_input["needs"]
    }
    for i, result in typed_results(recorded_run.results).items():
        amount = [optimal_amounts[i]] if i in optimal_amounts else []
        yield ExpectedField(i, "allocation", amount)
        reports: dict[str, list[str]] = {}
        if i in needs:
            reports = needs if typed_rules(game.rules)["truth"] == "nash" else {i: sorted(reachable[i])}
        yield ExpectedField(i, "reports", reports)
        # Subtract the rounds in which the agents discover the graph.
        rounds = recorded_run.accounts[i]["rounds"] - 2 * result["diameter"] - 2
        yield ExpectedField(i, "play_rounds", rounds)
