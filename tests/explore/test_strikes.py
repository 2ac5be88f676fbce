"""Test runs that follow a plan made by hand: which steps are struck, how, and when a run ends."""

import asyncio
import math
import random

import pytest

from tests.explore.test_step_kinds import encode
from vicinal._explore.arguments import build_setup
from vicinal._explore.searching.plans import Plan, Rule
from vicinal._explore.searching.step_kinds import StepClassifier, StepKind
from vicinal._explore.searching.strikes import StruckRun
from vicinal._explore.simulating.links import INSTANT, LONGEST_DELAY
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.agents import Register, linearizable
from vicinal.topologies.faults import FaultsSection, HoldEvent, event_end_time

STAR = {"a": ["b", "c", "d"]}
PAIR = {"a": ["b"]}
LATENCY = 0.125
SENDS = StepKind((), ("ping",), ())


async def pinger(node):
    """Broadcast at the times that the rules give for this agent, and store when messages arrive."""
    for time in node.rules.get(node.id, ()):
        if time > node.time():
            asyncio.get_running_loop().call_at(time, node.broadcast, "ping")
    async for _ in node:
        node.state["heard"] = node.store["heard"] = (*node.store.get("heard", ()), node.time())


def rule(action, seconds=0.1, family=lambda kind: bool(kind.sent), share=1, chance=1, **options):
    return Rule(action, seconds, family, share, chance, **options)


def create_world(*rules, setup=None, graph=PAIR, sends=None, seed=0, spare=(), seen=None, faults=(), **plan):
    setup = setup or build_setup(graph, pinger, duration=10, rules=sends or {"a": [1, 2, 3]})[0]
    classifier = StepClassifier(setup.configs)
    classifier.count_run(seen or {})
    table = FaultsSection.model_validate({"latency": LATENCY, **dict(faults)})
    plan = Plan(0, table, rules=rules, **{"until": 9, "strikes": 99, **plan})
    return StruckRun(setup, plan, classifier, random.Random(seed), spare=spare)


def strike(*rules, max_steps=math.inf, **options):
    world = create_world(*rules, **options)
    world.run_plan(max_steps)
    return world


def assert_replays(world):
    assert SeededRun(world.setup, world.seed, world.faults).run().states == world.snapshot.states


def test_steps_are_counted_by_kind_until_the_quiet_period():
    world = strike(until=3)
    in_neighbours = StepKind(("ping",), (), (("stored", "heard", ""), ("set", "heard", "")))
    assert world.seen == {StepKind((), (), ("start",)): 2, SENDS: 2, in_neighbours: 2}
    assert world.steps == 2 + 3 + 3


@pytest.mark.parametrize(
    ("action", "mute", "kinds", "arrives"),
    [
        ("crash", False, ["crash"], True),
        ("crash", True, ["cut", "crash"], False),
        ("restart", True, ["cut", "crash"], False),
        ("pause", False, ["pause"], True),
        ("drop", True, ["cut"], False),
        ("cut", False, ["cut"], True),
        ("isolate", False, ["partition"], True),
        ("isolate", True, ["partition"], False),
    ],
)
def test_a_strike_follows_its_step_and_loses_its_messages_only_if_it_is_mute(action, mute, kinds, arrives):
    world = strike(rule(action, mute=mute), strikes=1)
    assert [event.kind for event in world.events] == kinds
    assert all(1 <= event.at <= 1.000001 for event in world.events)
    longest = {"restart": 0.002, "drop": 2 * INSTANT}.get(action, 0.15)
    assert longest / 3 < event_end_time(world.events[-1]) - 1 < longest
    assert world.snapshot.states["b"]["heard"] == (1.125,) * arrives + (2.125, 3.125)
    assert world.members["a"].starts == 1 + ("crash" in kinds)
    assert world.struck == {SENDS}
    assert_replays(world)


@pytest.mark.parametrize(
    ("options", "struck"),
    [
        ({}, "a1 a2 a3 b4"),
        ({"strikes": 2}, "a1 a2"),
        ({"begin": 2}, "a2 a3 b4"),
        ({"until": 3}, "a1 a2"),
        ({"until": 3.000002}, "a1 a2"),
        ({"until": 3.01}, "a1 a2 a3"),
        ({"target": "b"}, "b4"),
        ({"spare": ["b"]}, "a1 a2 a3"),
        ({"targets_busiest": True}, "a1 a2 a3"),
        ({"targets_busiest": True, "begin": 2}, "b4"),
        ({"targets_busiest": True, "begin": 2, "spare": ["b"]}, "a2 a3"),
        ({"seen": {SENDS: 1}}, "a1 a2 a3 b4"),
        ({"seen": {SENDS: 10**6}}, ""),
        ({"seen": {SENDS: 10**6}, "target": "b"}, "b4"),
    ],
)
def test_a_plan_limits_the_steps_that_are_struck(options, struck):
    world = strike(rule("pause"), sends={"a": [1, 2, 3], "b": [4]}, **options)
    assert [f"{event.agents[0]}{event.at:.0f}" for event in world.events] == struck.split()
    assert all(event_end_time(event) < options.get("until", 9) for event in world.events)


def test_the_first_rule_that_fires_and_has_something_to_do_applies():
    never = [rule("crash", share=0), rule("crash", chance=0), rule("drop", family=bool, mute=True)]
    world = strike(*never, rule("pause", family=bool), rule("crash", family=bool), strikes=1)
    assert [event.kind for event in world.events] == ["pause"]
    assert not strike(*never[:2]).events


