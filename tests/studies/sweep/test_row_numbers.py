"""Compare a sweep's metrics and summaries with values that are worked out independently."""

from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest
from scipy import stats

from tests.results.judge.altered_runs import build_scenario
from tests.show.figures.inspection import read_headline
from tests.studies.deviate.textbook import SecondPrice
from vicinal._show.figures.canvas import FigureStyle
from vicinal._studies.sweep.plotting.figure import build_metric_figure
from vicinal._studies.sweep.plotting.statistics import MeanEstimate, estimate_mean, summarise_by_parameters
from vicinal._studies.sweep.running.measurement import measure_scenario
from vicinal.errors import RunFailed
from vicinal.interface.outcome import OutcomeSpec
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def test_the_metrics_of_a_run_that_stopped_early():
    scenario = build_scenario("private-goods")
    sigma = np.array([18.0, 19.0, 15.0, 22.0])
    scenario["utilities"]["agents"] = {f"a{k}": {"theta": -1.0, "sigma": x} for k, x in enumerate(sigma, 1)}
    loaded = scenario_from_arguments(
        scenario, overrides={"stopping.max_rounds": 5, "environment.capacities": [9.0]}
    )
    result, row = measure_scenario(loaded, lockstep=True, gain=False)
    x, prices, taxes = (
        np.ravel(list(column.values())) for column in (result.allocation, result.prices, result.taxes)
    )
    best = (sigma - 14.0) / 2  # at the price 14, the shares add up to 9
    expected = {
        "agents": 4,
        "diameter": 3,
        "play_rounds": 5,
        "messages": 6 * row["rounds"],
        "published": 4 * row["rounds"],
        "distance": abs(x - best).max() / best.max(),
        "price_error": abs(prices / 14.0 - 1).max(),
        "welfare": (sigma - x) @ x,
        "welfare_missing": (sigma - best) @ best - (sigma - x) @ x,
        "tax_sum": taxes.sum(),
        "tax_scale": abs(taxes).sum(),
    }
    assert {name: row[name] for name in expected} == pytest.approx(expected)
    assert (row["kept"], row["bytes"], row["virtual_seconds"]) == (False, None, None)


def test_each_combination_has_the_statistics_of_its_own_rows():
    groups = {(1, "ring"): [3.0, -1.0], (1, "star"): [0.0, 9.0, 2.5], (2, "ring"): [-4.0, 1.0, 1.0, 30.0]}
    rows = [
        {"size": size, "graph": graph, "x": x, "error": None, "kept": x <= 0}
        for (size, graph), values in groups.items()
        for x in values
    ]
    summary = summarise_by_parameters(
        sorted(rows, key=lambda row: row["x"]), ["size", "graph"], ["x"], "student"
    )
    assert [(group["runs"], group["broken"]) for group in summary] == [(4, 3), (2, 1), (3, 2)]
    for group in summary:
        values = groups[tuple(group["parameters"].values())]
        interval = stats.ttest_1samp(values, 0.0).confidence_interval()
        x = group["metrics"]["x"]
        assert (x.mean, x.deviation, x.low, x.high) == pytest.approx(
            (np.mean(values), stats.tstd(values), *interval)
        )


def test_the_bootstrap_of_zeros_and_ones_has_binomial_quantiles():
    estimate = estimate_mean([1.0] * 90 + [0.0] * 210, "bootstrap")
    # Resampling may move a quantile to the next count.
    assert (300 * estimate.low, 300 * estimate.high) == pytest.approx(
        stats.binom.interval(0.95, 300, 0.3), abs=1.01
    )


def test_the_figure_has_each_mean_with_its_interval_and_marks_failed_runs():
    metric = "rounds_to_tolerance"
    cells = [
        ("ring", 1, MeanEstimate(3, 5.0, 1.0, 4.0, 8.0), 0, 0),
        ("ring", 2, MeanEstimate(0), 3, 0),
        ("star", 1, MeanEstimate(1, 7.0), 0, 2),
        ("star", 2, MeanEstimate(3, 2.0, 1.0, -1.0, 3.0), 0, 0),
    ]
    summary = [
        {
            "parameters": {"graph": graph, "step": step},
            "runs": 3,
            "failed": failed,
            "broken": broken,
            "metrics": {metric: estimate},
        }
        for graph, step, estimate, failed, broken in cells
    ]
    figure = build_metric_figure("sweep", summary, ["graph", "step"], [metric], "student", FigureStyle())
    (axes,) = figure.axes
    assert [means.get_xydata().tolist() for means, _, _ in axes.containers] == [[[0, 5], [1, 7]], [[1, 2]]]
    intervals = [[bar[:, 1].tolist() for bar in bars.get_segments()] for _, _, (bars,) in axes.containers]
    assert intervals == [[[4, 8], [7, 7]], [[0, 3]]]  # the bar of a count ends at zero
    assert [list(line.get_xdata()) for line in axes.lines if line.get_marker() == "x"] == [[1], [0]]
    assert "1 to 3 seeds" in read_headline(figure)


