"""Test vicinal inside other programs: a pool's workers, another event loop, a debugger and a profiler."""

import cProfile
import subprocess
import sys
import time

import pytest

import vicinal
from vicinal.agents import Nondeterministic

PAIR = [(0, 1)]
# The lock of the README, whose server forgets its owners in a crash.
LOCK = """
from dataclasses import dataclass
import joblib

@vicinal.message
@dataclass
class Lock:
    name: str

async def agent(node):
    if node.id == "server":
        owners = {}
        async for message in node:
            match message.body:
                case Lock(name):
                    node.reply(message, owners.setdefault(name, message.sender))
    else:
        node.state["holds"] = await node.call("server", Lock("door")) == node.id

def one_holder(net):
    return sum(state.get("holds", False) for state in net.states.values()) <= 1

def search():
    try:
        vicinal.explore({"server": ["a", "b"]}, agent, duration=1, always=[one_holder], steps=20_000)
    except vicinal.Failure as failure:
        return failure.check

print(*joblib.Parallel(2)([joblib.delayed(search)()]))
"""
TWO_JOBS = """
def count(config):
    yield Say()
    return config.seed

async def agent(node):
    node.state["ready"] = True

def is_ready(net):
    return all(state.get("ready", True) for state in net.states.values())

def study():
    table = vicinal.sweep([(0, 1)], count, seeds=2, lockstep=True, jobs=2, out=False, library="pyarrow")
    tried = vicinal.explore([(0, 1)], agent, duration=1, steps=1000, always=[is_ready], jobs=2)
    return table["mean"].to_pylist(), tried.seeds

if __name__ == "__main__":
"""
OF_TWO_JOBS = "([0.0, 1.0], (0, 1))"


@pytest.mark.extended("starts a worker")
@pytest.mark.processes
def test_a_class_stays_declared_in_a_worker_of_joblib(run_script):
    pytest.importorskip("joblib")
    done = run_script(LOCK)
    assert (done.stdout, "@vicinal.message" in done.stderr) == ("one_holder\n", False)


@pytest.mark.extended("starts a worker")
@pytest.mark.processes
@pytest.mark.parametrize("pool", ["multiprocessing", "joblib"])
def test_two_jobs_become_one_in_a_worker_of_another_pool(run_script, pool):
    pytest.importorskip(pool)
    call = {
        "multiprocessing": "with multiprocessing.Pool(1) as pool: print(pool.apply(study))",
        "joblib": "print(*joblib.Parallel(2)([joblib.delayed(study)()]))",
    }
    done = run_script(f"{TWO_JOBS}    import {pool}\n    {call[pool]}")
    assert done.stdout.strip() == OF_TWO_JOBS
    assert done.stderr.count("itself a worker of a pool") == 2  # once for each call


@pytest.mark.extended("starts workers")
@pytest.mark.processes
def test_two_jobs_work_under_pdb(tmp_path):
    (tmp_path / "study.py").write_text(
        f"import vicinal\nfrom vicinal import Say\n{TWO_JOBS}    print(study())"
    )
    command = [sys.executable, "-m", "pdb", "-c", "continue", "study.py"]
    done = subprocess.run(command, cwd=tmp_path, input="quit\n", capture_output=True, text=True, check=False)
    assert OF_TWO_JOBS in done.stdout, done.stderr
    assert "one process" not in done.stderr


@pytest.mark.extended("starts processes")
@pytest.mark.processes
def test_a_run_in_processes_returns_on_uvloop():
    uvloop = pytest.importorskip("uvloop")
    result = uvloop.run(vicinal.run_async(PAIR, "consensus", private={0: 1, 1: 5}, plot=False))
    assert (result.passed, result.values[0]) == (True, pytest.approx(3, abs=1e-3))


def test_a_search_under_a_profiler_is_audited():
    async def read_clock(node):
        node.state["began"] = time.perf_counter()

    with cProfile.Profile(), pytest.raises(Nondeterministic, match=r"uses time\.perf_counter"):
        vicinal.explore(PAIR, read_clock, duration=1, steps=600, always=[lambda net: True])


@pytest.mark.extended("starts processes")
@pytest.mark.processes
@pytest.mark.parametrize("module", ["factory", "package.factory"])
def test_a_closure_from_a_module_passes_a_strict_run(run_script, tmp_path, module):
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "__init__.py").touch()
    (tmp_path / "steps.py").write_text("def make_step(size):\n    return lambda: size")
    (tmp_path / f"{module.replace('.', '/')}.py").write_text(
        "import vicinal\n"
        "def make(step):\n"
        "    def scaled(config):\n"
        "        heard = yield vicinal.Say(step())\n"
        "        return sum(heard.broadcasts.values())\n"
        "    return scaled\n"
    )
    done = run_script(f"""
        import steps, {module}
        agent = {module}.make(steps.make_step(0.5))
        result = vicinal.run([(0, 1)], agent, overrides={{"notices.strict": True}})
        print(result.values, result.passed, result.notices)
    """)
    assert done.stdout == "{0: 0.5, 1: 0.5} True []\n"


def test_the_tables_of_a_result_state_their_own_spacing():
    html = vicinal.run(PAIR, "consensus", private={0: 1, 1: 5}, lockstep=True)._repr_html_()
    assert html.count("border-spacing") == html.count("<table") == 2


@pytest.mark.parametrize("call", [vicinal.run, vicinal.sweep])
def test_a_folder_that_cannot_be_written_is_refused_with_advice_that_works(call, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "runs").touch()  # unlike a read-only folder, this also stops root
    with pytest.raises(vicinal.UserError, match="with out=, or a temporary one with out=False"):
        call(PAIR, "consensus", private={0: 1, 1: 5}, lockstep=True)
    call(PAIR, "consensus", private={0: 1, 1: 5}, lockstep=True, out=False)
