"""Test that the figure of a long run shows its cycles, however the record or the curves are thinned."""

from dataclasses import replace

import numpy as np
import pytest

from tests.show.built_runs import build_run, draw, quantity
from tests.show.figures.inspection import read_curves
from vicinal._results.record.measurements import downsampling
from vicinal._show.figures import thinning
from vicinal._show.figures.series import apply_combination, read_drawn_series
from vicinal.interface._run_data.record import select_rows

ROUNDS = np.arange(3000)
CYCLE = ROUNDS % 7 - 3.0
VALUES = np.outer(CYCLE, [1, -1, 0.5])  # the first two agents cancel


@pytest.fixture(autouse=True)
def thin_early(monkeypatch):
    monkeypatch.setattr(downsampling, "FULL_VALUES", 1)


def build_sampled_run(values=VALUES, *, is_whole_on_disk=True, **fields):
    run = build_run([quantity(targets={i: [1.0] for i in "abc"})], {"x": values}, at=ROUNDS, **fields)
    whole = select_rows(run.record, ~np.isnan(run.record.value))
    whole = select_rows(whole, whole.round.argsort(kind="stable"))
    pieces = [select_rows(whole, whole.round // 700 == k) for k in range(5)]
    sample = downsampling.downsample(pieces)
    assert len(sample) < len(whole) / 4
    return replace(run, record=replace(sample, _read_pieces=pieces.__iter__ if is_whole_on_disk else None))


def test_a_curve_has_all_stored_rounds_although_the_run_is_a_sample():
    axes = draw("x", build_sampled_run(), agents=["c"])
    assert read_curves(axes)[0] == [ROUNDS.tolist(), (CYCLE / 2).tolist()]
    assert "thinned" not in axes.get_xlabel()


def test_an_error_has_all_stored_rounds_too():
    axes = draw("convergence", build_sampled_run())
    assert read_curves(axes)[0][1] == np.abs(VALUES - 1).max(axis=1).tolist()


def test_an_asynchronous_agent_keeps_its_value_from_one_piece_to_the_next():
    values = VALUES.copy()
    values[600:2000, 0] = np.nan
    [series] = read_drawn_series(build_sampled_run(values, synchrony="free"), "x", ())
    assert series.rounds.tolist() == ROUNDS.tolist()
    assert set(series.values[599:2000, 0]) == {CYCLE[599]}


@pytest.mark.parametrize(("combine", "amplitude"), [(None, 3), ("sum", 1.5)])
def test_too_many_values_are_thinned_to_their_ranges(monkeypatch, combine, amplitude):
    monkeypatch.setattr(thinning, "MAX_DRAWN_VALUES", 400)
    [run] = apply_combination([build_sampled_run()], combine)
    [series] = read_drawn_series(run, "x", ())
    line = series.values[:, 0]
    assert line.size < 500
    assert {np.ptp(line[series.rounds // 100 == k]) for k in range(30)} == {2 * amplitude}
    assert line[[0, -1]].tolist() == (CYCLE[[0, -1]] * amplitude / 3).tolist()
    assert "covers the range" in draw("x", run).get_xlabel()


def test_a_thinned_slope_keeps_true_points(monkeypatch):
    monkeypatch.setattr(thinning, "MAX_DRAWN_VALUES", 400)
    [series] = read_drawn_series(build_sampled_run(np.outer(ROUNDS, [1.0, -1.0, 0.0])), "x", ())
    assert series.values.tolist() == np.outer(series.rounds, [1, -1, 0]).tolist()


def test_the_sample_in_a_thinned_record_is_not_joined_by_a_line():
    axes = draw("x", build_sampled_run(is_whole_on_disk=False), agents=["a"])
    line, dots = axes.lines[:2]
    assert line.get_xdata().tolist() == list(range(downsampling.FULL_ROUNDS))
    assert (dots.get_linestyle(), dots.get_xdata()[-1]) == ("None", ROUNDS[-1])
    assert f"thinned from round {downsampling.FULL_ROUNDS} on" in axes.get_xlabel()
