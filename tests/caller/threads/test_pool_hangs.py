"""A pool does not hang, at whatever moment a worker is killed or a signal asks it to stop."""

import signal
import sys

import pytest

from vicinal._caller.threads.pool_worker import is_stopping, map_in_processes


def die_while_polling(item):
    signal.setitimer(signal.ITIMER_REAL, 0.01)  # its signal ends the process at once, as SIGKILL does
    while not is_stopping():
        pass


@pytest.mark.processes
@pytest.mark.extended("starts and kills workers")
@pytest.mark.skipif(sys.platform == "win32", reason="needs a timer signal")
def test_a_worker_that_dies_while_it_asks_whether_to_stop_blocks_nobody():
    """If that question took a lock, about every second death would leave it locked."""
    outcomes = map_in_processes(die_while_polling, range(4), 2, if_killed=lambda: "killed")
    assert dict(outcomes) == dict.fromkeys(range(4), "killed")


@pytest.mark.processes
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=["Ctrl-C", "SIGTERM"])
def test_a_signal_ends_a_pool_while_python_has_its_futures_locked(number):
    def signal_before_unlocking(frame, event, argument):
        if frame.f_code.co_qualname == "_AcquireFutures.__exit__":
            sys.settrace(None)
            signal.raise_signal(number)

    tracer, handler = sys.gettrace(), signal.signal(number, signal.default_int_handler)
    sys.settrace(signal_before_unlocking)
    try:
        with pytest.raises(KeyboardInterrupt):
            list(map_in_processes(abs, [-1], 2))
    finally:
        sys.settrace(tracer)
        signal.signal(number, handler)
