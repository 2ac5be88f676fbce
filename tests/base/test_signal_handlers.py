"""Test the swapping of signal handlers."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from vicinal._base.system.signal_handlers import swap_signal_handlers


def ours(number, frame):
    raise TimeoutError


def debuggers(number, frame):
    pass


def test_the_former_handler_returns_after_an_error():
    former = signal.getsignal(signal.SIGINT)
    with pytest.raises(TimeoutError), swap_signal_handlers({signal.SIGINT: ours}):
        signal.raise_signal(signal.SIGINT)
    assert signal.getsignal(signal.SIGINT) is former


def test_a_handler_that_was_installed_meanwhile_stays():
    with swap_signal_handlers({signal.SIGINT: ours}):
        former = signal.signal(signal.SIGINT, debuggers)
    assert former is ours
    assert signal.signal(signal.SIGINT, signal.default_int_handler) is debuggers


def test_another_thread_installs_nothing():
    def read_handler():
        with swap_signal_handlers({signal.SIGINT: ours}):
            return signal.getsignal(signal.SIGINT)

    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(read_handler).result() is signal.getsignal(signal.SIGINT)
