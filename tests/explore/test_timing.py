"""Test the virtual clock, and the exact times at which messages, timers and faults take effect."""

import asyncio
import random
import re

import pytest

from tests.explore.test_strikes import PAIR, pinger
from vicinal import Failure, Simulation
from vicinal._explore import incarnation
from vicinal._explore.scheduling.clock import VirtualClock
from vicinal.node._async import port

ALONE = {"a": []}
HOLD = {"kind": "hold", "links": [["a", "b"]]}
CRASH = {"kind": "crash", "agents": ["b"]}


def simulate(*events, graph=PAIR, sends=(1, 2, 3), **faults):
    return Simulation(graph, pinger, rules={"a": sends}, faults={"latency": 0.25, "event": events, **faults})


def list_rows(diagram):
    """Return the time of each row, with its arrow or the first word of its note."""
    rows = re.findall(r"(->>|-x)?[\w,]+: ([\d.]+) (\S+)", diagram)
    return ", ".join(f"{float(time):g} {arrow or word}" for arrow, time, word in rows)


def test_events_keep_their_order_when_most_are_cancelled():
    clock = VirtualClock()
    times = random.Random(0).sample(range(1, 5000), 1500)
    fired = []
    events = [clock.call_at(time, fired.append, time) for time in times]
    for event in events[:1200]:
        clock.cancel(event)
    clock.call_first_at(min(times[1200:]), fired.append, "first")
    assert len(clock._queue) < 750
    clock.run(5000, bool)
    assert fired == ["first", *sorted(times[1200:])]


@pytest.mark.parametrize(
    ("faults", "arrivals"),
    [
        ({"slow": {"a": 2}}, [1.5, 2.5, 3.5]),
        ({"delay": [0.5, 0.5], "until": 2}, [1.75, 2.25, 3.25]),
        ({"bandwidth": 2.5}, [3.25, 5.25, 7.25]),  # a body has five bytes
        ({"event": [{"kind": "pause", "agents": ["b"], "at": 2, "lasts": 2}]}, [1.25, 4, 4]),
        ({"event": [{"kind": "broker-kill", "at": 1, "down": 1}]}, [2.25, 3.25]),
    ],
)
def test_a_message_is_read_after_its_latency_and_what_faults_add(faults, arrivals):
    assert simulate(**faults).run().states["b"]["heard"] == tuple(arrivals)


def test_delays_without_faults_cover_the_documented_range():
    heard = simulate(sends=range(1, 50), latency=None).run().states["b"]["heard"]
    delays = sorted(time % 1 for time in heard)
    assert 0.0005 <= delays[0] < 0.003 < 0.017 < delays[-1] <= 0.02


@pytest.mark.parametrize(
    ("events", "rows"),
    [
        ([CRASH | {"at": 1.1, "down": 1}], "1.1 crash, 1.25 -x, 2 -x, 2.1 restart, 3.25 ->>"),
        ([CRASH | {"at": 0.5, "down": 2}] * 2, "0.5 crash, 0.5 crash, 1 -x, 2 -x, 2.5 restart, 3.25 ->>"),
        ([HOLD | {"at": 1, "lasts": 0.5, "count": 9}], "1 hold, 1.5 release, 1.75 ->>, 2.25 ->>, 3.25 ->>"),
    ],
)
def test_the_diagram_dates_losses_restarts_and_releases(events, rows, caplog):
    sim = simulate(*events)
    sim.run()
    assert list_rows(sim.diagram()) == rows
    assert not caplog.records


def test_faults_by_hand_are_drawn_and_a_failure_says_that_they_are_needed():
    sim = Simulation({"a": ["b", "c"]}, pinger, eventually=[lambda net: False])
    sim.partition(["a"], ["c"])
    sim.advance(1)
    assert sim.now == 1
    sim.cut("a", "b")
    sim.advance(0)
    sim.heal()
    with pytest.raises(Failure, match=r"(?s)repeat the same calls.*partition a \| c") as caught:
        sim.run()
    assert list_rows(caught.value.diagram) == "0 partition, 1 cut, 1 heal"


def test_nothing_can_be_changed_after_the_run():
    sim = simulate()
    held = sim.hold()
    assert sim.run_until(lambda net: net.now > 1.5) == 2
    sim.run()
    for change in (sim.heal, held.release):
        with pytest.raises(RuntimeError, match="has ended"):
            change()


def test_an_agent_that_has_returned_receives_nothing():
    async def agent(node):
        if node.id == "a":
            await pinger(node)

    assert Simulation(PAIR, agent, rules={"a": [1]}).run().delivered == 0


def test_the_diagram_gives_the_rate_of_each_drifting_clock():
    sim = simulate(drift=0.25)
    rates = sim.run().clock_rates
    assert dict(re.findall(r"over (\w): .* rate (.*)", sim.diagram())) == {i: str(rates[i]) for i in "ab"}


def test_a_flood_is_drawn_for_each_incarnation_and_gives_one_warning(monkeypatch):
    monkeypatch.setattr(port, "MAX_INBOX_MESSAGES", 0)
    sim = simulate(CRASH | {"at": 1.5, "down": 0.1})
    with pytest.warns(RuntimeWarning, match="floods") as warned:
        sim.run()
    assert (len(warned), sim.diagram().count("flood")) == (1, 2)


@pytest.mark.parametrize(("limit", "value"), [("MESSAGES", 2), ("BYTES", 70)])
def test_the_limit_on_sending_applies_to_each_instant_alone(limit, value, monkeypatch):
    monkeypatch.setattr(incarnation, f"MAX_{limit}_PER_INSTANT", value)
    assert simulate(sends=[1, 1, 2, 2, 3, 3]).run().delivered == 6
    with pytest.raises(Failure, match="flooded its neighbours"):
        simulate(sends=[1] * 4).run()


def test_handles_and_tasks_behave_as_in_asyncio():
    async def agent(node):
        loop = asyncio.get_running_loop()
        fired = []
        loop.call_soon(fired.append, "soon").cancel()
        timer = loop.call_at(when := loop.time() + 5, fired.append, "later")
        timer.cancel()
        future = loop.create_future()
        future.set_result(None)
        task = asyncio.create_task(asyncio.sleep(0), name="mine")
        await asyncio.wait([future, task])
        return [fired, timer.cancelled(), timer.when() == when, task.get_name()]

    assert Simulation(ALONE, agent).run().results["a"] == asyncio.run(agent(None))


@pytest.mark.parametrize(
    ("method", "waits", "moves"), [("at", 999, False), ("at", 1000, True), ("later", 200, False)]
)
def test_only_a_thousand_waits_for_the_present_time_move_the_clock(method, waits, moves):
    async def agent(node):
        loop = asyncio.get_running_loop()
        began = loop.time()
        for _ in range(waits):
            due = loop.create_future()
            getattr(loop, f"call_{method}")(began if method == "at" else 0, due.set_result, None)
            await due
        return loop.time() > began

    assert Simulation(ALONE, agent).run().results["a"] == moves


def test_many_timers_for_later_do_not_move_the_clock():
    async def agent(node):
        began = node.time()
        for _ in range(200):
            asyncio.get_running_loop().call_later(1, int)
        return node.time() - began

    assert Simulation(ALONE, agent).run().results["a"] == 0


def test_an_operation_has_the_times_of_its_call_and_its_return():
    async def agent(node):
        await asyncio.sleep(1)
        with node.operation("read"):
            await asyncio.sleep(2)

    (operation,) = Simulation(ALONE, agent, faults={"latency": 1}).run().history
    assert (operation.called, operation.returned) == (1, 3)
