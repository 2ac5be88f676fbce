"""Test the options of ``explore`` for holds, permanent crashes, further seeds and ``sometimes``."""

import asyncio
import random
import re
import subprocess
import sys
from dataclasses import replace

import pytest

from tests.explore.test_explore import PAIR, list_messages, metronome, witness
from vicinal import Failure, Simulation, explore
from vicinal._explore.arguments import build_setup
from vicinal._explore.searching.plans import FAULT_CLASSES, Planner
from vicinal._explore.searching.step_kinds import StepClassifier
from vicinal._explore.searching.strikes import StruckRun
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.agents import Undecided

TRIANGLE = [(0, 1), (1, 2), (2, 0)]


@pytest.mark.extended(but=["True"])
@pytest.mark.parametrize("fifo", [False, True])
def test_every_run_with_holds_and_permanent_crashes_is_repeated_by_its_table(fifo):
    setup, _ = build_setup(TRIANGLE, metronome, duration=0.8, fifo=fifo, eventually=[lambda net: True])
    rng = random.Random(0)
    planner = Planner(setup, rng, list(FAULT_CLASSES), drift=0, until=0.7)
    classifier, tactics = StepClassifier(setup.configs), set()
    for number in range(45):
        plan = planner.add_permanent_crashes(
            planner.add_holds(planner.draw(number, classifier.counts)), "012"
        )
        struck = StruckRun(setup, plan, classifier, rng)
        struck.run_plan(10**6)
        classifier.count_run(struck.seen)
        plain = SeededRun(setup, struck.seed, struck.faults)
        assert replace(plain.run(), digest=None) == replace(struck.snapshot, digest=None)
        assert list_messages(plain) == list_messages(struck)
        tactics |= {type(tactic) for tactic in plan.tactics}
    assert len(tactics) == 5


def test_held_messages_arrive_before_the_quiet_period():
    latest = []

    def note(net):
        latest.extend(state.get("delay", 0) for state in net.states.values())
        return True

    options = {"duration": 2, "quiet": 0.6, "without": list(FAULT_CLASSES), "eventually": [note]}
    assert explore(PAIR, witness, hold=True, steps=4000, **options).faults.keys() == {"hold"}
    assert 1.3 < max(latest) <= 1.4 - 0.02


async def take_turns(node):
    """Count rounds modulo 4, so that only a message that is four rounds old looks like a new one."""
    if node.id == "b":
        async for _, (_, short, full) in node:
            if short == (node.state.get("round", 0) + 1) % 4:
                assert full > node.state.get("round", 0)
                node.state["round"] = full
    for number in range(1, 20):
        await asyncio.sleep(0.1)
        node.send("b", ("round", number % 4, number))


@pytest.mark.extended(but=["without1"])
@pytest.mark.parametrize("without", [["duplicate"], ["duplicate", "delay"]])
def test_shrinking_leaves_the_held_messages_that_matter(without):
    options = {"duration": 2, "without": [*without, "loss", "crash", "pause"]}
    with pytest.raises(Failure) as caught:
        explore(PAIR, take_turns, hold=True, **options)
    found = caught.value
    assert found.faults.keys() == {"event"}
    events = found.faults["event"]
    assert len(events) <= 2
    for index, event in enumerate(events):  # with any one message fewer, the run passes
        count = event.get("count", 1) - 1
        fewer = [*events[:index], *[event | {"count": count}] * bool(count), *events[index + 1 :]]
        Simulation(PAIR, take_turns, seed=found.seed, faults={"event": fewer}, duration=2).run()
    assert "hold ('round'" in found.diagram
    with pytest.raises(Failure) as again:
        Simulation(PAIR, take_turns, seed=found.seed, faults=found.faults, duration=2).run()
    assert again.value.digest == found.digest


def test_fewer_than_half_of_the_listed_agents_crash_for_ever():
    missing = set()

    def note(net):
        missing.add(tuple(sorted({*range(5)} - net.states.keys())))
        return True

    graph = [*TRIANGLE, (2, 3), (3, 4)]
    options = {"duration": 0.5, "steps": 6000, "seed": 1}  # such short runs rarely have a permanent crash
    tried = explore(graph, metronome, minority=[0, 1, 2, 3], eventually=[note], **options)
    assert {()} < missing <= {(), (0,), (1,), (2,), (3,)}
    assert tried.faults["permanent crash"]
    assert "permanent crashes" not in tried.not_tried


async def fragile(node):
    """Fail if restarted in a narrow window."""
    assert not (node.store.get("began") and 0.30 < node.time() < 0.31)
    node.store["began"] = True
    await node.receive()


