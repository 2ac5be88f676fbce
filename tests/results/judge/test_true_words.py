"""Test that a result, its verdict and the scale of ``expected`` say no more than was shown."""

from math import log

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal.mechanisms.testing.report import Finding, Report
from vicinal.runner._check.run_checks import verify_run_directory

PATH = nx.path_graph(3)
NOW = 1.7e9


def run(mechanism, out=False, **problem):
    return vicinal.run(PATH, mechanism, lockstep=True, out=out, plot=False, **problem)


def answer(config):
    yield vicinal.Say("hello")
    return config.rules["answer"]


def test_a_result_is_true_only_if_it_has_passed():
    assert [bool(run(answer, rules={"answer": 1}, expected=x)) for x in (1, 2)] == [True, False]


def test_a_report_is_true_only_if_nothing_is_broken():
    assert [bool(Report("x", (Finding("law", error, 0.5, ""),))) for error in (0.0, 1.0)] == [True, False]


def test_a_verdict_says_that_nothing_was_checked_also_when_it_is_stored(tmp_path):
    result = run(answer, tmp_path / "run", rules={"answer": 1})
    for each in (result, vicinal.open_run(tmp_path / "run")):
        assert (each.passed, each.verdict) == (True, "finished, not checked")
    assert not verify_run_directory(tmp_path / "run").failed


@pytest.mark.parametrize(
    ("inputs", "expected", "returned", "passes"),
    [
        ([NOW, NOW + 300, NOW + 1200], NOW + 500, NOW + 501.1, True),
        ([NOW, NOW + 300, NOW + 1200], NOW + 500, NOW + 501.3, False),
        ([[NOW, 0], [NOW + 3, 1], [NOW + 12, 2]], [NOW + 5, 1], [NOW + 5.1, 1], False),
        ([229.7, 230.1, 230.3], 230.0333, 690.1 / 3, True),
        ([229.7, 230.1, 230.3], 690.1 / 3, float(np.float32(690.1 / 3)), True),
        ([NOW, NOW + 1, NOW + 2], 3 * NOW + 3, 3 * NOW + 4, True),  # a sum keeps its own scale
        ([NOW] * 3, NOW, NOW + 1, True),  # equal inputs have no range
    ],
)
def test_an_offset_that_all_inputs_share_hides_no_error(inputs, expected, returned, passes):
    problem = {"private": dict(enumerate(inputs)), "rules": {"answer": returned}, "expected": expected}
    assert run(answer, **problem, warn=lambda notice: None).passed == passes


@pytest.mark.parametrize(("kind", "passes"), [(float, False), (np.float32, True)])
def test_only_single_precision_excuses_a_small_entry_of_wide_inputs(kind, passes):
    private = {0: [2000, 1e6], 1: [2000, -1e6], 2: [2000, 0.006]}
    returned = [2000.0, float(kind(0.0024))]
    assert run(answer, private=private, rules={"answer": returned}, expected=[2000, 0.002]).passed == passes


@pytest.mark.parametrize(
    ("utility", "problem"),
    [
        (lambda x: 2 * log(1 + x) - 2 if x > 0 else 0, {"capacities": [4]}),
        (lambda x: 2 * log(1 + x) - 2 if x > 1 else log(4), {"capacities": [4], "environment": {"floor": 1}}),
        (lambda x: -x * x - 2 * (x > 0), {}),
    ],
)
def test_a_fixed_fee_is_refused(utility, problem):
    utilities = {0: utility, 1: lambda x: log(1 + x), 2: lambda x: log(1 + x)}
    with pytest.raises(vicinal.ScenarioError, match=r"agent 0: jumps by 2 .* fixed fee"):
        run("private-goods" if problem else "public-goods", utilities=utilities, **problem)


def test_a_fixed_fee_for_one_of_several_goods_is_refused():
    utilities = dict.fromkeys(PATH, lambda x, y: log(1 + x) + log(1 + y) - 2 * (y > 0))
    with pytest.raises(vicinal.ScenarioError, match="jumps by 2"):
        run("private-goods", utilities=utilities, capacities=[4, 4])


@pytest.mark.parametrize("utility", [lambda x: log(x) if x > 0 else 0, lambda x: -x * log(x) if x > 0 else 0])
def test_a_guard_is_no_fee(utility):
    result = run("private-goods", utilities=dict.fromkeys(PATH, utility), capacities=[0.6])
    assert result
    assert result.allocation[0] == pytest.approx([0.2])


@pytest.mark.extended("solves convex programs")
def test_a_repaired_schedule_claims_only_a_bound_on_what_another_saves():
    battery = {"device": "battery", "capacity": 10, "power": 3, "start": 10, "efficiency": 0.9}
    agents = {
        0: battery,
        1: {"device": "load", "power": [1, 1, 1]},
        2: {"device": "load", "power": [0, 0, 0]},
    }
    environment = {"periods": 3, "tariff": [-0.30, -0.25, -0.10], "limits": {"cable": {"upper": 20}}}
    result = run("clearing", utilities=agents, environment=environment)
    least = -0.30 * (1 - 2.43) - 0.25 * (1 + 3) - 0.10  # the battery gives 2.43 kWh, and then draws 3
    assert 0.01 < result.cost - least <= result.repair_cost
    statements = [check.statement for check in result.checks if check.name == "efficiency"]
    assert f"no schedule saves more than {result.repair_cost:.3g}" in statements[0]
