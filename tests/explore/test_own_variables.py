"""In a simulation each agent has its own variables, and no test passes because of that."""

import ast
import asyncio
import collections
import functools
import gc
import heapq
import itertools
import os
import random
import re
import shlex
import sys
import threading
import time
import types
import typing
import uuid
import weakref

import numpy as np
import pytest

import vicinal

STAR = {"server": ["a", "b"]}
CRASH = {"event": [{"kind": "crash", "at": 0.2, "agents": ["server"], "down": 0.1}]}
PATH = [(0, 1), (1, 2)]

pytestmark = pytest.mark.shared_state
MODULE_NUMBERS = itertools.count()

LOCK = """
import asyncio
import functools

async def serve(node, owners):
    if node.id != "server":
        await asyncio.sleep(0.5 if node.id == "b" else 0.05)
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

async def in_default(node, owners={}):
    await serve(node, owners)

closure, service = close_over({}), Service({})
"""

AGENTS = [
    "in_module",
    "InClass",
    "closure",
    "in_default",
    "service.run",
    "close_over_nested(dict(SHARED))",
    "functools.partial(serve, owners=OWNERS)",
]


@pytest.fixture
def lock(monkeypatch, tmp_path):
    """A new module with the README's broken lock in many spellings."""
    module = types.ModuleType(f"lock_{next(MODULE_NUMBERS)}")
    module.__file__ = str(tmp_path / f"{module.__name__}.py")
    (tmp_path / module.__file__).write_text(LOCK)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    exec(compile(LOCK, module.__file__, "exec"), vars(module))
    return module


def one_holder(net):
    return sum(state.get("holds", False) for state in net.states.values()) <= 1


def nobody_has_company(net):
    return not any(state.get("company") for state in net.states.values())


def search(agent, *always, **options):
    return vicinal.search(PATH, agent, seeds=2, duration=1, always=always or [one_holder], **options)


def explore(agent, *always, **options):
    return vicinal.explore(PATH, agent, duration=1, always=always or [one_holder], steps=1500, **options)


def simulate(agent, *always, **options):
    return vicinal.Simulation(PATH, agent, duration=1, always=always or [one_holder], **options).run()


def catch_failure(call, *arguments, **options):
    with pytest.raises(vicinal.Failure) as caught:
        call(*arguments, **options)
    return caught.value


def read_advice(text):
    """Return the two declarations that a failure offers: shared, and own."""
    return [ast.literal_eval(x) for x in re.findall(r"pass variables=(\{.*?\})", str(text))[:2]]


def ask(call, *arguments, **options):
    failure = catch_failure(call, *arguments, **options)
    assert failure.check == "undeclared-variable"
    return read_advice(failure.reason)


def assert_replays(failure, **names):
    line = str(failure).partition("To reproduce: ")[2].partition("\n")[0]
    repeated = catch_failure(eval, line, globals() | names)
    assert (repeated.check, repeated.digest) == (failure.check, failure.digest)


@pytest.mark.parametrize("expression", AGENTS)
def test_a_crash_gives_an_agent_new_variables_in_every_run(lock, expression):
    options = {"duration": 1, "always": [one_holder]}
    _, options["variables"] = ask(vicinal.Simulation(STAR, eval(expression, vars(lock)), **options).run)
    for _ in range(2):
        vicinal.Simulation(STAR, eval(expression, vars(lock)), **options).run()
        simulation = vicinal.Simulation(STAR, eval(expression, vars(lock)), faults=CRASH, **options)
        assert catch_failure(simulation.run).check == "one_holder"
    assert not lock.OWNERS


@pytest.mark.parametrize("call", [search, explore, simulate])
def test_a_table_with_a_flag_passes_in_silence_once_it_is_declared(call, caplog):
    squares, is_filled = None, False

    async def agent(node):
        nonlocal squares, is_filled
        if not is_filled:
            squares, is_filled = {k: k * k for k in range(3)}, True
        node.broadcast(squares[node.id])
        await asyncio.sleep(2)

    _, own = ask(call, agent)
    caplog.clear()
    call(agent, variables=own)
    assert (squares, caplog.messages) == (None, [])


