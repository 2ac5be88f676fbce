"""Test the timing of a schedule's retransmissions."""

from vicinal._standing.member.schedule import ScheduleSender


def test_an_acknowledgement_restarts_the_wait_for_the_device():
    sender = ScheduleSender(((0.0, (1.0,)),), 1, "nonce", attached=True)
    sender.mark_sent(0.0, timeout=8.0)
    assert sender.acknowledge(sender.schedule.id) is None
    sender.update(((0.0, (2.0,)),))
    sender.mark_sent(100.0, timeout=8.0)
    assert sender.seconds_unacknowledged(100.5) == 0.5
    assert sender.deadline == 101.0
