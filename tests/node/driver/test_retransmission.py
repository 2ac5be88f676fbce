"""Tests of when agents request retransmissions and how neighbours answer."""

import numpy as np
import pytest

from tests.node.driver.wire import Wire, mix
from vicinal.node._driver.retransmission_timer import (
    INITIAL_TIMEOUT,
    JITTER,
    MAX_COPIES,
    MIN_TIMEOUT,
    TIMEOUT_CEILING,
)


def test_missing_messages_are_requested_with_backoff_until_they_arrive():
    wire = Wire()
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    wire.message("c", 1)
    assert wire.said() == [0, 1]
    wire.hello_from("a", words=1)
    assert ticks(wire, 1.0, 0.01) == []
    wire.hello_from("a", words=2)
    times = ticks(wire, 5.0, 0.02)
    pauses = np.diff(times)
    assert times[0] == pytest.approx(1.0 + 0.5 * INITIAL_TIMEOUT, abs=0.021)
    assert (pauses[2:5] > pauses[:3]).all()
    assert pauses.max() <= TIMEOUT_CEILING * (1 + JITTER) + 0.02
    assert wire.copies() == [("a", [0, 1], True)] * (MAX_COPIES * len(times))
    wire.message("a", 1)
    assert wire.said() == [0, 1, 2]


def test_request_is_answered_at_once_and_repeats_are_rate_limited():
    wire = Wire()
    wire.start()
    wire.again("a", 0, asks=True)
    # Expect several copies of the reply. The agent assumes that the link is lossy, because it received a
    # retransmission but never the original message.
    answer = [("a", [0], False)] * MAX_COPIES
    assert wire.copies() == answer
    wire.again("a", 0, asks=True)
    assert wire.copies() == answer
    wire.now += INITIAL_TIMEOUT + 0.01
    wire.again("a", 0, asks=True)
    assert wire.copies() == 2 * answer
    wire.now += 0.001
    wire.message("c", 0)
    assert wire.said() == [0, 1]
    wire.now += 0.001
    wire.again("a", 0, asks=True)  # neighbour a still lacks the message of round 0
    assert wire.copies() == [*answer, *answer, *[("a", [0, 1], False)] * MAX_COPIES]


def test_request_that_crosses_its_answer_is_not_answered_again():
    wire = Wire()
    wire.start()
    wire.message("a", 0)
    wire.again("a", 0, asks=True)
    assert wire.copies() == []


@pytest.mark.parametrize(
    "how", ["a copy that does not ask", "of an older epoch", "of a stranger", "of long ago"]
)
def test_stale_or_invalid_request_is_not_answered(how):
    wire = Wire()
    wire.start()
    for k in range(3 if how == "of long ago" else 0):
        wire.message("a", k)
        wire.message("c", k)
    match how:
        case "a copy that does not ask":
            wire.again("a", 0, asks=False)
        case "of an older epoch":
            wire.message("a", 0, epoch=1)
            wire.again("a", 0, asks=True)
        case "of a stranger":
            wire.again("x", 0, asks=True)
        case _:
            wire.again("a", 0, 1, asks=True)
    assert wire.copies() == []


def ticks(wire, until, step=0.001):
    """Advance the clock to ``until``, and return the times of the retransmissions."""
    times = []
    while wire.now < until:
        before = len(wire.copies())
        wire.now += step
        wire.agent.tick(wire.now)
        if len(wire.copies()) > before:
            times.append(wire.now)
    return times


@pytest.mark.extended("takes over a quarter of a second")
def test_slow_round_is_not_treated_as_message_loss():
    wire = Wire()
    wire.start()
    for k in range(4):
        assert ticks(wire, wire.now + 10.0**k, 0.1) == []
        wire.message("a", k)
        wire.message("c", k)
    assert wire.agent.round == 4


def test_gap_is_requested_unless_it_closes_within_the_one_way_delay():
    wire = Wire()
    wire.start()
    wire.message("a", 1)
    assert ticks(wire, 0.4 * INITIAL_TIMEOUT) == []
    wire.message("a", 0)  # the message was late, not lost
    wire.message("c", 0)
    assert ticks(wire, 1.0, 0.01) == []
    assert not wire.agent.needs_precise_timer
    wire.message("c", 2)
    at = wire.now
    assert ticks(wire, at + 0.6 * INITIAL_TIMEOUT) == pytest.approx([at + 0.5 * INITIAL_TIMEOUT], abs=0.002)
    assert wire.agent.needs_precise_timer
    assert ("c", [0, 1], True) in wire.copies()


@pytest.mark.parametrize("how", ["a copy comes first", "the connection was lost"])
def test_observed_loss_triggers_eager_requests_and_repeated_retransmissions(how):
    wire = Wire()
    wire.start()
    if how == "a copy comes first":
        wire.again("a", 0)
    else:
        wire.message("a", 0)
        wire.agent.handle_reconnection()
    assert wire.agent.needs_precise_timer
    assert len(ticks(wire, 4 * INITIAL_TIMEOUT)) >= 2
    assert wire.copies()[:MAX_COPIES] == [("c", [0], True)] * MAX_COPIES


def test_eager_requests_follow_the_measured_response_time():
    wire = Wire(make=lambda config: mix(config, rounds=200))
    wire.start()
    wire.agent.handle_reconnection()
    for there_and_back, pause in ((0.3, 0.3), (0.002, MIN_TIMEOUT)):
        for _ in range(60):  # a's original messages are lost, but its retransmissions arrive
            k = wire.agent.round
            wire.message("c", k)
            wire.now = wire.agent.synchroniser.deadline
            wire.agent.tick(wire.now)
            wire.now += there_and_back
            wire.again("a", k)
            assert wire.agent.round == k + 1
        assert wire.agent.synchroniser.deadline - wire.now == pytest.approx(pause, rel=0.05)


def test_flapping_neighbour_triggers_no_retransmissions():
    wire = Wire()
    wire.start()
    for _ in range(100):
        wire.now += 0.01
        wire.hello_from("a", state="down")
        wire.hello_from("a")
        wire.agent.tick(wire.now)
    assert wire.copies() == []
