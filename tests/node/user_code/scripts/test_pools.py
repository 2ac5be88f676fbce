"""Test that sweeps and searches use a script's actual values, also in worker processes."""

import gc
from functools import partial
from pathlib import Path

import pytest
from scipy import sparse

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal.node._user_code.shared_state.digests import digest_value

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
from vicinal import Failure, explore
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
@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_sweep_labels_partials_by_their_arguments(script, jobs):
    gc.collect()  # the partials of an earlier test hold these labels until they are collected
    main = script(MIX + "with open('starts', 'a') as file: file.write('once')")
    main.SCALE = 2
    arguments = [{"step": 0.25}, {"step": 0.5, "weights": [1]}, {"step": 0.5, "weights": [2]}]
    grid = {"mechanism.agent": (partial(main.mix, **keywords) for keywords in arguments)}
    table = vicinal.sweep(
        PAIR, main.mix, grid, expected=lambda x: {"a": x["b"], "b": x["a"]}, jobs=jobs, **PROBLEM
    )
    assert table["mechanism.agent"].to_pylist() == [
        "__main__:mix(step=0.25)",
        "__main__:mix(step=0.5, weights=...)",
        "__main__:mix(step=0.5, weights=...)__2",
    ]
    assert table["mean"].to_pylist() == [2.0, 4.0, 4.0]
    assert table["kept"].to_pylist() == [False, True, True]
    assert Path("starts").read_text() == "once"


@pytest.mark.processes
@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("jobs", [1, 2])
def test_each_run_of_a_sweep_starts_from_the_scripts_values(script, jobs):
    main = script("""
        log = [0]
        class Counter:
            calls = 0
            def count(self, config):
                log.append(0)
                self.total += 10
                Counter.calls += 100
                Counter.added = getattr(Counter, "added", 0) + 1000
                yield Say(0)
                return len(log) + self.total + Counter.calls + Counter.added
        counter = Counter()
        counter.total = 20
    """)
    table = vicinal.sweep(PAIR, main.counter.count, seeds=3, jobs=jobs, **PROBLEM)
    assert table["mean"].to_pylist() == [1132] * 3
    # The originals are unchanged, and the class works on them again.
    assert vicinal.run(PAIR, main.counter.count, lockstep=True).mean == 1132
    assert main.log == [0]


def test_a_sweep_with_one_job_runs_code_that_cannot_be_copied(script, caplog):
    main = script(MIX + "import threading")
    protocol = partial(main.mix, weights=main.threading.Lock())
    assert vicinal.sweep(PAIR, protocol, **PROBLEM)["mean"].to_pylist() == [4.0]
    assert "earlier runs have left, because the argument weights of mix cannot be copied" in caplog.text


def test_a_sparse_matrix_differs_after_a_change_but_not_after_reading():
    matrix = sparse.csr_array(([1.0, 2.0], [1, 0], [0, 2, 2]), shape=(2, 2))
    digest = partial(digest_value, matrix, lambda cls: False)
    imported = digest()
    matrix.max()
    assert digest() == imported
    matrix[0, 0] = 3.0
    assert digest() != imported


def test_a_misspelt_name_of_the_script_is_explained(script):
    script(MIX)
    with pytest.raises(vicinal.ScenarioError, match=r"mixx.*Check the spelling"):
        vicinal.run(PAIR, agent="__main__:mixx", lockstep=True)


@pytest.mark.shared_state
def test_a_sweep_fails_the_runs_in_which_a_scripts_generator_ignores_the_seeds(script):
    main = script("""
        import random
        rng = random.Random(0)
        def draw(config, is_seeded=False):
            yield Say(0)
            return (random.Random(config.seed) if is_seeded else rng).random()
    """)
    for is_seeded, distinct in [(True, 2), (False, 1)]:
        table = vicinal.sweep(PAIR, partial(main.draw, is_seeded=is_seeded), seeds=2, **PROBLEM)
        assert len(set(table["mean"].to_pylist())) == distinct
        assert table["kept"].to_pylist() == [is_seeded] * 2
    assert "the same numbers from its copy of rng" in table["verdict"][0].as_py()


def test_a_scripts_function_that_is_named_as_text_resumes_only_unchanged(script, user_module, tmp_path):
    grid = {"mechanism.agent": ["__main__:mix"]}
    sweep = partial(
        vicinal.sweep, PAIR, user_module(MIX).mix, grid, out=tmp_path / "out", resume=True, **PROBLEM
    )
    script(MIX)
    assert sweep() == sweep()
    script("def mix(config):\n    yield Say(0)")
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        sweep()


def test_a_sweep_of_a_scripts_code_resumes_only_on_request(script):
    main = script(MIX)
    for main.SCALE in (1, 2):
        assert vicinal.sweep(PAIR, main.mix, **PROBLEM)["mean"].to_pylist() == [4.0 * main.SCALE]
    assert len(list(Path("runs").glob("sweep-*"))) == 2
    vicinal.sweep(PAIR, main.mix, out="kept", **PROBLEM)
    main.SCALE = 3
    with pytest.raises(vicinal.UserError, match="kept"):
        vicinal.sweep(PAIR, main.mix, out="kept", resume=True, **PROBLEM)


@pytest.mark.processes
@pytest.mark.extended("the core compares variables in a host and in a search")
def test_a_sweeps_workers_get_the_changed_variable_of_any_function(user_module, caplog):
    first = user_module(MIX)
    second = user_module(MIX)
    second.SCALE = 2
    grid = {"mechanism.agent": [first.mix, second.mix]}
    table = vicinal.sweep(PAIR, first.mix, grid, seeds=2, jobs=2, **PROBLEM)
    assert table["mean"].to_pylist() == [4.0, 4.0, 8.0, 8.0]
    assert "SCALE" not in caplog.text


@pytest.mark.processes
@pytest.mark.extended(but=["copied", "unguarded"])  # one that uses its jobs, and one that cannot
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
        pytest.param("import algo\n" + GUARD + "algo.HOLDERS = 2; algo.search()", None, id="module"),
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
