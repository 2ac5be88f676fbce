"""Test that a run or sweep uses its files as they were when it began."""

import hashlib
import importlib
import json
from contextlib import nullcontext
from pathlib import Path

import pytest

import vicinal
from tests.studies.sweep.edited_study import (
    EDITS_OF_EACH_KIND,
    KEPT,
    after_rows,
    check_edits,
    draw_edits,
    study,  # noqa: F401
    sweep,
    write,
)
from vicinal._base import input_snapshot as snapshot
from vicinal.errors import RunFailed, UserError
from vicinal.topologies import ScenarioError

pytestmark = pytest.mark.usefixtures("study")


def append(name, text):
    Path(name).write_text(Path(name).read_text() + text)


def test_rows_equal_those_of_a_fresh_sweep_after_an_edit_of_each_kind():
    check_edits(EDITS_OF_EACH_KIND, seeds=1)


@pytest.mark.extended("over 40 sweeps; the core edits five of the files")
def test_rows_equal_those_of_a_fresh_sweep_after_any_edit():
    check_edits(draw_edits(seed=0))


@pytest.mark.processes
@pytest.mark.extended("starts two processes for each edit")
def test_rows_from_several_jobs_equal_those_of_a_fresh_sweep_after_an_edit_of_each_kind():
    check_edits(EDITS_OF_EACH_KIND, jobs=2)


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_jobs_keep_large_files_that_are_deleted_during_the_sweep(monkeypatch):
    monkeypatch.setattr(snapshot, "_MAX_PICKLED_BYTES", 0)
    before = sweep(out="before")
    with after_rows(1, lambda: [Path(name).unlink() for name in KEPT]):
        assert sweep(jobs=2) == before


def test_a_stopped_sweep_resumes_once_its_module_is_restored():
    with after_rows(1, lambda: append("edited_mean.py", "def (")), pytest.raises(UserError, match="1 of 2"):
        sweep(seeds=1, out="out", resume=True)
    write("edited_mean.py", 0)
    assert sweep(seeds=1, out="out", resume=True) == sweep(seeds=1, out="fresh")


def test_saving_the_same_content_or_a_swap_file_does_not_stop_a_sweep():
    with after_rows(1, lambda: (write("edited_mean.py", 0), Path("extras/.0.txt.swp").touch())):
        assert len(sweep(seeds=1)) == 2


def test_an_open_editor_and_the_sweeps_own_files_may_be_in_an_included_folder(caplog):
    Path("extras/.0.txt.swp").touch()
    with after_rows(1, lambda: append("extras/.0.txt.swp", "typed")):
        assert len(sweep(seeds=1, out="extras/out")) == 2
    assert "appeared" not in caplog.text


def test_code_that_lists_no_folder_may_start_a_log_in_an_included_one(caplog):
    module = Path("edited_mean.py")
    listing = 'gain += len(list(HERE.glob("extras/*.txt"))) / 100'
    logging = 'with open("extras/log", "a") as log: log.write("x")'
    module.write_text(module.read_text().replace(listing, logging))
    Path("extras/notes.md").write_text(listing)
    assert [row["error"] for row in sweep(seeds=1)] == [None] * 2
    assert "log appeared in an included folder" in caplog.text


@pytest.mark.extended(but=["lambda token: token.walk(3)-False", "lambda: os.walk(HERE)-True"])
@pytest.mark.parametrize(
    ("code", "stops"),
    [
        ("def walk(config): ...", False),
        ("lambda token: token.walk(3)", False),
        ("lambda: os.walk(HERE)", True),
        ("lambda: HERE.walk()", True),
        ("from os import path, walk", True),
    ],
)
def test_a_new_file_stops_code_that_walks_a_folder_but_not_a_random_walk(code, stops):
    module = Path("edited_mean.py")
    module.write_text(module.read_text().replace('HERE.glob("extras/*.txt")', "") + code)
    outcome = pytest.raises(UserError, match="log changed") if stops else nullcontext()
    with after_rows(1, Path("extras/log").touch), outcome:
        assert len(sweep(seeds=1)) == 2


def test_data_that_are_saved_in_another_form_resume():
    before = sweep(seeds=1, out="out")
    append("first.csv", "\n")
    assert sweep(seeds=1, out="out", resume=True) == before
    assert Path("out/cells.jsonl").read_text().count("\n") == 2


LOAD_OWN_SCENARIOS = """
def load_own_scenarios(inputs):
    from vicinal.topologies import load_scenario

    for seed in (1, 2):
        Path("own.toml").write_text(f"seed = {seed}")
        overrides = {"topology.file": "first.csv", "environment.capacities": [1.0], "utilities.seed": 0}
        assert load_scenario("own.toml", overrides).spec.seed == seed
    return 0


load_own_scenarios({})
"""


