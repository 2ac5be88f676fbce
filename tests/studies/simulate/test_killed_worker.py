"""Test that a simulation in several processes survives the loss of a worker."""

import multiprocessing
import os
import threading

import pytest

from vicinal._caller.threads.pool_worker import map_in_processes
from vicinal._studies.simulate.run_cases import simulate_seeds
from vicinal.errors import RunFailed
from vicinal.topologies import load_scenario

pytestmark = pytest.mark.processes


@pytest.mark.extended("starts real processes")
def test_every_seed_is_simulated_although_a_worker_is_killed():
    others = set(multiprocessing.active_children())
    results = simulate_seeds(range(6), 2, [load_scenario("ring-12", ["topology.agents=4"])])
    seeds = [next(results).seed]
    (set(multiprocessing.active_children()) - others).pop().kill()
    assert sorted(seeds + [result.seed for result in results]) == list(range(6))


def test_an_item_that_always_kills_its_worker_is_named():
    with pytest.raises(RunFailed, match="killed twice while it ran 9"):
        list(map_in_processes(os._exit, [9], 2))


@pytest.mark.extended("starts real processes")
def test_a_pool_waits_for_the_threads_of_its_queues(monkeypatch):
    """A thread that outlives its queue may free the semaphores while Python exits, which then warns."""
    started, joined = [], []
    start, join = threading.Thread.start, threading.Thread.join
    monkeypatch.setattr(threading.Thread, "start", lambda thread: started.append(thread) or start(thread))
    monkeypatch.setattr(
        threading.Thread, "join", lambda thread, *a: joined.append(thread) or join(thread, *a)
    )
    assert list(map_in_processes(abs, [-1], 2)) == [(-1, 1)]
    assert started
    assert set(started) <= set(joined)
