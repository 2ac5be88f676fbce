"""In rounds, the others start again when an agent departs, so ``expected`` judges those who stayed."""

import asyncio
import math
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import Say, averages
from vicinal._cli.entry_point import main

INPUTS = {0: 1, 1: 2, 2: 3, 3: 30}
LEAVE = {"event": [{"kind": "leave", "at": 0.1, "agents": [3]}]}


def run(agent, expected, *, private=INPUTS, faults=LEAVE, **options):
    options = {"rules": {"rounds": 50}, "virtual": True, "private": private, **options}
    return vicinal.run(nx.cycle_graph(4), agent, expected=expected, faults=faults, **options)


def mean(inputs):
    return sum(inputs.values()) / len(inputs)


def count_neighbours(config):
    for _ in range(config.rules["rounds"]):
        heard = yield Say(1)
    return len(heard.broadcasts)


def return_input(config):
    yield from count_neighbours(config)
    return config.private


def return_nine(config):
    yield from count_neighbours(config)
    return 9


def assert_passes_everywhere(result):
    assert result.passed
    assert list(result.left) == result.not_judged == [3]
    assert vicinal.open_run(result.run_dir).passed
    assert main(["check", result.run_dir]) == 0


@pytest.mark.parametrize("expected", [mean, lambda inputs: mean(inputs)], ids=["module's", "script's"])
def test_the_mean_of_those_who_stayed_passes_and_the_old_mean_fails(expected):
    right = run(averages.metropolis, expected)
    assert_passes_everywhere(right)
    assert right.departed == [3]
    assert [notice.name for notice in right.notices] == ["faults"]
    assert right.values == pytest.approx(dict.fromkeys(range(3), 2))
    assert 0 < right.rounds_to_tolerance < 50
    wrong = run(return_nine, expected)
    assert "returned 9 instead of 2" in wrong.verdict
    assert main(["check", wrong.run_dir]) == 1


def test_a_function_of_the_graph_gets_it_without_those_who_left():
    assert_passes_everywhere(run(count_neighbours, lambda graph: dict(graph.degree)))


@pytest.mark.parametrize(
    ("private", "expected"),
    [
        pytest.param(INPUTS, lambda inputs: list(inputs.values()), id="a list of those who stayed"),
        pytest.param(INPUTS, lambda inputs: list(INPUTS.values()), id="a list of all"),
        pytest.param(INPUTS, lambda inputs: INPUTS, id="a table of all"),
        pytest.param({i: np.arange(3.0) * i for i in INPUTS}, lambda inputs: inputs, id="arrays"),
        pytest.param({i: ("a", math.inf, {i}) for i in INPUTS}, lambda inputs: inputs, id="other values"),
    ],
)
def test_each_form_of_an_answer_is_judged_and_stored(private, expected):
    assert_passes_everywhere(run(return_input, expected, private=private))


def test_an_agent_that_comes_back_or_is_left_out_keeps_its_input():
    crash = {"event": [{"kind": "crash", "at": 0.1, "agents": [3]}]}
    overrides = {"recovery.restart": True, "mechanism.expected_except": [0]}
    assert run(return_nine, mean, faults=crash, overrides=overrides).passed


@pytest.mark.vicinal_unchecked
def test_async_agents_keep_all_inputs():
    async def wait_for_nine(node):
        await asyncio.sleep(1)
        return 9

    result = run(wait_for_nine, mean, rules=None)
    assert (result.passed, result.not_judged) == (True, [3])


def test_a_function_that_reads_a_departed_input_fails_the_run_with_advice():
    with pytest.raises(vicinal.RunFailed, match=r"KeyError: 3.*gets only their inputs"):
        run(return_nine, lambda inputs: inputs[3] - 21)


@pytest.mark.vicinal_unchecked
def test_a_run_without_the_file_was_judged_by_all_inputs(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("vicinal._functions.expected_answer.ExpectedAnswer.for_members", lambda self, _: self)
        earlier = run(return_nine, mean)
    assert not Path(earlier.run_dir, "expected.json").exists()
    assert_passes_everywhere(earlier)


def test_long_estimates_get_no_rounds_from_errors_against_the_first_answer():
    result = run(averages.metropolis, mean, private={i: np.full(1001, x) for i, x in INPUTS.items()})
    assert_passes_everywhere(result)
    assert result.observed_rate is None
    assert any("only the return value is judged" in notice for notice in result.notices)


def test_a_sweep_gives_the_verdicts_of_its_runs():
    grid = {"agent": [averages.metropolis, return_nine]}
    problem = {"private": INPUTS, "rules": {"rounds": 50}, "faults": LEAVE}
    table = vicinal.sweep(nx.cycle_graph(4), grid, expected=lambda inputs: mean(inputs), **problem)
    assert list(table["kept"]) == [True, False]


def test_a_sweep_gives_a_function_of_the_graph_the_part_of_those_who_stayed():
    problem = {"rules": {"rounds": 50}, "faults": LEAVE, "expected": lambda graph: dict(graph.degree)}
    table = vicinal.sweep(nx.cycle_graph, count_neighbours, grid={"n": [4]}, **problem)
    assert list(table["kept"]) == [True]


@pytest.mark.parametrize("rules", [None, {"rounds": 7}])
def test_a_sweep_calls_expected_only_with_the_rules_of_its_runs(rules):
    def expected(inputs, rules):
        return {2: 1, 3: 1}[rules["rounds"]]

    problem = {"expected": expected, "rules": rules, "lockstep": True}
    table = vicinal.sweep([(0, 1)], count_neighbours, grid={"rules.rounds": [2, 3]}, **problem)
    assert list(table["kept"]) == [True, True]
    with pytest.raises(vicinal.UserError, match="KeyError: 4"):
        vicinal.sweep([(0, 1)], count_neighbours, grid={"rules.rounds": [2, 4]}, **problem)
