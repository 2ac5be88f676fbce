"""The numbers of a consensus, from NumPy."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from tests.results.judge.altered_runs import (
    build_scenario,
    build_split_scenario,
    play,
    play_apart,
    play_split,
)
from tests.results.judge.oracles.comparing import (
    AGENTS,
    EVERYBODY,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
    find_check,
)
from tests.runner.records import build_record
from vicinal.interface._run_data.component import Component
from vicinal.mechanisms.consensus._evaluation import judge

# By component, agent and coordinate.
INPUTS = np.array([[[0, 50], [1, -30], [9, 10], [-4, 20]], [[7, 3], [2, 5], [30, 4], [3, -8]]], float)
EXACT = {"metropolis": np.mean, "minimum": np.min, "maximum": np.max}


@cache
def play_vectors(primitive):
    scenario = build_split_scenario("consensus")
    scenario["environment"]["values"] = dict(zip(EVERYBODY, INPUTS.reshape(8, 2).tolist(), strict=True))
    return play_apart(scenario, {"mechanism.primitive": primitive})


@each_seed
@pytest.mark.parametrize("primitive", EXACT)
def test_error_and_spread(primitive, seed):
    run = play_vectors(primitive).scatter(seed, "value")
    values = np.reshape([run.reports[agent]["result"]["value"] for agent in EVERYBODY], INPUTS.shape)
    exact = EXACT[primitive](INPUTS, axis=1, keepdims=True)
    result = run.judge()
    assert_numbers(
        result, expected=exact[0], expected_in=exact, primitive_rounds=run.read("rounds", EVERYBODY).max()
    )
    assert_check_numbers(
        result, {"efficiency": abs(values - exact).max(), "spread": np.ptp(values, axis=1).max()}
    )
    if primitive == "metropolis":
        tolerances = 1e-6 * np.ptp(INPUTS, axis=1, keepdims=True)
        assert result.tolerance == pytest.approx(tolerances.max())
        assert_numbers(result, scaled_error=(abs(values - exact) / tolerances).max())


def test_one_agent_spoils_the_agreement():
    run = play_vectors("minimum")
    assert run.judge().identical
    assert not run.add("a2-twin", "value", 1e-12).judge().identical
    assert_numbers(run.with_fields(["a2-twin"], value=()).judge(), error=None, spread=None)


@cache
def play_kite(**settings):
    """Average 0, 1, 9 and -4 on a triangle with a tail."""
    scenario = build_scenario("consensus")
    scenario["topology"]["edges"] = [["a1", "a2"], ["a2", "a3"], ["a1", "a3"], ["a3", "a4"]]
    scenario["environment"]["values"] = by_agent(INPUTS[0, :, 0], AGENTS)
    return play(scenario, settings)


def test_a_run_that_stops_early():
    weights = np.array([[5, 4, 3, 0], [4, 5, 3, 0], [3, 3, 3, 3], [0, 0, 3, 9]]) / 12
    result = play_kite(**{"stopping.max_rounds": 6}).judge()
    values = np.linalg.matrix_power(weights, 6) @ INPUTS[0, :, 0]
    assert_numbers(
        result,
        values=by_agent(values, AGENTS),
        error=abs(values - 1.5).max(),
        second_eigenvalue=np.linalg.eigvalsh(weights)[-2],
        stopped_unsatisfied=4,
    )


@pytest.mark.parametrize(("diameter", "wrong"), [(1, [1]), (2, []), (3, [3])])
def test_a_wrong_diameter_alone_fails_a_thorough_check(diameter, wrong):
    result = play_kite().with_fields(AGENTS, diameter=diameter).judge(thorough=True)
    assert (result.passed, result.diameters) == (not wrong, wrong)


@pytest.mark.parametrize(("outlier", "beyond"), [(11.0, 2 / 9), (-7.0, 3 / 9), (9.0, 0.0), (1.0, 0.0)])
def test_the_recorded_estimates(outlier, beyond):
    run = play_kite()
    setup = run.reports["a1"]["rounds"] - run.reports["a1"]["result"]["rounds"]
    estimates = np.full((5, 4), 1.5)
    estimates[[0, 1, 2], [1, 3, 0]] = 2.0, outlier, 1.4
    result = run.judge(record=build_record(AGENTS, setup + np.arange(5), {"estimate": estimates}))
    assert_check_numbers(result, {"feasibility": beyond, "converged": 4})


def record_means(agents=AGENTS, name="estimate", mean=1.5):
    return build_record(agents, [90], {name: np.full((1, len(agents)), mean)})


@pytest.mark.parametrize(
    ("rules", "record", "missing"),
    [
        ({"primitive": "flow"}, {}, ["beyond"]),
        ({"rho": 0.5}, {}, ["beyond"]),
        ({"accelerate": True}, {}, ["beyond"]),
        ({"primitive": "trimmed"}, {}, ["rounds_to_tolerance"]),
        ({"primitive": "maximum"}, {"mean": 9.0}, ["beyond", "rounds_to_tolerance"]),
        ({}, {"agents": AGENTS[1:]}, ["rounds_to_tolerance"]),
        ({}, {"name": "residual"}, ["beyond", "rounds_to_tolerance"]),
    ],
    ids=str,
)
def test_the_record_is_judged_only_where_the_primitive_has_a_guarantee(rules, record, missing):
    numbers = play_kite().measure(record_means(**record), **rules)
    assert [name for name in ("beyond", "rounds_to_tolerance") if numbers[name] is None] == missing


def test_a_matrix_keeps_its_shape_and_its_record_is_not_judged():
    matrices = dict(zip(AGENTS, INPUTS[0, :, None].tolist(), strict=True))
    run = play_kite().under(build_scenario("consensus"), {"environment.values": matrices})
    numbers = run.with_fields(AGENTS, value=(1.5, 12.5)).measure(record_means())
    assert (list(numbers["shape"]), numbers["beyond"], numbers["rounds_to_tolerance"]) == ([1, 2], None, None)
    assert "scaled_error" not in play_kite().measure()


def test_a_split_run_has_no_numbers_of_the_whole_graph():
    numbers = play_split("consensus").measure(record_means(EVERYBODY, mean=5.5))
    assert numbers["rounds_to_tolerance"] is numbers.get("second_eigenvalue") is None


def test_trimmed_values_are_compared_with_the_range_of_the_inputs():
    numbers = play_kite().with_fields(["a2"], value=(-6.0,)).measure(primitive="trimmed")
    assert (numbers["inputs_in"], numbers["error"]) == ([[-4.0, 9.0]], 2.0)


def test_the_diameter_is_that_without_the_bypassed_edges_unless_it_is_stated():
    run = play_kite().with_fields(["a1", "a3"], bypassed=[("a1", "a3")])
    assert_numbers(run.judge(thorough=True), bypassed=[["a1", "a3"]], diameters=[2])
    assert run.loaded.graph.has_edge("a1", "a3")
    assert run.with_fields(AGENTS, diameter=3).measure(thorough=True)["diameters"] == []
    assert "diameters" not in run.measure(thorough=True, diameter=2)


@pytest.mark.parametrize(
    ("primitive", "stopping", "inputs", "bound"),
    [
        ("minimum", {"tolerance": 0.5}, (1.0, 4.0), 0.0),
        ("ratio", {"tolerance": 0.5}, (1.0, 4.0), 0.5),
        # From 2^52 on, floats are 1 apart. Two such steps allow for rounding.
        ("ratio", {"tolerance": 2.0**-52, "relative": True}, (-(2.0**52), 0.0), 1.0 + 2.0),
    ],
)
def test_the_guaranteed_error(primitive, stopping, inputs, bound):
    assert judge.absolute_error_bound({"primitive": primitive, "stopping": stopping}, *inputs) == bound


@pytest.mark.parametrize("more", [0, 3])
def test_the_components_with_a_result_are_listed_up_to_a_limit(more):
    values = {f"a{k}": [float(k)] for k in range(judge.MAX_LISTED_COMPONENTS + more)}
    components = [Component(("x",), (), 1, None, None, "alone")]
    components += [Component((agent,), (), 1, 0, 1, None) for agent in values]
    result = replace(play_kite().judge(), components=components)
    result.numbers.update(values=values, expected_in=[[], *values.values()])
    listed = [check.value for check in result.checks if check.name == "found"]
    assert listed == [*map(str, range(judge.MAX_LISTED_COMPONENTS))] + ["..."] * bool(more)
    assert judge.expected_value_by_agent(result) == values


def test_exact_values_blame_no_agent():
    result = play_vectors("minimum").judge()
    assert not any(agent in find_check(result, "efficiency").reason for agent in AGENTS)