def test_a_strike_does_not_reach_back_to_a_message_of_the_same_instant():
    world = strike(rule("isolate", mute=True), sends={"a": [1], "b": [1]}, target="b")
    assert len(world.events) == 1
    assert world.snapshot.states["b"]["heard"] == (1.125,)
    assert_replays(world)


@pytest.mark.parametrize(
    ("action", "spread", "spare", "victims"),
    [
        ("crash", False, "", "a"),
        ("crash", True, "bcd", "a"),
        ("crash", True, "d", "b c ab ac abc"),
        ("pause", True, "d", "a b c"),
        ("isolate", True, "d", "b c ab ac"),
    ],
)
def test_a_rule_that_spreads_hits_neighbours_that_are_not_spared(action, spread, spare, victims):
    sends = {"a": [k / 4 for k in range(1, 21)]}
    world = strike(rule(action, spread=spread), graph=STAR, sends=sends, spare=spare)
    groups = [event.groups[0] if action == "isolate" else event.agents for event in world.events]
    assert {"".join(sorted(group)) for group in groups} == set(victims.split())


def test_a_strike_does_not_reach_back_to_a_message_that_no_step_has_sent():
    world = create_world(rule("isolate", mute=True), strikes=1)
    world.clock.call_first_at(1, world.transmit_between_steps, "a", "b", encode("repeated"))
    world.run_plan(math.inf)
    assert world.events[0].at > 1


def test_a_cut_hits_the_outgoing_links_the_incoming_links_or_a_selection():
    world = strike(rule("cut"), graph=STAR, sends={"a": [k / 4 for k in range(1, 13)]})
    cuts = {" ".join(map("".join, event.links)) for event in world.events}
    assert cuts > {"ab ac ad", "ba ca da"}


def test_an_isolation_ends_that_of_another_agent_and_does_not_repeat_its_own():
    world = strike(rule("isolate", seconds=2), graph=STAR, sends={"b": [1, 1.25], "c": [1.5, 6]})
    first, second, third = world.events
    assert [event.groups for event in world.events] == [(("b",),), (("c",),), (("c",),)]
    assert second.at <= event_end_time(first) < 1.50001
    assert event_end_time(second) < 5 < third.at
    assert_replays(world)


class HoldFirstMessage:
    """Holds the first message from ``begin`` on, and releases it when the next is sent."""

    def __init__(self, begin):
        self.begin = begin
        self.senders = []

    def follow(self, step, run):
        if not step.sent:
            return False
        self.senders.append(step.agent)
        if run.events:
            run.end_hold(0, step.just_after)
        else:
            ((receiver, word),) = step.sent
            links = ((step.agent, receiver),)
            run.add_events([HoldEvent(kind="hold", at=step.time, links=links, lasts=5, word=word)])
        return True


def test_a_tactic_can_hold_the_first_message_of_an_instant_and_release_it_early():
    tactic = HoldFirstMessage(begin=2)
    world = strike(tactics=(tactic,), sends={"a": [1, 2, 3], "b": [2]}, seen={SENDS: 1})
    *on_time, late = world.snapshot.states["b"]["heard"]
    assert (on_time, tactic.senders, world.struck) == ([1.125, 3.125], ["a", "a"], {SENDS})
    assert 3.125 < late < 3.12501
    assert_replays(world)


@pytest.mark.parametrize(("faults", "end"), [({}, 9), ({"delay": [0, 2], "until": 7}, 7)])
def test_the_latest_release_leaves_time_for_the_longest_delay(faults, end):
    assert strike(faults=faults).latest_release + LONGEST_DELAY == pytest.approx(end)


@pytest.mark.parametrize(
    ("options", "end"),
    [
        ({"strikes": 0}, 2),
        ({"strikes": 1}, 3),
        ({"strikes": 3}, 5),
        ({"strikes": 1, "begin": 4}, 6),
        ({"strikes": 0, "max_steps": 2}, 1),
    ],
)
def test_a_run_ends_at_the_first_step_beyond_its_patience_or_its_limit(options, end):
    world = strike(rule("pause"), sends={"a": list(range(1, 9))}, patience=1.5, **options)
    assert (world.clock.now, world.snapshot.digest) == (end, None)


def test_a_run_waits_for_a_tactic_that_begins_late():
    world = strike(tactics=(HoldFirstMessage(begin=3),), patience=0.5)
    assert [event.at for event in world.events] == [3]


async def misbehave(node):
    async def fail():
        raise KeyError

    if node.rules["how"] == "task":
        node.state["task"] = bool(asyncio.create_task(fail()))
    with node.operation("read") as read:
        read.result = "wrong" if node.rules["how"] == "history" else None
    for _ in range(4):
        await asyncio.sleep(1)


@pytest.mark.parametrize(
    ("how", "max_steps", "fails"),
    [("task", 2, True), ("history", 2, True), ("task", 1, False), ("", 2, False)],
)
def test_a_suspect_run_goes_on_to_its_verdict_unless_it_has_too_many_steps(how, max_steps, fails):
    setup, _ = build_setup(
        {"a": []}, misbehave, duration=10, rules={"how": how}, eventually=[linearizable(Register())]
    )
    world = strike(setup=setup, patience=0.5, max_steps=max_steps)
    assert (world.failure is not None, world.clock.now) == (fails, 4 if fails else 1)


def test_a_run_ends_when_its_agents_return_and_a_paused_agent_takes_no_steps():
    setup, _ = build_setup({"a": []}, misbehave, duration=10, rules={"how": ""})
    world = strike(setup=setup, faults={"event": [{"kind": "pause", "at": 0.5, "lasts": 1, "agents": ["a"]}]})
    assert (world.snapshot.now, world.steps) == (4.5, 5)
