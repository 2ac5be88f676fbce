"""Test the curves that a sweep takes from a made-up record."""

from dataclasses import replace

import numpy as np
import pytest

from tests.interface import gossiping
from tests.runner.records import build_record
from vicinal._results.record.measurements.arrow import write_pieces
from vicinal._results.record.recording.temporary_record import TemporaryRecord
from vicinal._results.record.run_files.timeline import write_virtual_start
from vicinal._show.figures.canvas import FigureStyle
from vicinal._studies.sweep.plotting.curve_figure import build_curve_figure
from vicinal._studies.sweep.running.curves import MAX_POINTS, extract_curves, read_line, read_thinning
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def load(**arguments):
    return scenario_from_arguments([("a", "b")], agent=gossiping.halve, **arguments)


def extract(folder, record, loaded):
    """Return the row of a virtual run that failed after writing this record."""
    write_pieces([record], folder / "telemetry.parquet")
    write_virtual_start(folder, 1000.0)
    return {"kept": None, **extract_curves(TemporaryRecord(folder), loaded, None, "virtual", pytest.fail)}


def points(row, x, name=None):
    line = read_line(row, x, name)
    return dict(zip(line.x, line.y, strict=True))


@pytest.mark.parametrize(
    ("mode", "errors"),
    [("rounds", {1.5: 8, 3.5: 4, 5.5: 2}), ("free", {1.5: 8, 2.5: 6, 3.5: 4, 4.5: 3, 5.5: 2})],
)
def test_asynchronous_agents_are_compared_at_equal_times_instead_of_equal_rounds(tmp_path, mode, errors):
    record = build_record("ab", [0, 1, 2], {"estimate": [[9, 7], [5, 4], [3, 2]]})
    record = replace(record, time=1000 + np.array([1.5, 1.5, 2.5, 3.5, 4.5, 5.5]))
    row = extract(tmp_path, record, load(expected=1.0, overrides={"synchrony.mode": mode}))
    assert points(row, "rounds") == {0: 8, 1: 4, 2: 2}
    assert points(row, "seconds") == errors
    assert points(row, "rounds", "estimate") == {0: 8, 1: 4.5, 2: 2.5}
    assert points(row, "seconds", "estimate") == {1.5: 8, 3.5: 4.5, 5.5: 2.5}


def test_only_scalars_of_the_last_epoch_have_curves_and_their_means_do_not_overflow(tmp_path):
    names = ["w.0", "w.1", "w.norm", "top.5"]
    values = {name: [[0, 0], [1.5e308, 0.5e308]] for name in names} | {"old": [[1, 1], [np.nan, np.nan]]}
    record = build_record("ab", [0, 1], values)
    row = extract(tmp_path, replace(record, epoch=record.round), load(expected=1.0))
    curves = {name: x for name, x in row.items() if name.startswith(("curve.value", "curve.error"))}
    assert curves == {"curve.value.top.5": [1e308], "curve.value.w.norm": [1e308]}
    assert row["recorded.top.5"] is None


def test_a_bundled_mechanism_has_no_curves_of_its_recorded_numbers(tmp_path):
    loaded = load_scenario("star-9")
    row = extract(tmp_path, build_record(loaded.agents, [0], {"price": np.ones((1, 9))}), loaded)
    assert "curve.value.price" not in row


def test_a_curve_at_the_limit_keeps_every_point(tmp_path):
    record = build_record("ab", range(MAX_POINTS), {"loss": np.ones((MAX_POINTS, 2))})
    assert extract(tmp_path, record, load())["curve.rounds.loss"] == list(range(MAX_POINTS))


def test_a_run_that_failed_before_recording_has_no_curves(tmp_path):
    temporary = TemporaryRecord(tmp_path)
    assert extract_curves(temporary, load(expected=1.0), None, "virtual", pytest.fail) == {}


def test_a_record_of_one_pair_has_no_scalars(tmp_path):
    record = build_record("ab", [0], {"w.0": [[1, 2]], "w.1": [[3, 4]]})
    assert extract(tmp_path, record, load()) == {"kept": None}


def extract_loss(folder, rounds, loss, thinned_from=None):
    record = build_record("ab", rounds, {"loss": np.outer(loss, [1, 1])})
    return extract(folder, replace(record, thinned_from=thinned_from), load())


def test_equally_long_curves_keep_the_same_rounds_so_that_programs_can_average_them(tmp_path):
    losses = np.random.default_rng(0).random((2, 1500))
    first, second = (extract_loss(tmp_path, range(1500), loss) for loss in losses)
    assert first["curve.rounds.loss"] == second["curve.rounds.loss"]
    assert first["curve.value.loss"] == losses[0, first["curve.rounds.loss"]].tolist()


def test_a_long_cycle_is_drawn_with_its_range_throughout_and_with_a_note(tmp_path):
    row = extract_loss(tmp_path, range(10_000), np.arange(10_000.0) % 20)
    line = read_line(row, "rounds", "loss")
    assert line.y == pytest.approx(line.x.round() % 20)
    assert {np.ptp(line.y[line.x // 100 == k]) for k in range(100)} == {19}
    [axes] = build_curve_figure([row | {"curve.error": None}], [], ["rounds"], FigureStyle()).axes
    assert "thinned: each line covers the range" in axes.get_xlabel()


@pytest.mark.parametrize(("last", "gaps_from"), [(3, None), (9, 2)])
def test_a_curve_from_a_sample_in_the_record_says_so(tmp_path, last, gaps_from):
    row = extract_loss(tmp_path, [0, 1, 2, last], [4, 3, 2, 1], thinned_from=2)
    assert read_thinning(row, "rounds", "loss").gaps_from == gaps_from
