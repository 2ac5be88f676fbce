"""Test the schedules, the scaling, the stopping and the records of averages of arrays, step by step."""

from dataclasses import replace
from functools import partial

import numpy as np
import pytest

from tests.node.consensus.small_graph import GRAPH, INPUTS, MEAN, configure
from tests.node.stepping import feed, restart_at_every_snapshot, trace
from vicinal.node.consensus._gossip.acceleration import ChebyshevAccelerator
from vicinal.node.consensus._gossip.accuracy import (
    InputScaling,
    SpreadTest,
    estimate_measurements,
    merge_ranges,
    point_range,
)
from vicinal.node.consensus._gossip.edge_schedule import EdgeSchedule
from vicinal.node.consensus._gossip.mixers import FlowUpdatingMixer, RunningSumsMixer
from vicinal.node.consensus._runs import array_average
from vicinal.node.consensus._runs.asynchronous_average import AsynchronousAverage
from vicinal.node.consensus._runs.asynchronous_run import run_asynchronous_consensus
from vicinal.node.consensus._runs.synchronous_run import run_after_discovery
from vicinal.node.protocol import Heard

VECTORS = {i: {"value": [x, 100 - 3 * x]} for i, x in INPUTS.items()}
# The maxima and the negated minima of the inputs and the weights.
VECTOR_RANGE = np.array([[9.0, 106.0, 1.0], [2.0, -73.0, -1.0]])
SCALAR_RANGE = VECTOR_RANGE[:, ::2]


def average(configs):
    return trace(GRAPH, lambda i: run_after_discovery(configs[i], 4, 2))


def draw_edges(rounds, **rules):
    schedules = {i: EdgeSchedule(config) for i, config in configure("ratio", {}, seed=1, **rules).items()}
    return [{(i, j) for i in GRAPH for j in schedules[i].recipients_in_round(k)} for k in range(rounds)]


def test_an_edge_is_active_at_both_ends_with_the_given_probability():
    rounds = draw_edges(200, edge_probability=0.25)
    assert all((j, i) in edges for edges in rounds for i, j in edges)
    assert np.mean([len(edges) / 8 for edges in rounds]) == pytest.approx(0.25, abs=0.05)  # three sigmas


def test_in_pairwise_gossip_each_agent_picks_one_neighbour_and_some_pick_each_other():
    for edges in draw_edges(20, pairwise=True):
        assert sorted(i for i, _ in edges) == list(GRAPH)
        assert any((j, i) in edges for i, j in edges)
    alone = replace(configure("ratio", {}, seed=1, pairwise=True)["a"], in_neighbours=(), out_neighbours=())
    assert EdgeSchedule(alone).recipients_in_round(0) == ()


def test_a_scheduled_directed_edge_carries_messages_only_along_its_arrow():
    private = {i: {"directed": True} for i in GRAPH}
    edges = draw_edges(3, private=private, graphs=[[["a", "b"]], [["d", "c"]]])
    assert edges == [{("a", "b")}, {("d", "c")}, {("a", "b")}]


def test_running_sums_deliver_each_share_once():
    mixer = RunningSumsMixer(np.array([18.0, 9.0]))
    mixer.send(("a", "c"), 0)  # keeps and offers (6, 3)
    for total in ([1.0, 0.5], [4.0, 1.0], [4.0, 1.0]):
        mixer.receive({"d": np.array(total)})
    sent = mixer.send(("a",), 1)  # keeps and offers (5, 2)
    assert mixer.mass.tolist() == [5, 2]
    assert {j: total.tolist() for j, total in sent.items()} == {"a": [11, 5], "c": [6, 3]}


def test_flow_updating_moves_both_ends_of_a_link_to_their_mean():
    mixer = FlowUpdatingMixer(np.array([10.0]))
    mixer.receive({"a": (0, np.zeros(1), np.array([4.0]))})
    assert mixer.send(("a",), 1) == {"a": (1, 3.0, 7.0)}


@pytest.mark.parametrize(("relative", "tolerance"), [(True, 33e-6), (False, [3e-6, 1e-6])])
def test_the_range_of_each_coordinate_is_scaled_to_a_unit_interval_around_zero(relative, tolerance):
    config = configure("ratio", {"tolerance": 33e-6, "relative": relative})["a"]
    scaling = InputScaling(config, np.array([9.0, 73.0]), VECTOR_RANGE)
    assert scaling.mass.tolist() == [0.5, -0.5, 1.0]
    assert scaling.allow_spread(np.zeros((2, 2)), 0.0) == pytest.approx(tolerance)


def test_agents_without_any_weight_have_no_mean():
    with pytest.raises(ValueError, match="weight 0"):
        average(configure("ratio", {"tolerance": 0.1}, {i: {"weight": 0.0} for i in GRAPH}))


def test_one_missing_estimate_makes_the_range_unknown():
    known = point_range(np.ones(2))
    assert merge_ranges(known, [point_range(None), known]) is None


def test_a_single_number_is_recorded_as_it_is_and_a_norm_is_positive():
    assert estimate_measurements(np.array([-2.0])) == {"estimate": -2.0}
    assert estimate_measurements(np.full(25, -2.0)) == {"norm": 10.0}


def check_spreads(spreads, **rules):
    """Return the windows until the end, whether the estimates have converged, and whether they stalled."""
    config = configure("ratio", {"tolerance": 1e-13, "relative": True}, **rules)["a"]
    test = SpreadTest(config, InputScaling(config, np.zeros(2), VECTOR_RANGE), agents=2)
    for spread in spreads:
        test.check_convergence(np.array([[0.0, spread], [0.0, 0.0]]))
    windows, _, _, converged, stalled = test.state
    return windows, converged, stalled is not None


