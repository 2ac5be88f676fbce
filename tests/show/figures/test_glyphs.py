"""Characters that a figure's font lacks give one notice, whose cure works. Any warning fails these tests."""

import io
import re
import string
from dataclasses import replace
from pathlib import Path

import matplotlib
import pyarrow as pa
import pytest
from fontTools.fontBuilder import FontBuilder
from fontTools.pens.ttGlyphPen import TTGlyphPen
from matplotlib.font_manager import fontManager
from matplotlib.mathtext import MathTextParser
from matplotlib.texmanager import TexManager

import vicinal
from tests.show.built_runs import TARGETS, build_error_run, build_run, quantity
from vicinal._cli.entry_point import main
from vicinal._show.figures.canvas import STYLE, make_figure_style, use_style
from vicinal._show.figures.figure import build_figure, draw_and_save_figure

pytestmark = pytest.mark.extended("saves figures")

NAME = "の⬥"  # of matplotlib's own fonts, only STIXGeneral has these


@pytest.fixture(autouse=True)
def only_matplotlibs_fonts(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    own = [font for font in fontManager.ttflist if font.fname.startswith(matplotlib.get_data_path())]
    monkeypatch.setattr(fontManager, "ttflist", own)
    yield
    fontManager._findfont_cached.cache_clear()


def install_font(characters):
    """Install the font "One-Script", which has only these characters."""
    pen = TTGlyphPen(None)
    pen.moveTo((100, 0)), pen.lineTo((500, 700)), pen.lineTo((900, 0)), pen.closePath()
    glyphs = dict.fromkeys((".notdef", "sign"), pen.glyph())
    builder = FontBuilder(1000, isTTF=True)
    builder.setupGlyphOrder(list(glyphs))
    builder.setupCharacterMap(dict.fromkeys(map(ord, characters), "sign"))
    builder.setupGlyf(glyphs)
    builder.setupHorizontalMetrics(dict.fromkeys(glyphs, (500, 100)))
    builder.setupHorizontalHeader(ascent=800, descent=-200)
    builder.setupNameTable({"familyName": "One-Script", "styleName": "Regular", "psName": "OneScript"})
    builder.setupOS2()
    builder.setupPost()
    builder.save("one.ttf")
    fontManager.addfont(Path("one.ttf").resolve())


def find_boxes(figure, caplog):
    """Return the characters for which matplotlib itself reports a box in a formula. A plain text warns."""
    caplog.clear()
    MathTextParser._parse_cached.cache_clear()
    figure.savefig(io.BytesIO(), dpi=30)
    return {chr(int(code, 16)) for code in re.findall(r"have a glyph .*\[U\+(\w+)\]", caplog.text)}


def build_falling_error(title="error", font=None, **fields):
    """Return a figure with formulas in its headline and on its axis, and this plain title."""
    errors = {"gap": [[x] * 3 for x in (1, 1e-2, 1e-4)]}
    run = build_run([quantity("gap", log=True, title=title)], errors, numbers={"error": 1e-4}, **fields)
    return build_figure([run], ["gap"], look=make_figure_style(font=font))


def test_a_vote_on_japanese_names_gives_one_notice(capsys, caplog):
    Path("trip.csv").write_text("Name,琵琶湖,国立科学博物館\nAda,1,0\nBen,0,1\nCem,1,0\n", "utf-8")
    assert main(["decide", "vote", "trip.csv", "--seed", "1"]) == 0
    said = " ".join((capsys.readouterr().err + caplog.text).split())
    assert said.count("the figure shows boxes for") == 1
    assert "and 7 more, which its font lacks. Install a font" in said


@pytest.mark.parametrize("formulas", ["dejavusans", "cm"])
def test_a_name_beside_a_formula_falls_back_on_no_font(caplog, formulas):
    with matplotlib.rc_context({"mathtext.fontset": formulas}):
        figure = build_falling_error(scenario=NAME)
    [notice] = caplog.messages
    assert "boxes for の, ⬥, which" in notice
    assert find_boxes(figure, caplog) == set(NAME)


WITHOUT_MINUS = "東京" + string.printable  # as in some fonts for Chinese


@pytest.mark.parametrize("characters", ["東京", WITHOUT_MINUS], ids=["no Latin", "no minus"])
def test_the_advice_leaves_no_box_in_the_headline_or_on_the_axis(caplog, characters):
    install_font(characters)
    build_falling_error("東京")
    [notice] = caplog.messages
    font, setting = re.findall(r'"(.*?)"', notice)
    Path("matplotlibrc").write_text(setting)
    caplog.clear()
    figures = [build_falling_error("東京", font)]
    with matplotlib.rc_context(fname="matplotlibrc"):
        figures.append(build_falling_error("東京"))
    assert caplog.messages == []
    assert [find_boxes(figure, caplog) for figure in figures] == [set(), set()]


def test_a_chosen_font_without_latin_letters_draws_only_its_own_script(caplog):
    install_font("東京")
    figure = build_falling_error("東京", "One-Script")
    assert caplog.messages == []
    assert find_boxes(figure, caplog) == set()


def test_a_box_on_the_axis_gets_the_notice_whose_advice_keeps_the_script(caplog):
    install_font(WITHOUT_MINUS)
    figure = build_falling_error("東京", "One-Script")
    [notice] = caplog.messages
    assert re.search('boxes for −, which .*font="DejaVu Sans, One-Script"', notice)
    assert find_boxes(figure, caplog) == {"−"}


def test_a_font_that_cannot_draw_the_headlines_name_is_not_advised(caplog):
    install_font("東京")
    figure = build_falling_error(font="One-Script", scenario="東京")
    [notice] = caplog.messages
    assert re.search("boxes for 東, 京, which .* Install a font", notice)
    assert find_boxes(figure, caplog) == set("東京")


@pytest.mark.parametrize("font", ["sans-serif", "serif", "cmr10", "STIXGeneral, DejaVu Serif"])
def test_a_complete_font_leads_and_gets_no_notice(caplog, font):
    with matplotlib.rc_context({"axes.formatter.use_mathtext": True}):  # which matplotlib demands of cmr10
        figure = build_falling_error(font=font)
    assert caplog.messages == []
    assert figure.texts[0].get_fontfamily()[0] == font.partition(",")[0]
    assert find_boxes(figure, caplog) == set()


def test_our_own_sign_is_drawn_in_a_style_whose_font_lacks_it(caplog):
    with matplotlib.rc_context({"font.sans-serif": ["cmss10", "DejaVu Sans"]}):
        figure = build_figure([build_run([quantity(targets=TARGETS, target="mean")])], ["x"])
        assert "▸" in figure.axes[0].get_title("left")
        assert caplog.messages == []
        assert find_boxes(figure, caplog) == set()


@pytest.mark.parametrize("font", ["sans-serif", "Helvetica", "Times"])
def test_latex_gets_the_font_that_the_user_has_chosen(font):
    with matplotlib.rc_context({"text.usetex": True, "font.family": font}):
        chosen = TexManager.get_basefile("error", 10)  # a hash of the whole document
        with use_style(STYLE):
            assert TexManager.get_basefile("error", 10) == chosen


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
