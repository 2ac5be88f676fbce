"""Test when a run with sockets collects garbage. A stand-in for ``gc`` saves the time of real collections."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from tests.explore.test_strikes import PAIR, pinger
from vicinal import Failure, Simulation, search
from vicinal._explore.interception import collector as collector_module
from vicinal._explore.interception.collector import SeededCollector
from vicinal._explore.scheduling.clock import VirtualClock


class FakeGc:
    def __init__(self):
        self.enabled = True
        self.frozen = False
        self.collections = 0

    def isenabled(self):
        return self.enabled

    def enable(self):
        self.enabled = True

    def disable(self):
        self.enabled = False

    def freeze(self):
        self.frozen = True

    def unfreeze(self):
        self.frozen = False

    def collect(self):
        self.collections += 1


@pytest.fixture
def gc(monkeypatch):
    monkeypatch.setattr(collector_module, "gc", fake := FakeGc())
    return fake


@pytest.fixture
def world():
    woken = []
    return SimpleNamespace(closed=False, clock=VirtualClock(), members="ab", woken=woken, wake=woken.append)


@pytest.mark.parametrize("was_enabled", [True, False])
def test_automatic_collections_are_off_from_the_first_socket_to_the_end_of_the_run(gc, world, was_enabled):
    gc.enabled = was_enabled
    gc.freeze()
    collector = SeededCollector(world)
    with collector.controlling():
        assert gc.enabled == was_enabled
        with collector.controlling():
            collector.take_over()
            collector.take_over()
        assert not gc.enabled
        world.closed = True
    collector.take_over()
    assert (gc.enabled, gc.frozen, gc.collections) == (was_enabled, True, 0)


def test_the_garbage_of_an_open_run_is_frozen_between_its_calls_and_collected_at_its_end(gc, world):
    collector = SeededCollector(world)
    with collector.controlling():
        collector.take_over()
    assert (gc.enabled, gc.frozen) == (True, True)
    with collector.controlling():
        assert (gc.enabled, gc.frozen) == (False, False)
        world.closed = True
    assert (gc.enabled, gc.frozen, gc.collections) == (True, False, 1)


@pytest.mark.parametrize(
    ("has_socket", "closed", "thaws"), [(True, False, True), (False, False, False), (True, True, False)]
)
def test_dropping_a_run_undoes_only_its_own_freeze(gc, world, has_socket, closed, thaws):
    collector = SeededCollector(world)
    with collector.controlling():
        if has_socket:
            collector.take_over()
    world.closed = closed
    gc.freeze()
    collector.abandon()
    assert gc.frozen != thaws


def test_callbacks_and_written_bytes_lead_to_collections_which_wake_the_agents(gc, world, monkeypatch):
    monkeypatch.setattr(collector_module, "_CALLBACKS_PER_COLLECTION", 3)
    collector = SeededCollector(world)
    collector.count_callbacks(9)  # before the first socket
    collector.take_over()
    for _ in range(7):
        collector.count_callbacks(1)
    collector.count_bytes(1 << 20)
    assert gc.collections == 0
    world.clock.run(1, bool)
    assert (gc.collections, world.woken) == (3, ["a", "b"] * 3)


def test_dropping_an_open_simulation_thaws_its_objects(gc):
    sim = Simulation(PAIR, pinger)
    world = sim._world
    world.collector.take_over()  # as its first socket would
    sim.advance(1)
    assert gc.frozen
    del sim
    assert not gc.frozen
    world.close()


def test_shrinking_needs_no_full_collections(gc, monkeypatch):
    async def agent(node):
        with socket.socket():
            node.store["starts"] = node.store.get("starts", 0) + 1
            assert node.store["starts"] < 3
            await asyncio.sleep(9)

    monkeypatch.setattr("vicinal._explore.searching.shrinking._MIN_BUDGET", 3000)
    crashes = [{"kind": "crash", "at": at, "agents": ["a"]} for at in (1, 3)]
    with pytest.raises(Failure):
        search({"a": []}, agent, intercept=True, faults={"event": crashes})
    assert gc.collections == 0