@pytest.mark.parametrize("call", [search, explore, simulate])
def test_a_memo_needs_no_declaration(call, caplog):
    memo = {}

    def square(x):
        if x not in memo:
            memo[x] = x * x
        return memo[x]

    @functools.cache
    def cube(x):
        return x * square(x)

    async def agent(node):
        node.broadcast(square(node.id) + cube(node.id))
        await asyncio.sleep(2)

    call(agent)
    assert caplog.messages == []


class Entry(typing.NamedTuple):
    term: int


class Voter:
    votes = 0

    async def run(self, node):
        self.term = Entry(0).term
        self.term += 1
        self.votes += 1
        node.state["holds"] = self.term == self.votes


def test_a_sum_in_an_agents_attribute_changes_no_class():
    assert "Each agent has its own" not in str(catch_failure(search, Voter))


def build_counting_agent(holders):
    async def agent(node):
        heapq.heappush(holders, node.id)  # a change that the code does not show
        node.state["company"] = len(holders) - 1
        await asyncio.sleep(0.3)
        heapq.heappop(holders)

    return agent


def step(agent, *always, **options):
    with vicinal.Simulation(PATH, agent, duration=1, always=always, **options) as simulation:
        simulation.run_until(lambda net: net.states)
        simulation.advance(0.1)


@pytest.mark.parametrize("call", [search, explore, simulate, step])
def test_a_test_that_judges_through_a_variable_sees_all_agents_once_it_is_shared(call):
    agent = build_counting_agent([])
    shared, own = ask(call, agent, nobody_has_company)
    assert (shared, own) == ({"holders": "shared"}, {"holders": "own"})
    call(agent, nobody_has_company, variables=own)
    failure = catch_failure(call, agent, nobody_has_company, variables=shared)
    assert failure.check == "nobody_has_company"
    assert_replays(failure, agent=build_counting_agent([]))


def test_a_shared_variable_outlasts_the_crashes_that_explore_tries():
    restarted = []

    async def agent(node):
        if node.store.get("started"):
            restarted.append(node.id)
        node.store["started"] = True
        while True:
            node.state["company"] = any(other != node.id for other in restarted)
            await asyncio.sleep(0.2)

    failure = catch_failure(explore, agent, nobody_has_company, variables={"restarted": "shared"})
    assert failure.faults
    assert_replays(failure, agent=agent)


@pytest.mark.parametrize("call", [search, explore])
def test_a_lock_in_one_variable_cannot_hide_from_a_test_in_another(call):
    door, inside = {}, []

    async def agent(node):
        while door.setdefault("holder", node.id) != node.id:  # noqa: ASYNC110 - the mistake
            await asyncio.sleep(0.05)
        node.state["company"] = len(inside)
        inside.append(node.id)
        await asyncio.sleep(0.1)
        inside.clear()
        door.clear()

    assert ask(call, agent, nobody_has_company)[0] == {"door": "shared", "inside": "shared"}
    _, declared = ask(call, agent, lambda net: len(net.states) < 4, variables={"inside": "shared"})
    assert declared == {"inside": "shared", "door": "own"}
    assert catch_failure(call, agent, nobody_has_company, variables=declared).check == "nobody_has_company"


@pytest.mark.parametrize("gap", [0.0, 0.2])
def test_an_assert_in_a_stepped_simulation_sees_all_agents(gap):
    inside = set()

    async def agent(node):
        await asyncio.sleep(gap * node.id)
        assert not inside
        inside.add(node.id)
        await asyncio.sleep(0.1)
        inside.remove(node.id)

    shared, _ = ask(vicinal.Simulation(PATH, agent).advance, 1)
    with vicinal.Simulation(PATH, agent, variables=shared) as simulation:
        if gap:
            simulation.advance(1)
        else:
            assert catch_failure(simulation.advance, 1).check == "AssertionError"


def test_each_run_of_a_search_has_a_new_list_for_its_conditions():
    started = []

    async def agent(node):
        started.append(node.id)

    assert search(agent, lambda net: len(started) <= 3, eventually=[lambda net: len(started) == 3]) == 2
    assert not started


def test_a_variable_that_both_agents_and_a_condition_read_must_be_declared():
    holders = set()

    async def agent(node):
        if not holders:
            holders.add(node.id)

    failure = catch_failure(search, agent, lambda net: len(holders) <= 1)
    assert failure.check == "undeclared-variable"
    assert "variables={'holders': 'shared'}" in failure.reason
    assert search(agent, lambda net: len(holders) <= 1, variables={"holders": "shared"}) == 2


