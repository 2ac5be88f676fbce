"""Test which movements of an iterate count as a stall, and when."""

from functools import partial

import numpy as np
import pytest

from vicinal.node.consensus import _stall_detection
from vicinal.node.consensus._stall_detection import IterateTrace, StallDetectorState, StallMonitor
from vicinal.node.consensus._vectorised.stall_detection import StallMonitoredRule
from vicinal.node.consensus._vectorised.stopping_rules import VectorisedCounters
from vicinal.node.consensus.counters import counters, is_counter_message
from vicinal.node.protocol import Heard
from vicinal.node.protocol.segments import IncomingEdges

# What an interval shows: the distance travelled, the net displacement and the magnitude.
SWING = (10.0, 0.0, 1.0)
WIDE_SWING = (50.0, 0.0, 1.0)
DRIFT = (10.0, 10.0, 1.0)
ROUNDING = (1e-14, 1e-14, 1.0)


@pytest.mark.parametrize(
    ("positions", "summary"),
    [([-1, -4, -5], (4, 4, 5)), ([0, 3, 2], (4, 2, 3)), ([0, 3, 1.75], (4.25, 0, 3))],
)
def test_a_displacement_counts_from_half_of_the_distance_travelled(positions, summary):
    trace = IterateTrace()
    for x in positions:
        trace = trace.with_sample((x,))
    assert trace.summarise_movement() == summary


@pytest.mark.parametrize(
    ("proved", "intervals"),
    [
        pytest.param(False, [ROUNDING] * 2, id="rounding"),
        pytest.param(False, [ROUNDING, SWING], id="rounding starts no second method"),
        pytest.param(False, [ROUNDING, DRIFT, ROUNDING, ROUNDING], id="progress resets the count"),
        pytest.param(False, [SWING] * 2 + [WIDE_SWING] * 3, id="a second method is judged afresh"),
        pytest.param(False, [SWING] * 4 + [(7.0, 0.0, 1.0)], id="too little damping"),
        pytest.param(False, [SWING] * 4 + [(6.9, 0.0, 1.0)] * 3, id="enough damping"),
        pytest.param(True, [SWING] * 5 + [ROUNDING] * 2, id="only rounding stalls a proved method"),
    ],
)
def test_the_stall_is_found_after_the_last_interval_and_no_earlier(proved, intervals):
    detector = StallDetectorState(1, proved=proved)
    for movement in intervals:
        assert detector.stalled is None
        while not detector.count_round():
            pass
        detector.check_progress(*movement)
    assert detector.faltered
    assert ("rounding" in detector.stalled) == (intervals[-1] == ROUNDING)


def test_each_interval_doubles_the_run_and_has_equally_many_samples():
    detector = StallDetectorState(1, proved=False)
    samples = 0
    ends = []
    for _ in range(4 * _stall_detection.FIRST_INTERVAL_ROUNDS):
        samples += detector.is_sampling_round
        if detector.count_round():
            ends.append(detector.rounds / _stall_detection.FIRST_INTERVAL_ROUNDS)
    assert (ends, samples) == ([1, 2, 4], 3 * _stall_detection.SAMPLES_PER_INTERVAL)


@pytest.mark.parametrize(
    ("enabled", "moves_until", "converges_in", "rounds", "stalls"),
    [
        pytest.param(True, 0, 999, 64 + 2, True, id="all rest at zero"),
        pytest.param(True, 20, 999, 128 + 2, True, id="one moves in the first interval"),
        pytest.param(True, 0, 61, 61 + 5, False, id="convergence at the last moment"),
        pytest.param(False, 0, 64, 64 + 5, False, id="disabled"),
    ],
)
def test_single_and_vectorised_agents_give_up_one_diameter_after_two_idle_intervals(
    monkeypatch, enabled, moves_until, converges_in, rounds, stalls
):
    monkeypatch.setattr(_stall_detection, "FIRST_INTERVAL_ROUNDS", 32)
    path = {"a": "b", "b": "ac", "c": "b"}
    monitors = {i: StallMonitor(enabled=enabled, proved=True) for i in path}
    rules = {i: monitors[i].add_stall_detection(partial(counters, 2), 2) for i in path}
    edges = IncomingEdges({"a": "b", "b": "ac"})
    progress = StallDetectorState(2, proved=True)
    group = StallMonitoredRule(
        edges,
        VectorisedCounters(edges, 2),
        is_counter_message,
        progress,
        lambda k: monitors["ab"[k]].position,
        enabled=enabled,
    )
    says = {i: next(rule) for i, rule in rules.items()}
    for round_ in range(rounds):
        monitors["a"].position = (float(min(round_, moves_until)),)
        converged = round_ >= converges_in
        assert [group.message_of(0), group.message_of(1)] == [says["a"].body, says["b"].body]
        assert group.accepts(says["c"].body, "c")
        stops = group.process_round(np.full(2, converged), {"c": says["c"].body}, round_)
        says = {i: rules[i].send(Heard({j: says[j].body for j in path[i]}, report=converged)) for i in path}
        assert {stops, *(say.report is not None for say in says.values())} == {round_ == rounds - 1}
    assert {monitor.progress.stalled for monitor in monitors.values()} == {progress.stalled}
    assert bool(progress.stalled) == stalls
