"""Test that no wide range, offset or placeholder hides the error of a consensus run."""

import re
from fractions import Fraction

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers, stop_means_early
from vicinal.node.consensus import trimmed
from vicinal.node.consensus._runs.asynchronous_average import MAX_COORDINATES
from vicinal.runner._check.run_checks import verify_run_directory

PATH = nx.path_graph(5)
NOW = 1.7e9
BALANCES = [1e6, -4e5, 2.5e5, -849_999.95, 0.0]  # their mean is 0.01
HUGE_BALANCES = [1e9, -4e8, 2.5e8, -849_999_995.0, 0.0]  # their mean is 1
EQUAL_WEIGHTS = {"weights": dict.fromkeys(PATH, 1)}
WITH_RELAY = {"weights": {0: 1, 1: 1, 2: 0, 3: 1, 4: 1}}
PUSH_SUM = {"primitive": "ratio"}
FREE = {"synchrony.mode": "free"}


def average(inputs, graph=PATH, mechanism=(), overrides=None, out=False, **more):
    mode = {"virtual" if "synchrony.mode" in (overrides or {}) else "lockstep": True}
    return vicinal.run(
        graph,
        {"name": "consensus", **dict(mechanism)},
        private=dict(enumerate(inputs)),
        overrides=overrides or {},
        out=out,
        plot=False,
        **mode,
        **more,
    )


def read_cure(result):
    (sentence,) = list_coarse_answers(result)
    return {"stopping.tolerance": float(re.search(r"stopping.tolerance = ([\d.e-]*\d)", sentence)[1])}


@pytest.mark.parametrize("placeholder", [0.0, 1e200])
@pytest.mark.parametrize(
    "overrides",
    [
        {},
        {"stopping.tolerance": 1e-6},
        pytest.param(FREE, marks=pytest.mark.extended("runs in virtual time")),
    ],
)
def test_the_placeholder_of_a_relay_does_not_set_the_accuracy(placeholder, overrides):
    clocks = [NOW + 0.001, NOW + 0.004, placeholder, NOW + 0.010, NOW + 0.005]
    result = average(clocks, overrides=overrides, environment=WITH_RELAY)
    assert result.passed
    assert result.tolerance <= 1e-6
    assert list(result.values.values()) == pytest.approx([NOW + 0.005] * 5, abs=1e-6, rel=0)


@pytest.mark.parametrize(("placeholder", "width"), [(1000.0, 1000.0), (1001.0, 1.0)])
def test_a_relay_counts_until_it_widens_the_range_over_a_thousandfold(placeholder, width):
    result = average([0.0, 1.0, placeholder, 1.0, 1.0], environment=WITH_RELAY)
    assert result.passed
    assert result.tolerance == pytest.approx(1e-6 * width)


@pytest.mark.extended("averages the longest vector of asynchronous mode")
def test_two_ranges_of_the_longest_vector_fit_into_asynchronous_messages():
    inputs = [np.full(MAX_COORDINATES, x) for x in (1.0, 1e9, 2.0)]
    weights = {"weights": {0: 1, 1: 0, 2: 1}}
    overrides = FREE | {"stopping.tolerance": 0.1}
    assert average(inputs, nx.path_graph(3), overrides=overrides, environment=weights).passed


@pytest.mark.parametrize(
    ("primitive", "mode"), [("ratio", {}), ("metropolis", {}), ("flow", {}), ("ratio", FREE)]
)
def test_timestamps_meet_a_stated_tolerance_of_four_rounding_steps(primitive, mode):
    clocks = [NOW + k * 1e-3 for k in range(8)]
    result = average(clocks, nx.star_graph(7), {"primitive": primitive}, mode | {"stopping.tolerance": 1e-6})
    assert result.passed
    assert list(result.values.values()) == pytest.approx([NOW + 0.0035] * 8, abs=1e-6, rel=0)


@pytest.mark.parametrize(
    ("offset", "tolerance", "floods"), [(NOW, 1e-6, 1), (NOW, 0.5, 0), (900.0, 1e-9, 0), (1100.0, 1e-9, 1)]
)
def test_only_an_offset_that_endangers_a_stated_tolerance_costs_rounds(offset, tolerance, floods, tmp_path):
    overrides = {"stopping.tolerance": tolerance}
    result = average([offset, offset + 1], nx.path_graph(2), PUSH_SUM, overrides, out=tmp_path / "run")
    # With the diameter 1, discovery takes four rounds, the degrees none, and a flood one.
    assert result.rounds - result.primitive_rounds == 4 + floods
    assert not verify_run_directory(tmp_path / "run").failed


