"""Test ``assert_same_in_all_modes``, and with it that every accepted message arrives alike in every mode."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal.errors import UserError
from vicinal.runner.testing import assert_same_in_all_modes

PAIR = [("a", "b")]
QUICK = {"overrides": {"record.every": 0}}


@pytest.mark.processes
def test_a_sound_protocol_passes_despite_a_crash_and_returns_its_result(user_module):
    module = user_module("""
        def count(config, resume=None):
            for k in range(resume or 0, 60):
                yield Say([k], to={j: k for j in config.out_neighbours}, snapshot=k)
            return config.private
    """)
    overrides = {
        "faults": {
            "delay": [0.005, 0.005],
            "event": [{"kind": "crash", "at": 0.2, "agents": ["a"], "down": 0.1}],
        },
        "recovery": {"restart": True, "durable": "snapshot"},
    }
    result = assert_same_in_all_modes(PAIR, module.count, private={"a": 1, "b": 2}, overrides=overrides)
    assert result.values == {"a": 1, "b": 2}
    assert (result.mode, result.run_dir) == ("processes", None)
    assert not Path("runs").exists()


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_the_first_round_and_agent_that_differ_are_named(user_module):
    module = user_module("""
        import os

        def protocol(config):
            for k in range(5):
                differs = k >= (2 if config.agent == "b" else 3)
                yield Say(os.getpid() if differs else 0)
    """)
    with pytest.raises(
        AssertionError, match="round 2: agent b sends another message in lockstep than in proc"
    ):
        assert_same_in_all_modes(PAIR, module.protocol, **QUICK)


@pytest.mark.processes
def test_a_different_result_is_shown_with_the_notice_that_explains_it(user_module):
    module = user_module("""
        CALLS = [(k for k in ())]  # which cannot be copied

        def protocol(config):
            CALLS.append(config.agent)
            yield Say()
            return len(CALLS) - 1
    """)
    text = r'(?s)agent a returns \{"value": 2.* in lockstep, but \{"value": 1.*Notice in lockstep: .*CALLS'
    with pytest.raises(AssertionError, match=text):
        assert_same_in_all_modes(PAIR, module.protocol, **QUICK)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_failure_only_in_processes_is_named(user_module):
    module = user_module(f"""
        import os
        from pathlib import Path

        def protocol(config):
            yield Say(Path("shard" if os.getpid() == {os.getpid()} else "missing").read_text())
    """)
    Path("shard").write_text("1")
    with pytest.raises(AssertionError, match=r"finishes in lockstep, but fails in processes: .*FileNotFound"):
        assert_same_in_all_modes(PAIR, module.protocol, **QUICK)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_protocol_that_fails_in_every_mode_does_not_pass(user_module):
    module = user_module("def protocol(config): yield Say(1 / 0)")
    with pytest.raises(vicinal.RunFailed, match="ZeroDivisionError"):
        assert_same_in_all_modes(PAIR, module.protocol, **QUICK)


def test_asynchronous_agents_and_a_single_mode_are_refused():
    with pytest.raises(UserError, match="depend on timing"):
        assert_same_in_all_modes("consensus-ratio-er-31", overrides=["synchrony.mode=free"])
    with pytest.raises(TypeError, match="runs every mode"):
        assert_same_in_all_modes("ring-12", lockstep=True)


@pytest.mark.processes
@pytest.mark.extended("repeats the comparison of all modes, with many generated messages")
@pytest.mark.parametrize("threads", [1, 2])
def test_generated_messages_give_equal_results_in_all_modes_with_exact(tmp_path, threads):
    # BLAS reads its number of threads when it is loaded, so this needs a new process.
    environment = os.environ | {"OPENBLAS_NUM_THREADS": str(threads)}
    script = f"import generated_messages; generated_messages.compare_modes(seed={threads}, threads={threads})"
    environment["PYTHONPATH"] = str(Path(__file__).parents[1] / "programs")
    done = subprocess.run(
        [sys.executable, "-c", script],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
