"""Test plain functions as utilities: hard shapes, refusals, the check of slopes, and the tools."""

import gc
from dataclasses import dataclass
from math import exp, log, log1p, sqrt
from pathlib import Path
from typing import ClassVar

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import vicinal
from vicinal._caller.scenario_code import copy_agent_code
from vicinal.mechanisms import Mechanism, OutcomeSpec
from vicinal.node._user_code.script_copy import ScriptCopy
from vicinal.node.utilities import _fitted_slope
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

TRIANGLE = nx.complete_graph(3)
ROOTS = [lambda x, w=w: w * sqrt(x) for w in (1, 2, 3)]  # shares are in proportion to w^2
SATURATING = [lambda x, w=w: w * x - x * x / 2 if x < w else w * w / 2 for w in (1.1, 2, 3.3)]
EXPONENTIALS = [lambda x, w=w: exp(w) * (1 - exp(-x)) for w in (0, 1, 2)]  # shares differ as w does
SCENARIO = """
topology.edges = [["a", "b"], ["b", "c"]]
environment = { kind = "network", links.line = { capacity = 14, agents = ["a", "b", "c"] } }
mechanism.name = "unicast"
utilities = { function = "power_tastes:power", p = 0.5, agents = { a.w = 1, b.w = 2, c.w = 3 } }
"""


def run(functions, capacity=None, agent="private-goods", **more):
    arguments = {"capacities": capacity and [capacity], "lockstep": True, "plot": False} | more
    return vicinal.run(TRIANGLE, utilities=dict(enumerate(functions)), agent=agent, **arguments)


def assert_amounts(result, expected):
    assert result.passed, result.verdict
    assert [x for (x,) in result.allocation.values()] == pytest.approx(expected, abs=1e-6 * max(expected))


@pytest.fixture(scope="module")
def scenario(tmp_path_factory):
    folder = tmp_path_factory.mktemp("powers")
    (folder / "power_tastes.py").write_text("def power(x, w, p):\n    return w * x**p\n")
    (folder / "powers.toml").write_text(SCENARIO)
    return folder / "powers.toml"


@pytest.mark.parametrize(("mechanism", "environment"), [("private-goods", {"at_most": True}), ("linear", {})])
def test_a_saturating_quadratic_takes_no_more_than_its_peak(mechanism, environment):
    assert_amounts(
        run(SATURATING, 4, mechanism, environment=environment), [0.3, 1.2, 2.5]
    )  # at the price 0.8
    assert_amounts(run(SATURATING, 100, mechanism, environment=environment), [1.1, 2, 3.3])


def test_a_flat_part_fails_only_a_result_that_lies_in_it():
    assert_amounts(run(EXPONENTIALS, 39), [12, 13, 14])
    assert "lost in rounding" in run(EXPONENTIALS, 120).verdict
    exact = [{"function": f, "gradient": lambda x, w=w: exp(w - x)} for w, f in enumerate(EXPONENTIALS)]
    assert_amounts(run(exact, 120), [39, 40, 41])


@pytest.mark.parametrize("cost", [1e-7, 1e6])
def test_a_public_good_without_a_scale_keeps_the_digits_of_its_prices(cost):
    result = run([log, log, lambda x: -cost * x], agent="public-goods")
    assert_amounts(result, [2 / cost] * 3)
    assert result.prices[0][0] / cost == pytest.approx(0.5, rel=1e-9)


def test_a_function_may_end_beyond_the_best_level():
    assert_amounts(run([log, log, lambda x: log(9 - x)], agent="public-goods"), [6] * 3)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_function_that_turns_convex_well_above_the_best_level_is_cut_off_with_a_notice():
    def cubic(x):  # its slope is 1 + (10 - x)^2, which rises from 10 on
        return x - (10 - x) ** 3 / 3

    result = run([cubic, cubic, lambda x: -100 * x], agent="public-goods")
    assert_amounts(result, [3] * 3)
    assert [notice.name for notice in result.notices] == ["interpreted-input"]
    with pytest.raises(ScenarioError, match="agent 0: is not concave"):  # the level 9 is too near
        run([cubic, cubic, lambda x: -4 * x], agent="public-goods")


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("floor", "expected"), [(1, [2, 3, 4]), (1.5, [2, 3, 4]), (2.5, [2.5, 2.8, 3.7])])
def test_a_function_need_not_be_defined_below_its_floor(floor, expected):
    functions = [lambda x, w=w: w * log(x - 1) for w in (1, 2, 3)]  # what exceeds 1 is in proportion to w
    result = run(functions, 9, environment={"floor": floor})
    assert_amounts(result, expected)
    assert not verify_run_directory(Path(result.run_dir)).failed


