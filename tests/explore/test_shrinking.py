"""Test that each phase of shrinking finds the smallest faults of a failure whose cause is known."""

import asyncio
import contextlib

import pytest

from tests.explore.test_search import find_failure
from vicinal import Failure, Simulation
from vicinal._explore.arguments import build_setup
from vicinal._explore.searching import shrinking
from vicinal._explore.searching.disturbances import list_disturbances
from vicinal._explore.setup import parse_faults
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.agents import Register, check_linearizable, linearizable

PAIR = [("a", "b")]
ALONE = {"a": []}
HOLD = {"kind": "hold", "links": [["a", "b"]]}


@pytest.fixture(autouse=True)
def small_budget(monkeypatch):
    monkeypatch.setattr(shrinking, "_MIN_BUDGET", 3000)


async def numbers(node):
    """Let a send the number k at time k, up to 8, and let b list the numbers with their delays."""
    heard = node.state["heard"] = []
    if node.id == "a":
        for number in range(1, 9):
            asyncio.get_running_loop().call_at(number, node.send, "b", number)
    async for _, number in node:
        heard.append((number, round(node.time() - number, 6)))


def run_numbers(faults, **options):
    setup, _ = build_setup(PAIR, numbers, duration=10, **options)
    world = SeededRun(setup, 0, parse_faults(faults, setup, {}))
    with contextlib.suppress(Failure):
        world.run()
    return world


def shrink(faults, is_bad, **options):
    failed = run_numbers(faults, eventually=[lambda net: not is_bad(net.states["b"]["heard"])])
    return shrinking.shrink_failure(failed, **options).failure.faults


def crash(at, down=0.001, agent="a"):
    return {"kind": "crash", "at": at, "down": down, "agents": [agent]}


@pytest.mark.parametrize(
    "faults",
    [
        {"loss": 0.5},
        {"link": [{"links": [["a", "b"]], "loss": 0.5}, {"links": [["b", "a"]], "duplicate": 0.5}]},
        {"delay": [0.1, 1.5], "duplicate": 0.5, "loss": 0.2, "until": 6.5},
        {"duplicate": 0.5},
        {"loss": 0.5, "event": [crash(0.5, 2, "b"), crash(20)]},
        {"event": [HOLD | {"at": 0, "lasts": 3.5, "count": 2}, HOLD | {"at": 5.5, "lasts": 9}]},
    ],
)
def test_one_event_for_each_disturbed_message_gives_the_same_arrivals(faults):
    world = run_numbers(faults)
    events = list_disturbances(world.setup, 0, world.faults)
    crashes = [event for event in faults.get("event", ()) if event["kind"] == "crash"]
    assert run_numbers({"event": events + crashes}).snapshot.states == world.snapshot.states
    assert run_numbers({}).snapshot.states != world.snapshot.states
    assert all(event["at"] + event["lasts"] < 14.501 for event in events)


@pytest.mark.parametrize(
    "faults",
    [
        {"event": [HOLD | {"kind": "cut", "at": 2, "lasts": 2}]},
        {"event": [HOLD | {"kind": "cut", "at": 2, "lasts": 2}], "loss": 1e-9, "until": 2},
        {"event": [crash(2, 2, "b")], "loss": 1e-9},
    ],
)
def test_messages_that_arrive_in_time_or_are_lost_in_an_outage_get_no_event(faults):
    world = run_numbers(faults)
    assert list_disturbances(world.setup, 0, world.faults) == []


@pytest.mark.parametrize(("kind", "key"), [("crash", "down"), ("pause", "lasts")])
def test_an_event_is_halved_for_as_long_as_the_run_fails(kind, key):
    event = {"kind": kind, "at": 0.5, "agents": ["b"], key: 8}
    faults = {"event": [event], "duplicate": 0.1, "until": 5}
    shrunk = shrink(faults, lambda heard: dict(heard).get(2, 1) > 0.1)
    assert shrunk == {"event": [event | {key: 2}]}


def test_the_end_of_the_rates_goes_with_the_last_rate_of_links():
    faults = {"drift": 0.1, "loss": 1e-9, "until": 5}
    failed = run_numbers(faults, always=[lambda net: not net.clock_rates])
    assert shrinking.shrink_failure(failed).failure.faults == {"drift": 0.1}


