"""Test that a call uses the functions and classes that it was given, whatever their names mean meanwhile.

Each visitor runs one script again, as under Streamlit, and differs from the others only in the number K.
"""

import asyncio
import copy
import dataclasses
import json
import pickle
import random
import runpy
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType

import cloudpickle
import pydantic_core
import pytest

import vicinal
from vicinal._caller import scenario_code
from vicinal.node._user_code import classes
from vicinal.node._user_code.imports import _refreshing_lock
from vicinal.node._user_code.scripts.code_digest import digest_value
from vicinal.runner.testing import assert_same_in_all_modes
from vicinal.topologies._python_api.from_python import _ScenarioBuilder

PAIR = [(0, 1)]
BIDS = {0: 6.0, 1: 4.0}
SCRIPT = """
import dataclasses
import math

import vicinal
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, measured
from vicinal.node.consensus.flooding import set_flooding


@vicinal.message
@dataclasses.dataclass
class Ping:
    number: int


def echo(config):
    for _ in range(5):
        heard = yield vicinal.Say(Ping({K}))
        assert type(heard.broadcasts[1 - config.agent]) is Ping
    return heard.broadcasts[1 - config.agent]


async def greet(node):
    node.store["sent"] = Ping({K})
    node.broadcast(Ping({K}))
    body = (await node.receive()).body
    node.state["heard"] = body.number if type(body) is type(node.store["sent"]) is Ping else None
    return body


def heard_own_number(net):
    return all(state.get("heard", {K}) == {K} for state in net.states.values())


def answer(inputs):
    return {K}


def plant(config):
    while True:
        yield {{0: {K}, 1: {K}}}


def measure(config):
    return (yield from config.world.act(0))


def worth(x):
    return {K} * math.log(1 + x)


class Fee(DirectMechanism[float]):
    claims = Claims()

    def protocol(self, agent, value, routes):
        yield from set_flooding(agent, (value,), routes.neighbours, routes.diameter)
        return Allocation([1.0], payment=float({K}) - value)

    def utility(self, value, allocation):
        return {K} * allocation[0]

    def checks(self, found):
        yield measured("visitor-{K}", 0.0, 1.0, "always")
"""


@pytest.fixture
def visit(tmp_path, monkeypatch):
    """Return a function that runs the script with some K, as a new ``__main__`` or in the given one."""
    monkeypatch.setitem(sys.modules, "__main__", sys.modules["__main__"])

    def run_script(k, main=None):
        main = main or ModuleType("__main__")
        file = tmp_path / f"page_{k}.py"
        file.write_text(SCRIPT.format(K=k))
        main.__file__ = str(file)
        sys.modules["__main__"] = main
        exec(compile(file.read_text(), file, "exec"), vars(main))
        return main

    return run_script


@pytest.fixture
def after_naming(monkeypatch):
    """Return a function that sets what happens whenever a call has turned its arguments into names."""
    build = _ScenarioBuilder.build

    def set_action(action):
        def build_and_act(builder, seed):
            loaded = build(builder, seed)
            action()
            return loaded

        monkeypatch.setattr(_ScenarioBuilder, "build", build_and_act)

    return set_action


@pytest.fixture
def first(visit, after_naming):
    """Return the script with K = 1. During each call, another visitor runs it with K = 2."""
    after_naming(lambda: in_another_thread(visit, 2))
    return visit(1)


def in_another_thread(function, *arguments):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *arguments).result()


def returned_number(result):
    return {"number": result.values[0].number}


def swept_numbers(agent, **options):
    table = vicinal.sweep(PAIR, agent, seeds=2, metrics=returned_number, library="pyarrow", **options)
    return table["number"].to_pylist()


# Each kind of argument


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_run_keeps_its_agent_and_the_class_of_its_values(first, mode):
    assert vicinal.run(PAIR, first.echo, **{mode: True}).values == {0: first.Ping(1), 1: first.Ping(1)}


def test_a_run_keeps_its_async_agent_and_its_conditions(first):
    conditions = {"always": [first.heard_own_number], "eventually": [first.heard_own_number]}
    result = vicinal.run(PAIR, first.greet, virtual=True, **conditions)
    assert (result.passed, result.values[0]) == (True, first.Ping(1))


def test_a_run_keeps_its_world(first):
    assert vicinal.run(PAIR, first.measure, world=first.plant, lockstep=True).values == {0: 1, 1: 1}


