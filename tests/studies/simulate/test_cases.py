"""Test the cases that seeds generate, and their deadlines."""

import math
import random
from dataclasses import replace

import networkx as nx
import pytest

from tests.harness.network import parts_of
from tests.studies.simulate.made_cases import PATH, make_case
from vicinal._studies.simulate import cases
from vicinal._studies.simulate.instances import (
    ASYNC_TOPOLOGIES,
    TOPOLOGIES,
    ReferenceRun,
    build_instance,
    mechanisms_for_topology,
)
from vicinal.broker.virtual import DEFAULT_DELAY
from vicinal.interface import plugins
from vicinal.topologies import load_scenario
from vicinal.topologies.faults import CrashEvent, FaultsSection, PauseEvent

SLOW = (0.01, 2.0)
LOSSES = FaultsSection(loss=0.1, until=3.0)


def pause(at, lasts):
    return PauseEvent(kind="pause", at=at, agents=("b",), lasts=lasts)


def make_timed_case(configs=None, **changes):
    """Return a case whose run without faults is said to take 100 rounds or 2 seconds."""
    case = make_case(configs, **changes)
    return replace(case, instance=replace(case.instance, _reference=ReferenceRun({}, 100, {}, [], 2, 2.0)))


# Generated cases -----------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def drawn():
    """The cases of 300 seeds. To save time, their instances are paths that have only the drawn name."""
    configs = {
        (agents, free): parts_of(nx.path_graph(agents), synchrony="free" if free else "rounds")
        for agents in (4, 14)
        for free in (False, True)
    }

    def build_instance(topology, mechanism, number, free):
        instance = make_timed_case(configs[4 if "small" in topology else 14, free]).instance
        return replace(instance, name=f"{topology}/{mechanism}/{number}")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cases, "build_instance", build_instance)
        return [cases.generate_case(seed) for seed in range(300)]


def kinds_of(events):
    return {event.kind for event in events}


def waits(case):
    return case.describe()["on_down"] == "wait"


@pytest.mark.parametrize("members", [False, True])
def test_some_seeds_have_each_feature_and_most_do_not(drawn, members):
    features = {
        "asynchronous": lambda case: case.instance.is_asynchronous,
        "finale": lambda case: case.finale,
        "prompt": lambda case: case.prompt,
        "slow agent": lambda case: case.faults.slow,
        "broker": lambda case: "broker-kill" in kinds_of(case.events),
    }
    if members:
        features["waits"] = waits
    else:
        features["slow machine"] = lambda case: "machine" in case.describe()
        features["exits"] = lambda case: case.exits
        features["only a slow machine"] = lambda case: case.lossless
        features["a slow machine with faults"] = lambda case: case.slow and case.events
    group = [case for case in drawn if case.members == members]
    assert (len(group) < len(drawn) / 2) == members
    shares = {name: len(list(filter(has, group))) / len(group) for name, has in features.items()}
    assert all(0.04 < share < 0.6 for share in shares.values()), shares


def test_no_case_has_faults_that_correct_agents_cannot_survive(drawn):
    for case in drawn:
        assert case.spares != case.members
        assert case.instance.is_asynchronous <= (case.instance.name.split("/")[0] in ASYNC_TOPOLOGIES)
        if case.members:
            tolerated = plugins.load_mechanism(case.instance.name.split("/")[1]).leaving
            assert ("leave" if waits(case) else "silence") in tolerated
        if case.members and waits(case):
            assert "broker-kill" not in kinds_of(case.events + case.finale)
            assert all(event.downtime < math.inf for event in case.events if event.kind == "crash")
        if case.instance.is_asynchronous:
            assert case.instance.name.split("/")[1] in mechanisms_for_topology("small", free=True)
            assert case.slow is None
            if case.exits:
                assert case.store in ("memory", "disk")
                assert "amnesia" not in kinds_of(case.events)


def test_rare_combinations_are_drawn(drawn):
    assert any(case.store == "disk" for case in drawn)
    exiting = [case for case in drawn if case.exits]
    assert any(case.instance.is_asynchronous for case in exiting)
    assert any(case.store == "torn" and len(case.instance.configs) > 10 for case in exiting)
    mechanisms = {case.instance.name.split("/")[1] for case in drawn if case.members}
    assert any(plugins.load_mechanism(name).leaving == {"leave"} for name in mechanisms)


def test_asynchronous_agents_also_wait_for_silent_neighbours(drawn):
    assert any(case.members and waits(case) and case.instance.is_asynchronous for case in drawn)
    assert (
        {"consensus"}
        < set(mechanisms_for_topology("small", free=True))
        < set(mechanisms_for_topology("small"))
    )


def test_faults_are_spread_over_the_expected_length_of_a_run(drawn):
    for case in drawn:
        if not case.lossless:
            assert case.faults.until >= (1.0 if case.members else 0.3 * 2.0)
        if case.instance.is_asynchronous and not case.members:
            assert 0.3 <= case.faults.until / (2.0 * (1 + case.faults.loss)) <= 2


