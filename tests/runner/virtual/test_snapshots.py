"""Test that the snapshot of a user's function never changes a result without a notice."""

import collections

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal.mechanisms import Say

PAIR = [("a", "b")]
DURABLE = {"recovery.restart": True, "recovery.durable": "snapshot", "record.every": 0}
# A round takes 0.01 s, so agent a crashes in round 70, after the snapshot of round 64.
CRASH = {
    "faults.latency": 0.01,
    "faults.event": [{"kind": "crash", "at": 0.705, "agents": ["a"], "down": 0.1}],
}


def run(protocol, overrides=CRASH, *, virtual=True):
    return vicinal.run(PAIR, agent=protocol, overrides=DURABLE | overrides, virtual=virtual, plot=False)


def keep(value, rounds=80, since=0):
    """Return a protocol that has a value in its snapshots, and returns the round in which it resumed."""

    def protocol(config, resume=None):
        first, _ = resume or (0, None)
        for k in range(first, rounds):
            yield Say(1, snapshot=(k, value if k >= since else None))
        return first

    return protocol


def test_arrays_come_back_writable(caplog):
    def add(config, resume=None):
        first, arrays = resume or (0, {"x": np.zeros(1), "n": np.zeros(1, np.int32)})
        for k in range(first, 80):
            yield Say(1, snapshot=(k, arrays))
            arrays["x"] += 0.5
            arrays["n"] += 1
        return first, arrays

    first, arrays = run(add).values["a"]
    assert (first, arrays["x"].tolist(), arrays["n"].tolist()) == (64, [40.0], [80])
    assert caplog.messages == []


def test_a_run_that_is_not_durable_gets_no_notice(caplog):
    run(keep(object(), rounds=3), {"recovery.durable": "none"})
    assert caplog.messages == []


def test_a_counter_comes_back(caplog):
    def compare(config, resume=None):
        first, known = resume or (0, collections.Counter() if config.agent == "a" else None)
        for k in range(first, 80):
            yield Say(1, snapshot=(k, known))
        return type(known).__name__

    assert run(compare).values["a"] == "Counter"
    assert caplog.messages == []


def test_lists_and_sets_come_back(caplog):
    def append(config, resume=None):
        history, seen = resume or ([], set())
        first = len(history)
        while len(history) < 80:
            yield Say(1, snapshot=(history, seen))
            seen.add(len(history))
            history.append(0.5)
        return first, len(seen)

    assert (run(append).values["a"], caplog.messages) == ((64, 80), [])


def test_an_error_after_resuming_mentions_the_types():
    class Tally(collections.Counter):
        pass

    def count(config, resume=None):
        counts = resume or Tally(rounds=0)
        while counts.total() < 80:
            yield Say(1, snapshot=counts)
            counts["rounds"] += 1

    with pytest.raises(vicinal.RunFailed, match=r"no attribute 'total'.* resumed from a snapshot"):
        run(count)


@pytest.mark.extended(but=["'\\\\ud800'"])
@pytest.mark.parametrize("value", [print, 2**64, "\ud800"], ids=ascii)
def test_the_log_recovers_an_agent_whose_snapshot_cannot_be_stored(value, caplog):
    result = run(keep(value))
    assert (result.values["a"], result.restarts, result.components[0].epoch) == (0, 1, 0)
    [notice] = caplog.messages
    assert "a snapshot of agent a is skipped" in notice


@pytest.mark.extended("runs with a crash")
@pytest.mark.parametrize("value", [{1: 0.5}, {(1, 2): 0.5}], ids=ascii)
def test_a_snapshot_may_have_nodes_as_keys(value, caplog):
    result = run(keep(value))
    assert (result.values["a"], result.restarts, caplog.messages) == (64, 1, [])


def test_a_skipped_snapshot_leaves_the_one_before():
    in_round_141 = CRASH | {"faults.latency": 0.005}
    assert run(keep(print, rounds=150, since=100), in_round_141).values["a"] == 64


@pytest.mark.extended("repeats the notice of a skipped snapshot, in processes")
@pytest.mark.processes
def test_agents_in_processes_give_the_notice_once(user_module, caplog):
    module = user_module("""
        from vicinal.mechanisms import Say
        def keep_function(config, resume=None):
            for k in range(3):
                yield Say(1, snapshot=print)
    """)
    run(module.keep_function, {}, virtual=False)
    [notice] = caplog.messages
    assert "is skipped" in notice
