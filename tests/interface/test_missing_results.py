"""Test that ``vicinal check`` fails, as ``vicinal run`` does, if an agent ends without a valid result."""

import pytest

from vicinal import run
from vicinal._results.judge.split_runs import find_agents_without_result
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import load_scenario


@pytest.mark.extended(but=["departures1-stranded1"])
@pytest.mark.parametrize(
    ("departures", "stranded"),
    [
        ({"a01": 0.1, "a03": 0.1}, ["a02"]),
        # Agent a02 is isolated, and the rest of the ring splits into two groups that both finish.
        ({"a01": 0.1, "a03": 0.1, "a07": 0.1}, ["a02"]),
        ({"a01": 0.1}, []),
    ],
)
def test_an_isolated_agent_fails_both_run_and_check(tmp_path, departures, stranded):
    pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")
    events = [{"kind": "leave", "at": at, "agents": [agent]} for agent, at in departures.items()]
    overrides = {"topology.agents": 10, "faults.event": events, "stopping.tolerance": 1e-3}
    result = run("ring-12", overrides=overrides, virtual=True, plot=False, out=tmp_path / "run")
    assert (result.stranded, result.passed) == (stranded, not stranded)
    flaws = {
        line.name: line.flaw
        for line in verify_run_directory(tmp_path / "run").lines
        if line.verdict == "fail"
    }
    if stranded:
        assert flaws["missing-results"].startswith("no result for a02 (")
    else:
        assert flaws == {}


def test_a_result_that_other_participants_discarded_counts_as_missing():
    """Test that an agent's result counts as missing if other agents have since restarted the computation.

    On the path graph a-b-c-d, agent b leaves without a final report. Agents c and d restart, but agent a
    keeps the result computed for all four.
    """
    path = 'topology={nodes=["a","b","c","d"], edges=[["a","b"],["b","c"],["c","d"]]}'

    def report(epoch, agents, neighbour, **absent):
        common = {"result": {"agents": agents, "diameter": agents - 1}, "rounds": 9, "stranded": None}
        return {**common, "epoch": epoch, "neighbours": [neighbour], "absent": absent}

    reports = {"a": report(0, 4, "b"), "c": report(1, 2, "d", b="left"), "d": report(1, 2, "c")}
    assert list(find_agents_without_result(load_scenario("ring-12", [path]), reports)) == ["a"]
