"""A pool goes on after a worker is killed, at whatever moment."""

import signal
import sys

import pytest

from vicinal.runner._threads.pool_worker import is_stopping, map_in_processes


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
