"""Tests of evaluating asynchronous runs, whose agents stop after different numbers of ticks."""

import pytest

from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal.errors import RunFailed
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies import load_scenario

SMALL = ("topology.agents=5", "record.every=0")


@pytest.mark.extended(but=["star-9"])
@pytest.mark.parametrize("scenario", ["star-9", "consensus-ratio-tree-31"])
def test_reports_with_different_ticks_are_judged_by_the_scenario_that_was_played(scenario: str) -> None:
    free = load_scenario(scenario, [*SMALL, "synchrony.mode=free"])
    reports, seconds = run_virtual(free.parts("r1"), 3)
    ticks = {report["rounds"] for report in reports.values()}
    assert len(ticks) > 1
    ended = RunReports("r1", "observed", reports, seconds)
    result = evaluate_reports(free, ended)
    assert result.rounds == max(ticks)
    assert result.passed
    # Evaluating an asynchronous run against a synchronous scenario must fail. This happens if a user starts
    # the agents with a `--set` option but omits it from `vicinal record`.
    with pytest.raises(RunFailed, match="ran asynchronously, but the given scenario"):
        evaluate_reports(load_scenario(scenario, SMALL), ended)
