"""Tests that figures are drawn for every kind of run, atomically and reproducibly."""

import importlib
import itertools
import re
import xml.dom.minidom
from typing import TYPE_CHECKING, Any
from unittest.mock import Mock

import numpy as np
import pytest
from matplotlib.text import Text

import vicinal
from tests.runner.results import result_of
from tests.show.figures.made_up import optimum, recorded
from tests.show.figures.test_series import KEYS
from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal._results.record.measurements.parquet import ChunkWriter, read_record
from vicinal._show.figures import figure
from vicinal._show.figures.canvas import (
    CurveLabel,
    PlotUnavailable,
    create_empty_figure,
    figure_saved_on_exit,
    label_curve_ends,
    save_figure,
)
from vicinal._show.figures.outcome_panels import _label_ticks
from vicinal._show.figures.plotted_run import PlottedRun, open_runs
from vicinal._show.graph_layout import lay_out_graph
from vicinal._show.round_counts import describe_play_rounds
from vicinal.errors import UserError
from vicinal.interface._run_data.record import Record
from vicinal.mechanisms.apex._evaluation import gain_history
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from pathlib import Path


def made_up(record: Record, **result: Any) -> PlottedRun:
    return PlottedRun("demo", result_of(**result), record, load_scenario("star-9"))


# These cases cover each panel type and each kind of run at least once.
DRAWN = {
    "private": ["convergence", "prices", "taxes", "messages"],
    "two-goods": ["allocations"],
    "summary": ["residuals", "graph"],
    "network": ["convergence", "prices", "loads"],
    "consensus": ["convergence", "estimates"],
    "counted": ["convergence", "counts"],
    "apart": ["convergence", "estimates"],
    "exact": ["graph"],
    "free": ["convergence"],
}


@pytest.mark.extended("renders panels whose contents the core checks without rendering")
@pytest.mark.parametrize(("kind", "what"), DRAWN.items(), ids=DRAWN)
def test_every_kind_of_run_is_drawn(runs: dict[str, Path], tmp_path: Path, kind: str, what: list[str]):
    path = tmp_path / "all.svg"
    figure.draw_and_save_figure(open_runs([runs[kind]]), what, path)
    text = path.read_text()
    assert text.startswith("<?xml")
    # Expect one panel per requested plot, and an extra one for a second good. A drawing of the network adds a
    # colour bar, unless all agents have the same value.
    scales = "graph" in what and kind != "exact"
    assert len(re.findall(r'id="axes_\d+"', text)) == len(what) + scales + (kind == "two-goods")
    assert not list(tmp_path.glob(".*"))


@pytest.mark.parametrize(("kind", "scale"), {"private": "log", "counted": "linear"}.items())
def test_only_geometrically_shrinking_series_get_a_log_axis(runs: dict[str, Path], kind: str, scale: str):
    (axes,) = figure.build_figure(open_runs([runs[kind]]), ["convergence"]).axes
    assert axes.get_yscale() == scale
    assert scale == "log" or axes.get_ylim()[0] == 0.0


def test_one_shot_allocation_plots_the_graph(tmp_path: Path):
    run = made_up(recorded(tmp_path, rounds=1), n=5, optimal_allocation=optimum(5))
    assert figure.overview_panel_names(run) == ("graph",)


def test_a_figure_replays_an_auction_only_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    out = tmp_path / "run"
    vicinal.run("apex-matching-9", overrides=["mechanism.rounds=20"], lockstep=True, plot=False, out=out)
    replay = Mock(wraps=gain_history.assignment_gain_history)
    monkeypatch.setattr(gain_history, "assignment_gain_history", replay)
    runs = open_runs([out])
    figure.build_figure(runs, ["convergence", "certificates"])
    assert replay.call_count == 1


def test_every_metric_is_among_those_drawn():
    assert {name for what in DRAWN.values() for name in what} == {*figure.STANDARD_PANELS, *KEYS}


@pytest.mark.extended("draws figures")
def test_several_runs_share_a_figure_and_are_named_in_it(runs: dict[str, Path], tmp_path: Path):
    chosen = open_runs([runs["private"], runs["free"], runs["summary"]])
    assert [run.label for run in chosen] == ["private", "free", "summary"]
    path = tmp_path / "several.png"
    what = ["convergence", "prices", "messages", "graph"]
    figure.draw_and_save_figure(chosen, what, path)
    assert path.read_bytes().startswith(b"\x89PNG")


@pytest.mark.extended("draws figures")
def test_the_same_figure_is_the_same_file(runs: dict[str, Path], tmp_path: Path):
    (run,) = open_runs([runs["private"]])
    for name in ("a.svg", "b.svg"):
        figure.draw_and_save_figure([run], ["graph"], tmp_path / name)
    assert (tmp_path / "a.svg").read_bytes() == (tmp_path / "b.svg").read_bytes()


@pytest.mark.extended("draws figures")
def test_a_network_run_leaves_a_picture(tmp_path: Path):
    vicinal.run(
        "network-multicast-9", overrides=["stopping.tolerance=1e-2"], lockstep=True, out=tmp_path / "run"
    )
    assert (tmp_path / "run" / "convergence.png").read_bytes().startswith(b"\x89PNG")


