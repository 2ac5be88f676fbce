"""Characters that a figure's font lacks give one notice, whose cure works. Any warning fails these tests."""

import re
from dataclasses import replace
from pathlib import Path

import matplotlib
import pyarrow as pa
import pytest
from matplotlib.font_manager import fontManager

import vicinal
from tests.runner.show.built_runs import build_error_run, build_run
from vicinal._cli.entry_point import main
from vicinal.runner._show.figures.canvas import make_figure_style
from vicinal.runner._show.figures.figure import build_figure, draw_and_save_figure

pytestmark = pytest.mark.extended("saves figures")

NAME = "の⬥"  # of matplotlib's own fonts, only STIXGeneral has these


@pytest.fixture(autouse=True)
def only_matplotlibs_fonts(monkeypatch):
    own = [font for font in fontManager.ttflist if font.fname.startswith(matplotlib.get_data_path())]
    monkeypatch.setattr(fontManager, "ttflist", own)


def test_a_vote_on_japanese_names_gives_one_notice(capsys, caplog):
    Path("trip.csv").write_text("Name,琵琶湖,国立科学博物館\nAda,1,0\nBen,0,1\nCem,1,0\n", "utf-8")
    assert main(["decide", "vote", "trip.csv", "--seed", "1"]) == 0
    said = " ".join((capsys.readouterr().err + caplog.text).split())
    assert said.count("the figure shows boxes for") == 1
    assert "and 7 more, which its font lacks. Install a font" in said


@pytest.mark.parametrize(("name", "count"), [("琵琶湖", 1), (NAME, 0)])  # formulas fall back on STIXGeneral
def test_a_name_beside_a_formula_gives_at_most_one_notice(caplog, name, count):
    draw_and_save_figure([build_run(scenario=name, numbers={"error": 1e-3})], ["x"], "boxes.png")
    assert len(caplog.messages) == count


def test_a_formula_in_computer_modern_falls_back_on_no_font(caplog):
    with matplotlib.rc_context({"mathtext.fontset": "cm"}):
        build_figure([build_run(scenario=NAME, numbers={"error": 1e-3})], ["x"])
    [notice] = caplog.messages
    assert "boxes for の, ⬥, which" in notice


def test_both_cures_draw_every_character(caplog):
    runs = [build_run(scenario=NAME)]
    draw_and_save_figure(runs, ["x"], "boxes.pdf")
    [notice] = caplog.messages
    font, setting = re.findall(r'"(.*?)"', notice)
    Path("matplotlibrc").write_text(setting)
    caplog.clear()
    build_figure(runs, ["x"], look=make_figure_style(font=font)).savefig("option.png")
    with matplotlib.rc_context(fname="matplotlibrc"):
        build_figure(runs, ["x"]).savefig("setting.png")
    assert (font, caplog.messages) == ("STIXGeneral", [])


def test_a_chosen_font_borrows_the_signs_that_it_lacks(caplog):
    runs = [replace(build_error_run([1, 0.1, 0.01]), label=label) for label in "★☆"]
    build_figure(runs, ["convergence"], look=make_figure_style(font="serif")).savefig("stars.png")
    assert caplog.messages == []


@pytest.mark.parametrize("options", [{"metrics": "y"}, {"x": "rounds"}])
def test_a_sweeps_figure_gives_one_notice(caplog, options):
    row = {"cell": 0, "size": 1, "place": NAME, "seed": 0, "error": None, "kept": True, "y": 1.0}
    row |= {"curve.error": [4.0, 2.0], "curve.rounds": [0, 1], "curve.label": "e", "curve.tolerance": 0.5}
    vicinal.plot_sweep(pa.Table.from_pylist([row]), out="sweep.png", **options)
    [notice] = caplog.messages
    assert "boxes for の, ⬥, which" in notice