def test_a_permanent_crash_stays_permanent():
    faults = {"event": [crash(0.5, "forever")]}
    assert shrink(faults, lambda heard: not heard) == faults


@pytest.mark.parametrize(("count", "needed", "left"), [(8, 2, 2), (8, 4, 4), (8, 5, 8)])
def test_a_hold_keeps_the_link_and_the_few_messages_that_matter(count, needed, left):
    hold = HOLD | {"at": 0, "lasts": 12}
    faults = {"event": [hold | {"count": count, "links": [["a", "b"], ["b", "a"]]}]}
    assert shrink(faults, lambda heard: needed not in dict(heard)) == {"event": [hold | {"count": left}]}


def test_a_rate_of_delays_becomes_a_hold_of_the_message_that_matters():
    faults = {"delay": [0.5, 0.5], "until": 9}
    ((hold,),) = shrink(faults, lambda heard: dict(heard)[3] > 0.4, use_holds=True).values()
    assert (hold["kind"], round(hold["at"], 6), round(hold["lasts"], 6)) == ("hold", 3, 0.5)


def test_a_rate_that_stays_ends_soon_after_the_last_message_that_matters(monkeypatch):
    monkeypatch.setattr(shrinking, "_MAX_DISTURBANCES_TRIED", 0)
    shrunk = shrink({"delay": [0.5, 0.5], "until": 9}, lambda heard: dict(heard)[3] > 0.4, use_holds=True)
    assert 3 < shrunk["until"] <= 3.02


def test_a_storm_is_written_out_even_if_nothing_can_be_removed():
    async def agent(node):
        assert node.time() < 1
        await node.receive()

    storm = {"between": [1, 1], "lasts": [0.001, 0.001], "crash": 1}
    assert find_failure(ALONE, agent, faults={"storm": storm}).faults == {"event": [crash(1)]}


@pytest.mark.parametrize(("when", "lifetime"), [("always", 99), ("eventually", 99), ("eventually", 8)])
def test_another_seed_makes_do_with_fewer_and_earlier_events(when, lifetime):
    async def agent(node):
        """Break a second after a restart. The first seed withstands two restarts."""
        draw = node.state["draw"] = node.store.setdefault("draw", node.random.random())
        starts = node.store["starts"] = node.store.get("starts", 0) + 1
        await asyncio.sleep(1)
        node.state["broken"] = starts > (3 if draw == node.rules.get("first draw") else 1)
        await asyncio.sleep(lifetime - node.time())

    def works(net):
        return not net.states["a"].get("broken")

    rules = {"first draw": Simulation(ALONE, agent, duration=60).run().states["a"]["draw"]}
    faults = {"event": [crash(4), crash(5), crash(6)]}
    found = find_failure(ALONE, agent, faults=faults, rules=rules, duration=10, **{when: [works]})
    (event,) = found.faults["event"]
    assert (found.seed != 0, event["at"] < 6) == (True, True)


def test_another_seed_keeps_a_rate_that_the_failure_needs_with_its_end(monkeypatch):
    def is_bad(heard):
        """A long delay suffices, except with the first seed, which also needs a duplicate."""
        delay = dict(heard).get(1, 0)
        return delay > 0.5 and (delay != of_first_seed or len(heard) > 8)

    monkeypatch.setattr(shrinking, "_MIN_BUDGET", 30_000)
    rates = {"delay": [0.5, 0.5], "until": 5}
    of_first_seed = dict(run_numbers(rates).snapshot.states["b"]["heard"])[1]
    assert shrink({**rates, "duplicate": 0.5}, is_bad) == rates


def test_the_budget_ends_the_search_for_a_smaller_failure_that_does_not_exist(monkeypatch):
    monkeypatch.setattr(shrinking, "_RUN_COST", 5)  # less than the events of a run, as in a real search
    attempts = []
    cuts = [HOLD | {"kind": "cut", "at": at, "lasts": 0.001} for at in (2, 5)]
    shrunk = shrink({"event": cuts}, lambda heard: len(heard) == 6, on_run=lambda: attempts.append(1))
    assert shrunk == {"event": cuts}
    assert 2 < len(attempts) < 60