@pytest.mark.parametrize(
    ("variables", "text"),
    [
        ({"holder": "own"}, "got 'holder'.* such as holders"),
        ({"holders": "mine"}, "'own'"),
        (["x"], "a dict"),
    ],
)
def test_a_wrong_declaration_is_refused(variables, text):
    with pytest.raises(ValueError, match=f"variables: .*{text}"):
        search(build_counting_agent([]), variables=variables)


def test_what_agents_only_add_to_stays_the_tests():
    calls, events, table, reports = 0, [], {}, []

    async def agent(node, table, report):
        nonlocal calls
        calls += 1
        events.append(node.id)
        number = node.id
        table[number] = calls_by_agent = 1
        report(calls_by_agent)

    simulate(functools.partial(agent, table=table, report=reports.append))
    assert (calls, sorted(events), table, reports) == (3, [0, 1, 2], {0: 1, 1: 1, 2: 1}, [1, 1, 1])


def test_a_list_stays_the_tests_if_it_goes_through_a_constructor_and_a_function():
    seen, counts = [], {}

    def note(what, log):
        log.append(what)

    class Service:
        def __init__(self, number, out, level=0):
            self.out = out
            note(number, log=out)

    async def agent(node):
        Service(int(node.id), seen, level=abs(node.id)).out.append(9)
        counts["starts"] = counts.get("starts", 0) + 1

    simulate(agent)
    assert (sorted(seen), counts) == ([0, 1, 2, 9, 9, 9], {"starts": 3})


def test_an_agent_takes_each_job_of_a_test_once():
    jobs, done = {0: [], 1: [], 2: []}, []

    async def work(node):
        while True:
            while jobs[node.id]:
                done.append(jobs[node.id].pop())
            await asyncio.sleep(0.1)

    with vicinal.Simulation(PATH, work, variables={"jobs": "shared"}) as simulation:
        for agent, job in [(0, "a"), (1, "b"), (0, "c")]:
            jobs[agent].append(job)
            simulation.advance(1)
    assert done == ["a", "b", "c"]


@pytest.mark.vicinal_unchecked
def test_an_assert_in_a_single_run_sees_all_agents():
    leaders = {}

    async def agent(node):
        assert leaders.setdefault("term 1", node.id) == node.id

    result = vicinal.run(PATH, agent, virtual=True)
    assert not result.passed
    shared, own = read_advice(result.notices[0])
    assert vicinal.run(PATH, agent, virtual=True, variables=own).passed
    with pytest.raises(vicinal.RunFailed, match="AssertionError"):
        vicinal.run(PATH, agent, virtual=True, variables=shared)


def test_a_change_between_two_steps_reaches_an_agent_that_holds_a_part_of_the_value():
    settings = {"plant": {"level": 0}}

    async def read(node):
        plant = settings["plant"]
        while True:
            node.state["level"] = plant["level"]
            await asyncio.sleep(0.1)

    with vicinal.Simulation(PATH, read) as simulation:
        for level in range(3):
            settings["plant"]["level"] = level
            simulation.advance(0.2)
            assert simulation.states[1] == {"level": level}
        simulation.kill(1)


@pytest.mark.parametrize("size", [2, 10_000])
def test_each_change_between_two_steps_reaches_an_array_of_any_size(size):
    def create_plant():
        levels = np.zeros(size)

        async def read(node):
            while True:
                levels[1] += 1
                node.state["level"] = levels[0]
                await asyncio.sleep(0.1)

        return read, lambda level: levels.put(0, level)

    agent, set_level = create_plant()
    with vicinal.Simulation(PATH, agent, variables={"levels": "own"}) as simulation:
        for level in range(3):
            set_level(level)
            simulation.advance(0.2)
            assert simulation.states[1] == {"level": level}


@pytest.mark.parametrize("size", [2, 10_000])
def test_a_test_cannot_read_an_array_of_any_size_in_vain(size):
    totals = np.zeros(size)

    async def count(node):
        while True:
            np.add(totals, 1, out=totals)
            await asyncio.sleep(0.1)

    def crash_and_read():
        with vicinal.Simulation(PATH, count) as simulation:
            simulation.advance(0.2)
            simulation.kill(1)
            return totals[0]

    with pytest.raises(vicinal.Failure, match="its own copy of totals"):
        crash_and_read()


