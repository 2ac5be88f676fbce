"""Test that sweeps and searches use a script's actual values, also in worker processes."""

from functools import partial
from pathlib import Path

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module

PAIR = [("a", "b")]
PROBLEM = {"private": {"a": 0.0, "b": 8.0}, "lockstep": True, "library": "pyarrow"}
MIX = """
SCALE = 1
def mix(config, step=1, weights=None):
    heard = yield Say(config.private)
    return SCALE * step * sum(heard.messages.values())
"""
LEASE = """
import threading
from vicinal.agents import Failure, explore
HOLDERS = 1
lock = None
async def lease(node):
    node.broadcast(lock is None)
    node.state["holds"] = "ab".index(node.id) < HOLDERS
    await node.receive()
def one_holder(net):
    return sum(state.get("holds", 0) for state in net.states.values()) <= 1
def search():
    try:
        explore([("a", "b")], lease, always=[one_holder], duration=1, steps=50, jobs=2, progress=False)
    except Failure as failure:
        print(failure.check)
"""
GUARD = "if __name__ == '__main__': "


@pytest.mark.processes
@pytest.mark.further_cases(core=["1"])
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_sweep_labels_partials_by_their_arguments(script, jobs):
    main = script(MIX + "with open('starts', 'a') as file: file.write('once')")
    main.SCALE = 2
    arguments = [{"step": 0.25}, {"step": 0.5, "weights": [1]}, {"step": 0.5, "weights": [2]}]
    grid = {"mechanism.function": (partial(main.mix, **keywords) for keywords in arguments)}
    table = vicinal.sweep(
        PAIR, grid, protocol=main.mix, expected=lambda x: {"a": x["b"], "b": x["a"]}, jobs=jobs, **PROBLEM
    )
    assert table["mechanism.function"].to_pylist() == [
        "__main__:mix(step=0.25)",
        "__main__:mix(step=0.5, weights=...)",
        "__main__:mix(step=0.5, weights=...)__2",
    ]
    assert table["mean"].to_pylist() == [2.0, 4.0, 4.0]
    assert table["kept"].to_pylist() == [False, True, True]
    assert Path("starts").read_text() == "once"


def test_a_sweep_of_a_scripts_code_never_resumes(script):
    main = script(MIX)
    for main.SCALE in (1, 2):
        assert vicinal.sweep(PAIR, protocol=main.mix, **PROBLEM)["mean"].to_pylist() == [4.0 * main.SCALE]
    with pytest.raises(vicinal.UserError, match="never resumes; move it to a module"):
        vicinal.sweep(PAIR, protocol=main.mix, out=next(Path("runs").glob("sweep-*")), **PROBLEM)


@pytest.mark.processes
@pytest.mark.extended("the core compares variables in a host and in a search")
def test_a_sweep_names_a_changed_variable_of_any_function_once(user_module, caplog):
    first = user_module(MIX)
    second = user_module(MIX)
    second.SCALE = 2
    grid = {"mechanism.function": [first.mix, second.mix]}
    vicinal.sweep(PAIR, grid, protocol=first.mix, seeds=2, jobs=2, **PROBLEM)
    [notice] = [text for text in caplog.messages if "SCALE" in text]
    assert notice.startswith(f"{second.__name__}.SCALE has another value")


@pytest.mark.processes
@pytest.mark.further_cases(core=["copied"])
@pytest.mark.parametrize(
    ("source", "obstacle"),
    [
        pytest.param(LEASE + GUARD + "HOLDERS = 2; search()", None, id="copied"),
        pytest.param(LEASE + "del HOLDERS\n" + GUARD + "HOLDERS = 2; search()", None, id="new"),
        pytest.param(
            LEASE + "HOLDERS = 2; lock = threading.Lock()\n" + GUARD + "search()", None, id="imported"
        ),
        pytest.param(
            LEASE + GUARD + "HOLDERS = 2; lock = threading.Lock(); search()", "lock cannot be", id="lock"
        ),
        pytest.param(LEASE + "HOLDERS = 2; search()", "a script must call", id="unguarded"),
        pytest.param(
            "import algo\n" + GUARD + "algo.HOLDERS = 2; algo.search()", "algo.HOLDERS has", id="module"
        ),
    ],
)
def test_explore_with_jobs_searches_the_scripts_values(run_script, tmp_path, source, obstacle):
    (tmp_path / "algo.py").write_text(LEASE)
    done = run_script(source)
    assert done.stdout == "one_holder\n"
    if obstacle is None:
        assert done.stderr == ""
    else:
        assert f"one process instead of 2, because {obstacle}" in done.stderr
