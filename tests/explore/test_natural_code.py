"""Agents, states and conditions as people write them at first."""

import asyncio
import dataclasses
import inspect
import math
import subprocess
import sys
import uuid
from decimal import Decimal

import pytest

import vicinal
from vicinal import Simulation, explore, search

PAIR = [(0, 1)]
SHORT = {"duration": 1}
LATE_JOIN = {"event": [{"kind": "join", "at": 2, "agents": [1]}]}


class Replica:
    def __init__(self, node):
        self.node = node
        self.greeting = asyncio.create_task(node.receive())  # this needs a running loop

    async def run(self):
        self.node.broadcast("hello")
        return (await self.greeting).sender


@dataclasses.dataclass(frozen=True)
class Service:
    async def __call__(self, node):
        return await Replica(node).run()


def simulate(graph, agent, **options):
    return Simulation(graph, agent, **options).run()


IN_PROCESSES = [pytest.mark.processes, pytest.mark.extended("real processes")]


@pytest.mark.parametrize("in_processes", [False, pytest.param(True, marks=IN_PROCESSES)])
@pytest.mark.parametrize("agent", [lambda node: Replica(node).run(), Service()])
def test_an_agent_is_any_callable_that_returns_a_coroutine(in_processes, agent):
    results = vicinal.run(PAIR, agent, duration=60).values if in_processes else simulate(PAIR, agent).results
    assert results == {0: 1, 1: 0}


def test_a_callable_that_returns_no_coroutine_is_refused_and_is_no_failure():
    with pytest.raises(TypeError, match="plain function <lambda>; expected"):
        explore(PAIR, lambda node: Replica(node).run, **SHORT)


@pytest.mark.parametrize("value", [b"x", Decimal(1), object(), math.inf, {frozenset(): 1}, Service])
def test_a_state_may_hold_any_object_under_explore(value):
    async def agent(node):
        node.state["value"] = value
        await Replica(node).run()

    assert explore(
        PAIR, agent, eventually=[lambda net: net.states[1]["value"] == value], steps=600, **SHORT
    ).complete_runs


async def keep_set(node):
    node.state["items"] = {1, 2}
    node.broadcast("hello")


def both_have_set(net):
    return net.states[0]["items"] == net.states[1]["items"] == {1, 2}


def test_a_condition_may_name_an_agent_before_its_start():
    checks = {"always": [both_have_set], "sometimes": [both_have_set]}
    tried = explore(PAIR, keep_set, without=["crash"], steps=600, **checks, **SHORT)
    assert tried.sometimes == {"both_have_set": tried.runs}
    with Simulation(PAIR, keep_set, faults=LATE_JOIN) as sim:
        assert sim.run_until(both_have_set) == 2


def test_a_key_that_is_no_node_is_an_error():
    with pytest.raises(KeyError, match="'1'"):
        simulate(PAIR, keep_set, always=[lambda net: net.states["1"]], **SHORT)


@pytest.mark.parametrize("play", [Simulation.run, lambda sim: sim.advance(1)])
def test_a_condition_that_could_never_be_evaluated_is_an_error(play):
    sim = Simulation(PAIR, keep_set, faults=LATE_JOIN, always=[both_have_set], **SHORT)
    with pytest.raises(KeyError, match="1 has not started"), sim:
        play(sim)


@pytest.mark.parametrize("run", [simulate, search, pytest.param(vicinal.run, marks=IN_PROCESSES)])
def test_a_condition_sees_a_set_in_the_final_states(run):
    assert run(PAIR, keep_set, eventually=[both_have_set])


@pytest.mark.parametrize("virtual", [True, pytest.param(False, marks=IN_PROCESSES)])
def test_a_scenario_waits_for_the_start_and_keeps_a_set(tmp_path, virtual):
    (tmp_path / "kept_sets.py").write_text(inspect.getsource(keep_set) + inspect.getsource(both_have_set))
    scenario = tmp_path / "sets.toml"
    scenario.write_text(
        '[topology]\ngenerator = "path"\nagents = 2\n[mechanism]\n'
        'agent = "kept_sets:keep_set"\n'
        'always = ["kept_sets:both_have_set"]\neventually = ["kept_sets:both_have_set"]\n'
    )
    always, eventually = vicinal.run(scenario, virtual=virtual, plot=False).numbers["conditions"]
    assert always["flaw"] is None
    assert (eventually["checked"], eventually["flaw"]) == (True, None)


class Log:
    def __init__(self):
        self.entries = []


async def keep_log(node):
    node.state["log"] = Log()
    node.state["log"].entries.append(node.id)


def have_logs(net):
    return all(isinstance(state["log"], Log) for state in net.states.values())


def test_a_state_may_hold_any_object_of_the_users_own_classes():
    result = vicinal.run(PAIR, keep_log, eventually=[have_logs], virtual=True, out=False)
    assert result.passed
    assert list(result.states.values())[1]["log"].entries == [list(result.states)[1]]
    assert any("each Log arrives as a SimpleNamespace" in notice for notice in result.notices)
    assert all(
        type(state["log"]) is Log for state in vicinal.Simulation(PAIR, keep_log).run().states.values()
    )


@pytest.mark.processes
@pytest.mark.extended("real processes")
def test_a_condition_in_processes_does_not_judge_an_object_that_has_lost_its_class():
    with pytest.raises(vicinal.Failure, match="loses each Log when it leaves its process"):
        vicinal.run(PAIR, keep_log, eventually=[have_logs], duration=1, out=False)


def test_agents_in_a_search_draw_different_random_ids():
    async def agent(node):
        return uuid.uuid4().hex

    options = {"seeds": [0], "eventually": [lambda net: net.results[0] != net.results[1]], **SHORT}
    assert search(PAIR, agent, **options) == 1
    assert search(PAIR, agent, intercept=True, **options) == 1


@pytest.mark.parametrize("duplicate", [True, False])
def test_the_diagram_says_if_a_held_message_is_a_copy(duplicate):
    with Simulation(PAIR, Service()) as sim:
        sim.hold(0, 1, duplicate=duplicate)
        sim.advance(1)
        assert ("a copy" in sim.diagram()) == duplicate


LOGGING_TEST = """
import asyncio, logging
from vicinal import explore

async def agent(node):
    if node.id:
        node.state["starts"] = node.store["starts"] = node.store.get("starts", 0) + 1
        logging.warning("%s", node.state)
        await asyncio.sleep(9)

def test_starts_once():
    logging.warning("before")
    always = [lambda net: {"starts": 2} not in net.states.values()]
    explore([(0, 1)], agent, duration=1, always=always)
"""


@pytest.mark.extended("pytest in another process")
def test_pytest_shows_the_log_of_the_reported_run(tmp_path):
    (tmp_path / "test_log.py").write_text(LOGGING_TEST)
    command = [sys.executable, "-m", "pytest", "--log-format=LOG %(message)s"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    logged = [line for line in output.splitlines() if line.startswith("LOG")]
    assert logged == ["LOG before", "LOG {'starts': 1}", "LOG {'starts': 2}"]


def test_a_state_may_be_as_deep_as_json_allows():
    async def build_chain(node):
        for _ in range(600):  # over half of Python's limit on recursion
            node.state = {"previous": node.state}

    assert list(Simulation([("a", "b")], build_chain).run().states["a"]) == ["previous"]


def test_an_attribute_of_the_user_does_not_seed_the_generator():
    async def draw(node):
        node._seed = 5
        return node.random.random()

    assert len(set(Simulation([("a", "b")], draw).run().results.values())) == 2