@pytest.mark.parametrize("call", [search, explore, simulate])
def test_one_generator_for_all_agents_fails(call):
    rng = random.Random(0)

    async def agent(node):
        await asyncio.sleep(rng.random() / 2)

    assert "the same numbers from its copy of rng" in catch_failure(call, agent).reason


def test_a_search_simulates_clocks_and_random_numbers_and_its_replay_does_too():
    async def agent(node):
        began = time.time(), time.monotonic()
        await asyncio.sleep(random.uniform(0.2, 0.4))
        node.broadcast(uuid.uuid4().hex)
        node.state["holds"] = min(time.time() - began[0], time.monotonic() - began[1]) >= 0.2

    real = time.time
    failure = catch_failure(explore, agent)
    assert time.time is real
    assert_replays(failure, agent=agent)


async def wait_by_the_clock(node):
    began = time.time(), time.monotonic(), time.perf_counter()
    await asyncio.sleep(1000)
    return (
        round(time.time() - began[0]),
        round(time.monotonic() - began[1]),
        time.perf_counter() - began[2] < 999,
    )


def test_every_call_in_virtual_time_simulates_the_clocks_except_perf_counter():
    expected = dict.fromkeys(range(3), (1000, 1000, True))
    options = {"virtual": True, "duration": 2000}
    assert vicinal.Simulation(PATH, wait_by_the_clock, duration=2000).run().results == expected
    assert dict(vicinal.run(PATH, wait_by_the_clock, out=False, **options).values) == expected
    rows = vicinal.sweep(PATH, wait_by_the_clock, metrics=lambda x: {"waited": x.values[0][1]}, **options)
    assert set(rows["waited"]) == {1000}


async def draw(node):
    return random.random(), os.urandom(8)


@pytest.mark.parametrize(
    "call",
    [
        lambda: vicinal.Simulation(PATH, draw).run().results[0],
        lambda: vicinal.run(PATH, draw, virtual=True, out=False).values[0],
    ],
)
def test_outside_a_search_random_numbers_follow_the_users_seed(call):
    state = random.getstate()
    numbers, entropy = zip(*(random.seed(k) or call() for k in (0, 1, 0)), strict=True)
    random.setstate(state)
    assert numbers[0] == numbers[2] != numbers[1]
    assert len(set(entropy)) == 3


@pytest.mark.parametrize("step", ["1 / (time.time() - began)", "while time.time() < began + 1: pass"])
def test_an_error_that_comes_from_a_still_clock_names_it(step, monkeypatch):
    monkeypatch.setattr("vicinal._explore.interception.stand_ins._MAX_READINGS_PER_STEP", 100)
    namespace = {"time": time, "__name__": __name__}
    exec(f"async def agent(node):\n    began = time.time()\n    {step}", namespace)
    assert "time.time follows the virtual clock" in str(catch_failure(search, namespace["agent"]))


@pytest.mark.parametrize("cleans_up", [False, True])
def test_a_search_fails_if_an_agent_reads_the_file_of_an_earlier_run(tmp_path, cleans_up):
    async def agent(node):
        file = tmp_path / str(node.id)
        if cleans_up:
            file.unlink(missing_ok=True)
        if file.exists():
            file.read_text()
        file.write_text("voted")
        file.read_text()

    if cleans_up:
        assert search(agent) == 2
    else:
        assert "which an earlier run has written" in catch_failure(search, agent).reason


def test_no_value_of_a_run_stays_alive():
    class Token:
        pass

    def simulate_and_refer():
        class Agent:
            seen = {0: Token()}  # noqa: RUF012

            async def run(self, node):
                Agent.seen[node.id] = node.state[0] = len(Agent.seen)

        simulate(Agent, variables={"Agent.seen": "own"})
        return [weakref.ref(Agent), weakref.ref(Agent.seen[0])]

    references = simulate_and_refer()
    gc.collect()
    assert [reference() for reference in references] == [None, None]


JUDGED = """
import asyncio
import time

holders = []

async def agent(node):
    holders.append(time.time())
    node.state["company"] = len(holders) - 1
    await asyncio.sleep(0.3)
    holders.pop()

def alone(net):
    return not any(state.get("company") for state in net.states.values())
"""