def test_up_to_half_of_the_agents_leave_die_or_join(drawn):
    careers, counts = set(), {4: set(), 14: set()}
    for case in (case for case in drawn if case.members):
        by_agent = {}
        for event in case.events:
            if event.kind in ("leave", "join") or (event.kind == "crash" and event.downtime == math.inf):
                by_agent.setdefault(event.agents, []).append(event.kind)
        careers.update(map(tuple, by_agent.values()))
        counts[len(case.instance.configs)].add(len(by_agent))
    assert careers == {("leave",), ("crash",), ("join",), ("join", "leave")}
    assert counts[4] == {1, 2}
    assert 2 < max(counts[14]) <= 7


@pytest.mark.parametrize(
    ("event", "on_down", "members"),
    [
        ({"kind": "crash", "down": 1.0}, "wait", False),
        ({"kind": "crash", "down": 1.0}, "continue", True),
        ({"kind": "leave"}, "wait", True),
    ],
)
def test_agents_of_a_scenario_stay_if_its_membership_can_change(event, on_down, members):
    events = [{"at": 1.0, "agents": ["a01"], **each} for each in (event, {"kind": "pause", "lasts": 1.0})]
    loaded = load_scenario(
        "ring-12", {"topology.agents": 4, "faults.event": events, "recovery.on_down": on_down}
    )
    generated = [cases.generate_case(seed, [loaded]) for seed in range(12)]
    assert {(case.members, case.slow, len(case.events)) for case in generated} == {(members, None, 2)}
    assert any(case.exits for case in generated) != members


def test_small_graphs_are_connected_and_directed_ones_are_more_than_rings():
    for topology in ("small", "small-directed"):
        graphs = [TOPOLOGIES[topology](random.Random(seed)) for seed in range(20)]
        assert all(map(nx.is_strongly_connected, graphs))
        assert any(len(graph.edges) > len(graph) for graph in graphs)
    assert (
        {"consensus"} < set(mechanisms_for_topology("small-directed")) < set(mechanisms_for_topology("small"))
    )


# Deadlines -----------------------------------------------------------------------------------------------

ROUND_TRIP = 2 * DEFAULT_DELAY[1]
RECOVERY = cases.RECOVERY_PHASES * (cases.MAX_RESEND_SECONDS + ROUND_TRIP)
RUN_AND_RECOVERY = 100 * ROUND_TRIP + RECOVERY


@pytest.mark.parametrize(
    ("changes", "finale_at", "last_fault"),
    [
        ({}, None, 0.0),
        ({"faults": LOSSES, "events": [pause(1.0, 1.0)]}, None, 3.0),
        ({"faults": LOSSES, "events": [pause(1.0, 4.0), pause(2.0, 1.0)]}, None, 5.0),
        ({"events": [CrashEvent(kind="crash", at=7.0, agents=("a",), down="forever")]}, None, 7.0),
        ({"faults": LOSSES, "finale": [pause(0.5, 1.0)]}, 1.0, 3.0),
        ({"faults": LOSSES, "finale": [pause(0.5, 1.0)]}, 4.0, 5.5),
    ],
)
def test_the_deadline_allows_a_recovery_and_a_whole_run_after_the_last_fault(changes, finale_at, last_fault):
    deadline = make_timed_case(**changes).liveness_deadline(finale_at)
    assert deadline == pytest.approx(last_fault + RUN_AND_RECOVERY + cases.LINGER_SECONDS)


def test_the_deadline_allows_for_suspicions_slow_agents_and_a_slow_machine():
    def allowed(case):
        return pytest.approx(case.liveness_deadline() - RECOVERY - cases.LINGER_SECONDS)

    suspicions = cases.SUSPICIONS * (3.0 + cases.MAX_SILENCE_TIMEOUT)
    changing = make_timed_case(parts_of(PATH, grace=3.0), members=True)
    assert allowed(changing) == suspicions + cases.EPOCHS * RUN_AND_RECOVERY

    free = make_timed_case(parts_of(PATH, synchrony="free"), faults=FaultsSection(slow={"a": 3.0, "b": 5.0}))
    assert allowed(free) == cases.ASYNC_RESTART_FACTOR * 2.0 * 5.0

    # A round takes 3 steps and 4 deliveries, and the machine may stall both ways in each phase of a recovery.
    slow = make_timed_case(slow=SLOW)
    work = cases.CPU_WORK_MARGIN * 100 * 7 * slow.create_cpu_model().mean
    assert allowed(slow) == 100 * ROUND_TRIP + work + cases.RECOVERY_PHASES * 2 * 2.0


@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_random_link_problems_have_the_rules_of_a_plain_run(mechanism):
    plain = load_scenario("network-microgrid-7").rules
    configs = [next(iter(build_instance("small", mechanism, k).configs.values())) for k in range(6)]
    price_takers = [config for config in configs if config.rules["dynamics"]["rule"] != "strategic"]
    assert price_takers
    for config in price_takers:
        assert all(config.rules[key] == plain[key] for key in ("corners", "relative", "eta", "xi", "zeta"))
        assert config.rules["dynamics"]["start"] == plain["dynamics"]["start"]
        assert config.private.get("floor", 0.0) == 0.0