def test_what_an_agent_is_told_does_not_depend_on_the_others_costs():
    cheap, costly = (
        scenario_from_arguments(TRIANGLE, utilities={0: log, 1: log, 2: cost}, agent="public-goods")
        for cost in (lambda x: -x, lambda x: -1e3 * x)
    )
    assert (cheap.private["0"], cheap.rules) == (costly.private["0"], costly.rules)


@pytest.mark.parametrize("mechanism", ["private-goods", "unicast", "public-goods"])
@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda x: min(x, 3), "kink.* x = 3;"),
        (lambda x: log1p(min(x, 1.23)), "kink.* x = 1.23;"),
        (lambda x: sqrt(x) + (x > 1.1), "jump.* x = 1.1;"),
        (lambda x: 1 / (1 + exp(3 - x)), "not concave at x = 1"),
        (lambda x: log(x - 1), "raised ValueError at x ="),
        ({"function": log, "gradient": lambda x: 1.02 / x}, "by its gradient"),
    ],
)
def test_a_flawed_function_is_refused_with_agent_and_amount(mechanism, function, message):
    with pytest.raises(ScenarioError, match=f"agent 0: .*{message}"):
        run([function, log, lambda x: -x], None if mechanism == "public-goods" else 6, mechanism)


@pytest.mark.parametrize(
    ("last", "arguments", "message"),
    [
        (log1p, {"agent": "public-goods"}, "never falls"),
        (lambda x: -x / 2, {"agent": {"name": "public-goods", "payments": "vcg"}}, "without 2 never"),
        (log, {"capacities": [1, 2]}, "of 2 arguments"),
        (log, {"capacity": 1, "environment": {"floor": -1}}, "no negative floor"),
        (log, {"capacity": 1, "agent": {"solver": "best-response"}}, "bounded curvature"),
        ({"w": {"uniform": [1, 2]}}, {"capacity": 1}, "cannot be sampled"),
        (lambda x: x, {"capacity": 1, "agent": "unicast"}, "is linear.*curvature.*private-goods"),
    ],
)
def test_a_problem_outside_the_theory_is_refused(last, arguments, message):
    with pytest.raises(ScenarioError, match=message):
        run([log1p, log1p, last], **arguments)


@pytest.mark.parametrize(("mechanism", "capacity"), [("private-goods", 3), ("public-goods", None)])
def test_slopes_that_agents_and_planner_both_get_wrong_fail_the_run(monkeypatch, mechanism, capacity):
    monkeypatch.setattr(_fitted_slope, "_TO_POWERS", 1.0001 * _fitted_slope._TO_POWERS)
    functions = [log, sqrt, lambda x: log(x) - x]
    result = run(functions, capacity, mechanism)
    assert [check.name for check in result.checks if check.verdict == "fail"] == ["slopes"]
    pytest.importorskip("cvxpy")
    assert "slopes" in verify_run_directory(Path(result.run_dir)).failed


@dataclass
class Logarithm:
    w: float
    curvature = (0.01, 3.0)

    def value(self, x):
        return float(np.sum(self.w * np.log1p(x)))

    def gradient(self, x):
        return self.w / (1 + x)


def test_a_class_for_goods_works_in_a_network():
    assert_amounts(run([log1p, Logarithm(2), {"w": 3}], 6, "unicast"), [0.5, 2, 3.5])  # w / (1 + x) = 2/3


@dataclass
class Visits:
    times: float = 1.0
    function: str = "office"
    curvature = (1.0, 1.0)

    def value(self, x):
        return float(np.sum((10 + self.times) * x - x * x / 2))

    def gradient(self, x):
        return 10 + self.times - x


def test_a_class_keeps_arguments_named_like_the_keys_of_a_function():
    assert_amounts(run(map(Visits, (1, 2, 3)), 6, "unicast"), [1, 2, 3])  # at the price 10


@dataclass
class Demand:
    w: float

    def __call__(self, x):
        return self.w / x


class OwnMechanism(Mechanism):
    protocols: ClassVar = {"rounds": "builtins:print"}  # it is never run
    outcome = OutcomeSpec(payment=None)


def test_a_users_mechanism_gets_the_fields_of_a_callable_object():
    utilities = {i: Demand(2.5) for i in TRIANGLE}
    loaded = scenario_from_arguments(TRIANGLE, utilities=utilities, agent=OwnMechanism)
    assert loaded.private["0"] == {"value": [f"{__name__}:Demand", 2.5]}  # as in 0.11.0


