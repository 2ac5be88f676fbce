"""Test the effect of each kind of fault on messages and agents in the virtual network."""

import random
from functools import partial

import pytest

from tests.harness.network import Network, parts_of
from tests.node.driver.test_recovery import mix
from vicinal.broker._faults.virtual_links import REORDER_DELAY, FaultyLinks, LinkFaultRates, LinkOutage
from vicinal.broker.virtual import DEFAULT_DELAY
from vicinal.node._driver.states import GONE, LINGERING
from vicinal.node._driver.store import MemoryStore
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies import load_scenario
from vicinal.topologies._networks.link_faults import build_delivery_model
from vicinal.topologies.faults import (
    BrokerRestartEvent,
    FaultsSection,
    LinkCutEvent,
    PartitionEvent,
    PauseEvent,
)

PATH = [("a", "b"), ("b", "c"), ("c", "d")]


def many(fate, src="a", dst="b", now=1.0, n=4000):
    rng = random.Random(1)
    return [fate(rng, src, dst, "r/a/say", now) for _ in range(n)]


def test_fault_rates_are_met_and_end_on_time():
    fate = FaultyLinks(LinkFaultRates(loss=0.3, duplicate=0.2), until=10.0)
    sizes = [len(delays) for delays in many(fate)]
    assert 0.27 < sizes.count(0) / len(sizes) < 0.33
    # 70 % of the messages are delivered and 20 % of those are duplicated, so about 14 % arrive twice.
    assert 0.12 < sizes.count(2) / len(sizes) < 0.16
    assert {len(delays) for delays in many(fate, now=10.0)} == {1}


def test_delays_are_added_and_a_reordered_message_is_held_back():
    late = [d[0] for d in many(FaultyLinks(LinkFaultRates(delay=(1.0, 2.0))))]
    assert min(late) >= 1.0
    assert max(late) <= 2.0 + DEFAULT_DELAY[1]
    held = [d[0] for d in many(FaultyLinks(LinkFaultRates(reorder=0.5)))]
    assert 0.4 < sum(d > DEFAULT_DELAY[1] for d in held) / len(held) < 0.55
    assert max(held) <= REORDER_DELAY + DEFAULT_DELAY[1]


def test_slow_agent_stays_slow_after_the_faults_end():
    fate = FaultyLinks(LinkFaultRates(), slow={"a": 10.0}, until=0.0)
    assert max(d[0] for d in many(fate)) > 9 * DEFAULT_DELAY[1]
    assert max(d[0] for d in many(fate, "b", "a")) <= DEFAULT_DELAY[1]
    assert fate.slowest == 10 * DEFAULT_DELAY[1]


def test_a_cut_has_one_direction_and_two_ends():
    fate = FaultyLinks(LinkFaultRates(), barriers=[LinkOutage(1.0, 2.0, frozenset({("a", "b")}))])
    passes = {now: bool(many(fate, now=now, n=1)[0]) for now in (0.99, 1.0, 1.99, 2.0)}
    assert passes == {0.99: True, 1.0: False, 1.99: False, 2.0: True}
    assert all(many(fate, "b", "a", now=1.5, n=50))


def test_a_partition_stops_what_passes_between_groups_and_nothing_within():
    events = [PartitionEvent(kind="partition", at=0.0, groups=(("a",), ("b", "c")), lasts=9.0)]
    fate = build_delivery_model(FaultsSection(), events)

    def passes(src, dst):
        return bool(many(fate, src, dst, n=1)[0])

    assert [passes("a", "b"), passes("b", "c"), passes("c", "d"), passes("d", "e")] == [
        False,
        True,
        False,
        True,
    ]
    assert passes("a", "a")  # an agent's messages to itself cross no link


def test_links_may_have_rates_of_their_own():
    faults = FaultsSection.model_validate({"loss": 0.5, "link": [{"links": [["a", "b"]], "loss": 0.0}]})
    fate = build_delivery_model(faults, [])
    assert all(many(fate))
    assert not all(many(fate, "b", "a"))


def undisturbed():
    return Network(parts_of(PATH), mix).lockstep().results


def world_of(events=(), faults=None, **how):
    faults = faults or FaultsSection()
    world = SimulatedWorld(
        parts_of(PATH),
        mix,
        3,
        fate=build_delivery_model(faults, events),
        store=lambda name: MemoryStore(),
        **how,
    )
    world.start(events)
    return world


@pytest.mark.parametrize("forget", [False, True])
def test_a_broker_that_dies_and_comes_back_changes_nothing(forget):
    world = world_of(
        [BrokerRestartEvent(kind="broker-kill", at=at, down=0.5, forget=forget) for at in (0.01, 0.3, 1.2)]
    )
    world.run(100.0)
    assert {i: a.result for i, a in world.agents.items()} == undisturbed()
    assert world.network.now > 1.7


def test_paused_agent_receives_its_messages_after_resuming():
    world = world_of([PauseEvent(kind="pause", at=0.2, agents=("b",), lasts=4.0)])
    world.run(100.0, lambda: world.network.now > 0.25)
    standing = world.agents["b"].round
    world.run(100.0, lambda: world.network.now > 4.1)
    assert world.agents["b"].round == standing
    assert world.agents["d"].round <= standing + 3
    world.run(100.0)
    assert {i: a.result for i, a in world.agents.items()} == undisturbed()


def test_an_agent_that_is_killed_twice_at_once_comes_back_once():
    world = world_of()
    for at in (0.2, 0.2, 0.25):
        world.network.call_later(at, partial(world.kill, "b", 0.1))
    world.run(100.0)
    assert world.agents["b"].incarnation == 1
    assert all(agent.state == GONE for agent in world.agents.values())


def test_a_partition_of_a_minute_heals_and_the_run_ends_within_ten_seconds():
    cut = LinkCutEvent(kind="cut", at=0.3, links=(("b", "c"), ("c", "b")), lasts=60.0)
    world = world_of([cut])
    world.run(100.0)
    assert {i: a.result for i, a in world.agents.items()} == undisturbed()
    assert 60.3 < world.network.now < 70.3


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("durable", [True, False])
def test_a_scenario_with_faults_has_the_answer_of_one_without(durable):
    storm = "{between=[0, 2], crash=3, amnesia=1, pause=1, cut=1, partition=1, broker_kill=1, lasts=[0.1, 1]}"
    faults = ["faults.loss=0.1", "faults.until=3", f"faults.storm={storm}"]
    calm = load_scenario("feeder-8", ["record.every=0"])
    wild = load_scenario("feeder-8", ["record.every=0", *faults])
    expected, seconds = run_virtual(calm.parts("r"), 1)
    found, longer = run_virtual(wild.parts("r"), 1, faults=wild.spec.faults, durable=durable)
    assert {i: r["result"] for i, r in found.items()} == {i: r["result"] for i, r in expected.items()}
    assert longer > seconds
    assert max(r["incarnation"] for r in found.values()) > 0


def test_agent_killed_after_the_end_exits_although_no_neighbour_is_left():
    world = world_of(exit_when_gone=True)
    world.run(100.0, lambda: any(agent.state == LINGERING for agent in world.agents.values()))
    world.kill(next(i for i, agent in world.agents.items() if agent.state == LINGERING), 30.0)
    world.run(100.0, lambda: all(agent.state == GONE for agent in world.agents.values()))
    world.network.forget()  # emulate a broker restart that loses the agents' retained status messages
    world.run(100.0)
    assert {i: a.result for i, a in world.agents.items()} == undisturbed()
