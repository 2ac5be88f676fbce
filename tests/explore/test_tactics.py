"""Test the held messages and permanent crashes of ``explore``, on steps that are made by hand."""

import collections
import random

import pytest

from tests.explore.test_plans import ALL, KINDS, create_planner
from vicinal._explore.searching.tactics import (
    Ambush,
    LateAfterRestart,
    Outgoing,
    PermanentCrashes,
    SlowPhase,
    Step,
    Stragglers,
)
from vicinal._explore.simulating.links import LONGEST_DELAY
from vicinal.topologies.faults import PartitionEvent, PauseEvent, event_end_time

UNTIL = 10
LINKS = (("a", "b"), ("a", "c"), ("b", "a"))


class Run:
    """Keeps what a tactic does. Agent b is the busiest."""

    def __init__(self, events=(), clients=(), latest_release=UNTIL):
        self.events = list(events)
        self.clients = clients
        self.latest_release = latest_release
        self.releases = []

    def find_busiest_agent(self):
        return "b"

    def build_isolation(self, group, at, lasts):
        return PartitionEvent(kind="partition", at=at, groups=(group,), lasts=lasts)

    def list_clients(self):
        return list(self.clients)

    def add_events(self, events):
        self.events += events

    def end_hold(self, index, time):
        self.releases.append((self.events[index], time))

    def list_aimed(self):
        return [event for event in self.events if event.kind == "hold" or event_end_time(event) > 1e9]


def create_steps(kind="answer", agents="a", times=range(UNTIL), frequency=1):
    sent = [Outgoing("b", "vote"), Outgoing("c", "ask")] if KINDS[kind].sent else []
    return [Step(name, time, time + 1e-6, KINDS[kind], frequency, sent) for time in times for name in agents]


def play(create_tactic, steps, seeds=20, **options):
    """Return a run for each seed. A tactic must report exactly the steps at which it aims a fault."""
    runs = []
    for seed in range(seeds):
        tactic = create_tactic(random.Random(seed))
        run = Run(**options)
        struck = {step.time for step in steps if step.time >= tactic.begin and tactic.follow(step, run)}
        assert struck == {round(event.at, 4) for event in run.list_aimed()}
        runs.append(run)
    return runs


def stragglers(rng):
    return Stragglers(rng, 0, UNTIL, may_duplicate=True)


def slow_phase(rng):
    return SlowPhase(rng, 0, UNTIL, LINKS)


def ambush(outage="partition", agents="abcd"):
    return lambda rng: Ambush(rng, UNTIL, agents, [outage], may_duplicate=True)


def crashes(group, spare="", *, needs_other_fault=False):
    return lambda rng: PermanentCrashes(rng, group, spare, needs_other_fault=needs_other_fault)


@pytest.mark.parametrize("tactic", [stragglers, slow_phase, ambush()])
def test_holds_outlast_an_ordinary_delay_and_end_by_the_latest_release(tactic):
    holds = [hold for run in play(tactic, create_steps(), latest_release=3.01) for hold in run.list_aimed()]
    assert min(hold.lasts for hold in holds) > LONGEST_DELAY
    assert 3 < max(map(event_end_time, holds)) <= 3.01


@pytest.mark.parametrize(
    ("classes", "fifo", "copies"),
    [(ALL, False, {False, True}), (ALL, True, {False}), (["loss"], False, {False})],
)
def test_a_copy_is_held_only_if_it_may_be_duplicated_and_overtaken(classes, fifo, copies):
    planner = create_planner(classes, fifo=fifo, until=UNTIL)
    plan = planner.draw(0, ())
    found = collections.defaultdict(set)
    for _ in range(200):
        for tactic in planner.add_holds(plan).tactics:
            run = Run()
            for step in create_steps():
                tactic.follow(step, run)
            found[type(tactic)] |= {hold.duplicate for hold in run.list_aimed()}
    restarts = {LateAfterRestart: copies} if "crash" in classes else {}
    assert found == {Stragglers: copies, Ambush: copies, SlowPhase: {False}, **restarts}


def test_stragglers_are_some_messages_of_some_kinds():
    runs = play(stragglers, create_steps())
    kinds = {(*hold.links, hold.word) for run in runs for hold in run.events}
    assert kinds == {(("a", "b"), "vote"), (("a", "c"), "ask")}
    assert {len({hold.word for hold in run.events}) for run in runs} == {0, 1, 2}


@pytest.mark.parametrize("tactic", [stragglers, slow_phase, ambush()])
def test_the_number_of_holds_does_not_grow_with_the_steps(tactic):
    steps = create_steps(times=[2.5] * 500)
    assert 1 < max(len(run.list_aimed()) for run in play(tactic, steps, seeds=6)) <= 50