@pytest.mark.processes
@pytest.mark.extended("repeats a seed in another process")
@pytest.mark.parametrize(
    "options", [[], ["--explore", "--steps=700"], ["--explore", "--steps=700", "--jobs=2"]]
)
def test_the_command_line_takes_its_advice_and_replays_with_it(tmp_path, capsys, options):
    from vicinal._cli.entry_point import main

    module = f"judged_{next(MODULE_NUMBERS)}"
    (tmp_path / f"{module}.py").write_text(JUDGED)
    scenario = tmp_path / "lock.toml"
    scenario.write_text(
        f'[topology]\nedges = [["a", "b"]]\n[mechanism]\nagent = "{module}:agent"\nduration = 1\n'
        f'always = ["{module}:alone"]\n'
    )
    command = ["simulate", str(scenario), *options]
    assert main(command) == 1
    shared, own = re.findall(r"add --set '(.*?)'", " ".join("".join(capsys.readouterr()).split()))[:2]
    assert main([*command, "--set", own]) == 0
    assert main([*command, "--set", shared]) == 1
    assert main(shlex.split(capsys.readouterr().out.rpartition("replay: vicinal ")[2])) == 1
    assert "alone" in "".join(capsys.readouterr())


def test_a_simulation_asks_about_the_local_variables_that_lead_to_its_tests_verdict():
    leaders, usurpers = {}, []

    async def agent(node):
        if 1 in leaders:
            usurpers.append(node.id)
        leaders[1] = node.id

    shared, _ = ask(vicinal.Simulation(PATH, agent).run)
    vicinal.Simulation(PATH, agent, variables=shared).run()
    assert len(usurpers) == 2


def test_an_agent_takes_each_command_of_its_test_once():
    fire = False

    async def agent(node):
        nonlocal fire
        node.state["shots"] = 0
        while node.id == 0:
            if fire:
                fire = False
                node.state["shots"] += 1
            await asyncio.sleep(0.1)

    with vicinal.Simulation(PATH, agent, variables={"fire": "shared"}) as simulation:
        for _ in range(2):
            fire = True
            simulation.advance(0.2)
        assert simulation.states[0]["shots"] == 2


def test_a_shared_variable_outlasts_the_crashes_of_a_stepped_simulation():
    def build_agent(restarted):
        async def agent(node):
            if node.store.get("started"):
                node.state["company"] = len(restarted)
                restarted.append("again")
            node.store["started"] = True
            await asyncio.sleep(9)

        return agent

    simulation = vicinal.Simulation(
        PATH, build_agent([]), always=[nobody_has_company], variables={"restarted": "shared"}
    )
    simulation.advance(0.1)
    for agent in range(2):
        simulation.kill(agent, down=0.1)
    assert catch_failure(simulation.advance, 1).check == "nobody_has_company"


def test_a_virtual_run_with_conditions_raises_until_its_variable_is_declared():
    options = {"virtual": True, "always": [nobody_has_company], "out": False}
    with pytest.raises(vicinal.RunFailed) as caught:
        vicinal.run(PATH, build_counting_agent([]), **options)
    shared, own = read_advice(caught.value)
    assert vicinal.run(PATH, build_counting_agent([]), variables=own, **options).passed
    failure = catch_failure(vicinal.run, PATH, build_counting_agent([]), variables=shared, **options)
    assert failure.check.endswith("nobody_has_company")


@pytest.mark.parametrize("kind", ["own", "shared"])
def test_no_agent_is_executed_twice(kind, tmp_path):
    table = {}

    async def agent(node):
        node.state["holds"] = table.setdefault("holder", 0) == node.id
        (tmp_path / f"mail {len(os.listdir(tmp_path))}").touch()

    simulate(agent, variables={"table": kind})
    vicinal.run(PATH, agent, virtual=True, always=[one_holder], variables={"table": kind}, out=False)
    assert len(list(tmp_path.glob("mail *"))) == 6


@pytest.mark.parametrize("call", [search, simulate])
def test_agents_that_claim_by_removing_each_succeed(call):
    free = ["printer"]

    async def agent(node):
        try:
            free.remove("printer")
        except ValueError:
            return
        node.state["holds"] = True

    assert catch_failure(call, agent).check == "one_holder"


