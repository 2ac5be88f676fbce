"""Test the timer that detects when a run has stopped making progress."""

import time

from vicinal.runner._launch.stall_timer import StallTimer


def test_an_hour_in_which_the_process_was_stopped_does_not_count(monkeypatch):
    now = 100.0
    monkeypatch.setattr(time, "monotonic", lambda: now)
    patience = StallTimer(60.0)
    now += 3600.0
    assert not patience.has_expired(100.0)
    now += 1.0
    assert not patience.has_expired(now)  # reports queued during the pause now show recent progress
    looks = 0
    since = now
    while not patience.has_expired(since):
        now += 1.0
        looks += 1
    assert looks == 61
