"""The runs of ``hold`` in which an agent restarts just before a late message reaches it."""

import asyncio
import itertools

import pytest

from vicinal import Failure, explore
from vicinal._explore.searching import shrinking
from vicinal._explore.searching.explorer import Explorer
from vicinal._explore.searching.tactics import LateAfterRestart
from vicinal.topologies.faults import event_end_time


async def forget_fence(node):
    if node.id == 0:
        for token in range(1, 4):
            node.send(1, ("write", token))
            await asyncio.sleep(1)
    fence = 0
    async for _, (_, token) in node:
        if token > fence:
            node.state["went_back"] = token < node.store.get("last", 0)
            node.store["last"] = fence = token


def in_order(net):
    return not net.states.get(1, {}).get("went_back")


def search(**options):
    defaults = {"duration": 4, "steps": 5000, "always": [in_order], "spare": [0]}
    return explore([(0, 1)], forget_fence, **defaults | options)


@pytest.fixture
def runs(monkeypatch):
    """Collect the runs of a search, after the one without faults."""
    played = []
    play = Explorer._play

    def record(*arguments):
        played.append(play(*arguments))
        return played[-1]

    monkeypatch.setattr(Explorer, "_play", record)
    return played


def list_late_runs(runs):
    return [run for run in runs if any(isinstance(tactic, LateAfterRestart) for tactic in run._plan.tactics)]


@pytest.mark.parametrize("seed", range(3))
def test_a_forgotten_fence_is_found_early_and_its_table_repeats_the_run(runs, seed):
    with pytest.raises(Failure) as caught:
        search(seed=seed, steps=300_000, shrink=False)
    assert sum(run.steps + 50 for run in runs) < 30_000
    assert (caught.value.check, caught.value.digest) == ("in_order", runs[-1].failure.digest)


@pytest.mark.parametrize("options", [{"without": ["crash"]}, {"spare": [1]}])
def test_no_agent_restarts_that_must_not(runs, options):
    search(**options)
    assert not any(event.kind == "crash" and "1" in event.agents for run in runs for event in run.events)


def test_no_message_is_held_without_hold():
    assert "hold" not in search(always=[lambda net: True], hold=False).faults


def test_the_runs_count_in_the_budget_and_keep_the_other_limits(runs):
    tried = search(always=[lambda net: True], without=["duplicate"], quiet=2)
    assert (tried.runs, tried.steps) == (1 + len(runs), sum(run.steps + 50 for run in runs))
    assert list_late_runs(runs[: len(runs) // 2])
    events = [event for run in list_late_runs(runs) for event in run.events]
    assert max(map(event_end_time, events)) < 2
    assert {event.duplicate for event in events if event.kind == "hold"} == {False}


def test_seconds_limit_the_other_seeds_that_shrinking_tries(monkeypatch):
    attempts = []
    monkeypatch.setattr(shrinking, "time", type("Clock", (), {"monotonic": itertools.count(0, 100).__next__}))
    monkeypatch.setattr(shrinking._Shrinker, "_try_earlier", lambda *arguments: attempts.append(arguments))
    with pytest.raises(Failure) as caught:
        search(steps=30_000, seconds=2000)  # each look at the clock takes 100 s
    assert 0 < len(attempts) < 20
    assert len(caught.value.faults["event"]) == 2
