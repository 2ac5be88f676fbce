"""Test how a simulation keeps an agent down and starts it again, and how ``search`` counts its seeds."""

import asyncio
import math

import numpy as np
import pytest

import vicinal
from vicinal import Simulation

PAIR = [(0, 1)]


async def count_starts(node):
    node.store["starts"] = node.store.get("starts", 0) + 1
    node.state.update(starts=node.store["starts"], began=node.time())
    await asyncio.sleep(node.rules.get("life", 1000))
    return node.store["starts"]


@pytest.mark.parametrize("down", ["forever", math.inf, 10])
def test_restart_starts_an_agent_now_and_only_once(down):
    with Simulation(PAIR, count_starts, rules={"life": 4}) as sim:
        sim.advance(1)
        sim.kill(0, down=down)
        sim.advance(2)
        assert 0 not in sim.states
        sim.restart(0)
        assert sim.states[0] == {"starts": 2, "began": 3}
        sim.advance(20)  # it returns at 7, before the first downtime would have ended
        assert sim.states[0] == {"starts": 2, "began": 3}


def test_a_run_waits_for_an_agent_that_was_to_stay_down():
    faults = {"event": [{"kind": "crash", "at": 1, "agents": [0], "down": "forever"}]}
    sim = Simulation(PAIR, count_starts, rules={"life": 4}, faults=faults)
    sim.advance(3)
    sim.restart(0)
    final = sim.run()
    assert (final.results, final.now) == ({0: 2, 1: 1}, 7)


def test_the_end_of_an_earlier_downtime_does_not_end_a_later_one():
    with Simulation(PAIR, count_starts) as sim:
        sim.advance(1)
        sim.kill(0, down=5)
        sim.restart(0)
        sim.kill(0, down="forever")
        sim.advance(10)
        assert 0 not in sim.states


def test_an_agent_that_is_restarted_before_its_join_joins_then_and_not_again():
    def list_joins(sim):
        return [line for line in sim.diagram().splitlines() if "join" in line]

    faults = {"event": [{"kind": "join", "at": 5, "agents": [0, 1]}]}
    with Simulation(PAIR, count_starts, faults=faults) as sim:
        sim.advance(1)
        sim.restart(0)
        assert len(list_joins(sim)) == 1
        sim.kill(0)
        sim.restart(0)
        sim.advance(9)
        assert len(list_joins(sim)) == 2
        assert sim.states == {0: {"starts": 2, "began": 1}, 1: {"starts": 1, "began": 5}}


def test_kill_keeps_its_default_of_a_second():
    with Simulation(PAIR, count_starts) as sim:
        sim.advance(1)
        sim.kill(0)
        sim.advance(2)
        assert sim.states[0] == {"starts": 2, "began": 2}


def test_mistakes_are_named_and_leave_the_simulation_open():
    with Simulation(PAIR, count_starts, rules={"life": 4}) as sim:
        sim.advance(1)
        with pytest.raises(ValueError, match=r"agent 0 is up; .*kill\(0, down=0\)"):
            sim.restart(0)
        with pytest.raises(ValueError, match=r'down: got .never.; expected .* or "forever"'):
            sim.kill(0, down="never")
        sim.advance(4)
        with pytest.raises(ValueError, match="agent 0 has returned"):
            sim.restart(0)


@pytest.mark.parametrize("count", [3, np.int64(3)])
def test_a_count_of_seeds_stands_for_the_first_ones(count):
    starts = set()

    def note_start(net):
        starts.add(net.states[0]["began"])
        return True

    assert vicinal.search(PAIR, count_starts, seeds=count, eventually=[note_start]) == 3
    assert starts == {
        Simulation(PAIR, count_starts, seed=k, duration=60).run().states[0]["began"] for k in range(3)
    }
