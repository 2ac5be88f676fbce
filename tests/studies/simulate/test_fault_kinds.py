"""Test that every kind of fault event is validated, and has an effect under each of the three injectors.

The cases come from ``EVENTS``, so a new kind fails here until all of them handle it.
"""

import asyncio
import inspect
import os
import random
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

import vicinal
from tests.studies.simulate.listening import measure_silence
from vicinal import Simulation
from vicinal.broker import topics
from vicinal.broker._faults.packets import ClientIdentity
from vicinal.runner._launch.faults.fault_injector import FaultInjector
from vicinal.topologies import ScenarioError, faults, load_scenario
from vicinal.topologies._sections.fault_effects import FaultEvent
from vicinal.topologies.faults import ALL_EVENTS

# The kinds that every injector supports.
EVENTS = {kind: event for kind, event in ALL_EVENTS.items() if kind != "hold"}
TARGETS = ("agents", "links", "groups")
# A new kind is not listed here, so all its cases run in the core.
EXTENDED_KINDS = ["crash", "amnesia", "pause", "cut", "broker-kill", "leave", "join"]


def build_event(kind, agent="a00", at=0.001, seconds=1.0):
    """Return an event that hits ``agent``, or its link to a01."""
    values = {
        "agents": [agent],
        "links": [[agent, "a01"]],
        "groups": [[agent]],
        "lasts": seconds,
        "down": seconds,
    }
    return {
        "kind": kind,
        "at": at,
        **{key: values[key] for key in EVENTS[kind].model_fields if key in values},
    }


def load_ring(*events):
    """Return a ring of four agents that share a good without rounds, and so may leave and join."""
    changes = {
        "topology.agents": 4,
        "synchrony.mode": "free",
        "recovery.restart": True,
        "faults.event": list(events),
    }
    return load_scenario("ring-12", overrides=changes)


@pytest.mark.parametrize("kind", [kind for kind in EVENTS if EVENTS[kind].model_fields.keys() & TARGETS])
def test_an_event_that_names_a_stranger_is_refused(kind):
    with pytest.raises(ScenarioError, match=r"faults\.event\[0\].*stranger"):
        load_ring(build_event(kind, "stranger"))


@pytest.mark.extended(only=EXTENDED_KINDS)
@pytest.mark.parametrize("kind", EVENTS)
def test_an_event_changes_the_course_of_a_virtual_run(kind, tmp_path):
    def measure(*events):
        out = tmp_path / str(len(events))
        result = vicinal.run(load_ring(*events), virtual=True, plot=False, out=out, warn=lambda text: None)
        return result.rounds, result.to_frame("pyarrow")["allocation"].to_pylist()

    assert measure(build_event(kind)) != measure()


@pytest.mark.parametrize("kind", EVENTS)
def test_an_event_changes_what_async_agents_hear(kind):
    async def talk(node):
        while True:
            await asyncio.sleep(0.1)
            node.broadcast("hello")

    async def agent(node):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(talk(node))
            async for _ in node:
                node.state.setdefault("heard", []).append(node.time())

    def listen(*events):
        return Simulation([("a00", "a01")], agent, faults={"event": list(events)}, duration=2).run().states

    assert listen(build_event(kind)) != listen()


@pytest.mark.parametrize("kind", EVENTS)
async def test_an_event_acts_on_a_process_or_a_link_of_a_real_run(kind, monkeypatch):
    actions, injected = [], asyncio.Event()

    def act(*arguments):
        actions.append(arguments)

    monkeypatch.setattr(os, "kill", act)
    loaded = load_ring(build_event(kind))
    injector = FaultInjector(
        loaded, True, [[a] for a in loaded.agents], {}, act, lambda event: injected.set(), act
    )
    injector.set_broker(SimpleNamespace(running=True, pid="broker"))
    hosts = SimpleNamespace(pids=dict(enumerate(loaded.agents)), all_forked=asyncio.Event(), send=act)
    hosts.all_forked.set()
    async with AsyncExitStack() as stack:
        injector.start_injecting(stack, hosts, set(), act, act)
        await injected.wait()
        await asyncio.sleep(0)  # lets the tasks start that the injection has created
        reader = ClientIdentity("agent-a01-0123456789abcdef", None)
        delays = injector.weather.fate(random.Random(0), reader, False, topics.status("run", "a00"))
        assert actions or not delays


@pytest.mark.processes
@pytest.mark.extended(only=["None", *EXTENDED_KINDS])
@pytest.mark.parametrize("kind", [None, *EVENTS])
def test_only_an_event_silences_a_real_process(kind):
    events = [build_event(kind, at=4.0 if kind == "join" else 1.0, seconds=4.0)] if kind else []
    result = vicinal.run([("a00", "a01")], measure_silence, faults={"event": events}, duration=6)
    # The agents send 20 messages a second. Half of the event's length leaves room for a busy machine.
    assert (result.states["a01"]["longest_silence"] > 2.0) == bool(events)


def test_a_scenario_can_name_every_class_of_event():
    classes = inspect.getmembers(faults, inspect.isclass)
    written = {each for _, each in classes if issubclass(each, FaultEvent) and not inspect.isabstract(each)}
    assert written == set(ALL_EVENTS.values()), "add it to AnyEvent"
