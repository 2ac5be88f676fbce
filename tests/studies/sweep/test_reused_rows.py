"""Test what a sweep says when it reuses rows."""

import logging
import sys
from pathlib import Path

import pytest

import vicinal
from tests.studies.sweep.edited_study import study, sweep  # noqa: F401
from vicinal._cli.entry_point import main

pytestmark = pytest.mark.usefixtures("study")


def test_reused_rows_are_counted_in_one_line(capsys):
    sweep({}, seeds=1, out="out")
    assert capsys.readouterr().err == ""
    sweep({}, seeds=3, out="out", resume=True)
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("out: 1 of 3 runs are already done")
    assert "choose another out=" in line


def test_a_wish_for_quiet_hides_that_line(capsys, caplog):
    sweep({}, seeds=1, out="out")
    sweep({}, seeds=1, out="out", resume=True, progress=False)
    with caplog.at_level(logging.ERROR, "vicinal"):
        sweep({}, seeds=1, out="out", resume=True)
    assert capsys.readouterr().err == ""


def test_each_value_of_a_module_variable_has_its_own_sweep():
    module = Path("edited_mean.py")
    module.write_text(module.read_text().replace("1.00 *", "STEP *") + "STEP = 1")
    rows = sweep({}, seeds=1, out="out")
    for step in (1, 2):
        sys.modules["edited_mean"].STEP = step
        assert (sweep({}, seeds=1) == rows) == (step == 1)
    with pytest.raises(vicinal.UserError, match=r"differs in its code \(edited_mean.STEP\)"):
        sweep({}, seeds=1, out="out", resume=True)


def test_a_skipped_link_is_named_with_advice_that_works(caplog):
    Path("elsewhere").mkdir()
    Path("extras/shared").symlink_to("../elsewhere")
    sweep({}, seeds=1, out="out")
    overrides = {"include": ["gain.txt", "extras", "extras/shared"]}
    Path("elsewhere/demand").write_text("1")
    sweep({}, seeds=1, overrides=overrides, out="linked")
    Path("elsewhere/demand").write_text("2")
    with pytest.raises(vicinal.UserError, match="differs in its included files"):
        sweep({}, seeds=1, overrides=overrides, out="linked", resume=True)
    assert caplog.text.count('add "extras/shared" to include') == 1


def test_text_that_no_file_can_be_named_is_not_taken_for_a_path():
    Path("edited_helper.py").write_text(r'GAIN = 1; FORBIDDEN = "~\ud800"')
    assert sweep({}, seeds=1)[0]["error"] is None


@pytest.mark.extended(but=["file"])
@pytest.mark.parametrize("caller", ["command", "file", "file and arguments"])
def test_the_notices_of_every_value_of_the_grid_are_given_once(caller, capsys, caplog):
    Path("elsewhere").mkdir()
    Path("extras/shared").symlink_to("../elsewhere")
    Path("mixed.csv").write_text(Path("values.csv").read_text().replace(",7", ",unknown"))
    grid = {"utilities.file": ["values.csv", "mixed.csv"]}
    if caller == "command":
        options = ["--set", "mechanism.expected=1", "--seeds", "0", "--jobs", "1", "--lockstep"]
        main(["sweep", "study.toml", "--grid", "utilities.file=values.csv,mixed.csv", *options])
    elif caller == "file":
        sweep(grid, seeds=1, overrides={"mechanism.expected": 1})
    else:
        sweep(grid, seeds=1, expected=1)
    said = capsys.readouterr().err + caplog.text
    assert said.count("does not follow the link") == said.count("mixes numbers with text") == 1
