"""Test what a sweep says about quiet agents and diverging runs."""

from dataclasses import astuple
from math import nan

import numpy as np
import pytest
from matplotlib.figure import Figure

import vicinal
from tests.show.figures.inspection import read_caption
from vicinal._show.figures.bands import RunLine, draw_bands
from vicinal._studies.sweep.plotting.statistics import estimate_mean
from vicinal.mechanisms import Say


def speak(config):
    for step in range(10):
        yield Say(1.0 if step % config.rules["x"] == 0 else None)


def train(config):
    for step in range(4):
        loss = 0.5 if step < 2 else config.rules["x"] or nan
        yield Say(1, record={"loss": loss, "estimate": [0, 0], "recall@0.0": 1, "recall@0.1": 0.9})
    return [0, 0]


@pytest.fixture
def sweep(tmp_path):
    def sweep(protocol, values, **options):
        options = {"lockstep": True, "out": tmp_path / "sweep", "resume": True} | options
        return vicinal.sweep([("a", "b")], protocol, {"mechanism.rules.x": values}, **options)

    return sweep


@pytest.mark.extended(but=["True"])
@pytest.mark.parametrize("lockstep", [True, False])
def test_the_totals_of_what_was_sent_are_added_to_a_stored_sweep_and_stay(lockstep, sweep):
    with pytest.raises(vicinal.UserError, match="sent=True"):
        vicinal.plot_sweep(sweep(speak, [1, 5], lockstep=lockstep), "sent.bytes")
    sweep(speak, [1, 5], lockstep=lockstep, sent=True)
    table = sweep(speak, [1, 5], lockstep=lockstep, curves=True)
    # Two agents send a float of 9 bytes in ten rounds, or in two.
    assert table[["messages", "sent.messages", "sent.bytes"]].to_numpy().tolist() == [
        [20, 20, 180],
        [20, 4, 36],
    ]
    assert "empty" in vicinal.plot_sweep(table, "messages").axes[0].get_ylabel()
    assert vicinal.plot_sweep(table[:1], "messages").axes[0].get_ylabel() == "messages"


def test_a_loss_that_ends_as_nan_keeps_its_number_and_its_run_is_named_also_when_reused(sweep, caplog):
    for _ in range(2):
        table = sweep(train, [0, 2], curves=True)
    assert table["recorded.loss"].tolist() == [0.5, 2]
    notice = "in 1 of 2 runs (mechanism.rules.x=0 seed=0): record['loss'] ends as NaN or infinity at agent a"
    assert caplog.text.count(notice) == 2


def test_a_name_that_ends_in_a_threshold_is_no_entry_of_an_array(sweep):
    names = [name for name in sweep(train, [1], curves=True) if name.startswith("recorded.")]
    assert names == ["recorded.loss", "recorded.recall@0.0", "recorded.recall@0.1"]


def test_diverged_means_become_stars_and_leave_the_axis_to_the_others(sweep):
    [axes] = vicinal.plot_sweep(sweep(train, [1.0, 2.0, 1e17], curves=True), "loss").axes
    assert [line.get_xdata().tolist() for line in axes.lines if line.get_marker() == "*"] == [[1e17]]
    assert axes.get_ylim()[1] < 3


@pytest.mark.parametrize(("values", "top"), [([0.7, 1e17], 1e3), ([1e17, 1e17], 2), ([0.7, -1e300], 2)])
def test_a_curve_that_diverges_in_a_run_that_passed_is_clipped_and_marked(values, top):
    axes = Figure().subplots()
    draw_bands(axes, [[RunLine(np.arange(2.0), np.array(y))] for y in ([0.7, 0.1], values)])
    assert np.abs(axes.dataLim.intervaly).max() < top
    assert "diverged" in read_caption(axes)


def test_a_number_that_grows_alike_in_all_runs_is_drawn_whole():
    axes = Figure().subplots()
    draw_bands(axes, [[RunLine(np.arange(60.0), start * 2 ** np.arange(60.0))] for start in (1, 2)])
    assert axes.dataLim.y1 == pytest.approx(2**60)
    assert "diverged" not in read_caption(axes)


@pytest.mark.parametrize("interval", ["student", "bootstrap"])
def test_the_interval_of_huge_values_stays_finite(interval):
    estimate = estimate_mean([0.5e308, 1.5e308], interval)
    assert (estimate.mean, estimate.deviation) == pytest.approx((1e308, 0.5**0.5 * 1e308))
    assert np.isfinite(astuple(estimate)).all()