def test_a_tolerance_that_is_lost_to_a_smaller_offset_fails_with_advice_that_works():
    inputs = 1e9 + np.array([0.1, 3e6, 1e6, 9e6, 5e6])
    result = average(inputs, mechanism=PUSH_SUM, overrides={"stopping.tolerance": 1e-6})
    (failed,) = [check for check in result.checks if check.verdict == "fail"]
    assert "subtract a common offset" in failed.reason
    assert average(inputs - 1e9, mechanism=PUSH_SUM, overrides={"stopping.tolerance": 1e-6}).passed


@pytest.mark.parametrize(
    "problem",
    [
        {"inputs": BALANCES, "environment": EQUAL_WEIGHTS},
        {"inputs": BALANCES, "graph": nx.cycle_graph(5, nx.DiGraph)},
        {"inputs": [[20.0 + k, x] for k, x in enumerate(BALANCES)]},
    ],
)
def test_the_agents_go_on_until_a_mean_near_zero_is_accurate(problem):
    result = average(**problem)
    assert (result.passed, result.notices) == (True, [])
    assert [np.ravel(x)[-1] for x in result.values.values()] == pytest.approx([0.01] * 5, abs=1e-3)


@pytest.mark.parametrize("unit", [1e-6, 1.0])
@pytest.mark.parametrize("mean", [2.0**-9, 0.0])
@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"graph": nx.cycle_graph(5, nx.DiGraph)},
        {"mechanism": PUSH_SUM},
        {"mechanism": {"primitive": "flow"}, "overrides": {"stopping.rule": "windows"}},
        pytest.param({"overrides": FREE}, marks=pytest.mark.extended("runs in virtual time")),
    ],
)
def test_a_small_mean_of_large_inputs_has_three_digits_in_any_unit(settings, mean, unit):
    watts = [2.4e6, -1.7e6, 9e5, -3.1e6, 1.5e6 + 5 * mean]
    result = average([unit * x for x in watts], **settings)
    assert result
    assert list(result.values.values()) == pytest.approx([unit * mean] * 5, abs=unit * 2e-6, rel=0)


@pytest.mark.extended("runs each agent alone, in virtual time")
@pytest.mark.parametrize("rule", ["counters", "windows"])
@pytest.mark.parametrize("primitive", ["ratio", "metropolis", "flow"])
def test_a_small_mean_has_the_same_bits_in_lockstep_and_after_a_crash(primitive, rule):
    private = dict(enumerate([0.4, -0.3, 0.2, -0.35, 0.05001]))
    problem = {"private": private, "out": False, "overrides": {"stopping.rule": rule}}
    mechanism = {"name": "consensus", "primitive": primitive}
    together = vicinal.run(PATH, mechanism, **problem, lockstep=True)
    problem["overrides"]["faults.event"] = [{"kind": "crash", "at": 0.05, "agents": ["1"], "down": 0.1}]
    alone = vicinal.run(PATH, mechanism, **problem, virtual=True)
    assert together
    assert (alone.values, alone.primitive_rounds) == (together.values, together.primitive_rounds)


def test_a_mean_of_zero_passes_if_the_rounds_suffice_for_the_tolerance():
    vectors = [[x, 1.0 + x] for x in (-2.0, -1.0, 0.0, 1.0, 2.0)]
    rounds = average(np.add(vectors, 5.0).tolist(), mechanism=PUSH_SUM).primitive_rounds
    assert average(vectors, mechanism=PUSH_SUM, overrides={"stopping.max_rounds": rounds + 1})


def test_a_mean_that_is_tiny_beside_its_inputs_fails_with_a_setting_that_cures_it(monkeypatch):
    stop_means_early(monkeypatch)
    problem = {"inputs": HUGE_BALANCES, "mechanism": PUSH_SUM, "environment": EQUAL_WEIGHTS}
    cured = average(**problem, overrides=read_cure(average(**problem)))
    assert (cured.passed, cured.notices) == (True, [])
    assert list(cured.values.values()) == pytest.approx([1.0] * 5, rel=1e-3)


