"""Test at which virtual second a simulated process handles its timers and messages."""

import math
from types import SimpleNamespace

import numpy as np
import pytest

from tests.runner.virtual.scripted_world import ScriptedWorld
from vicinal.node._driver.states import GONE
from vicinal.runner._virtual.simulated_agents import TIMER_CHECK_SECONDS
from vicinal.runner._virtual.simulated_cpu import BACKGROUND_DELAY_PROBABILITY, SimulatedCpu

each_synchrony = pytest.mark.parametrize("synchrony", ["rounds", "free"])
BUSY_CPU = SimpleNamespace(queue_work=lambda now: 0.25)


@each_synchrony
def test_each_timer_fires_once_at_its_deadline(synchrony):
    world = ScriptedWorld([0.125, 0.625], synchrony=synchrony)
    world.advance_to(0.25)
    world.send_alarm(0.375)
    world.advance_to(1.0)
    assert world.agents["a"].times_of("tick") == [0.125, 0.375, 0.625]
    assert [time for time, agent in world.watcher.steps if agent == "a"] == [0.125, 0.25, 0.375, 0.625]
    assert [(each.time, each.src) for each in world.watcher.deliveries if each.dst == "a"] == [(0.25, "b")]


@pytest.mark.parametrize(
    ("synchrony", "prompt", "is_precise", "is_exact"),
    [("rounds", False, True, False), ("rounds", True, False, False), ("free", False, False, True)],
)
def test_in_rounds_other_timers_wait_for_the_periodic_check(synchrony, prompt, is_precise, is_exact):
    world = ScriptedWorld(synchrony=synchrony, prompt=prompt, watcher=None)
    world.agents["a"].needs_precise_timer = is_precise
    world.send_alarm(2.5 * TIMER_CHECK_SECONDS)
    world.advance_to(5 * TIMER_CHECK_SECONDS)
    expected = (2.5 if is_exact else 3) * TIMER_CHECK_SECONDS
    assert world.agents["a"].times_of("tick") == [pytest.approx(expected)]


def test_a_finished_agent_keeps_the_timer_of_its_heartbeats():
    world = ScriptedWorld([0.125, 0.375], synchrony="free")
    agent = world.agents["a"]
    agent.state = GONE
    agent.sends_heartbeats_when_done = True
    world.advance_to(1.0)
    assert agent.times_of("tick") == [0.125, 0.375]


@each_synchrony
@pytest.mark.parametrize(("second_pause", "end"), [(0.125, 0.625), (0.625, 0.875)])
def test_overlapping_pauses_hold_everything_back_until_the_last_ends(synchrony, second_pause, end):
    world = ScriptedWorld([0.375], synchrony=synchrony)
    agent = world.agents["a"]
    world.lives["a"].call_later(0.5, lambda: agent.note("step"))
    world.advance_to(0.125)
    world.pause("a", 0.5)
    world.send_alarm(9.0)
    world.advance_to(0.25)
    world.pause("a", second_pause)
    world.advance_to(1.0)
    assert agent.times_of("status of b") == agent.times_of("step") == [end]
    assert agent.times_of("tick") == [pytest.approx(end, abs=0.01)]
    assert [time for time, _ in world.watcher.faults] == [0.125, 0.25, end]


def test_two_pauses_that_end_together_restart_the_timers_once():
    world = ScriptedWorld([0.125], synchrony="free")
    world.pause("a", 0.5)
    world.pause("a", 0.5)
    world.advance_to(1.0)
    assert world.agents["a"].times_of("tick") == [pytest.approx(0.5, abs=0.01)]


def test_a_step_that_takes_time_is_observed_and_can_set_a_timer():
    world = ScriptedWorld(synchrony="free")
    world.lives["a"].call_later(0.25, lambda: world.agents["a"].alarms.append(0.5))
    world.advance_to(1.0)
    assert world.watcher.steps == [(0.25, "a"), (0.5, "a")]


def test_a_paused_agent_announces_itself_when_it_goes_on():
    world = ScriptedWorld()
    world.pause("b", 0.5)
    world.advance_to(1.0)
    assert world.agents["b"].log == [(0.5, "hello")]