@pytest.mark.parametrize("utilities", [ROOTS, pd.Series(ROOTS)[::-1]], ids=["list", "series"])
def test_functions_need_not_be_in_a_dict(utilities):
    result = vicinal.run(TRIANGLE, utilities=utilities, capacities=[14], lockstep=True, plot=False)
    assert_amounts(result, [1, 4, 9])


def test_an_unbound_loop_variable_is_refused():
    functions = [lambda x, w=w: w * log1p(x / s) for w, s in [(1, 1), (2, 2), (3, 3)]]  # noqa: B023
    with pytest.raises(ScenarioError, match="last value of s"):
        run(functions, 6)


def test_a_variable_that_is_constant_in_each_run_is_accepted_in_silence():
    for w in (1, 2):
        assert run([lambda x: w * log(x) for _ in range(3)], 6).notices == []  # noqa: B023


def test_a_shared_variable_without_source_gives_a_notice():
    (notice,) = run(eval("[lambda x: w * x**0.5 for w in (1, 2, 3)]"), 6).notices
    assert notice.name == "shared-state"


def test_a_process_gets_only_its_own_agents_functions():
    loaded = scenario_from_arguments(TRIANGLE, utilities=dict(enumerate(ROOTS)), capacities=[14])
    sent = ScriptCopy(**copy_agent_code(loaded).for_agents(["1"]))
    copies = [sent, *(ScriptCopy(**data) for data in sent.private.values())]
    assert [function(1) for copy in copies for function in copy.load().values()] == [2]


@pytest.mark.processes
@pytest.mark.broker
@pytest.mark.extended("starts real processes")
def test_processes_give_the_bits_of_lockstep():
    functions = [*ROOTS[:2], lambda x: -x / 7]
    first, second = (run(functions, None, "public-goods", lockstep=mode) for mode in (True, False))
    assert first.allocation == second.allocation


def test_check_says_what_it_cannot_do_without_a_scripts_functions():
    directory = Path(run([lambda x: log(2 + x)] * 3, 6).run_dir)
    gc.collect()
    report = verify_run_directory(directory)
    assert not report.failed
    assert {check.name: check.verdict for check in report.lines}["outcome"] == "not checked"


def test_a_table_names_functions_and_families(scenario, tmp_path):
    table = tmp_path / "agents.csv"
    table.write_text(
        "agent,Function,family,w,p,s\na,power_tastes:power,,3,0.5,\nb,,square-root,2,,0\nc,,square-root,1,,0\n"
    )
    result = vicinal.run(scenario, utilities=table, lockstep=True, plot=False)
    assert_amounts(result, [9, 4, 1])


def test_a_table_names_a_module_beside_the_scenario_that_nobody_has_imported(tmp_path):
    (tmp_path / "study").mkdir()
    (tmp_path / "study/root_tastes.py").write_text("def root(x, w):\n    return w * x**0.5\n")
    (tmp_path / "study/roots.toml").write_text(SCENARIO.partition("utilities")[0])
    table = pd.DataFrame({"agent": list("abc"), "function": "root_tastes:root", "w": [1, 2, 3]})
    result = vicinal.run(tmp_path / "study/roots.toml", utilities=table, lockstep=True, plot=False)
    assert_amounts(result, [1, 4, 9])


@pytest.mark.parametrize("label", ["office", "zone:north", "site:east", "node:3", "10:30"])
def test_a_column_function_that_names_no_module_is_not_read(scenario, label):
    table = pd.DataFrame({"agent": list("abc"), "function": label, "w": [4, 5, 8]})
    result = vicinal.run(scenario, utilities=table, lockstep=True, plot=False)
    assert_amounts(result, [3, 4, 7])  # by the default family, w / (1 + x) = 1
    assert any("not read" in notice and "function" in notice for notice in result.notices)


@pytest.mark.extended("many runs")
def test_a_sweep_varies_a_common_argument(scenario):
    table = vicinal.sweep(scenario, {"utilities.p": [0.5, 0.75]}, jobs=1)
    # The best welfare is C^p (sum of w^(1/(1-p)))^(1-p).
    assert list(table["welfare"]) == pytest.approx([14, 14**0.75 * 98**0.25])


@pytest.mark.extended("many runs")
def test_compare_finds_the_gain_from_a_false_multiple_of_a_function():
    utilities = dict(enumerate(ROOTS))
    table = vicinal.compare(
        TRIANGLE, ["summary", "unicast"], utilities=utilities, capacities=[14], lockstep=True, gain=True
    )
    assert list(table["welfare"]) == pytest.approx([14, 14])
    assert min(table["gain"]) > 0.01
