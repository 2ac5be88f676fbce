"""Test how the simulated world keeps track of its members, and when it counts a run as finished."""

import itertools
import math

import pytest

from tests.runner.virtual.scripted_world import ScriptedWorld
from vicinal._results.judge.components import MembershipLog
from vicinal.broker.virtual import Stalled
from vicinal.node._driver.states import GONE, PLAYING
from vicinal.node._driver.store import MemoryStore


def event(kind, at, agent="a", **more):
    return {"kind": kind, "at": at, "agents": [agent], **more}


def death(at, agent="a"):
    return event("crash", at, agent, down="forever")


@pytest.mark.parametrize(
    ("events", "roll", "running"),
    [
        ([event("leave", 0.25), death(0.5, "c")], {"left": {"a": 0.25}, "died": {"c": 0.5}}, "b"),
        ([death(0.25), death(0.5), event("leave", 0.75)], {"died": {"a": 0.25}}, "bc"),
        ([event("crash", 0.25, down=0.5), death(0.5)], {"died": {"a": 0.5}}, "bc"),
        ([event("join", 0.25), event("join", 0.5)], {"joined": {"a": 0.25}}, "abc"),
        ([death(0.125), event("leave", 0.25), event("join", 0.5)], {"joined": {"a": 0.5}}, "abc"),
        ([event("join", 0.25), event("leave", 0.5)], {"joined": {"a": 0.25}, "left": {"a": 0.5}}, "bc"),
        ([event("join", 9.0)], {}, "bc"),
    ],
)
def test_an_agent_joins_once_and_can_depart_once_after_that(events, roll, running):
    world = ScriptedWorld(events=events)
    world.advance_to(1.0)
    assert world.roll == MembershipLog(**roll)
    assert "".join(world.agents) == running


@pytest.mark.parametrize(
    "outage", [event("crash", 0.125, down=0.5), {"kind": "broker-kill", "at": 0.125, "down": 0.5}]
)
def test_an_agent_without_a_connection_leaves_once_it_has_one(outage):
    world = ScriptedWorld(events=[outage, event("leave", 0.25)])
    world.advance_to(1.0)
    assert 0.625 <= world.roll.left["a"] < 0.75


def test_observers_and_neighbours_learn_of_a_departure():
    ended = []
    world = ScriptedWorld(events=[event("join", 0.25), event("leave", 0.5)], killed=ended.append)
    world.advance_to(1.0)
    assert [(agent.id, agent.has_quit) for agent in ended] == [("a", True)]
    assert [time for time, _ in world.watcher.faults] == [0.25, 0.5]
    assert (world.agents["b"].times_of("status of a"), world.network.delivered) == ([0.5], 1)


@pytest.mark.parametrize(
    ("events", "is_unchecked"),
    [
        ([], False),
        ([death(9.0)], True),
        ([death(0.25), death(9.0, "b")], False),
        ([event("pause", 0.25, lasts=0.25), event("join", 9.0)], True),
    ],
)
def test_faults_that_struck_nobody_get_a_notice(events, is_unchecked):
    world = ScriptedWorld(events=events)
    world.advance_to(1.0)
    notices = []
    world.count_evidence().report(notices.append)
    assert len(notices) == is_unchecked


@pytest.mark.parametrize(("loses_memory", "forget"), [(False, False), (False, True), (True, False)])
def test_only_a_kill_that_loses_state_can_be_vetoed(loses_memory, forget):
    world = ScriptedWorld(
        store=lambda name: MemoryStore(), loses_memory=loses_memory, may_forget=lambda name: False
    )
    assert world.kill("a", 0.5, forget=forget) == (not loses_memory and not forget)


def finish(world, names):
    for name in names:
        world.agents[name].state = GONE


def test_a_run_waits_for_an_agent_that_had_finished_and_began_again():
    for restarting, last in itertools.permutations("abc", 2):
        world = ScriptedWorld()
        finish(world, set("abc") - {last})
        assert not world.all_finished()
        world.agents[restarting].state = PLAYING
        finish(world, last)
        assert not world.all_finished()
        finish(world, restarting)
        assert world.all_finished()


@pytest.mark.parametrize(("down", "is_finished"), [(1.0, False), (math.inf, True)])
def test_a_run_waits_for_a_dead_agent_only_if_it_will_restart(down, is_finished):
    world = ScriptedWorld()
    finish(world, "bc")
    assert not world.all_finished()
    world.kill("a", down)
    assert world.all_finished() == is_finished


@pytest.mark.parametrize(("field", "value"), [("epoch", 1), ("peers", ())])
def test_a_run_goes_on_while_finished_neighbours_disagree(field, value):
    world = ScriptedWorld()
    finish(world, "abc")
    setattr(world.agents["c"], field, value)
    with pytest.raises(Stalled, match="agent b expects c"):
        world.run(0.25)


@pytest.mark.parametrize(
    ("events", "finished", "cause"),
    [
        ([], "", "agent a waits for b"),
        ([], "a", "agent b waits for a, c"),
        ([death(0.0)], "", "agent b waits for a, c"),
        ([event("crash", 0.0, down=9.0)], "", "agent a is dead"),
        ([event("join", 9.0)], "", "agent a has not joined"),
    ],
)
def test_a_stall_names_the_first_agent_that_is_still_needed(events, finished, cause):
    world = ScriptedWorld(events=events)
    finish(world, finished)
    with pytest.raises(Stalled, match=cause):
        world.run(0.25)