def test_an_entry_is_sent_to_a_run_of_its_own_if_another_cannot_meet_its_tolerance(monkeypatch):
    stop_means_early(monkeypatch)
    result = average([[1.7e12 + k, x] for k, x in enumerate(HUGE_BALANCES)])
    assert re.match(r"entry 1 of the mean is off by .* in a run of its own$", list_coarse_answers(result)[0])


@pytest.mark.parametrize(
    ("inputs", "overrides"),
    [
        ([*BALANCES[:3], -850_000.0, 0.0], {}),  # the mean is zero
        (BALANCES, {"stopping.tolerance": 0.5}),
    ],
)
def test_zero_and_a_stated_tolerance_stay_quiet(inputs, overrides):
    result = average(inputs, overrides=overrides, environment=EQUAL_WEIGHTS)
    assert result.passed
    assert result.error > 1e-3 * abs(result.expected)
    assert not result.notices


@pytest.mark.parametrize("wrap", [int, np.int64, lambda x: [1, x], lambda x: np.array([[x, 1], [2, 3]])])
def test_an_integer_that_a_float_cannot_hold_gets_a_notice(wrap):
    def find_maximum(large):
        return average([wrap(1), wrap(large)], nx.path_graph(2), {"primitive": "maximum"})

    result = find_maximum(2**53 + 1)
    assert result.passed
    assert "values.1: 9007199254740993 becomes 9007199254740992" in result.notices[0]
    assert not find_maximum(2**53 + 2).notices


@pytest.mark.parametrize(
    ("settings", "disagree"),
    [({"max_rounds": 10}, True), ({"max_rounds": 150}, False), ({"max_rounds": 10, "tolerance": 2.0}, False)],
)
def test_trimmed_agents_who_still_disagree_fail(settings, disagree):
    overrides = {f"stopping.{key}": value for key, value in settings.items()}
    result = average(range(5), PATH, {"primitive": "trimmed", "f": 0}, overrides)
    sentences = list_coarse_answers(result)
    assert [f"disagree by {result.spread:.3g}" in text for text in sentences] == [True] * disagree


@pytest.mark.parametrize("fault", [lambda kept: [1.02 * x for x in kept], lambda kept: kept[1:]])
def test_a_fault_in_the_agents_trimming_fails_the_run(fault, monkeypatch):
    problem = ([1.0, 2.0, 2.0, 7.0, 9.0], nx.complete_graph(5), {"primitive": "trimmed", "f": 1})
    assert average(*problem, {"stopping.max_rounds": 20}).passed
    # Swap the code, so that a judge which imported the function would have the fault too.
    function = trimmed.drop_extreme_values
    original = type(function)(function.__code__, function.__globals__)
    monkeypatch.setattr(trimmed, "planted", lambda *given: fault(original(*given)), raising=False)
    monkeypatch.setattr(function, "__code__", (lambda *given: globals()["planted"](*given)).__code__)
    assert not average(*problem, {"stopping.max_rounds": 20}).passed


@pytest.mark.parametrize("seed", range(12))
def test_the_mean_follows_the_units_of_each_entry_or_a_notice_says_why_not(seed):
    rng = np.random.default_rng(seed)
    entries = 1 + seed % 2
    inputs = rng.normal(size=(5, entries))
    weights = rng.integers(1, 4, 5) if seed % 4 else np.ones(5, int)
    if seed % 3 == 0:  # balances, which nearly cancel
        inputs += 1e-5 - np.average(inputs, axis=0, weights=weights)
    if seed % 4 == 1:
        weights[2] = 0
    environment = {"weights": dict(enumerate(weights.tolist()))} if seed % 4 else {}
    mechanism = {"primitive": ("ratio", "metropolis", "flow")[seed // 4]}
    for units in (np.full(entries, 1e6), 10.0 ** rng.uniform(-6, 6, entries)):
        scaled = inputs * units
        sums = [
            sum(Fraction(x) * int(w) for x, w in zip(column, weights, strict=True)) for column in scaled.T
        ]
        mean = np.array([float(total / int(weights.sum())) for total in sums])
        result = average(scaled, PATH, mechanism, environment=environment)
        assert result.passed
        errors = np.abs(np.reshape(list(result.values.values()), (5, -1)) - mean).max(axis=0)
        quiet = np.minimum(1e-3, 1e-6 * np.ptp(scaled, axis=0))
        assert bool(result.notices) == (errors > np.maximum(1e-3 * np.abs(mean), quiet)).any()