@pytest.mark.parametrize(("kind", "releases"), [("answer", True), ("restart", True), ("heartbeat", False)])
def test_a_turning_point_releases_stragglers_that_are_still_held(kind, releases):
    steps = create_steps(kind, times=[0, 0.01, 0.5, 0.51, 0.99, 1.01, 2])
    found = [release for run in play(stragglers, steps, 60, latest_release=1) for release in run.releases]
    assert bool(found) == releases
    for hold, time in found:
        assert hold.at + LONGEST_DELAY < time < event_end_time(hold) - LONGEST_DELAY


@pytest.mark.parametrize("kind", ["partition", "crash", "pause"])
def test_an_ambush_keeps_messages_for_its_victim_until_it_has_missed_much(kind):
    victims = []
    in_order = []
    for run in play(ambush(kind), create_steps(times=[k / 8 for k in range(64)]), latest_release=20):
        outage, *holds = run.events
        victims.append(outage.groups[0][0] if kind == "partition" else outage.agents[0])
        end = event_end_time(outage)
        assert (outage.kind, end < UNTIL) == (kind, True)
        # A held message passes a partition, but an agent that is down cannot take it.
        earliest, latest = ((outage.at + end) / 2, end) if kind == "partition" else (end, end + 1)
        for hold in holds:
            assert (hold.links, hold.at < outage.at) == ((("a", victims[-1]),), True)
            assert earliest < event_end_time(hold) < latest
        if len(holds) > 3:
            in_order.append(holds == sorted(holds, key=event_end_time))
    assert len(victims) / 2 < victims.count("b") < len(victims)
    assert len(in_order) / 3 < sum(in_order) < len(in_order)


@pytest.mark.parametrize(
    ("agents", "clients", "groups"),
    [("ab", "", {"b"}), ("abc", "", {"b", "ba", "bc"}), ("abcd", "bd", {"b", "bd"})],
)
def test_a_victim_is_cut_off_alone_or_with_a_witness_that_is_a_client_if_possible(agents, clients, groups):
    runs = play(ambush(agents=agents), create_steps("idle"), clients=clients)
    found = {"".join(event.groups[0]) for run in runs for event in run.events}
    assert {group for group in found if group[0] == "b"} == groups


def test_an_ambush_usually_takes_the_busiest_agent_and_lets_most_of_its_messages_pass():
    runs = play(ambush("pause", agents="d"), create_steps(times=[2.9] * 10), seeds=100)
    aimed = [run for run in runs if run.events and run.events[0].agents == ("b",)]
    assert len(aimed) > sum(bool(run.events) for run in runs) / 2
    assert 0 < sum(len(run.list_aimed()) for run in aimed) < 5 * len(aimed)


def test_a_slow_phase_holds_one_kind_of_message_from_its_agent_or_from_all():
    holds = [hold for run in play(slow_phase, create_steps(), seeds=40) for hold in run.events]
    assert {hold.links for hold in holds} == {LINKS[:2], LINKS}
    assert {hold.word for hold in holds} == {"vote", "ask"}


@pytest.mark.parametrize(
    ("tactic", "options"),
    [
        (slow_phase, {"kind": "echo"}),
        (slow_phase, {"kind": "learn"}),
        (slow_phase, {"frequency": 1e6}),
        (crashes("abc"), {"kind": "learn"}),
        (crashes("abc"), {"frequency": 1e6}),
    ],
)
def test_routine_and_silent_steps_are_left_alone(tactic, options):
    assert not any(run.events for run in play(tactic, create_steps(**options)))


@pytest.mark.parametrize(("group", "most"), [("abc", 1), ("abcd", 1), ("abcde", 2), ("abcdefg", 3)])
def test_the_largest_minority_crashes_for_ever(group, most):
    runs = play(crashes(group, spare="a"), create_steps(agents="abcdefgh"), seeds=40)
    crashed = [[name for event in run.events for name in event.agents] for run in runs]
    assert max(map(len, crashed)) == most
    assert all(len(set(names)) == len(names) for names in crashed)
    assert set().union(*crashed) == set(group[1:])


def test_a_permanent_crash_can_wait_until_another_fault_is_in_force():
    pauses = [PauseEvent(kind="pause", at=at, lasts=1, agents=("d",)) for at in (2.5, 6.5)]
    runs = play(crashes("abc", needs_other_fault=True), create_steps(agents="abc"), events=pauses)
    assert {round(crash.at) for run in runs for crash in run.list_aimed()} == {3, 7}
