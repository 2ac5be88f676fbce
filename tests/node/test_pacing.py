"""Test that the retransmission timer runs only after evidence of message loss, and that it follows the
measured round-trip time.
"""

from __future__ import annotations

import math
import random

import pytest

from vicinal.node.driver.liveness import HEARTBEAT, PATIENCE, Liveness
from vicinal.node.driver.pacing import EAGER, GROWTH, QUESTION, REMEMBERED, Pacer, pace_of
from vicinal.node.driver.usual import DurationEstimate


def test_what_is_usual_is_seldom_exceeded_and_follows_a_change_within_some_samples():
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


def test_nothing_is_asked_until_something_is_lost_and_for_some_rounds_after_it():
    pacer = Pacer("x")
    pacer.begin_round(1.0)
    assert pacer.deadline == math.inf
    pacer.record_loss(2.0)
    assert pacer.deadline == 2.0 + QUESTION
    for k in range(REMEMBERED - 1):
        pacer.begin_round(3.0 + k)
        assert pacer.deadline == 3.0 + k + QUESTION
    pacer.begin_round(99.0)
    assert pacer.deadline == math.inf


def test_answers_are_measured_and_an_unclear_one_lengthens_the_pause_until_one_is_clear():
    pacer = Pacer("x")
    pacer.record_round_trip(math.nan)
    pacer.record_round_trip(math.nan)
    assert pacer.answer == pytest.approx(GROWTH**2 * QUESTION)
    for _ in range(50):
        pacer.record_round_trip(0.3)
    assert pacer.answer == pytest.approx(0.3, rel=0.01)
    pacer.record_round_trip(math.nan)
    assert pacer.answer == pytest.approx(0.3, rel=0.01)
    for _ in range(100):
        pacer.record_round_trip(0.001)
    assert pacer.answer == EAGER


def test_questions_are_spread_and_the_pause_grows():
    one, other, again = Pacer("x/a"), Pacer("x/b"), Pacer("x/a")
    for pacer in (one, other, again):
        pacer.record_loss(0.0)
        pacer.back_off(pacer.deadline)
    assert one.pause == other.pause == GROWTH * QUESTION
    assert one.deadline != other.deadline
    assert again.deadline == one.deadline


def test_pauses_heartbeats_and_suspicion_keep_the_same_pace():
    assert pace_of(1) == pace_of(500) == 1.0
    assert pace_of(5000) == 10.0
    assert Pacer("x", pace_of(5000)).answer == 10.0 * QUESTION
    patient = Liveness("ab", -0.1, pace_of(5000))
    for peer in "ab":
        patient.record_message(peer, 0.0)
    for k in range(1, 8):
        patient.suspect_silent_neighbours(k * 10 * HEARTBEAT / 2)
    assert patient.suspected_neighbours() == {}
    for k in range(8, 12):
        patient.suspect_silent_neighbours(k * 10 * HEARTBEAT / 2)
    assert patient.suspected_neighbours() == {"a": "suspect", "b": "suspect"}
    assert 10 * PATIENCE * HEARTBEAT == 8 * 10 * HEARTBEAT / 2
