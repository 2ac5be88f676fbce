"""Test what the consensus protocols record and report, and how their tolerance changes during a run."""

import math
import sys
from dataclasses import replace
from functools import partial

import pytest

from tests.node.consensus.small_graph import GRAPH, INPUTS, MEAN, configure
from tests.node.stepping import feed, restart_at_every_snapshot, result_after, trace
from vicinal.node.consensus import _stall_detection
from vicinal.node.consensus._analysis.reference_results import ConsensusProblem
from vicinal.node.consensus._primitives.result import build_agent_result
from vicinal.node.consensus._runs import relative_tolerance
from vicinal.node.consensus._runs.asynchronous_run import run_asynchronous_consensus
from vicinal.node.consensus._runs.synchronous_run import AveragingFactory, run_consensus
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.flooding import set_flooding
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.trimmed import trimmed
from vicinal.node.consensus.windows import windows
from vicinal.node.protocol import Heard, together


def list_records(configs, agent, run=run_consensus):
    _, rounds = trace(GRAPH, lambda i: run(configs[i]))
    return [says[agent].record for says in rounds if says[agent].record]


@pytest.mark.parametrize(
    ("primitive", "agent", "name", "values"),
    [
        ("maximum", "b", "estimate", [-2, 9]),
        ("minimum", "a", "estimate", [9, -2]),
        ("set", "c", "known", [1, 3]),
        ("tree", "b", "known", [1, 1, 1, 1, 3, 3, 4]),
        ("ratio", "a", "estimate", [9, (9 / 2 - 2 / 4) / (1 / 2 + 1 / 4)]),
        ("flow", "a", "estimate", [None, 3.5]),
        ("metropolis", "b", "estimate", [-2, -2, MEAN]),
        ("trimmed", "a", "estimate", [9, 3.5]),
    ],
)
def test_an_agent_records_the_size_of_the_graph_once_and_its_progress_always(primitive, agent, name, values):
    stopping = {"tolerance": 0.0, "relative": True, "max_rounds": 2}
    records = list_records(configure(primitive, stopping, f=0), agent)
    assert [record.get(name) for record in records] == pytest.approx(values)
    assert (records[0]["N"], records[0]["diameter"]) == (4, 2)
    assert not any("N" in record for record in records[1:])


def test_asynchronous_flooding_records_the_size_of_the_graph():
    records = list_records(configure("set", {}), "a", run_asynchronous_consensus)
    assert records[:2] == [{"N": 4, "diameter": 2, "known": 1}, {"known": 2}]


def test_the_recorded_diameter_is_the_largest_known_eccentricity():
    assert [x["estimate"] for x in list_records(configure("diameter", {}), "b")] == [0, 0, 1, 1, 2, 2]


AVERAGES = {
    "ratio": lambda i, **options: ratio(INPUTS[i], GRAPH[i], **options),
    "flow": lambda i, **options: flow_updating(INPUTS[i], GRAPH[i], **options),
    "metropolis": lambda i, **options: metropolis(INPUTS[i], GRAPH[i], **options),
    "trimmed": lambda i, **options: trimmed(INPUTS[i], 0, **options),
}


@pytest.mark.parametrize("name", AVERAGES)
def test_an_average_resumes_from_every_snapshot_and_ends_when_its_rule_decides(name):
    def create(i, resume=None):
        return together(lambda state: AVERAGES[name](i, resume=state), partial(windows, 2, 1.0), resume)

    results, _ = trace(GRAPH, create)
    assert all(result.agreed for result in results.values())
    assert results["a"].estimate == pytest.approx(results["c"].estimate, abs=1.0)
    assert trace(GRAPH, lambda i: restart_at_every_snapshot(partial(create, i)))[0] == results


@pytest.mark.parametrize("name", ["ratio", "flow", "metropolis"])
def test_a_changing_tolerance_is_asked_with_the_number_of_completed_rounds(name):
    _, rounds = trace(GRAPH, partial(AVERAGES[name], tolerance=lambda k: 99.0 * (k == 2), max_rounds=4))
    assert [says["b"].report for says in rounds[-4:]] == [False, False, True, False]


def test_metropolis_reports_its_input_at_first_and_fails_if_a_neighbour_leaves_later():
    protocol = metropolis(5.0, "a")
    assert [say.report for say in feed(protocol, Heard({"a": 1}))] == [5.0, 5.0]
    with pytest.raises(RuntimeError, match="'a'"):
        protocol.send(Heard({}, gone=("a",)))


def test_the_residual_of_ratio_consensus_is_the_distance_to_the_farthest_share():
    # The agent keeps (2, 1), and receives shares with the ratios -8 and 2.
    first, second = feed(ratio(6.0, "ac", 3.0), Heard({"a": (-4.0, 0.5), "c": (1.0, 0.5)}))
    assert (first.body, first.to) == ((2.0, 1.0), {})
    assert second.record == {"estimate": -0.5, "residual": 7.5}


@pytest.mark.parametrize(("create", "message"), [(ratio, (-4.0, 0.75)), (flow_updating, (0, -4.0))])
def test_an_agent_whose_only_neighbour_leaves_returns_to_its_input(create, message):
    says = feed(create(6.0, "a"), Heard({"a": message}), Heard({"a": message}, gone=("a",)))
    assert says[1].report != 6.0
    assert says[2].report == 6.0


def test_an_agent_that_never_receives_weight_has_no_value():
    averaged = result_after(ratio(6.0, "a", 0.0, max_rounds=1), Heard({"a": None}))
    assert build_agent_result("ratio", averaged, 2, 1).value == ()


