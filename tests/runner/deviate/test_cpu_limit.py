"""Test that the limit on a call's CPU time ends with the call."""

import threading

import pytest

from vicinal.runner._deviate.cpu_limit import CpuLimit


def test_an_interrupt_while_the_watchdog_starts_leaves_no_deadline(monkeypatch):
    def interrupt(thread):
        raise KeyboardInterrupt

    monkeypatch.setattr(threading.Thread, "start", interrupt)
    limit = CpuLimit()
    with pytest.raises(KeyboardInterrupt):
        limit.call(lambda: None, seconds=10)
    assert limit._deadline is None  # Otherwise CutOff would later be raised in unrelated code.