def return_one(config):
    yield vicinal.Say()
    return 1


def test_a_sweep_keeps_its_expected_answer(first):
    table = vicinal.sweep(
        lambda seed: PAIR, return_one, expected=first.answer, seeds=2, lockstep=True, library="pyarrow"
    )
    assert table["distance"].to_pylist() == [0, 0]


@pytest.mark.extended("fits a utility")
def test_a_run_keeps_its_utilities(first):
    utilities = {0: first.worth, 1: first.worth}
    result = vicinal.run(PAIR, "private-goods", utilities=utilities, capacities=[2.0], lockstep=True)
    # Each gets one unit, where the slope of K log(1 + x) is K / 2.
    assert result.prices[0][0] == pytest.approx(0.5, abs=0.01)


def test_a_result_keeps_its_mechanism_after_the_call(first, visit):
    result = vicinal.run(PAIR, first.Fee, private=BIDS, lockstep=True)
    later = vicinal.run(PAIR, visit(2).Fee, private=BIDS, lockstep=True)
    assert (result.payment, later.payment) == ({0: -5.0, 1: -3.0}, {0: -4.0, 1: -2.0})
    assert (result.checks[-1].name, later.checks[-1].name) == ("visitor-1", "visitor-2")


def test_what_a_result_keeps_stays_out_of_its_copies(first):
    result = vicinal.run(PAIR, first.Fee, private=BIDS, lockstep=True)
    assert pickle.loads(pickle.dumps(result)).numbers == result.numbers
    assert json.dumps(dataclasses.asdict(result)["_family"]) == "null"
    result = vicinal.run(PAIR, first.echo, lockstep=True)
    assert pickle.loads(pickle.dumps(result)).values[0].number == 1
    assert copy.deepcopy(result).values[0].number == 1


def test_libraries_can_encode_and_hash_a_result_that_keeps_its_mechanism(first):
    """FastAPI encodes a handler's result with pydantic, and joblib hashes the arguments that it caches."""
    joblib = pytest.importorskip("joblib")
    result = vicinal.run(PAIR, first.Fee, private=BIDS, lockstep=True)
    assert json.loads(pydantic_core.to_json(result))["numbers"]["payment"] == {"0": -5.0, "1": -3.0}
    assert joblib.hash(result) != joblib.hash(dataclasses.replace(result, rounds=result.rounds + 1))


@pytest.mark.parametrize(("expected", "passed"), [(1, True), (2, False)])
def test_an_encoded_result_says_whether_the_run_passed(expected, passed):
    """FastAPI encodes the fields of a dataclass, with ``asdict`` or with pydantic."""

    def one(config):
        yield vicinal.Say()
        return 1

    result = vicinal.run(PAIR, one, expected=expected, lockstep=True)
    assert dataclasses.asdict(result)["passed"] is passed
    assert json.loads(pydantic_core.to_json(result))["passed"] is passed
    assert pickle.loads(pickle.dumps(result)).passed is passed
    assert "passed" not in result.as_dict()  # result.json has it as kept_promise


def test_a_result_that_is_read_after_its_class_was_defined_again_can_be_pickled(visit):
    main = visit(1)
    result = vicinal.run(PAIR, main.echo, lockstep=True)
    visit(2, main)
    assert result.values[0].number == 1
    assert pickle.loads(pickle.dumps(result)).values[0] == main.Ping(1)


def test_a_run_keeps_the_function_of_a_module(tmp_path, monkeypatch, after_naming):
    text = "import vicinal\ndef one(config):\n    yield vicinal.Say()\n    return 1\n"
    (tmp_path / "rebound_agents.py").write_text(text + text.replace("one", "two").replace("1", "2"))
    monkeypatch.syspath_prepend(tmp_path)
    import rebound_agents

    monkeypatch.setitem(sys.modules, "rebound_agents", sys.modules.pop("rebound_agents"))
    after_naming(lambda: setattr(rebound_agents, "one", rebound_agents.two))
    assert vicinal.run(PAIR, rebound_agents.one, lockstep=True).values == {0: 1, 1: 1}


# Each door


def test_a_sweep_keeps_its_agent(first):
    assert swept_numbers(first.echo, lockstep=True) == [1, 1]


