"""Compare a few steps of the gossip protocols with their formulas. Convergence hides many wrong ones."""

import numpy as np
import pytest
from numpy.polynomial import Chebyshev

from tests.node.consensus.small_graph import GRAPH, INPUTS, configure
from tests.node.stepping import feed
from vicinal.node.consensus._gossip.acceleration import ChebyshevAccelerator
from vicinal.node.consensus._gossip.accuracy import (
    MAX_RECORDED_COORDINATES,
    InputScaling,
    SpreadTest,
    estimate_measurements,
)
from vicinal.node.consensus._runs.array_average import ArrayAverage
from vicinal.node.consensus._runs.asynchronous_average import AsynchronousAverage
from vicinal.node.consensus._runs.edge_bypass import run_bypassing_silent_edges
from vicinal.node.consensus._runs.synchronous_run import create_stopping_rule
from vicinal.node.consensus.extremes import maximum
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.consensus.trimmed import trimmed
from vicinal.node.consensus.windows import widen
from vicinal.node.protocol import Heard, Say, lockstep

X = np.array(list(INPUTS.values()))
METROPOLIS_WEIGHTS = np.array([[9, 3, 0, 0], [3, 3, 3, 3], [0, 3, 5, 4], [0, 3, 4, 5]]) / 12
RATIO_SHARES = np.array([[6, 3, 0, 0], [6, 3, 4, 4], [0, 3, 4, 4], [0, 3, 4, 4]]) / 12
STEPS = 3
INPUT_RANGE = np.array([[9.0, 1.0], [2.0, -1.0]])  # maxima and negated minima of the inputs and the weights


def run(create):
    def stop_a_runaway(round_, messages):
        assert round_ < 100

    return list(lockstep.run({i: create(i) for i in GRAPH}, GRAPH, stop_a_runaway).results.values())


def expected_metropolis(rho):
    """Return W^k x, or T_k(W / rho) x / T_k(1 / rho) with the Chebyshev polynomial T_k."""
    eigenvalues, vectors = np.linalg.eigh(METROPOLIS_WEIGHTS)
    polynomial = Chebyshev.basis(STEPS)
    gains = polynomial(eigenvalues / rho) / polynomial(1 / rho) if rho else eigenvalues**STEPS
    return vectors @ (gains * (vectors.T @ X))


def expected_ratio():
    shares = np.linalg.matrix_power(RATIO_SHARES, STEPS)
    return shares @ X / shares.sum(axis=1)


def average_arrays(primitive, stopping, **rules):
    averages = {i: ArrayAverage(x, 4, 2, {}) for i, x in configure(primitive, stopping, **rules).items()}
    run(lambda i: averages[i].run())
    return [average.values[0] for average in averages.values()]


@pytest.mark.parametrize("rho", [None, 0.0, 0.8])
def test_metropolis_applies_a_polynomial_of_its_weights(rho):
    expected = pytest.approx(expected_metropolis(rho))
    results = run(lambda i: metropolis(INPUTS[i], GRAPH[i], rho, max_rounds=STEPS))
    assert [result.estimate for result in results] == expected
    assert average_arrays("metropolis", {"tolerance": 0.0, "max_rounds": STEPS}, rho=rho) == expected


def test_ratio_consensus_splits_its_mass_equally():
    results = run(lambda i: ratio(INPUTS[i], GRAPH[i], max_rounds=STEPS))
    assert [result.estimate for result in results] == pytest.approx(expected_ratio())
    assert average_arrays("ratio", {"tolerance": 0.0, "max_rounds": STEPS}) == pytest.approx(expected_ratio())


def test_an_average_of_arrays_returns_the_estimates_that_passed_the_test():
    assert average_arrays("metropolis", {"tolerance": np.ptp(X)}, rho=0.99) == X.tolist()


def test_flow_updating_ends_at_its_round_limit():
    assert {x.rounds for x in run(lambda i: flow_updating(INPUTS[i], GRAPH[i], max_rounds=STEPS))} == {STEPS}


@pytest.mark.parametrize(("tolerance", "converged"), [(3.0, True), (2.99, False)])
@pytest.mark.parametrize("far", [-2.0, 4.0])
def test_the_residual_is_the_largest_distance_on_either_side(far, tolerance, converged):
    weighted = metropolis(1.0, ["a", "c"], tolerance=tolerance)
    next(weighted)
    weighted.send(Heard({"a": 1, "c": 1}))
    robust = trimmed(1.0, 0, tolerance)
    next(robust)
    for protocol in (weighted, robust):
        say = protocol.send(Heard({"a": far, "c": 1.5}))
        assert say.body == pytest.approx((2.5 + far) / 3)
        assert (say.record["residual"], say.report) == (3.0, converged)