@pytest.mark.parametrize(
    ("at", "log"), [(0.0, [(0.5, "hello")]), (0.25, [(0.0, "hello"), (0.75, "hello again")])]
)
def test_an_agent_announces_itself_when_the_broker_is_back(at, log):
    world = ScriptedWorld()
    if at:
        world.advance_to(at)
    world.kill_broker(0.5)
    world.send_alarm(9.0)  # without a broker, these two do nothing
    world.lives["a"].request_retained([world.status_topic("b")])
    world.advance_to(1.0)
    assert world.agents["a"].log == log


def test_an_agent_can_ask_for_a_retained_status_again():
    world = ScriptedWorld()
    world.send_alarm(9.0)
    world.advance_to(0.25)
    world.lives["a"].request_retained([world.status_topic("b")])
    world.advance_to(0.5)
    assert world.agents["a"].times_of("status of b") == [0.0, 0.25]


@pytest.mark.parametrize("end", [lambda world: world.kill("a", math.inf), lambda world: world.leave("a")])
@pytest.mark.parametrize("machine", [None, BUSY_CPU], ids=["own CPU", "shared CPU"])
def test_an_ended_process_does_nothing_that_was_pending(end, machine):
    world = ScriptedWorld([0.0625, 0.375], machine=machine)
    agent = world.agents["a"]
    world.lives["a"].call_later(0.5, lambda: agent.note("step"))
    world.send_alarm(9.0)
    world.advance_to(0.125)
    agent.log.clear()
    end(world)
    world.advance_to(1.0)
    assert agent.log == []


def test_a_killed_process_neither_announces_itself_nor_ends_its_pause():
    world = ScriptedWorld()
    agent = world.agents["a"]
    world.pause("b", 0.5)
    world.kill("a", math.inf)
    world.kill("b", math.inf)
    world.advance_to(1.0)
    assert agent.log == []
    assert [time for time, _ in world.watcher.faults] == [0.0] * 3


@each_synchrony
@pytest.mark.parametrize("exits", [False, True])
def test_a_finished_agent_still_listens_unless_its_process_exits(synchrony, exits):
    world = ScriptedWorld([0.125], synchrony=synchrony, exit_when_gone=exits)
    agent = world.agents["a"]

    def finish(now):
        agent.alarms.clear()
        agent.state = GONE

    agent.tick = finish
    world.advance_to(0.5)
    world.send_alarm(9.0)
    world.advance_to(1.0)
    assert agent.times_of("status of b") == ([] if exits else [0.5])
    assert (world.lives["a"].alive, world.network.delivered) == (not exits, 2 if exits else 3)


@each_synchrony
def test_each_message_and_timer_takes_one_turn_on_a_shared_cpu(synchrony):
    turns = []

    def queue_work(now):
        turns.append(now)
        return 0.25

    world = ScriptedWorld([0.125, 0.625], synchrony=synchrony, machine=SimpleNamespace(queue_work=queue_work))
    world.send_alarm(9.0)
    world.advance_to(1.0)
    assert world.agents["a"].log[1:] == [(0.25, "status of b"), (0.375, "tick"), (0.875, "tick")]
    assert turns == [0.0, 0.0, 0.0, 0.125, 0.625]  # all three agents receive the status


def test_work_on_a_cpu_waits_for_earlier_work():
    idle, busy = SimulatedCpu(0, 1.0, 0.0), SimulatedCpu(0, 1.0, 0.0)
    durations = [idle.queue_work(100.0 * k) for k in range(5)]
    assert min(durations) > 0
    assert [busy.queue_work(7.0) for _ in range(5)] == pytest.approx(np.cumsum(durations))


def test_the_mean_turn_on_a_cpu_includes_the_background_load():
    cpu = SimulatedCpu(0, work=1.0, stall=4.0 / BACKGROUND_DELAY_PROBABILITY)
    turns = round(25 / BACKGROUND_DELAY_PROBABILITY)  # with 25 stalls, the standard error is 0.46
    *_, total = (cpu.queue_work(0.0) for _ in range(turns))
    assert cpu.mean == pytest.approx(1.0 + 4.0 / 2)
    assert total / turns == pytest.approx(cpu.mean, abs=1.0)
