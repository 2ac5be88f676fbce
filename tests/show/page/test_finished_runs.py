"""The final values, summary and links that the page shows for hand-made results."""

import json
from dataclasses import replace
from math import nan

import numpy as np
import pytest

from tests.show.built_runs import TARGETS, X, build_result, build_run, declare_outcome, load, quantity
from tests.show.page.followed_runs import STARTED, Recorder, open_follower, read_shown, write_failure
from vicinal._results.record.run_files.message_diagram import DIAGRAM_FILE, FORMAT
from vicinal._show.page import result_summary, scene
from vicinal._show.page.result_summary import link_loads_and_prices, summarise_result
from vicinal.interface._run_data.chart import PeriodChart
from vicinal.interface._run_data.component import Component
from vicinal.interface.checks import Check, measured, shown
from vicinal.interface.legend import Legend

LOADS = quantity("load", of="link", values={"b": [0.5]})  # a link may have an agent's name


@pytest.fixture
def show(tmp_path, monkeypatch):
    def show(result, loaded=None):
        (tmp_path / "result.json").write_text('{"rounds": 11, "values": {}}')
        monkeypatch.setattr(scene, "result_from_outcome", lambda run_scene, outcome: result)
        return open_follower(tmp_path, loaded)

    return show


def test_the_curves_of_agents_end_at_their_results_in_the_last_round(show, tmp_path):
    Recorder(tmp_path).record(4, -8.0)
    vector = quantity("v", values={"b": [1.0, 2.0]})
    stages = quantity("s", values={"a": [], "b": [3.0, 4.0]}, each="stage")
    follower = show(build_result([LOADS, replace(X, values={"b": [-3.0]}), vector, stages]))
    assert {name: read_shown(follower, name) for name in follower.frames.names} == {
        "error": {4: 1, 10: 0.25},
        "x": {4: -8, 10: -3},
        "v.0": {10: 1},
        "v.1": {10: 2},
        "s": {10: 4},
    }


def test_the_status_of_a_finished_run_has_its_verdict_charts_series_and_links(show):
    follower = show(build_result([X, LOADS], charts=[PeriodChart("plan", "", "kW", {}, {"net": [1, 2]})]))
    status = follower.status_to_json()
    assert (status["states"], status["outcome"], list(status["series"])) == ("ggg", {"rounds": 11}, ["x"])
    assert [chart["lines"] for chart in status["verdict"]["charts"]] == [{"net": [1, 2]}]
    assert [(series["rounds"], series["values"]) for series in follower.links] == [([10], [[0.5]])]


@pytest.mark.parametrize(("numbers", "hidden"), [({}, 4), ({"never_finite": ["a"]}, 10)])
def test_a_functions_error_is_infinite_until_all_estimates_are_finite(show, tmp_path, numbers, hidden):
    Recorder(tmp_path).record(4, -8.0)
    frames = show(build_result([replace(X, values=TARGETS)], numbers=numbers)).frames
    assert frames.count_infinite_frames() == 1 + hidden  # the first frame is the start


def test_a_run_that_records_nothing_has_values_only_with_its_result(show, tmp_path):
    loaded = load("mechanism", "record.every=0")
    assert open_follower(tmp_path, loaded).frames.names == []
    follower = show(build_result([quantity(values=TARGETS)], seconds=2.5), loaded)
    assert read_shown(follower) == {10: -4}
    assert follower.frames.times[10, 1] == STARTED + 2.5


def test_an_interrupted_mechanism_has_its_error_from_the_known_optimum(tmp_path):
    Recorder(tmp_path).record(4, 50.0, "allocation")
    follower = open_follower(tmp_path, load())
    a, b, c = (private["optimum"][0] for private in follower.scene.private.values())
    assert a + b + c == pytest.approx(3.0)  # the capacity
    assert read_shown(follower, "error") == {4: pytest.approx((50 - b) / np.abs([a, b, c]).max())}
    assert follower.frames.count_infinite_frames() == 0
    assert list(follower.status_to_json()["series"]) == ["allocation"]


