"""Test that an expected answer can leave out agents, and that async agents can have one."""

import networkx as nx
import pytest

import vicinal
from tests.interface.gossiping import report_input
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError

GRAPH = nx.path_graph(3)


@pytest.fixture
def run(tmp_path):
    def run(private=(1.0, 1.0, 500.0), **arguments):
        out = tmp_path / f"run-{len(list(tmp_path.iterdir()))}"
        if "agent" not in arguments:
            arguments |= {"agent": report_input, "lockstep": True}
        return vicinal.run(GRAPH, private=dict(enumerate(private)), out=out, plot=False, **arguments)

    return run


@pytest.fixture
def run_async(run):
    def run_async(function, private, expected, duration=6.0, **overrides):
        mechanism = {
            "name": "async",
            "agent": f"tests.interface.gossiping:{function}",
            "duration": duration,
        }
        overrides = {"stopping.tolerance": 0.3, "synchrony.tick": 0.5} | overrides
        return run(private, agent=mechanism, expected=expected, overrides=overrides, virtual=True)

    return run_async


@pytest.mark.extended(but=["arguments1", "arguments2"])
@pytest.mark.parametrize(
    "arguments",
    [
        {"expected": 1.0, "overrides": {"mechanism.expected_except": [2]}},
        {"expected": {0: 1.0, 1: 1.0}, "overrides": {"mechanism.expected_except": ["2"]}},
        {"expected": {0: 1.0, 1: 1.0, 2: None}},
        {"expected": lambda inputs: {0: 1.0, 1: 1.0, 2: None}, "private": (1.0, 1.0, "junk")},
    ],
)
def test_an_agent_that_is_left_out_is_named_and_not_judged(run, arguments):
    result = run(**arguments)
    assert (result.passed, result.error, result.left_out) == (True, 0.0, [2])
    assert result.rounds_to_tolerance == 1
    assert "not compared: 2" in [check.reason for check in result.checks]
    assert main(["check", result.run_dir]) == 0


def test_the_other_agents_are_still_judged(run):
    result = run(expected={0: None, 1: 1.0, 2: 400.0})
    assert (result.passed, result.error, result.worst_agent) == (False, 0.25, 2)


def test_leaving_out_all_agents_is_not_checked(run):
    notices = []
    result = run(
        expected=1.0,
        overrides={"mechanism.expected_except": [0, 1, 2]},
        warn=notices.append,
    )
    assert "finished, not checked" in repr(result)
    assert notices == ["not checked: expected: every agent with a result is left out of the expected answer"]


@pytest.mark.parametrize(
    ("expected", "excepted", "complaint"),
    [(1.0, ["3"], r"expected_except\.3: no such agent"), (None, ["3"], "no such agent")],
)
def test_a_wrong_list_of_agents_is_refused(run, expected, excepted, complaint):
    with pytest.raises(ScenarioError, match=complaint):
        run(expected=expected, overrides={"mechanism.expected_except": excepted})


def test_async_agents_that_never_return_are_judged_by_their_last_estimate(run_async):
    result = run_async("halve_forever", [[1.0, 0.0], [0.0, 8.0], [2.0, 2.0]], [0.0, 0.0])
    # 8 is halved at 0.25, 1.25, ..., 5.25 s. It falls below 0.3 at 4.25 s, which the sample at 4.5 s sees.
    assert (result.passed, result.error, result.worst_agent) == (True, 8 / 2**6, 1)
    assert (result.seconds_to_tolerance, result.bytes_to_tolerance) == (4.5, None)
    assert main(["check", result.run_dir]) == 0


def test_async_agents_fail_without_a_record_too(run_async):
    result = run_async("halve_forever", [1.0, 8.0, 2.0], 0.0, duration=1.0, **{"record.every": 0})
    assert result.verdict.endswith("; the error is 4.0e+00, above the tolerance 0.3")
    assert main(["check", result.run_dir]) == 1


def test_an_async_agent_is_judged_by_what_it_returns(run_async):
    assert run_async("return_input", [1.0, 1.1, 1.0], 1.0).error == pytest.approx(0.1)
    assert "node.record(estimate=...)" in run_async("return_input", [1.0, None, 1.0], 1.0).verdict


def test_async_agents_take_only_the_accuracy_from_the_stopping_rule(run_async):
    with pytest.raises(ScenarioError, match=r"stopping\.max_rounds"):
        run_async("return_input", [1.0, 1.0, 1.0], 1.0, **{"stopping.max_rounds": 3})