def test_flow_updating_measures_the_farthest_neighbour_and_ignores_a_repeated_message():
    heard = Heard({"a": (0, -7.0), "c": (0, 2.0)})
    _, first, second = feed(flow_updating(-1.0, "ac"), heard, heard)
    assert first.record == {"estimate": -2.0, "residual": 6.0}
    assert first.to == second.to == {"a": 5.0, "c": -4.0}


def test_set_flooding_stops_repeating_a_value_for_a_neighbour_that_has_left():
    acknowledgement = {"a": (0, (), (("b", 0),))}
    says = feed(set_flooding("b", (1.0,), "ac"), Heard(acknowledgement), Heard({}, gone=("c",)))
    assert [len(say.body[1]) for say in says] == [1, 1, 0]


def test_windows_never_withdraw_their_decision():
    says = feed(windows(1, 0.5), *(Heard({}, report=estimate) for estimate in (1.0, None, None)))
    assert [say.report for say in says] == [None, None, True, True]


def test_a_relative_tolerance_is_a_fraction_of_the_range_of_the_inputs():
    config = configure("ratio", {"tolerance": 0.5, "relative": True})["a"]
    centred = relative_tolerance.centre_on_input_range(config, (8.5, 9.0))
    assert (centred.private["value"], centred.rules["stopping"]["tolerance"]) == ([0.25], 0.25)
    assert relative_tolerance.tolerance_schedule(config, (8000.0, 8001.0), 2) is None


def test_the_tolerance_rises_with_the_rounding_errors_from_the_absolute_to_the_relative_one():
    config = configure("ratio", {"tolerance": 1e-6, "relative": True})["a"]
    width = 1 / sys.float_info.epsilon
    schedule = relative_tolerance.tolerance_schedule(config, (width, 2 * width), 2)
    rounds = 3 * relative_tolerance.ROUNDING_ALLOWANCE_ROUNDS
    assert [schedule(k, 0.0) for k in (0, rounds, 10**9)] == [1e-6, 9.0, 1e-6 * width]
    asynchronous = relative_tolerance.tolerance_schedule(replace(config, tick=0.1), (width, 2 * width), 2)
    assert asynchronous(5, 0.0) == schedule(5 * relative_tolerance.TICKS_PER_ROUND, 0.0)


def test_the_relative_tolerance_applies_for_two_diameters_and_three_rounds_before_the_limit():
    config = configure("ratio", {"tolerance": 0.5, "relative": True, "max_rounds": 100})["a"]
    schedule = relative_tolerance.tolerance_schedule(config, (-2.0, 8.0), 5)
    assert (schedule(86, 1e4), schedule(87, 1e4)) == (0.5, 5.0)


@pytest.mark.parametrize(
    ("bounds", "drift", "outcome"),
    [
        pytest.param((), 0.0, (33, False, True), id="a stall"),
        pytest.param((), 1.0, (50, False, False), id="a moving estimate"),
        pytest.param((0.0, 18.0), 0.0, (33, True, False), id="rounding suffices for a wide range"),
    ],
)
def test_an_average_whose_estimate_stands_still_ends_after_two_intervals(monkeypatch, bounds, drift, outcome):
    monkeypatch.setattr(_stall_detection, "FIRST_INTERVAL_ROUNDS", 16)
    factory = AveragingFactory(
        configure("ratio", {"tolerance": 0.0, "max_rounds": 50, "detect_stall": True})["a"]
    )
    protocol = together(
        partial(factory.run_averaging, 2, 1, bounds), partial(factory.create_stopping_rule, 1, bounds)
    )
    # The neighbour returns the agent's shares, and vetoes every window.
    share = 0.0 if bounds else 4.5
    inputs = [
        Heard({"b": ((k * (share + drift * k), k / 2), ((), (0.0, 0.0, 0.0)) if k in (17, 33) else ())})
        for k in range(1, outcome[0] + 1)
    ]
    result = result_after(protocol, *inputs)
    assert (result.rounds, result.agreed, bool(result.stalled)) == outcome


@pytest.mark.parametrize(
    ("run", "primitive", "stopping", "private", "cause"),
    [
        (run_consensus, "ratio", {}, {"family": "quadratic"}, "quadratic"),
        (run_consensus, "trimmed", {}, {"value": [1.0, 2.0]}, "got 2"),
        (run_asynchronous_consensus, "ratio", {"rule": "vote"}, {}, "vote"),
    ],
)
def test_an_unusable_configuration_is_refused_before_the_first_message(
    run, primitive, stopping, private, cause
):
    with pytest.raises(ValueError, match=cause):
        next(run(configure(primitive, stopping, {"a": private})["a"]))


def test_the_error_of_a_result_is_that_of_its_worst_coordinate():
    problem = ConsensusProblem({"a": [2, 10], "b": [6, -2]}, weights={"a": 1, "b": 3})
    assert problem.mean == (5, 1)
    assert problem.max_error("ratio", (5.5, -1.0)) == 2
    assert [problem.max_error("trimmed", (x,)) for x in (1.5, 3.0, 7.0)] == [0.5, 0, 1]


def test_there_is_no_reference_for_an_infinite_input_or_an_unknown_quantity():
    with pytest.raises(ValueError, match="finite"):
        ConsensusProblem({"a": [1.0], "b": [math.inf]})
    for primitive, diameter in [("median", 2), ("diameter", None)]:
        with pytest.raises(ValueError, match=primitive):
            ConsensusProblem({"a": [1.0]}).exact_result(primitive, diameter)


def test_an_agent_that_has_not_converged_adopts_the_earliest_announced_stop():
    says = feed(counters(2), Heard({"a": (0, 1), "c": (0, 5)}), Heard({}))
    assert [say.report for say in says] == [None, None, 1]
