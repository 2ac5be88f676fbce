"""Test what a test with a workload needs: spared agents, and messages that lead to a mistake."""

import asyncio
import functools
import importlib.util
import random

import pytest

from vicinal import Failure, Simulation, explore
from vicinal._explore.arguments import build_setup
from vicinal._explore.searching.plans import FAULT_CLASSES, Plan, Planner
from vicinal._explore.searching.step_kinds import StepClassifier
from vicinal._explore.searching.strikes import StruckRun
from vicinal.agents import Nondeterministic
from vicinal.topologies.faults import FaultsSection

GRAPH = {"tester": ["s0", "s1", "s2"], "s0": ["s1", "s2"]}
SMALL = {"duration": 1, "steps": 3000, "progress": False}


async def chatter(node):
    node.state["restarted"] = "started" in node.store
    node.store["started"] = True
    while True:
        with node.operation("read"):
            node.broadcast("ping")
        node.state["heard"] = (await node.receive()).sender
        await asyncio.sleep(0.1)


def list_events(spare, classes=FAULT_CLASSES):
    setup, _ = build_setup(GRAPH, chatter, duration=1)
    rng = random.Random(0)
    classifier = StepClassifier(setup.configs)
    planner = Planner(setup, rng, list(classes), drift=0, until=0.9, spare=spare)
    events = []
    for number in range(100):
        plan = planner.add_holds(planner.draw(number, classifier.counts))
        plan = planner.add_permanent_crashes(plan, ["s0", "s1", "s2"])
        world = StruckRun(setup, plan, classifier, rng, spare=spare)
        world.run_plan(1000)
        classifier.count_run(world.seen)
        events += world.events
    return events


def list_struck_agents(spare):
    struck = set()
    for event in list_events(spare):
        groups = getattr(event, "groups", [getattr(event, "agents", ())])
        struck |= {(event.kind, name) for group in groups for name in group}
    return struck


@pytest.mark.extended("takes over a quarter of a second")
def test_no_kind_of_plan_strikes_a_spared_agent():
    expected = {(kind, name) for kind in ("crash", "pause", "partition") for name in ("s1", "s2")}
    assert list_struck_agents(["tester", "s0"]) == expected


@pytest.mark.parametrize(
    ("spare", "seed", "links"),
    [
        (["tester"], 1, {("s0", "s1"), ("s1", "s0")}),
        (["tester"], 2, None),
        ([], 1, None),
        (["tester", "s0"], 1, None),  # s1 has no link left to cut
    ],
)
def test_half_of_the_isolations_leave_spared_agents_in_touch_with_both_sides(spare, seed, links):
    setup, _ = build_setup(GRAPH, chatter, duration=1)
    plan = Plan(seed, FaultsSection(), until=0.9, patience=1)
    world = StruckRun(setup, plan, StepClassifier(setup.configs), random.Random(0), spare=spare)
    event = world.build_isolation(("s1",), 0.2, 0.5)
    world.close()
    assert (event.at, event.lasts) == (0.2, 0.5)
    if links is None:
        assert event.groups == (("s1",),)
    else:
        assert set(event.links) == links


@pytest.mark.extended("takes over a quarter of a second")
def test_without_loss_no_link_is_cut_around_spared_agents():
    kinds = {event.kind for event in list_events(["tester"], [x for x in FAULT_CLASSES if x != "loss"])}
    assert kinds == {"crash", "pause", "hold"}


def test_a_pass_says_who_was_spared():
    def tester_never_crashed(net):
        return not net.states.get("tester", {}).get("restarted")

    with pytest.raises(Failure):
        explore(GRAPH, chatter, always=[tester_never_crashed], shrink=False, **SMALL)
    tried = explore(GRAPH, chatter, always=[tester_never_crashed], spare=["tester"], **SMALL)
    assert tried.faults["crash"]
    assert "Spared from crashes, pauses and isolation: tester." in str(tried)


@pytest.mark.parametrize(
    ("spare", "text"),
    [("tester", "expected a list"), (["x"], "'x' is not in"), (["tester", "s0", "s1", "s2"], "every agent")],
)
def test_a_wrong_list_of_spared_agents_is_refused(spare, text):
    with pytest.raises(ValueError, match=f"^spare: .*{text}"):
        explore(GRAPH, chatter, spare=spare)


@pytest.mark.parametrize(("function", "error", "line"), [("fail", Failure, 3), ("now", Nondeterministic, 5)])
def test_a_failure_in_an_installed_package_names_its_line_too(tmp_path, function, error, line):
    file = tmp_path / "site-packages" / "some_library.py"
    file.parent.mkdir()
    file.write_text(
        "import time\ndef fail():\n    return {}['x']\ndef now():\n    return time.thread_time()\n"
    )
    spec = importlib.util.spec_from_file_location("some_library", file)
    library = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(library)

    async def agent(node):
        getattr(library, function)()

    with pytest.raises(error, match=rf"test_testers\.py, line \d+\), in .*some_library\.py, line {line}\b"):
        Simulation(GRAPH, agent, audit=True).run()


def test_neither_the_standard_library_nor_a_package_that_calls_the_user_is_blamed():
    library = {}
    exec(compile("def call(function): function()", "/site-packages/some_library.py", "exec"), library)

    async def agent(node):
        library["call"](lambda: node.random.choice([]))

    with pytest.raises(Failure) as caught:
        Simulation(GRAPH, agent).run()
    assert caught.value.reason.count(".py") == caught.value.reason.count(__file__) == 1


class Predicate:
    def __call__(self):
        return False


@pytest.mark.parametrize("result", [functools.partial(bool, 0), Predicate(), Predicate])
def test_a_condition_that_returns_a_callable_is_refused(result):
    with pytest.raises(TypeError, match=f"<lambda> returned a {type(result).__name__}, which counts as true"):
        Simulation(GRAPH, chatter, duration=0.1, eventually=[lambda net: result]).run()