def test_a_search_for_some_seconds_names_the_seed_that_finds_its_failure_alone():
    options = {"duration": 1, "steps": 300, "shrink": False}
    with pytest.raises(Failure) as caught:
        explore(PAIR, fragile, seconds=600, **options)
    seed = caught.value.search_seed
    assert seed > 0
    assert f"Found by explore with seed={seed}." in str(caught.value)
    with pytest.raises(Failure) as alone:
        explore(PAIR, fragile, seed=seed, **options)
    assert alone.value.digest == caught.value.digest


@pytest.mark.vicinal_unchecked
def test_the_time_ends_a_search_within_its_first_seed(caplog):
    assert explore(PAIR, metronome, seconds=1e-9, duration=1).runs == 1
    assert "allow more seconds" in caplog.text


def has_begun(net):
    return net.now > 0.5


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_jobs_add_up_the_searches_of_their_seeds(caplog):
    options = {"duration": 1, "steps": 1000}
    alone = [explore(PAIR, metronome, seed=seed, sometimes=[has_begun], **options) for seed in (5, 6)]
    together = explore(PAIR, metronome, seed=5, jobs=2, sometimes=[has_begun], **options)
    assert "one process" not in caplog.text
    assert together.seeds == (5, 6)
    assert together.steps == sum(each.steps for each in alone)
    assert together.sometimes == {"has_begun": sum(each.sometimes["has_begun"] for each in alone)}

    here = explore(PAIR, metronome, seed=5, jobs=2, sometimes=[lambda net: net.now > 0.5], **options)
    assert "explore runs in one process instead of 2" in caplog.text
    assert replace(here, sometimes={}) == replace(together, sometimes={})


@pytest.mark.vicinal_unchecked
def test_a_situation_that_never_occurs_fails_the_search_and_changes_no_run(caplog):
    def is_missing(net):
        return net.states.get("a", {}).get("leader")

    options = {"duration": 1, "steps": 1000}
    with pytest.raises(Failure, match=r"none of \d+ runs met is_missing\.") as caught:
        explore(PAIR, metronome, sometimes=[has_begun, is_missing], **options)
    assert caught.value.check == "is_missing"
    tried = explore(PAIR, metronome, sometimes=[has_begun], **options)
    assert 0 < tried.sometimes["has_begun"] <= tried.runs
    assert replace(tried, sometimes={}) == explore(PAIR, metronome, **options)
    assert "not checked: no condition was given" in caplog.text


def test_the_search_goes_on_past_an_undecided_run_and_does_not_shrink_it():
    calls = []

    def check(net):
        calls.append(net.digest)
        if any("crash" in state for state in net.states.values()):
            raise Undecided("too hard")

    def never_pauses(net):
        return not any("pause" in state for state in net.states.values())

    with pytest.raises(Failure, match="too hard") as caught:
        explore(PAIR, witness, duration=1, steps=2000, eventually=[check])
    assert caught.value.check == "undecided"
    assert calls[-1] == caught.value.digest
    assert len(calls) < 2000 / 50
    with pytest.raises(Failure, match="never_pauses"):
        explore(PAIR, witness, duration=1, steps=2000, shrink=False, eventually=[check, never_pauses])


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"minority": True}, "minority: got True; expected a list of at least three agents"),
        ({"minority": [0, 1]}, "at least three agents"),
        ({"minority": [0, 1, "s2"]}, "minority: agent 's2' is not in the graph"),
        ({"hold": "yes"}, "hold: got 'yes'"),
        ({"seconds": 0}, "seconds: got 0"),
        ({"jobs": 0}, "jobs: got 0"),
        ({"sometimes": has_begun}, "sometimes: .* expected a list"),
    ],
)
def test_invalid_options_are_refused(options, text):
    with pytest.raises((ValueError, TypeError), match=text):
        explore(TRIANGLE, metronome, **options)


USER_TESTS = """
from vicinal import explore

async def agent(node):
    await node.receive()

def test_seeds():
    print("default", explore({"a": []}, agent, steps=10**9).seeds)
    print("own", explore({"a": []}, agent, steps=10**9, seed=7).seeds)
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_the_options_of_pytest_apply_where_a_test_sets_nothing(tmp_path):
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    # Importing the fixtures must not add the options twice.
    (tmp_path / "conftest.py").write_text("from vicinal.runner.pytest_plugin import *")
    options = ["-s", "-p", "no:asyncio", "--vicinal-seed", "random", "--vicinal-seconds", "0.01"]
    command = [sys.executable, "-m", "pytest", *options]
    printed = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    (seed,) = re.findall(r"vicinal: --vicinal-seed (\d+) --vicinal-seconds 0\.01", printed)
    assert f"default ({seed},)" in printed
    assert "own (7,)" in printed
