"""Test that every rule of learning gives the same bits on arrays as in single agents and in processes."""

import os
import signal

import numpy as np
import pytest

from tests.mechanisms.test_vectorised import heard, is_vectorised, one_by_one, parts_of
from tests.runner.launch.live import Live, Spy
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from vicinal import run, run_async
from vicinal.interface.registry import block_of
from vicinal.node.protocol import lockstep

RULES = ("cournot", "exponential", "k-period", "fictitious")
SCENARIOS = {"private": "binary-tree-31", "public": "public-tree-31"}
SAME = ("allocation", "prices", "taxes", "rounds", "play_rounds", "parameters", "final_messages")


def write_learning(rules, window=3):
    """Return the override that gives the agents a00, a01 and so on these rules."""
    keys = [f"dynamics='{rules[0]}'"]
    if "k-period" in rules:
        keys.append(f"k={window}")
    if len(set(rules)) > 1:
        own_rules = ", ".join(f"a{k:02}='{rule}'" for k, rule in enumerate(rules))
        keys.append(f"agents={{{own_rules}}}")
    return f"learning={{{', '.join(keys)}}}"


def draw_overrides(rule, seed):
    """Return a random graph of 3 to 6 agents, and a tolerance that some runs reach within their limit."""
    rng = np.random.default_rng(seed)
    agents = int(rng.integers(3, 7))
    rules = rng.choice(RULES, agents).tolist() if rule == "mixed" else [rule] * agents
    return (
        f"seed={seed}",
        f"topology={{generator='erdos-renyi', agents={agents}, p=0.6}}",
        f"stopping={{tolerance=1e-2, max_rounds={rng.integers(5, 120)}}}",
        write_learning(rules, int(rng.integers(1, 11))),
    )


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("rule", [*RULES, "mixed"])
@pytest.mark.parametrize("good", SCENARIOS)
def test_arrays_match_single_agents_in_every_round(good, rule, seed):
    configs = parts_of(SCENARIOS[good], *draw_overrides(rule, seed))
    assert is_vectorised(configs)
    expected, found = [], []
    alone = one_by_one(configs, lambda _, says: expected.append(heard(says)))
    together = lockstep.run_block(block_of(configs), lambda _, sent: found.append(heard(sent.says)))
    assert found == expected
    assert repr(together) == repr(alone)


def list_mixed_overrides(rounds):
    return ["topology.agents=6", f"stopping.max_rounds={rounds}", write_learning((*RULES, *RULES[1:3]))]


def assert_same_results(found, expected):
    for name in SAME:
        assert repr(getattr(found, name)) == repr(getattr(expected, name)), name


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("good", SCENARIOS)
def test_arrays_match_processes_of_which_one_crashes(good, monkeypatch, tmp_path):
    strike_in_rounds(monkeypatch)
    overrides = [*list_mixed_overrides(150), "recovery={restart=true, durable='snapshot'}"]
    expected = run(SCENARIOS[good], overrides=overrides, lockstep=True, out=False)
    crash = 'faults.event=[{at=40, kind="crash", agents=["a02"], down=0.2}]'
    found = run(SCENARIOS[good], overrides=[*overrides, SLOWLY, crash], out=tmp_path / "run", plot=False)
    assert found.restarts == 1
    assert_same_results(found, expected)


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
async def test_a_host_group_that_is_killed_learns_the_same_again(monkeypatch, tmp_path):
    """Fictitious play does not converge, so the run is long enough for the kill to strike during play."""
    spy = Spy(monkeypatch)
    overrides = [*list_mixed_overrides(2000), "recovery.restart=true", "broker.connections=host"]
    expected = await run_async(SCENARIOS["private"], overrides=overrides, lockstep=True, out=False)
    async with Live(SCENARIOS["private"], *overrides, hosts=2, out=tmp_path / "run") as live:
        await live.until(lambda: any(p["round"] > 30 for p in live.progress.values()), "play has begun")
        os.kill(spy.pid_of("a00"), signal.SIGKILL)
        found = await live.result()
    assert all(start["party"] for start in spy.starts.values())
    assert found.restarts == 3  # the agents of that host
    assert_same_results(found, expected)