class Rebate(SecondPrice):
    """The winner pays the second bid, and the loser receives 1."""

    measures = ("by_agent",)

    def rule(self, rank, bids):
        return (1, bids[1]) if rank == 0 else (0, -1)

    def judge(self, run):
        return {**super().judge(run), "by_agent": {"a": 1.0}, "certificate": 0.25}


@pytest.fixture(scope="module")
def auction():
    return scenario_from_arguments([("a", "b")], agent=Rebate, private={"a": 5.0, "b": 3.0})


def test_the_metrics_of_a_one_class_mechanism_in_virtual_time(auction):
    result, row = measure_scenario(auction, lockstep=False, gain=False)
    expected = {"welfare": 5, "tax_sum": 3 - 1, "tax_scale": 3 + 1, "by_agent": None, "distance": 0.25}
    expected |= {"bytes": result.bytes, "virtual_seconds": result.seconds}
    assert {name: row[name] for name in expected} == expected


def test_async_agents_have_no_rounds_but_the_measures_of_their_expected_answer():
    mechanism = {"name": "async", "agent": "tests.interface.gossiping:return_input"}
    loaded = scenario_from_arguments([(0, 1)], agent=mechanism, private={0: 2.0, 1: 1.0}, expected=2.0)
    _, row = measure_scenario(loaded, lockstep=False, gain=False)
    assert [row[name] for name in ("rounds", "play_rounds", "seconds_to_tolerance")] == [None] * 3
    assert row["distance"] == 0.5


def finding(**other):
    fields = {"runs": 4, "usable_runs": 4, "pays": False, "gain": 1e-12, "not_checked": (), "notices": ()}
    return SimpleNamespace(**{**fields, "sign_keeping_gain": None, **other})


FOREIGN_SIGN = {
    "agent": "a",
    "input": {"x": -1},
    "sign_keeping_input": {},
    "sign_keeping_gain": 0,
    "noise": 0,
}


@pytest.mark.parametrize(
    ("search", "gain", "notices"),
    [
        ([finding(), finding(runs=0, usable_runs=0)], 0.0, 0),
        ([finding(notices=["only whole bids"])], 0.0, 1),
        ([finding(pays=True, gain=2.0, **FOREIGN_SIGN), finding(usable_runs=0)], 2.0, 1),
        ([finding(), finding(usable_runs=0)], None, 1),
        ([finding(runs=0, usable_runs=0)], None, 1),
        (RunFailed("stalled"), None, 1),
    ],
)
def test_the_gain_is_zero_only_if_every_agents_lies_were_tried(auction, monkeypatch, search, gain, notices):
    monkeypatch.setattr("vicinal._studies.deviate.input_search.search_scenario", Mock(side_effect=[search]))
    given = []
    _, row = measure_scenario(auction, lockstep=True, gain=True, warn=given.append)
    assert (row["gain"], len(given)) == (gain, notices)


def test_an_untested_agent_of_a_bundled_mechanism_does_not_hide_its_gain(monkeypatch):
    search = Mock(return_value=[finding(), finding(usable_runs=0)])
    monkeypatch.setattr("vicinal._studies.deviate.input_search.search_scenario", search)
    loaded = scenario_from_arguments("maxmin-links-10")
    assert measure_scenario(loaded, lockstep=True, gain=True)[1]["gain"] == 0


@pytest.mark.parametrize(
    ("outcome", "judged", "expected"),
    [
        (OutcomeSpec(payment=None), {}, {"tax_sum": None, "welfare": 5}),
        (OutcomeSpec(payment=None, allocation=None), {"optimal_welfare": 5.0}, {"welfare": None}),
        (None, {}, {"tax_sum": None, "welfare": None}),
        (Rebate.outcome, {"tax_sum": 9.0, "regret": np.inf}, {"tax_sum": 9, "regret": np.inf}),
    ],
)
def test_a_row_has_the_judges_numbers_and_only_declared_totals(
    auction, monkeypatch, outcome, judged, expected
):
    result, _ = measure_scenario(auction, lockstep=True, gain=False)
    result.numbers.pop("welfare", None)
    result.numbers.update(judged)
    monkeypatch.setattr(
        "vicinal._studies.sweep.running.measurement.run_unrecorded", Mock(return_value=result)
    )
    monkeypatch.setattr(Rebate, "outcome", outcome)
    _, row = measure_scenario(auction, lockstep=True, gain=False)
    assert {name: row[name] for name in expected} == expected