def test_the_copy_of_a_sweep_does_not_reach_another_call(visit):
    main = visit(1)
    values = []

    def run_beside():
        values.append(vicinal.run(PAIR, visit(2, main).echo, lockstep=True).values[0].number)

    def metrics(result):
        in_another_thread(hooks.run_beside)
        return {}

    hooks = sys.modules["hooks_of_a_sweep"] = ModuleType("hooks_of_a_sweep")  # which the copy only imports
    hooks.run_beside = run_beside
    try:
        vicinal.sweep(PAIR, main.echo, lockstep=True, metrics=metrics, library="pyarrow")
    finally:
        del sys.modules["hooks_of_a_sweep"]
    assert values == [2]


def test_a_comparison_keeps_its_mechanism(first):
    table = vicinal.compare(PAIR, [first.Fee], private=BIDS, lockstep=True, library="pyarrow")
    assert table["payments"].to_pylist() == [(1 - 6) + (1 - 4)]


@pytest.mark.extended("many runs")
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize("search", [vicinal.search_false_inputs, vicinal.find_equilibria])
def test_a_search_for_lies_keeps_its_mechanism(visit, after_naming, search):
    main = visit(1)
    options = {"iterations": 1} if search is vicinal.find_equilibria else {}
    undisturbed = search(PAIR, main.Fee, runs=5, private=BIDS, **options)
    after_naming(lambda: setattr(main, "Fee", None))
    assert repr(search(PAIR, main.Fee, runs=5, private=BIDS, **options)) == repr(undisturbed)


@pytest.mark.extended("starts processes")
@pytest.mark.processes
def test_the_comparison_of_modes_keeps_its_agent(first):
    assert assert_same_in_all_modes(PAIR, first.echo).values[0] == first.Ping(1)


@pytest.fixture
def before_copying(monkeypatch):
    """Return a function that sets what happens before a module copies a script's code for processes."""

    def set_action(module, action):
        copy_code = module.copy_script_code

        def act_and_copy(*arguments, **keywords):
            action()
            return copy_code(*arguments, **keywords)

        monkeypatch.setattr(module, "copy_script_code", act_and_copy)

    return set_action


@pytest.mark.extended("starts processes")
@pytest.mark.processes
@pytest.mark.parametrize("name", ["greet", "echo"])
def test_a_run_in_processes_keeps_its_agent(visit, before_copying, name):
    main = visit(1)
    before_copying(scenario_code, lambda: in_another_thread(visit, 2))
    assert vicinal.run(PAIR, getattr(main, name), plot=False).values == {0: main.Ping(1), 1: main.Ping(1)}


@pytest.mark.extended("imports the project in two processes")
@pytest.mark.parametrize("is_new_main", [True, False], ids=["visitor", "loop"])
@pytest.mark.parametrize("name", ["echo", "Fee"])
def test_compose_writes_the_code_that_it_was_given(visit, after_naming, tmp_path, name, is_new_main):
    pytest.importorskip("yaml")
    main = visit(1)
    if is_new_main:
        after_naming(lambda: visit(2))
    else:
        after_naming(lambda: setattr(main, name, main.answer))
    folder = vicinal.compose(PAIR, getattr(main, name), private=BIDS, out=tmp_path / "project", page=False)
    written = runpy.run_path(str(folder / "agent.py"))
    assert name in written
    assert {"echo": "Say(Ping(1))", "Fee": "float(1) - value"}[name] in (folder / "agent.py").read_text()


# Classes


def test_a_simulation_keeps_its_classes_between_its_steps(visit):
    main = visit(1)
    simulation = vicinal.Simulation(PAIR, main.greet, duration=3, faults={"latency": 1.0})
    held = simulation.hold(0, 1)
    simulation.advance(0.5)  # one message is on its way, and the other held
    vicinal.Simulation(PAIR, visit(2).greet).run()
    assert held.messages[0].body == main.Ping(1)
    simulation.kill(0, down=0)
    held.release()
    assert in_another_thread(simulation.run).results == {0: main.Ping(1), 1: main.Ping(1)}


def test_a_stored_run_opens_with_the_latest_class(visit):
    result = vicinal.run(PAIR, visit(1).echo, lockstep=True)
    latest = in_another_thread(visit, 2)
    assert vicinal.open_run(result.run_dir).values[0] == latest.Ping(1)


