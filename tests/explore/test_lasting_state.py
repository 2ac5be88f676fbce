"""Whether a search names a variable that outlasts a crash does not depend on what ran before it."""

import asyncio
import functools
import gc
import itertools
import json
import math
import sys
import types
import weakref

import pytest

import vicinal

STAR = {"server": ["a", "b"]}
CRASH = {"event": [{"kind": "crash", "at": 0.2, "agents": ["server"], "down": 0.1}]}
MODULE_NUMBERS = itertools.count()

LOCK = """
import functools
import vicinal

async def serve(node, owners):
    if node.id != "server":
        node.state["holds"] = await node.call("server", "door") == node.id
        return
    async for message in node:
        node.reply(message, owners.setdefault("door", message.sender))

OWNERS = {}
SHARED = {"locks": {}}

async def in_module(node):
    await serve(node, OWNERS)

class InClass:
    owners = {}

    async def run(self, node):
        await serve(node, self.owners)

class Service:
    def __init__(self, owners):
        self.owners = owners

    async def run(self, node):
        await serve(node, self.owners)

def close_over(table):
    async def agent(node):
        await serve(node, table)
    return agent

def close_over_nested(tables):
    async def agent(node):
        await serve(node, tables["locks"])
    return agent

def make_flag():
    has_started = False
    async def agent(node):
        nonlocal has_started
        has_started = True
    return agent

async def in_default(node, owners={}):
    await serve(node, owners)

def in_rounds(config):
    OWNERS["door"] = "a"
    yield vicinal.Say(0)

closure, service, flag = close_over({}), Service({}), make_flag()
"""

# An expression that gives the agent, perhaps as a new object each time -> the name in the notice.
AGENTS = {
    "in_module": "OWNERS",
    "InClass": "InClass.owners",
    "closure": "table in the closure",
    "flag": "has_started in the closure",
    "in_default": "the default of owners",
    "service.run": "owners in the Service object",
    "Service(OWNERS).run": "owners in the Service object",
    "close_over(OWNERS)": "table in the closure",
    "close_over_nested(dict(SHARED))": "tables in the closure",
    "functools.partial(serve, owners=OWNERS)": "the argument owners",
}


@pytest.fixture
def lock(monkeypatch, tmp_path):
    """A new module with the README's broken lock in many spellings."""
    module = types.ModuleType(f"lock_{next(MODULE_NUMBERS)}")
    module.__file__ = str(tmp_path / f"{module.__name__}.py")
    (tmp_path / module.__file__).write_text(LOCK)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    exec(compile(LOCK, module.__file__, "exec"), vars(module))
    return module


@pytest.fixture
def notices_of(caplog):
    def call_and_list(call, *arguments, **options):
        caplog.clear()
        call(*arguments, **options)
        logged = [record.args[0] if record.args else record.msg for record in caplog.records]
        return [notice for notice in logged if getattr(notice, "name", None) == "shared-state"]

    return call_and_list


def one_holder(net):
    return sum(state.get("holds", False) for state in net.states.values()) <= 1


def simulate(agent, **options):
    vicinal.Simulation(STAR, agent, duration=1, **options).run()


def search(agent):
    vicinal.search(STAR, agent, seeds=[0], duration=1, always=[one_holder])


def explore(agent, **options):
    return vicinal.explore(STAR, agent, duration=1, always=[one_holder], steps=700, **options)


def run(agent):
    vicinal.run(STAR, agent, duration=1, virtual=True, out=False)


@pytest.mark.parametrize("before", [simulate, search])
@pytest.mark.parametrize("expression", AGENTS)
def test_every_later_search_names_the_variable(lock, notices_of, before, expression):
    before(eval(expression, vars(lock)))
    for _ in range(2):
        (notice,) = notices_of(search, eval(expression, vars(lock)))
        assert AGENTS[expression] in notice


def test_a_closure_that_has_gone_leaves_its_table_remembered(lock, notices_of):
    agent = lock.close_over(lock.OWNERS)
    simulate(agent)
    reference = weakref.ref(agent)
    del agent
    gc.collect()
    assert reference() is None
    assert "OWNERS" in notices_of(search, lock.in_module)[0]


@pytest.mark.shared_state
@pytest.mark.parametrize("call", [search, explore, functools.partial(simulate, faults=CRASH)])
def test_a_variable_that_outlasts_a_crash_fails_the_test_every_time(lock, call):
    for _ in range(2):
        with pytest.raises(vicinal.Failure, match=r"InClass\.owners") as caught:
            call(lock.InClass)
        assert caught.value.check == "shared-state"


def test_the_marker_lets_a_search_pass(lock):
    assert explore(lock.InClass).lasting_variables == (f"{lock.__name__}.InClass.owners",)


@pytest.mark.shared_state
def test_a_cache_of_functools_fails_no_search():
    @functools.cache
    def list_doors(count):
        return list(range(count))

    async def agent(node):
        node.state["doors"] = len(list_doors(3))

    search(agent)
    simulate(agent, faults=CRASH)


@pytest.mark.parametrize("expression", ["in_module", "InClass", "closure", "service.run"])
def test_a_search_names_what_a_run_has_changed(lock, notices_of, expression):
    run(eval(expression, vars(lock)))
    assert AGENTS[expression] in notices_of(search, eval(expression, vars(lock)))[0]


