"""Test that virtual time in which nothing happens costs nothing, and that skipping it changes nothing."""

import asyncio
import math
import random
import signal
import subprocess
import sys

import networkx as nx
import pytest

import vicinal
from vicinal._explore.scheduling.clock import VirtualClock
from vicinal.node._user_code.own_variables.variables import Variables
from vicinal.runner._async_runs.recording import Recording

YEAR = 365 * 86_400
QUIET_SCRIPT = """
import asyncio
import vicinal

async def meter(node):
    node.record(reading=1)
    await asyncio.sleep(1)
    print("quiet", flush=True)
    await asyncio.Event().wait()

vicinal.run([(0, 1)], meter, virtual=True, duration=1e13, plot=False)
"""


async def meter(node):
    node.record(reading=1)
    await asyncio.sleep(1)
    if node.id == 0:
        await asyncio.Event().wait()


async def return_after_recording(node):
    if node.id == 0:
        await asyncio.Event().wait()
    await meter(node)


def count_calls(monkeypatch, owner, name):
    calls = []
    method = getattr(owner, name)

    def counted(*arguments):
        calls.append(arguments)
        return method(*arguments)

    monkeypatch.setattr(owner, name, counted)
    return calls


@pytest.mark.parametrize("seed", range(20))
def test_the_looks_that_are_made_see_what_they_would_if_none_were_skipped(seed):
    def look_at_events(skips):
        rng = random.Random(seed)
        clock = VirtualClock()
        events = []
        seen = {}

        def happen():
            events.append(clock.now)
            # Most events fall on the time of a look, where the order of scheduling decides.
            later = (round(clock.now / 0.1) + rng.choice([1, 1, 2, 3, 40])) * 0.1
            clock.call_at(later + rng.choice([0, 0, 0.03]), happen)

        def look(number):
            seen[number] = len(events)
            return None if skips else number + 1

        clock.call_at(0.1, happen)
        clock.call_every(0.1, look)
        clock.run(30, lambda: False)
        return seen

    some, every = look_at_events(skips=True), look_at_events(skips=False)
    assert list(every) == list(range(1, 300))
    changes = {k for k in every if not every.get(k - 1) == every[k] == every.get(k + 1)}
    assert changes <= some.keys()
    assert some.items() < every.items()


@pytest.mark.parametrize(("agent", "every"), [(meter, 0), (meter, 10**8), (return_after_recording, 1)])
def test_a_quiet_year_takes_a_few_looks(agent, every, monkeypatch):
    looks = count_calls(monkeypatch, VirtualClock, "_look")
    options = {"duration": YEAR, "overrides": {"record.every": every}, "plot": False}
    assert vicinal.run([(0, 1)], agent, virtual=True, **options).numbers["ended_at"] == YEAR
    assert 0 < len(looks) < 20


def test_a_sample_visits_only_the_agents_that_have_recorded_or_ended(monkeypatch):
    visits = count_calls(monkeypatch, Recording, "_sample_agent")
    vicinal.run(nx.path_graph(3), meter, virtual=True, duration=10, plot=False)
    assert sorted(name for _, name, _ in visits) == ["0", "1", "1", "2", "2"]


def test_a_step_without_events_only_moves_the_clock(monkeypatch):
    with vicinal.Simulation([(0, 1)], meter) as sim:
        sim.advance(0.5)
        readings = count_calls(monkeypatch, Variables, "pass_on_changes")
        sim.advance(0.25)
        assert (sim.now, readings) == (0.75, [])
        sim.advance(0.5)
        assert readings
    with pytest.raises(RuntimeError, match="has ended"):
        sim.advance(0)


@pytest.mark.parametrize("seed", range(5))
def test_agents_get_the_links_of_a_graph_with_arrows_and_loops(seed):
    async def list_links(node):
        for other in set(graph) - {node.id, *node.neighbours}:
            with pytest.raises(ValueError, match="cannot send"):
                node.send(other, None)
        return node.neighbours, node.in_neighbours

    graph = nx.gnp_random_graph(5, 0.3, seed=seed, directed=True)
    nx.add_cycle(graph, [0, 3, 1, 4, 2])
    graph.add_edge(0, 0)
    expected = {i: tuple(tuple(sorted(set(x[i]) - {i})) for x in (graph.succ, graph.pred)) for i in graph}
    assert vicinal.Simulation(graph, list_links).run().results == expected


def test_flat_inputs_are_copies_that_keep_their_sharing():
    async def change(node):
        node.rules["prices"].append(node.id)
        return node.rules["prices"], node.rules["again"][0] is node.rules["prices"]

    prices = [0.5]
    results = vicinal.Simulation([(0, 1)], change, rules={"prices": prices, "again": [prices]}).run().results
    assert (prices, results) == ([0.5], {0: ([0.5, 0], True), 1: ([0.5, 1], True)})


def test_cancelled_readers_do_not_pile_up():
    async def wait_in_vain(node):
        async def listen(seconds):
            while True:
                try:
                    await asyncio.wait_for(node.receive(), seconds)
                except TimeoutError:
                    node.state["most"] = max(node.state.get("most", 0), len(node._port.inbox.readers))

        await asyncio.gather(*(listen(math.sqrt(k)) for k in (2, 3, 5)))

    assert vicinal.Simulation([(0, 1)], wait_in_vain, duration=60).run().states[0]["most"] <= 4


@pytest.mark.processes
@pytest.mark.extended("a process")
@pytest.mark.skipif(sys.platform == "win32", reason="it has no SIGINT for another process")
def test_ctrl_c_stops_a_quiet_run_whose_record_would_take_days(tmp_path):
    # The first regular look for an interrupt would come after ten billion rows.
    (tmp_path / "quiet.py").write_text(QUIET_SCRIPT)
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "quiet.py"], cwd=tmp_path, **pipes) as process:
        try:
            assert process.stdout.readline() == "quiet\n"
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=60)
        finally:
            process.kill()
    assert "KeyboardInterrupt" in errors