@pytest.mark.parametrize("kind", [asyncio.Event, threading.Event])
def test_an_event_that_one_agent_sets_does_not_reach_another(kind):
    ready = kind()

    async def agent(node):
        if node.id == 0:
            ready.set()
        await asyncio.sleep(0.1)
        return ready.is_set()

    _, own = ask(simulate, agent)
    assert simulate(agent, variables=own).results == {0: True, 1: False, 2: False}


def test_a_simulation_asks_about_what_its_test_reads_however_agents_fill_it():
    heap, rows, bonus = [], {0: [], 1: []}, collections.defaultdict(int)

    async def agent(node):
        heapq.heappush(heap, node.id + bonus[node.id])
        for row in rows.values():
            row.append(1)
        await asyncio.sleep(9)

    shared, _ = ask(vicinal.Simulation(PATH, agent).advance, 0.1)
    vicinal.Simulation(PATH, agent, variables=shared).advance(0.1)
    assert (sorted(heap), rows) == ([0, 1, 2], {0: [1, 1, 1], 1: [1, 1, 1]})


def test_recorders_in_a_table_stay_the_tests_in_a_search():
    class Recorder:
        def __init__(self):
            self.events = []

        def record(self, event):
            self.events.append(event)

        def count(self):
            return len(self.events)

    recorders = {k: Recorder() for k in range(3)}

    async def agent(node):
        recorders[node.id].record("start")

    search(agent)
    assert all(recorder.count() >= 2 for recorder in recorders.values())


def test_a_lock_in_the_environment_breaks(monkeypatch):
    monkeypatch.setenv("VICINAL_TEST_HOLDER", "")  # so that the process loses it afterwards

    async def agent(node):
        if not os.environ["VICINAL_TEST_HOLDER"]:
            os.environ["VICINAL_TEST_HOLDER"] = str(node.id)
            node.state["holds"] = True
        await asyncio.sleep(9)

    assert catch_failure(explore, agent).check == "one_holder"
    assert os.environ["VICINAL_TEST_HOLDER"] == ""


def test_a_simulation_whose_agents_raise_sees_them_all_through_a_shared_variable():
    def build_agent(inside):
        def require(condition):
            if not condition:
                raise RuntimeError("not alone")

        async def agent(node):
            require(not inside)
            inside.add(node.id)

        return agent

    shared, _ = ask(vicinal.Simulation(PATH, build_agent(set())).run)
    assert (
        catch_failure(vicinal.Simulation(PATH, build_agent(set()), variables=shared).run).check
        == "RuntimeError"
    )


def test_a_peak_of_all_agents_must_be_read_during_a_search():
    inside = peak = 0

    async def agent(node):
        nonlocal inside, peak
        inside += 1
        peak = max(peak, inside)
        await asyncio.sleep(0.2)
        inside -= 1

    shared, _ = ask(search, agent)
    assert "read it in a condition" in catch_failure(search, agent, variables=shared).reason
    assert search(agent, lambda net: peak <= 3, eventually=[lambda net: peak == 3], variables=shared) == 2
    assert peak == 0


def build_roster_agents():
    """Return agents whose variables are no local ones of a test."""
    holders, leaders, inside, sizes, calls = [], {}, 0, [], 0

    async def listed(node):
        holders.append(node.id)
        size = len(holders)
        await asyncio.sleep(0.3)
        holders.remove(node.id)
        return size

    async def counted(node):
        nonlocal inside
        inside += 1
        size = inside
        sizes.append(size)
        await asyncio.sleep(0.3)
        inside -= 1
        return size

    async def elected(node):
        return leaders.setdefault("term 1", node.id) == node.id

    async def counting_its_calls(node):
        nonlocal calls
        calls += 1
        return calls

    return {x.__name__: x for x in (listed, counted, elected, counting_its_calls)}


@pytest.mark.parametrize(
    ("name", "results"),
    [
        ("listed", [1, 2, 3]),
        ("counted", [1, 2, 3]),
        ("elected", [False, False, True]),
        ("counting_its_calls", [1, 2, 3]),
    ],
)
def test_a_simulation_shares_a_variable_only_if_it_is_asked_to(name, results):
    def collect(variables=None):
        final = vicinal.Simulation(PATH, build_roster_agents()[name], variables=variables).run()
        return sorted(final.results.values())

    shared, own = ask(collect)
    assert (collect(shared), collect(own)) == (results, [1, 1, 1])
