"""Test that the retransmission timer runs only after evidence of message loss, and that it follows the
measured round-trip time.
"""

import math
import random

import pytest

from vicinal.node._driver.duration_estimate import DurationEstimate
from vicinal.node._driver.failure_detector import HEARTBEAT_SECONDS, MISSED_HEARTBEATS_LIMIT, FailureDetector
from vicinal.node._driver.retransmission_timer import (
    BACKOFF_FACTOR,
    INITIAL_TIMEOUT,
    LOSS_MEMORY_ROUNDS,
    MIN_TIMEOUT,
    RetransmissionTimer,
    timeout_stretch_factor,
)


def test_delay_estimate_is_seldom_exceeded_and_adapts_quickly():
    rng, usual = random.Random(1), DurationEstimate()
    exceeded = 0
    for k in range(2000):
        took = rng.uniform(0.5, 1.5)
        exceeded += k > 0 and took > usual.upper_estimate
        usual.add_sample(took)
    assert exceeded <= 10
    assert usual.mean == pytest.approx(1.0, abs=0.2)
    for _ in range(20):
        usual.add_sample(10.0)
    assert usual.mean > 9.0


def test_retransmission_is_requested_only_for_some_rounds_after_a_loss():
    pacer = RetransmissionTimer("x")
    pacer.begin_round(1.0)
    assert pacer.deadline == math.inf
    pacer.record_loss(2.0)
    assert pacer.deadline == 2.0 + INITIAL_TIMEOUT
    for k in range(LOSS_MEMORY_ROUNDS - 1):
        pacer.begin_round(3.0 + k)
        assert pacer.deadline == 3.0 + k + INITIAL_TIMEOUT
    pacer.begin_round(99.0)
    assert pacer.deadline == math.inf


def test_ambiguous_response_time_lengthens_the_pause_until_a_clear_sample():
    pacer = RetransmissionTimer("x")
    pacer.record_round_trip(math.nan)
    pacer.record_round_trip(math.nan)
    assert pacer.answer == pytest.approx(BACKOFF_FACTOR**2 * INITIAL_TIMEOUT)
    for _ in range(50):
        pacer.record_round_trip(0.3)
    assert pacer.answer == pytest.approx(0.3, rel=0.01)
    pacer.record_round_trip(math.nan)
    assert pacer.answer == pytest.approx(0.3, rel=0.01)
    for _ in range(100):
        pacer.record_round_trip(0.001)
    assert pacer.answer == MIN_TIMEOUT


def test_requests_are_jittered_and_back_off():
    one, other, again = RetransmissionTimer("x/a"), RetransmissionTimer("x/b"), RetransmissionTimer("x/a")
    for pacer in (one, other, again):
        pacer.record_loss(0.0)
        pacer.back_off(pacer.deadline)
    assert one.pause == other.pause == BACKOFF_FACTOR * INITIAL_TIMEOUT
    assert one.deadline != other.deadline
    assert again.deadline == one.deadline


def test_pauses_heartbeats_and_suspicion_keep_the_same_pace():
    assert timeout_stretch_factor(1) == timeout_stretch_factor(500) == 1.0
    assert timeout_stretch_factor(5000) == 10.0
    assert RetransmissionTimer("x", timeout_stretch_factor(5000)).answer == 10.0 * INITIAL_TIMEOUT
    patient = FailureDetector("ab", -0.1, timeout_stretch_factor(5000))
    for peer in "ab":
        patient.record_message(peer, 0.0)
    for k in range(1, 8):
        patient.suspect_silent_neighbours(k * 10 * HEARTBEAT_SECONDS / 2)
    assert patient.suspected_neighbours() == {}
    for k in range(8, 12):
        patient.suspect_silent_neighbours(k * 10 * HEARTBEAT_SECONDS / 2)
    assert patient.suspected_neighbours() == {"a": "suspect", "b": "suspect"}
    assert 10 * MISSED_HEARTBEATS_LIMIT * HEARTBEAT_SECONDS == 8 * 10 * HEARTBEAT_SECONDS / 2