def test_an_import_and_an_expected_answer_may_write_and_load_their_own_scenarios():
    append("edited_mean.py", LOAD_OWN_SCENARIOS)
    rows = sweep(seeds=1, overrides={"mechanism.expected": "edited_mean:load_own_scenarios"})
    assert [row["error"] for row in rows] == [None, None]


def test_each_version_of_the_data_resumes_in_its_own_default_folder():
    for version in (0, 1, 0, 1):
        write("second.csv", version)
        vicinal.sweep("second.csv", "consensus", private="values.csv", library="pyarrow")
    assert [log.read_text().count("\n") for log in Path("runs").glob("*/cells.jsonl")] == [1, 1]


def test_the_digest_of_a_file_outlasts_a_grid_without_it():
    sweep(seeds=1, out="out")
    write("second.csv", 1)
    sweep({"topology.file": ["first.csv"]}, seeds=1, out="out", resume=True)
    with pytest.raises(UserError, match=r"differs in its data \(second.csv\)"):
        sweep(seeds=1, out="out", resume=True)


def test_a_grid_of_functions_does_not_resume_with_another_included_file():
    grid = {"mechanism.agent": ["edited_mean:average"]}
    sweep(grid, seeds=1, out="out")
    write("extras/VERSION.txt", 1)
    with pytest.raises(UserError, match="differs in its included files"):
        sweep(grid, seeds=1, out="out", resume=True)


def test_a_run_notes_the_digests_of_its_data():
    vicinal.run("study.toml", lockstep=True, out="run")
    names = ("first.csv", "values.csv")
    digests = {name: hashlib.sha256(Path(name).read_bytes()).hexdigest() for name in names}
    assert json.loads(Path("run/meta.json").read_text())["data"] == digests


def test_a_module_that_is_saved_during_its_import_is_named():
    append("edited_mean.py", "Path(__file__).write_text(Path(__file__).read_text().replace('1.00', '1.01'))")
    with pytest.raises(ScenarioError, match=r"edited_mean\.py changed while the scenario was loading"):
        vicinal.run("study.toml", lockstep=True)


def test_an_included_file_that_is_edited_during_a_run_is_named():
    append("edited_helper.py", "\nimport pathlib\npathlib.Path('gain.txt').write_text('2')")
    result = vicinal.run("study.toml", lockstep=True)
    assert "gain.txt changed during the run" in " ".join(result.notices)


EDIT_AND_CRASH = """
def edit_and_crash(config):
    import os

    if not (HERE / "crashed").exists():
        (HERE / "crashed").touch()
        with (HERE / config.rules["edit"]).open("a") as file:
            file.write("# edited")
        os.kill(os.getpid(), 9)
    return (yield from average(config))
"""


@pytest.mark.processes
@pytest.mark.parametrize(("name", "start"), [("edited_mean.py", "fork"), ("edited_helper.py", "spawn")])
def test_a_restarted_agent_names_an_edited_module_instead_of_importing_it(name, start, monkeypatch, capfd):
    monkeypatch.setenv("VICINAL_START", start)
    append("edited_mean.py", EDIT_AND_CRASH)
    overrides = {
        "mechanism.agent": "edited_mean:edit_and_crash",
        "mechanism.rules.edit": name,
        "recovery.restart": True,
        "record.every": 0,
    }
    with pytest.raises(RunFailed, match=f"{name} changed during the run") as raised:
        vicinal.run("study.toml", overrides=overrides, hosts=1)
    assert raised.value.__cause__ is None
    assert "Traceback" not in capfd.readouterr().err


def copy_calling(name, monkeypatch):
    """Return a closure, which processes get as a copy, that calls a function of the study's module."""
    monkeypatch.syspath_prepend(Path.cwd())
    function = getattr(importlib.import_module("edited_mean"), name)

    def protocol(config):
        return (yield from function(config))

    return {
        "agent": protocol,
        "private": {0: 1.0, 1: 2.0},
        "rules": {"step": 0.1, "edit": "edited_mean.py"},
    }


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_a_restarted_agent_names_an_edited_module_that_copied_code_imports(monkeypatch):
    append("edited_mean.py", EDIT_AND_CRASH)
    problem = copy_calling("edit_and_crash", monkeypatch)
    with pytest.raises(RunFailed, match=r"edited_mean\.py changed during the run") as raised:
        vicinal.run([(0, 1)], **problem, overrides={"recovery.restart": True, "record.every": 0}, hosts=1)
    assert raised.value.__cause__ is None


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_a_sweep_stops_at_an_edited_module_that_copied_code_imports(monkeypatch):
    problem = copy_calling("average", monkeypatch)
    with after_rows(1, lambda: write("edited_helper.py", 1)), pytest.raises(UserError, match="edited_helper"):
        vicinal.sweep([(0, 1)], **problem, seeds=2, lockstep=True, jobs=2)
