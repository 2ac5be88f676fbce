"""Test that the limit on CPU time cuts off a long call, and ends with the call."""

import threading
from types import SimpleNamespace

import pytest

from vicinal._studies.deviate import cpu_limit
from vicinal._studies.deviate.cpu_limit import CpuLimit, CutOff


def test_an_interrupt_while_the_watchdog_starts_leaves_no_deadline(monkeypatch):
    def interrupt(thread):
        raise KeyboardInterrupt

    monkeypatch.setattr(threading.Thread, "start", interrupt)
    limit = CpuLimit()
    with pytest.raises(KeyboardInterrupt):
        limit.call(lambda: None, seconds=10)
    assert limit._deadline is None  # Otherwise CutOff would later be raised in unrelated code.


def test_a_call_is_cut_off_once_it_has_used_its_seconds(monkeypatch):
    # The watchdog runs inside the call instead of a thread, and each of its naps takes one CPU second.
    watchdogs = []
    clock = SimpleNamespace(now=100, process_time=lambda: clock.now)

    def nap(_):
        if threading.current_thread() is caller:  # and not the watchdog of an earlier test
            clock.now += 1

    def create_thread(target, **_):
        return SimpleNamespace(start=lambda: watchdogs.append(target))

    caller = threading.current_thread()
    clock.sleep = nap
    monkeypatch.setattr(cpu_limit, "time", clock)
    monkeypatch.setattr(threading, "Thread", create_thread)
    limit = CpuLimit()
    assert limit.call(lambda: "done", seconds=0.5) == "done"
    watchdogs.pop()()  # it finds no call, and ends
    with pytest.raises(CutOff):
        limit.call(lambda: watchdogs.pop()(), seconds=2.5)
    assert clock.now == 100 + 1 + 3