def test_acceleration_finds_a_slow_eigenvalue():
    mass = np.ones(1)
    accelerator = ChebyshevAccelerator(None, mass)
    for _ in range(120):
        spread = abs(mass[0])
        mass = accelerator.extrapolate(mass, 0.99 * mass)
        accelerator.update_eigenvalue_estimate(spread, 1)
    # Plain averaging leaves 0.3. Demand 70 % of the rate that is possible with a known eigenvalue.
    assert abs(mass[0]) < Chebyshev.basis(120)(1 / 0.99) ** -0.7


def test_a_widened_range_contains_both_ranges():
    assert widen((5.0, 2.0), (3.0, -1.0)) == widen(-1.0, 5.0) == (5.0, -1.0)


def test_the_sign_of_zero_does_not_depend_on_the_agent():
    zeros = {"a": [-0.0], "b": [0.0], "c": [-0.0], "d": [0.0]}
    flooded = run(lambda i: maximum(zeros[i], 2))
    assert not np.signbit(flooded).any()
    for result in run(lambda i: convergecast(i, zeros[i], zeros[i], zeros[i])):
        assert not np.signbit([*result.total, *result.maxima, *result.largest[0]]).any()


def test_only_a_long_estimate_is_recorded_as_its_norm_which_does_not_overflow():
    values = np.zeros(MAX_RECORDED_COORDINATES + 1)
    values[:2] = 3e200, -4e200
    assert estimate_measurements(values) == {"norm": pytest.approx(5e200)}
    assert list(estimate_measurements(values[:-1]).values()) == values[:-1].tolist()


def test_an_asynchronous_average_ends_at_its_round_limit():
    config = configure("ratio", {"tolerance": 0.0, "max_rounds": STEPS})["a"]
    protocol = AsynchronousAverage(config)._run_averaging((4, 2, INPUT_RANGE), None)
    next(protocol)
    for _ in range(STEPS - 1):
        protocol.send(Heard({}))
    with pytest.raises(StopIteration):
        protocol.send(Heard({}))


@pytest.mark.parametrize(
    ("rules", "spread", "patience"),
    [
        ({}, 1e-10, 32),
        ({"edge_probability": 0.5}, 1e-10, 2 * 32),
        ({"graphs": [[], [], []]}, 1e-10, 3 * 32),
        ({"graphs": [[], [], []]}, 2e-10, 4 * 3 * 32),
    ],
)
def test_a_constant_spread_is_a_stall_only_once_rare_edges_have_had_their_turns(rules, spread, patience):
    config = configure("ratio", {"tolerance": 0.0}, **rules)["a"]
    test = SpreadTest(config, InputScaling(config, X[:1], INPUT_RANGE), agents=4)
    for _ in range(patience + 2):  # the first window sets the best spread, and the last exceeds the patience
        assert not test.ended
        test.check_convergence(np.array([[spread], [0.0]]))
    assert test.ended


@pytest.mark.parametrize(("tolerance", "stops"), [(0.5, True), (0.49, False)])
def test_a_computed_tolerance_replaces_that_of_the_rules(tolerance, stops):
    rule = create_stopping_rule(configure("ratio", {"tolerance": 9.0})["a"], 1, None, lambda high: tolerance)
    next(rule)
    rule.send(Heard({"b": ()}, report=1.0))
    assert bool(rule.send(Heard({"b": (1.5, 1.5)}, report=1.0)).report) == stops


def test_messages_that_were_computed_with_other_bypassed_edges_are_not_used():
    received = []

    def listen(config, resume):
        while True:
            received.append((yield Say(0.0)).messages)

    old, new = (0, ()), (1, (("c", "d"),))
    protocol = run_bypassing_silent_edges(listen, configure("ratio", {})["b"], None)
    next(protocol)
    for tick in range(2):
        protocol.send(Heard({"a": (tick, old, (), None, 1.0), "c": (tick, new, (), None, 2.0)}))
    assert received == [{"a": 1.0}, {"c": 2.0}]


def test_skipping_all_steady_rounds_ends_the_flooding():
    protocol = maximum([1.0], 6, skip_idle=True)
    assert next(protocol).steady == 0
    assert protocol.send(Heard({"b": (2.0,)})).steady == 4
    with pytest.raises(StopIteration):
        protocol.send(Heard({"b": (2.0,)}, skipped=4))


def test_flooding_skips_no_round_unless_it_is_allowed_to():
    assert feed(maximum([1.0], 6), Heard({}))[-1].steady == 0