def test_a_stored_run_opens_with_an_older_class_that_it_has_just_used(visit):
    main = visit(1)
    visit(2)
    assert vicinal.open_run(vicinal.run(PAIR, main.echo, lockstep=True).run_dir).values[0] == main.Ping(1)


def test_a_copy_of_a_class_is_declared_under_the_name_of_the_original(monkeypatch):
    @vicinal.message
    @dataclasses.dataclass
    class Local:
        number: int

    data = cloudpickle.dumps(Local)
    monkeypatch.setattr(cloudpickle.cloudpickle, "_DYNAMIC_CLASS_TRACKER_BY_ID", {})  # as in another process
    copied = pickle.loads(data)
    assert copied is not Local
    assert classes.find_name(copied) == classes.find_name(Local) == f"{__name__}:{Local.__qualname__}"


def test_a_declaration_does_not_change_the_digest_of_a_class(script, monkeypatch):
    monkeypatch.setattr(classes, "FOREIGN", [])  # or the class would join the projects of later tests
    main = script("import dataclasses\n@dataclasses.dataclass\nclass Ping:\n    number: int")
    before = digest_value(main.Ping).text
    assert digest_value(vicinal.message(main.Ping)).text == before


# Several calls at once


def test_a_sweep_refreshes_the_import_caches_while_no_other_thread_can(visit, monkeypatch):
    was_alone = []
    monkeypatch.setattr("importlib.invalidate_caches", lambda: was_alone.append(_refreshing_lock.locked()))
    swept_numbers(visit(1).echo, lockstep=True)
    assert set(was_alone) == {True}


def explore(main):
    vicinal.explore(PAIR, main.greet, duration=1, steps=3000, always=[main.heard_own_number])
    return vicinal.Simulation(PAIR, main.greet).run().results[0]


CALLS = {
    "lockstep": lambda main: vicinal.run(PAIR, main.echo, lockstep=True).values[0],
    "virtual": lambda main: vicinal.run(PAIR, main.echo, virtual=True).values[0],
    "async": lambda main: vicinal.run(PAIR, main.greet, virtual=True).values[0],
    "processes": lambda main: vicinal.run(PAIR, main.echo).values[0],
    "async-processes": lambda main: vicinal.run(PAIR, main.greet).values[0],
    "hosts": lambda main: vicinal.run(PAIR, main.echo, hosts=1).values[0],
    "sweep": lambda main: main.Ping(swept_numbers(main.echo, out=False)[1]),
    "explore": explore,
}


@pytest.mark.extended("several runs, some in processes")
@pytest.mark.processes
@pytest.mark.parametrize("seed", range(2))
def test_visitors_who_call_at_once_each_get_their_own_result(visit, after_naming, seed):
    modes = random.Random(seed).sample(list(CALLS) * 2, 2 * len(CALLS))
    has_named, may_go_on = threading.Semaphore(0), threading.Event()

    def wait_for_the_others():
        if not may_go_on.is_set():
            has_named.release()
            assert may_go_on.wait(60)

    def call(mode, main):
        if mode == "explore":  # which names nothing
            wait_for_the_others()
        return CALLS[mode](main)

    after_naming(wait_for_the_others)
    visitors = []
    with ThreadPoolExecutor(len(modes)) as pool:
        try:
            for k, mode in enumerate(modes):
                visitors.append((main := visit(k), pool.submit(call, mode, main)))
                assert has_named.acquire(timeout=60)
        finally:
            may_go_on.set()
    assert [future.result() for _, future in visitors] == [
        main.Ping(k) for k, (main, _) in enumerate(visitors)
    ]


@pytest.mark.parametrize("in_threads", [False, True], ids=["tasks", "to_thread"])
def test_the_tasks_of_one_thread_each_get_their_own_result(visit, in_threads):
    async def start_all():
        started = []
        for k, mode in enumerate(random.Random(0).choices(["lockstep", "virtual"], k=4)):
            main = visit(k)
            if in_threads:
                call = asyncio.to_thread(vicinal.run, PAIR, main.echo, **{mode: True})
            else:
                call = vicinal.run_async(PAIR, main.echo, **{mode: True})
            started.append((main, asyncio.create_task(call)))
            await asyncio.sleep(0)  # the call begins, and then the script runs again
        return [(main, await task) for main, task in started]

    for k, (main, result) in enumerate(asyncio.run(start_all())):
        assert result.values[0] == main.Ping(k)