@pytest.mark.extended("draws figures")
def test_names_at_the_ends_of_lines_do_not_cover_one_another(tmp_path: Path):
    with figure_saved_on_exit(tmp_path / "p.png", (4, 3)) as drawn:
        axes = drawn.subplots()
        axes.plot([0, 1], [0, 1])
        label_curve_ends(axes, [CurveLabel(1, 0.5, f"agent {k}", "black") for k in range(6)], 2.0)
        drawn.canvas.draw()
        # Measure only the text, without the leader line to the curve.
        boxes = [Text.get_window_extent(text) for text in axes.texts]
    for one, other in itertools.combinations(boxes, 2):
        assert one.y0 >= other.y1 - 1 or other.y0 >= one.y1 - 1


@pytest.mark.extended("draws figures")
@pytest.mark.parametrize(
    "shape",
    [{"n": 70, "rounds": 20}, {"rounds": 1, "goods": 2}, {"rate": 1.05}, {"n": 1, "rate": 0.0}],
    ids=["many", "one-round", "diverging", "exact-at-once"],
)
def test_the_overview_is_drawn(tmp_path: Path, shape: dict[str, Any]):
    record = recorded(tmp_path, **shape)
    n, goods = shape.get("n", 5), shape.get("goods", 1)
    run = made_up(
        record,
        n=n,
        optimal_allocation=optimum(n, goods),
        multiplier=[4.0] * goods,
        stopped_in_round=int(record.round.max()),
    )
    path = tmp_path / "convergence.png"
    figure.save_overview_figure(run, path)
    assert path.read_bytes().startswith(b"\x89PNG")
    assert not list(tmp_path.glob(".convergence*"))


@pytest.mark.extended("draws figures")
def test_overview_plots_only_the_available_series(tmp_path: Path):
    writer = ChunkWriter(tmp_path, "r1")
    k = np.arange(20)
    writer.append(TelemetryBatch("n00", ("allocation",), k, 1e9 + k, (1.0 + 0.5**k)[:, None]))
    writer.append(
        TelemetryBatch("n01", ("allocation",), k[:10], 1e9 + k[:10], (1.0 + 0.5 ** k[:10])[:, None])
    )
    writer.flush()
    run = made_up(read_record(tmp_path), optimal_allocation={"n00": [1.0], "n01": [1.0], "n02": [1.0]})
    figure.save_overview_figure(run, tmp_path / "plot.png")
    assert (tmp_path / "plot.png").exists()


def test_run_without_a_record_plots_the_graph(tmp_path: Path):
    assert figure.overview_panel_names(made_up(Record())) == ("graph",)
    with pytest.raises(UserError, match="no convergence data"):
        figure.draw_and_save_figure([made_up(Record())], ["convergence"], tmp_path / "plot.png")
    assert not (tmp_path / "plot.png").exists()


def test_missing_matplotlib_gives_an_install_hint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    actual = importlib.import_module

    def without(name: str, package: str | None = None) -> Any:
        if name.startswith("matplotlib"):
            raise ModuleNotFoundError(name)
        return actual(name, package)

    run = made_up(recorded(tmp_path, rounds=20), optimal_allocation=optimum(5))
    monkeypatch.setattr(importlib, "import_module", without)
    with pytest.raises(PlotUnavailable, match=r"pip install 'matplotlib"):
        figure.save_overview_figure(run, tmp_path / "plot.png")


def test_a_path_that_cannot_be_written_leaves_nothing(tmp_path: Path):
    with pytest.raises(FileNotFoundError), figure_saved_on_exit(tmp_path / "absent" / "plot.png", (1, 1)):
        pass
    with pytest.raises(ZeroDivisionError), figure_saved_on_exit(tmp_path / "plot.png", (1, 1)):
        _ = 1 / 0
    assert not list(tmp_path.iterdir())


@pytest.mark.extended(but=["binary-tree-31"])
@pytest.mark.parametrize(
    "scenario",
    ["binary-tree-31", "ring-12", "directed-8", "erdos-renyi-31", "summary-tree-1023", "summary-er-1023"],
)
def test_no_two_agents_share_a_position(scenario: str):
    loaded = load_scenario(scenario)
    spots = lay_out_graph(loaded.graph, loaded.agents)
    assert spots.shape == (len(loaded.agents), 2)
    assert len(np.unique(spots.round(9), axis=0)) == len(loaded.agents)
    np.testing.assert_array_equal(spots, lay_out_graph(loaded.graph, loaded.agents))


@pytest.mark.extended("draws figures")
def test_control_characters_in_names_become_blanks_in_an_svg_file(tmp_path):
    figure = create_empty_figure((2.0, 2.0))
    axes = figure.subplots()
    axes.set_title("Late\x01shift")
    _label_ticks(axes.xaxis, ["Early\x0bshift"], 2.0)
    save_figure(figure, tmp_path / "names.svg")
    text = xml.dom.minidom.parse(str(tmp_path / "names.svg")).toxml()
    assert "Early shift" in text
    assert "Late shift" in text


@pytest.mark.extended(but=["star-9"])
@pytest.mark.parametrize("scenario", ["network-microgrid-7", "star-9", "trading-lie-5", "gossip-pairwise-6"])
def test_the_title_the_axis_and_the_table_count_rounds_alike(scenario, tmp_path):
    result = vicinal.run(scenario, lockstep=True, plot=False, out=tmp_path / "run")
    (run,) = open_runs([tmp_path / "run"])
    assert f" {result.rounds} rounds" in figure._headline(run)
    remark = describe_play_rounds(result)
    if "trading" in scenario:
        assert remark == f"for {result.play_rounds} bids"
        assert remark in figure._headline(run)
    else:
        assert remark == f"{result.rounds - run.first_round_after_setup} after setup"
    if "network" in scenario:  # agents record that they use nothing just before their first step
        assert run.first_round_after_setup == run.record.series("in_use")[0][0] + 1