def test_async_agents_that_failed_without_a_record_show_their_messages(tmp_path):
    event = (0.5, "message", "a", "b", "hello")
    (tmp_path / DIAGRAM_FILE).write_text(json.dumps({"format": FORMAT, "events": [event]}))
    write_failure(tmp_path)
    assert open_follower(tmp_path, load("async")).status_to_json()["diagram"] == [event]


@pytest.mark.parametrize(
    ("error", "numbers", "kept", "converged"),
    [(0.5, {}, True, True), (2.0, {}, False, False), (2.0, {"infeasible": "too little"}, False, True)],
)
def test_the_summary_lists_the_checks_that_have_a_verdict(error, numbers, kept, converged):
    checks = [measured("balance", error, 1.0, ""), shown("spread", 3.0, statement="the range")]
    summary = summarise_result(build_result(checks=checks, numbers=numbers), Legend())
    verdicts = {row["name"]: row["holds"] for row in summary["checks"]}
    assert (summary["kept"], verdicts["balance"], summary["converged"]) == (kept, kept, converged)
    assert None not in verdicts.values()


@pytest.mark.parametrize(
    ("name", "verdict", "lines"),
    [
        ("efficiency", "does not apply", ["70 % of it"]),
        ("efficiency", "pass", []),
        ("balance", "does not apply", []),
    ],
)
def test_the_summary_states_an_efficiency_that_is_not_guaranteed(name, verdict, lines):
    check = Check(name, verdict, 0.7, 1.0, "70 % of it", value="70 %")
    assert summarise_result(build_result(checks=[check]), Legend())["summary"] == lines


@pytest.mark.parametrize(
    ("welfare", "optimum", "unsatisfied", "count"),
    [(998.9, 1000, 0, 1), (999.1, 1000, 0, 0), (900, 1000, 1, 0), (None, 1000, 0, 0), (900, None, 0, 0)],
)
def test_the_summary_states_a_gap_in_welfare_that_passed_the_checks(welfare, optimum, unsatisfied, count):
    checks = [shown("spread", 3.0), shown("welfare", welfare)]
    result = build_result(
        checks=checks,
        numbers={"welfare": welfare, "optimal_welfare": optimum},
        stopped_unsatisfied=unsatisfied,
    )
    assert [str(welfare) in line for line in summarise_result(result, Legend())["summary"]] == [True] * count


def test_the_summary_of_a_vote_names_the_winner_and_has_the_mechanisms_further_table():
    names = ["park", "pool"]
    columns = ("chance", "lottery", names, [[0.0, 1.0]] * 3), ("winner", "winner", names, [1] * 3)
    result = build_result(**declare_outcome(*columns, extra_tables=[["costs", "costs"]]))
    result.numbers["costs"] = [{"project": "pool", "cost": 731}]
    summary = summarise_result(result, Legend())
    assert "pool" in str(summary["summary"])
    assert "731" in str(summary["more_table"])


@pytest.mark.parametrize(
    ("final", "rounds", "limit", "expected"),
    [
        ({"b": [7.0], "c": [8.0]}, 11, 8, {1: [1, None], 4: [2, 3], 6: [4, 5], 9: [6, 0], 10: [7, 8]}),
        ({"b": [7.0], "c": [8.0]}, 10, 8, {1: [1, None], 4: [2, 3], 6: [4, 5], 9: [7, 8]}),
        ({"b": [7.0]}, 11, 7, {1: [1, None], 6: [4, 5], 9: [6, 0]}),
    ],
)
def test_links_are_thinned_and_end_at_their_results_if_all_have_one(
    monkeypatch, final, rounds, limit, expected
):
    def read(record, game, component):
        return np.array([1, 4, 6, 9]), np.array([[1, nan], [2, 3], [4, 5], [6, 0]]), component.agents

    monkeypatch.setattr(result_summary, "MAX_LINK_VALUES", limit)
    components = [Component(("a",), (), 1, None, None, "alone"), Component(("b", "c"), (), 1, 1, 11, None)]
    run = build_run([X, replace(LOADS, values=final, read=read)], components=components, rounds=rounds)
    [series] = link_loads_and_prices(run.result, run.record, run.loaded.game())
    assert series["names"] == ["b", "c"]
    assert list(zip(series["rounds"], series["values"], strict=True)) == list(expected.items())