@pytest.mark.parametrize("max_events", [None, 100])
def test_duplicates_that_do_not_multiply_are_shrunk_as_usual(max_events):
    faults = {"duplicate": 0.5, "delay": [0, 0.1]}
    assert shrink(faults, lambda heard: len(heard) > 8, max_events=max_events) == {"duplicate": 0.5}


@pytest.mark.parametrize("timing", [{"latency": 0.5}, {"bandwidth": 2}])
def test_a_failure_that_needs_slow_links_keeps_them_and_loses_its_other_faults(timing):
    faults = {**timing, "event": [crash(0.1), crash(0.2)]}
    assert shrink(faults, lambda heard: dict(heard)[3] > 0.4) == timing


def test_a_failure_that_needs_stalls_is_tried_with_few_other_seeds():
    def has_three_late(heard):
        return sum(delay > 0.3 for _, delay in heard) == 3

    attempts = []
    stalls = [{"kind": "pause", "at": at, "agents": ["b"], "turns": 1, "lasts": 1.5} for at in (1, 4, 7)]
    shrunk = shrink({"event": stalls}, has_three_late, on_run=lambda: attempts.append(1))
    assert shrunk == {"event": stalls}
    assert len(attempts) < 30  # the whole budget would allow about 50 for other seeds alone


async def wear_out(node):
    """Read once a second. It breaks at its second start, or else at the time ``rules["breaks"]``."""
    node.state["is_broken"] = "started" in node.store
    node.store["started"] = True
    while True:
        with node.operation("read") as operation:
            await asyncio.sleep(1)
            operation.result = "wrong" if node.state["is_broken"] else None
        node.state["is_broken"] |= node.time() >= node.rules["breaks"]


def is_sound(net):
    return not any(state["is_broken"] for state in net.states.values())


def shrink_wear(check, breaks, monkeypatch, **options):
    """Return the shrunk failure after checking its replay, and the times at which the attempts have ended."""
    arguments = {"duration": 100, "rules": {"breaks": breaks}, **check}
    setup, _ = build_setup(ALONE, wear_out, **arguments)
    faults = parse_faults({"drift": 0.01, "event": [crash(0.5), crash(0.7)]}, setup, {})
    failed = SeededRun(setup, 0, faults).run_to_verdict()
    runs = []
    monkeypatch.setattr(shrinking, "SeededRun", lambda *given: runs.append(SeededRun(*given)) or runs[-1])
    failure = shrinking.shrink_failure(failed, **options).failure
    with pytest.raises(Failure) as replayed:
        Simulation(ALONE, wear_out, seed=failure.seed, faults=failure.faults, **arguments).run()
    assert (replayed.value.digest, replayed.value.time) == (failure.digest, failure.time)
    return failure, [run.clock.now for run in runs]


# The second is checked only at the end of a run.
CHECKS = {"always": {"always": [is_sound]}, "history": {"eventually": [linearizable(Register())]}}


@pytest.mark.parametrize(("name", "whole_runs"), [("always", 0), ("history", 1)])
def test_attempts_end_soon_after_the_cause_of_the_failure(name, whole_runs, monkeypatch):
    failure, ends = shrink_wear(CHECKS[name], 999, monkeypatch, needs_fault=True)
    assert [len(events) for events in failure.faults.values()] == [1]
    assert [time for time in ends if time > 6] == [100] * whole_runs


@pytest.mark.parametrize("check", CHECKS.values(), ids=CHECKS)
def test_a_fault_that_only_hastens_the_failure_is_dropped(check, monkeypatch):
    failure, _ = shrink_wear(check, 50, monkeypatch)
    assert failure.faults == {}
    assert failure.time >= 50


def test_a_failure_that_only_short_runs_show_is_not_reported(monkeypatch):
    def is_late_and_consistent(net):
        check_linearizable(net.history, Register())
        assert net.now > 50

    failure, _ = shrink_wear({"eventually": [is_late_and_consistent]}, 999, monkeypatch)
    assert "no order explains" in failure.reason
    assert [len(events) for events in failure.faults.values()] == [1]
