"""Test that the runs and studies which the releases have stored still open."""

import csv
import io
import json
import shutil
import sys

import pytest

import vicinal
from tests.released.stored import HERE, NEWEST, copy_stored, name_stored, run_python
from tests.unrendered import skip_rendering
from vicinal._cli.entry_point import main

RUNS = sorted(HERE.glob("*/runs/*"))
FAILED_RUNS = sorted(file.parent for file in HERE.glob("*/failed/*/result.json"))
# Other runs of 0.22.0 and 0.23.0 need pandas for a check, which `make test` does not install.
CORE_RUNS = [
    NEWEST / "runs/fields",
    HERE / "ec9d7ee8/runs/lossy",
    *(HERE / "82f5ac64/runs" / name for name in ("departed", "history", "known-types")),
]
VERSION_0_1 = [HERE / "1993e9b", HERE / "232908d"]


@pytest.mark.extended(but=[name_stored(run) for run in CORE_RUNS])
@pytest.mark.parametrize("run", RUNS, ids=name_stored)
def test_a_run_s_directory_is_judged_and_drawn(run, tmp_path, capsys, monkeypatch):
    # Several releases have a module of the same name, so forget those of other runs.
    monkeypatch.setattr(sys, "path", [folder for folder in sys.path if str(tmp_path.parent) not in folder])
    for module in run.glob("*.py"):
        sys.modules.pop(module.stem, None)
    directory = shutil.copytree(run, tmp_path / run.name)
    assert main(["check", str(directory), "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["verdict"] == "pass"
    is_rendered = run.is_relative_to(NEWEST) or run.parents[1] in VERSION_0_1
    if not is_rendered:
        skip_rendering(monkeypatch)
    assert main(["plot", str(directory), "--out", str(tmp_path / "figure.png")]) == 0
    assert ((tmp_path / "figure.png").stat().st_size > 10_000) == is_rendered


@pytest.mark.parametrize("run", RUNS + FAILED_RUNS, ids=name_stored)
def test_a_result_reads_back_with_its_stored_numbers_and_verdict(run):
    from vicinal._show.figures.plotted_run import open_runs

    stored = json.loads((run / "result.json").read_text())
    (opened,) = open_runs([run])
    found = opened.result.as_dict()
    # A new version may correct or add checks, but must not remove any.
    assert {law["name"] for law in stored.pop("laws", ())} <= {law["name"] for law in found["laws"]}
    # Versions up to 0.20 ended some verdicts with an empty count, and kept one number among the presentation.
    if "verdict" in stored:
        stored["verdict"] = stored["verdict"].removesuffix("; 0 agents did not converge")
    if "sent_messages" in stored.get("presentation", {}):
        stored["sent_messages"] = stored["presentation"].pop("sent_messages")
    compared = stored.keys() - {"finished", "errors", "regrets"}
    assert {key: found[key] for key in compared} == {key: stored[key] for key in compared}
    assert opened.result.passed == (run in RUNS and "forbidden_notices" not in stored)


READ_VALUES = """
import pandas as pd
import vicinal
from known_types import build_values

assert repr(vicinal.open_run("runs/known-types").values[2]) == repr(build_values())
assert repr(vicinal.open_run("runs/history").states[2]["values"]) == repr(build_values())
frame = vicinal.open_run("runs/frames").values[2]
pd.testing.assert_frame_equal(frame, pd.DataFrame({"load": [1.5, 2.5]}, index=["day", "night"]))
"""


@pytest.mark.extended("starts another program")
def test_values_and_states_come_back_with_their_types(tmp_path):
    copy_stored("82f5ac64/inputs", tmp_path)
    copy_stored("82f5ac64/runs", tmp_path / "runs")
    run_python("-c", READ_VALUES, folder=tmp_path)


READ_MORE_VALUES = """
import vicinal
from more_types import is_whole

assert is_whole(vicinal.open_run("runs/more-types").values[2])
"""


@pytest.mark.extended("starts another program")
def test_frames_sparse_arrays_and_classes_of_attrs_come_back_whole(tmp_path):
    copy_stored("ec9d7ee8/inputs", tmp_path)
    copy_stored("ec9d7ee8/runs", tmp_path / "runs")
    run_python("-c", READ_MORE_VALUES, folder=tmp_path)


def check_in_another_program(name, folder):
    """Return the lines of ``vicinal check`` for a stored run, by name."""
    copy_stored(name, folder / "run")
    output = run_python("-m", "vicinal", "check", "run", "--json", folder=folder)
    return {line["name"]: line for line in json.loads(output)["lines"]}


@pytest.mark.extended("starts another program")
@pytest.mark.parametrize(("run", "check"), [("lossy", "replay"), ("operations", "has_operations")])
def test_check_repeats_the_draws_of_links_and_reads_the_history(run, check, tmp_path):
    assert check_in_another_program(f"ec9d7ee8/runs/{run}", tmp_path)[check]["verdict"] == "pass"


@pytest.mark.extended("starts another program")
def test_check_judges_an_answer_by_the_range_of_a_field_as_the_run_did(tmp_path):
    lines = check_in_another_program("719a6b7d/runs/fields", tmp_path)
    assert (lines["expected"]["verdict"], lines["replay"]["verdict"]) == ("pass", "pass")
    # The clocks differ by 64, and the answer must be right to a thousandth of that.
    assert vicinal.open_run(tmp_path / "run").as_dict()["error_scale"] * 1e-6 == pytest.approx(0.064)


def test_a_backbone_s_edges_keep_their_stated_directions(tmp_path):
    run = copy_stored("719a6b7d/runs/one-way", tmp_path / "run")
    assert main(["run", str(run / "scenario.json"), "--lockstep", "--out", str(tmp_path / "again")]) == 0
    for result in map(vicinal.open_run, (run, tmp_path / "again")):
        rates = {flow: rate for flow, (rate,) in result.allocation.items()}
        assert rates == pytest.approx({"back": 2, "home": 2, "short": 3, "there": 3})
        assert set(result.quoted_prices) == {"A--B", "B--A", "B--C"}


def test_a_run_whose_code_uses_former_names_keeps_its_result():
    result = vicinal.open_run(HERE / "a9859fba/former-names")
    assert (result.passed, result.values) == (True, {10: 5, 2: 5})


@pytest.mark.extended("starts another program")
def test_check_says_which_former_name_keeps_it_from_repeating_a_run(tmp_path):
    lines = check_in_another_program("a9859fba/former-names", tmp_path)
    assert (lines["expected"]["verdict"], lines["replay"]["verdict"]) == ("pass", "not checked")
    assert "version 0.22.0" in lines["replay"]["reason"]
    assert "no attribute 'utility'" in lines["replay"]["reason"]


def test_a_run_of_version_0_1_is_repeated_only_with_today_s_defaults(tmp_path, capsys):
    resolved = str(HERE / "1993e9b/runs/proportional/resolved.json")
    command = ["run", resolved, "--lockstep", "--out", str(tmp_path / "run")]
    assert main(command) == 2
    assert "defaults: got 1" in capsys.readouterr().err
    assert main([*command, "--set", "defaults=2"]) == 0


def test_a_failed_run_keeps_its_diagram(tmp_path):
    run = copy_stored("134be277/failed/async", tmp_path / "run")
    assert main(["page", str(run), "--save", str(tmp_path / "page.html")]) == 0
    assert '"delivered"' in (tmp_path / "page.html").read_text("utf-8")


def test_each_step_of_an_unfinished_run_counts_once(tmp_path, capsys):
    """The record has a joined file, one of the files that it replaces, and two later ones."""
    run = copy_stored("322b1395/unfinished", tmp_path / "run")
    assert main(["export", str(run), "--table", "record"]) == 0
    rows = list(csv.DictReader(io.StringIO(capsys.readouterr().out)))
    for agent in "ab":
        assert [float(row["value"]) for row in rows if row["agent"] == agent] == list(range(33))


def test_the_error_of_an_agent_that_returned_early_ends_with_its_record():
    result = vicinal.open_run(HERE / "7dbc8e6f/early-return")
    errors = dict(vicinal.plot(result, x="rounds").axes[0].lines[0].get_xydata())
    # The last agent halves its error in each of 40 rounds. The first one stopped at 1/8, and returned 0.
    assert errors[38] == pytest.approx(0.5**39, abs=0)


@pytest.mark.extended("draws a figure")
@pytest.mark.parametrize("study", ["5b867e62/deviation", "d58e437a/equilibria", "10f8de35/equilibria"])
def test_a_study_of_incentives_is_drawn_again(study, tmp_path):
    folder = copy_stored(study, tmp_path / "study")
    assert main(["plot", str(folder), "--out", str(tmp_path / "figure.pdf")]) == 0
    assert (tmp_path / "figure.pdf").read_bytes().startswith(b"%PDF")
