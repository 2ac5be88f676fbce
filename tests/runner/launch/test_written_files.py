"""Test that what agents write and print is kept. ``tests/systems/test_ending.py`` has every local mode."""

import contextlib

import pytest

from tests.runner.launch.written import assert_whole, write_scenario
from vicinal import RunFailed, run
from vicinal.mechanisms import Say

WITH_JOBLIB = """
import joblib
from vicinal.mechanisms import Say

def add(config):
    yield Say(0)
    return sum(joblib.Parallel(2)(joblib.delayed(abs)(k) for k in range(4)))
"""


@pytest.fixture(autouse=True)
def _buffered_output(monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    monkeypatch.delenv("PYTHONFAULTHANDLER", raising=False)


@pytest.mark.further_cases(core=["processes"])
@pytest.mark.parametrize("options", [(), ("--lockstep",)], ids=["processes", "lockstep"])
def test_files_are_whole_and_prints_stay_out_of_the_json(vicinal, tmp_path, options):
    finished = vicinal("run", write_scenario(tmp_path), "--quiet", "--json", *options)
    assert finished.json()["values"] == {"a": None, "b": None}
    assert finished.err.count(" wrote ") == 4
    assert_whole(tmp_path)


@pytest.mark.extended("the core keeps the files of a run that succeeds")
@pytest.mark.parametrize(
    ("how", "error"), [("exit", "SystemExit: no such column"), ("crash", "in end_badly")]
)
def test_an_abrupt_end_is_named_and_costs_no_print_or_file_of_another(
    vicinal, tmp_path, launcher, how, error
):
    finished = vicinal("run", write_scenario(tmp_path), "--quiet", f"--set=mechanism.rules.how={how}")
    assert finished.code == 1
    assert error in finished.err
    assert ".py, line" in finished.err
    assert finished.out.count(" wrote ") == 4
    assert_whole(tmp_path, "a")


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_others_have_run_their_finally_blocks_when_a_failure_is_raised(mode):
    ended = []

    def fail_in_c(config):
        with contextlib.ExitStack() as stack:
            stack.callback(ended.append, config.agent)
            for _ in range(2):
                yield Say(0)
            if config.agent == "c":
                raise ValueError("on purpose")
            while True:
                yield Say(0)

    # The error's traceback would keep the generators alive.
    with pytest.raises(RunFailed, match="on purpose") as _caught:
        run([("a", "b"), ("c", "d")], protocol=fail_in_c, plot=False, **{mode: True})
    assert sorted(ended) == ["a", "b", "c", "d"]


@pytest.mark.extended("starts two pools inside a pool")
def test_a_sweep_with_two_jobs_returns_if_a_step_uses_joblib(vicinal, tmp_path):
    pytest.importorskip("joblib")
    (tmp_path / "pooled.py").write_text(WITH_JOBLIB)
    options = ("--set=mechanism.function=pooled:add", "--lockstep", "--seeds=0-1", "--jobs=2")
    finished = vicinal("sweep", write_scenario(tmp_path), *options)
    assert finished.code == 0, finished.err