@pytest.mark.parametrize(("rules", "floor", "patience"), [({}, 1e-11, 32), ({"graphs": [[]]}, 0.1, 2 * 32)])
def test_the_widest_coordinate_decides_between_convergence_and_a_stall(rules, floor, patience):
    # The spread last improves in window 2, and is given twice that time in addition to the patience.
    spreads = [1.0, 0.5] + [floor] * (3 + patience)
    assert check_spreads([*spreads, floor, 0.0], **rules) == (len(spreads) + 1, False, True)
    assert check_spreads([*spreads, 0.0, 1.0], **rules) == (len(spreads) + 1, True, False)


def test_the_recorded_residual_is_the_largest_change_of_a_coordinate():
    results, rounds = average(configure("metropolis", {"tolerance": 0.0, "max_rounds": 2}, VECTORS))
    assert (results["b"].rounds, results["b"].satisfied) == (2, False)
    first, second = (says["b"].record for says in rounds[2:])
    assert first == {"N": 4, "diameter": 2, "estimate.0": -2, "estimate.1": 106}
    # Agent b gives all four agents the same weight.
    assert second == pytest.approx({"estimate.0": MEAN, "estimate.1": 91.375, "residual": 106 - 91.375})
    assert not rounds[2]["b"].to


def test_a_stall_in_one_block_of_coordinates_is_not_forgotten_in_the_next(monkeypatch):
    monkeypatch.setattr(array_average, "COORDINATES_PER_BLOCK", 1)
    private = {i: {"value": [x, 5.0]} for i, x in INPUTS.items()}
    configs = configure("ratio", {"tolerance": 0.1}, private, graphs=[[]])
    results, _ = trace({"a": "b", "b": "a"}, lambda i: run_after_discovery(configs[i], 2, 1))
    assert results["a"].stalled
    assert not results["a"].satisfied


def test_all_accelerators_learn_the_spread_of_the_probes_in_each_window(monkeypatch):
    updates = []
    monkeypatch.setattr(
        ChebyshevAccelerator,
        "update_eigenvalue_estimate",
        lambda _, spread, age: updates.append((spread, age)),
    )
    _, rounds = average(configure("metropolis", {"tolerance": 0.0, "max_rounds": 2}, accelerate=True))
    probes = [say.body[2][0] for say in rounds[2].values()]
    assert updates == [(np.ptp(probes), 2)] * 4


@pytest.mark.parametrize("spreads", [(1.0, 0.0), (0.0, 1.0), (1.0, 1e3)])
def test_acceleration_still_converges_after_a_spread_that_fits_no_eigenvalue(spreads):
    mass = np.ones(1)
    accelerator = ChebyshevAccelerator(None, mass)
    for step in range(80):
        if step in (0, 4):
            accelerator.update_eigenvalue_estimate(spreads[step // 4], 0)
        mass = accelerator.extrapolate(mass, 0.5 * mass)
    assert abs(mass[0]) < 1e-6


@pytest.mark.extended(but=["flow"])
@pytest.mark.parametrize("primitive", ["ratio", "flow"])
def test_an_asynchronous_average_resumes_from_every_snapshot(primitive):
    configs = configure(primitive, {"tolerance": 2.0}, VECTORS)
    results, rounds = trace(GRAPH, lambda i: run_asynchronous_consensus(configs[i]))
    for result in results.values():
        assert result.value == pytest.approx((MEAN, 100 - 3 * MEAN), abs=2.0)
        assert (result.agents, result.diameter, result.satisfied) == (4, 2, True)
    assert [record.get("N") for says in rounds if (record := says["a"].record)][:2] == [4, None]
    resumed, _ = trace(
        GRAPH, lambda i: restart_at_every_snapshot(partial(run_asynchronous_consensus, configs[i]))
    )
    assert resumed == results


def plan_average(primitive="ratio"):
    return AsynchronousAverage(configure(primitive, {"tolerance": 1e-12})["a"]).build_plan()


def count_rounds(plan, diameter, estimates):
    rule = restart_at_every_snapshot(partial(plan.rule, (4, diameter, SCALAR_RANGE)))
    says = feed(rule, *(Heard({}, report=(point_range(np.array([x])),)) for x in estimates))
    return [say.report for say in says].index(True)


@pytest.mark.parametrize(("diameter", "window"), [(1, 4), (6, 6)])
def test_asynchronous_agents_sample_a_whole_window_and_flood_its_range_in_the_next(diameter, window):
    assert count_rounds(plan_average(), diameter, [0.1] * 30) == 3 * window
    assert count_rounds(plan_average(), diameter, [0.2] * window + [0.1] * 30) == 4 * window


def test_an_asynchronous_average_is_not_satisfied_by_its_round_limit_or_a_stall():
    plan = plan_average()
    setup = (4, 2, SCALAR_RANGE)
    assert not plan.result(setup, (0.0,), None, 9).satisfied
    result = plan.result(setup, (0.0,), count_rounds(plan, 2, [0.0, 1e-11] * 80), 9)
    assert result.stalled
    assert not result.satisfied


def test_ratio_consensus_reports_the_range_of_all_ticks_of_a_round():
    (bounds,) = plan_average().fold(*((point_range(np.array([x])),) for x in (3.0, 1.0)))
    assert bounds.tolist() == [[3.0], [-1.0]]


def test_an_invalid_message_that_arrived_during_the_set_up_is_dropped():
    says = feed(plan_average().work((4, 2, SCALAR_RANGE), None), Heard({}, {"b": np.ones(1)}))
    assert says[-1].record == {"estimate": 9.0}