def test_a_search_names_what_agents_in_rounds_have_changed(lock, notices_of):
    result = vicinal.run(STAR, lock.in_rounds, lockstep=True, out=False)
    assert any("OWNERS" in notice for notice in result.notices)
    assert "OWNERS" in notices_of(search, lock.in_module)[0]


def test_a_change_that_a_run_has_undone_is_remembered(notices_of):
    queue = []

    async def work(node):
        queue.append("job")
        await asyncio.sleep(0.5)
        queue.clear()

    simulate(work, faults=CRASH)
    assert "queue in the closure" in notices_of(search, work)[0]  # which has no crash at which to look


def test_a_simulation_names_the_variable_only_if_an_agent_crashes(lock, notices_of):
    assert not notices_of(simulate, lock.InClass)
    assert not notices_of(simulate, lock.InClass)
    (notice,) = notices_of(simulate, lock.InClass, faults=CRASH)
    assert "InClass.owners" in notice


@pytest.mark.parametrize("calls", [1, 30])
def test_a_simulation_that_is_never_closed_names_the_variable_at_a_kill(lock, notices_of, calls):
    simulation = vicinal.Simulation(STAR, lock.InClass)
    for _ in range(calls):
        assert not notices_of(simulation.advance, 0.1)
    assert len(notices_of(simulation.kill, "server")) == 1
    assert not notices_of(simulation.run)


@pytest.mark.parametrize("size", [0, 500])
def test_a_search_names_what_a_late_call_of_an_open_simulation_has_changed(lock, notices_of, size):
    lock.OWNERS.update(dict.fromkeys(range(size)))
    simulation = vicinal.Simulation(STAR, lock.in_module)
    for _ in range(30):
        simulation.advance(0)
    assert "door" not in lock.OWNERS
    simulation.advance(1)
    assert "OWNERS" in notices_of(search, lock.in_module)[0]


@pytest.mark.parametrize("first_change", [1, 30])
def test_a_table_that_only_the_test_changes_stays_quiet(notices_of, first_change):
    plant = {"level": 0}

    async def read(node):
        while True:
            node.state["level"] = plant["level"]
            await asyncio.sleep(0.1)

    def step_plant():
        with vicinal.Simulation(STAR, read) as simulation:
            for level in range(60):
                plant["level"] = level if level >= first_change else 0
                simulation.advance(0.01)
            simulation.kill("server")

    assert not notices_of(step_plant)
    assert not notices_of(search, read)


def test_a_variable_that_the_agents_do_not_mention_stays_quiet(lock, notices_of):
    simulate(lock.InClass)
    assert not notices_of(search, lock.close_over({"door": "a"}))


def test_a_table_inside_a_changed_object_stays_quiet(lock, notices_of):
    table = {"door": "a", "since": math.nan}
    simulate(lock.close_over_nested({"locks": {}, "fixed": table}))
    assert not notices_of(search, lock.close_over(table))


def test_a_name_that_now_has_another_table_stays_quiet(lock, notices_of):
    simulate(lock.in_module)
    lock.OWNERS = {"door": "nobody"}
    assert not notices_of(search, lock.in_module)


def test_a_table_that_the_test_has_added_to_is_still_named(lock, notices_of):
    simulate(lock.in_module)
    lock.OWNERS["gate"] = "b"
    assert notices_of(search, lock.in_module)


def test_the_memory_keeps_no_object_alive():
    class Token:
        pass

    def simulate_and_refer():
        class Agent:
            seen = {}  # noqa: RUF012 - the mistake

            async def run(self, node):
                Agent.seen[node.id] = tokens[node.id] = Token()

        tokens = {}
        simulate(Agent)
        return [weakref.ref(x) for x in (Agent, *tokens.values())]

    references = simulate_and_refer()
    gc.collect()
    assert [reference() for reference in references] == [None] * 4


@pytest.mark.processes
@pytest.mark.extended("starts workers")
@pytest.mark.parametrize("before", [lambda agent: None, simulate], ids=["first", "second"])
def test_a_search_in_workers_names_the_variable_once(lock, notices_of, monkeypatch, tmp_path, before):
    monkeypatch.syspath_prepend(tmp_path)
    before(lock.InClass)
    (notice,) = notices_of(functools.partial(explore, jobs=2), lock.InClass)
    assert "InClass.owners" in notice


@pytest.mark.processes
@pytest.mark.extended("repeats a seed in another process")
@pytest.mark.parametrize("ignored", [[], ["shared-state"]])
def test_a_scenario_fails_unless_it_ignores_the_variable(tmp_path, capsys, ignored):
    from vicinal._cli.entry_point import main

    module = f"lock_{next(MODULE_NUMBERS)}"
    (tmp_path / f"{module}.py").write_text(LOCK)
    scenario = tmp_path / "lock.toml"
    scenario.write_text(
        f'[topology]\nedges = [["server", "a"]]\n[mechanism]\nagent = "{module}:InClass"\nduration = 1\n'
        f"[notices]\nignore = {json.dumps(ignored)}\n"
    )
    assert main(["simulate", str(scenario), "--explore", "--steps", "700"]) == (0 if ignored else 1)
    assert ("InClass.owners" in "".join(capsys.readouterr())) == (not ignored)
