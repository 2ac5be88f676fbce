"""Try the driver's limits and timeouts from both sides."""

from dataclasses import replace

import pytest

from tests.harness.network import parts_of
from tests.node.driver.wire import PATH
from vicinal.broker import codec
from vicinal.node._driver.failure_detector import FailureDetector
from vicinal.node._driver.neighbours import NeighbourStates
from vicinal.node._driver.rejections import MIN_REJECTION_SECONDS, MIN_REJECTIONS, RejectionLog
from vicinal.node._driver.restart_limiter import MAX_RESTART_BURST, RESTART_INTERVAL, RestartLimiter
from vicinal.node._driver.retransmission_timer import LOSS_MEMORY_ROUNDS, RetransmissionTimer
from vicinal.node._driver.status import AgentStatus, decode_status

STATUS = AgentStatus("up", 0, 0, "digest", "nonce")


def neighbours_of_b():
    """Return the states of a and c at time 100, with a grace period of 8 seconds."""
    return NeighbourStates(parts_of(PATH, directed=True, on_down="continue", grace=8.0)["b"], 100.0)


@pytest.mark.parametrize("field", ["incarnation", "epoch", "words"])
@pytest.mark.parametrize(
    ("valid", "invalid"), [(0, -1), (codec.COUNT_LIMIT - 1, codec.COUNT_LIMIT), (1, True)]
)
def test_the_counters_of_a_status_must_fit_a_message_header(field, valid, invalid):
    status = replace(STATUS, **{field: valid})
    assert decode_status(status.pack()) == status
    with pytest.raises(codec.Malformed):
        decode_status(replace(STATUS, **{field: invalid}).pack())


@pytest.mark.parametrize(
    ("count", "seconds", "stalls"),
    [
        (MIN_REJECTIONS, MIN_REJECTION_SECONDS, True),
        (MIN_REJECTIONS - 1, MIN_REJECTION_SECONDS, False),
        (MIN_REJECTIONS, MIN_REJECTION_SECONDS - 0.01, False),
    ],
)
def test_a_stall_takes_enough_rejections_over_enough_time(count, seconds, stalls):
    log = RejectionLog()
    log.latest["a"] = "a wrong shape"
    for now in [100.0] * (count - 1) + [100.0 + seconds]:
        log.count_blocking_rejection("a", now)
    assert (log.stall is not None) == stalls


def test_restarts_are_admitted_in_one_burst_and_then_at_intervals():
    limiter = RestartLimiter(50.0)
    assert sum(limiter.admit_restart("a", 100.0) for _ in range(100)) == MAX_RESTART_BURST
    later = [limiter.admit_restart("c", 100.0 + k * RESTART_INTERVAL) for k in (0.5, 1.0, 1.5, 2.0)]
    assert later == [False, True, False, True]
    assert limiter.by == {"a": MAX_RESTART_BURST, "c": 2}


def test_a_loss_is_remembered_for_a_fixed_number_of_rounds():
    timer = RetransmissionTimer("a")
    timer.record_loss(0.0)
    for _ in range(LOSS_MEMORY_ROUNDS):
        assert timer.has_recent_loss
        timer.begin_round(0.0)
    assert not timer.has_recent_loss


def test_the_grace_period_for_joining_runs_from_the_first_announcement():
    neighbours = neighbours_of_b()
    neighbours.greeted.add("a")
    neighbours.start_grace_period(101.0)
    neighbours.start_grace_period(105.0)
    assert not neighbours.due_for_exclusion(109.0, joining=True)
    assert list(neighbours.due_for_exclusion(109.01, joining=True)) == ["c"]


def test_an_exclusion_is_returned_after_the_grace_period_unless_it_has_ended():
    neighbours = neighbours_of_b()
    for name, now in [("a", 101.0), ("c", 101.0), ("c", 105.0)]:
        neighbours.record_if_excluded_by(name, replace(STATUS, without=("b",)), now)
    neighbours.record_if_excluded_by("a", STATUS, 105.0)
    assert not neighbours.due_for_exclusion(109.0, joining=False)
    assert list(neighbours.due_for_exclusion(109.01, joining=False)) == ["c"]


def test_a_restart_excludes_only_those_suspected_for_over_half_the_grace_period():
    neighbours = neighbours_of_b()
    neighbours.liveness.record_last_will("a", 100.99)
    neighbours.liveness.record_last_will("c", 101.0)
    neighbours.prepare_restart(105.0)
    assert neighbours.peers == ("c",)


def test_an_excluded_neighbour_counts_as_sending_only_after_a_new_and_recent_message():
    neighbours = neighbours_of_b()
    neighbours.liveness.record_message("a", 101.0)
    neighbours.exclude({"a": "silent", "c": "silent"}, 101.0)
    neighbours.liveness.record_message("c", 101.5)
    assert [neighbours.excluded_but_sending(now) for now in (102.0, 103.49, 103.5)] == [("c",), ("c",), ()]


def test_silence_counts_from_when_a_local_neighbour_is_no_longer_trusted():
    detector = FailureDetector(["a"], 100.0, grace=1.0)
    detector.trust_local_agents(frozenset("a"), 100.0)
    detector.record_message("a", 100.0)
    first_seen = {}
    for step in range(40):
        now = 100.0 + step / 4
        if now == 105.0:
            detector.trust_local_agents(frozenset(), now)
        detector.record_own_echo(now)
        detector.suspect_silent_neighbours(now)
        first_seen.setdefault(detector.suspected_neighbours().get("a"), now)
    # Each state begins at the first check past its timeout: four heartbeats, and then the grace period.
    assert first_seen == {None: 100.0, "suspect": 107.25, "down": 108.5}


def test_a_restart_stays_possible_until_every_neighbour_has_finished_or_left():
    neighbours = neighbours_of_b()
    assert neighbours.may_still_restart
    neighbours.done.add("a")
    neighbours.exclude({"c": "silent"}, 101.0)
    assert neighbours.may_still_restart
    neighbours.record_departure("c")
    assert not neighbours.may_still_restart
