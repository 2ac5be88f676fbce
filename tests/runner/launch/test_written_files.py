"""Test that what agents write and print is kept. ``tests/systems/test_ending.py`` has every local mode."""

import asyncio
import contextlib
import gzip
import subprocess
import sys
from pathlib import Path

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


@pytest.mark.extended(but=["processes"])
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
        run([("a", "b"), ("c", "d")], agent=fail_in_c, plot=False, **{mode: True})
    assert sorted(ended) == ["a", "b", "c", "d"]


@pytest.mark.extended("starts two pools inside a pool")
def test_a_sweep_with_two_jobs_returns_if_a_step_uses_joblib(vicinal, tmp_path):
    pytest.importorskip("joblib")
    (tmp_path / "pooled.py").write_text(WITH_JOBLIB)
    options = ("--set=mechanism.agent=pooled:add", "--lockstep", "--seeds=0-1", "--jobs=2")
    finished = vicinal("sweep", write_scenario(tmp_path), *options)
    assert finished.code == 0, finished.err


WITH_LOG = """
import gzip, pathlib
from vicinal.mechanisms import Say

LOG = gzip.open(pathlib.Path(__file__).with_name("log.gz"), "at")
LOG.write("heading\\n")

def greet(config):
    yield Say(0)
"""
WRITES_LOG = """
import vicinal
from experiment import LOG, greet

if __name__ == "__main__":
    for row in range(2):
        print(row, file=LOG, flush=True)
        vicinal.CALL
    LOG.close()
"""


@pytest.mark.extended("starts a script, and the core has the rule for each kind of archive")
@pytest.mark.parametrize(
    "call",
    [
        "run([(0, 1)], greet, plot=False)",
        "run([(0, 1)], greet, plot=False, lockstep=True)",
        "sweep([(0, 1)], greet, seeds=2, jobs=2, library='pyarrow', out=f'sweep{row}')",
    ],
    ids=["processes", "lockstep", "workers"],
)
def test_a_log_to_which_only_the_script_writes_stays_readable(tmp_path, call):
    (tmp_path / "experiment.py").write_text(WITH_LOG)
    (tmp_path / "study.py").write_text(WRITES_LOG.replace("CALL", call))
    subprocess.run([sys.executable, "study.py"], cwd=tmp_path, check=True, timeout=60)
    assert gzip.decompress((tmp_path / "log.gz").read_bytes()).split() == [b"heading", b"0", b"1"]


async def clean_up_slowly(node):
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.wait_for(asyncio.sleep(node.rules["seconds"]), 120)
        Path(node.rules["folder"], node.id).touch()


def run_with_cleanup(folder, seconds):
    overrides = {"mechanism.duration": 0.1, "notices.strict": True}
    rules = {"folder": str(folder), "seconds": seconds}
    return run([("a", "b")], agent=clean_up_slowly, rules=rules, overrides=overrides, plot=False)


@pytest.mark.processes
@pytest.mark.extended("waits for real time")
def test_the_finally_block_of_an_async_agent_may_wait(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    assert run_with_cleanup(tmp_path, 0.5).notices == []
    assert all((tmp_path / agent).exists() for agent in "ab")


@pytest.mark.processes
@pytest.mark.extended("waits for real time")
def test_a_finally_block_that_overruns_is_named_and_fails_a_strict_run(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    monkeypatch.setattr("vicinal.runner._launch.broker_run._USER_CODE_EXIT_SECONDS", 0.1)
    result = run_with_cleanup(tmp_path, 100)
    (notice,) = result.notices
    assert (result.passed, notice.name) == (False, "unfinished-work")
    assert "the process of agent a, b still ran a finally block" in notice


WITH_ARROW = """
import pathlib, pyarrow
from vicinal.mechanisms import Say

STREAMS = {}

def write(config):
    path = pathlib.Path(__file__).with_name(f"{config.agent}.arrow.gz")
    STREAMS[config.agent] = pyarrow.output_stream(path, compression="gzip")
    STREAMS[config.agent].write(b"row")
    yield Say(0)
"""


@pytest.mark.extended("the core completes such streams without a process")
@pytest.mark.parametrize("options", [(), ("--lockstep",)], ids=["processes", "lockstep"])
def test_an_open_stream_of_arrow_is_completed(vicinal, tmp_path, options):
    (tmp_path / "streams.py").write_text(WITH_ARROW)
    # STREAMS only keeps the streams open.
    settings = ("--set=mechanism.agent=streams:write", '--set=variables={"STREAMS" = "own"}')
    finished = vicinal("run", write_scenario(tmp_path), *settings, *options)
    assert finished.code == 0, finished.err
    assert gzip.decompress((tmp_path / "a.arrow.gz").read_bytes()) == b"row"
