"""In a simulation each agent has its own variables, and no test passes because of that."""

import asyncio
import collections
import functools
import gc
import heapq
import itertools
import logging
import os
import random
import shlex
import sys
import time
import types
import typing
import uuid
import weakref
from unittest import mock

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


def assert_replays(failure, **names):
    line = str(failure).partition("To reproduce: ")[2].partition("\n")[0]
    repeated = catch_failure(eval, line, globals() | names)
    assert (repeated.check, repeated.digest) == (failure.check, failure.digest)


@pytest.mark.parametrize("expression", AGENTS)
def test_a_crash_gives_an_agent_new_variables_in_every_run(lock, expression):
    options = {"duration": 1, "always": [one_holder]}
    for _ in range(2):
        vicinal.Simulation(STAR, eval(expression, vars(lock)), **options).run()
        simulation = vicinal.Simulation(STAR, eval(expression, vars(lock)), faults=CRASH, **options)
        assert catch_failure(simulation.run).check == "one_holder"
    assert not lock.OWNERS


@pytest.mark.parametrize("call", [search, explore, simulate])
def test_a_memo_with_a_flag_passes_in_silence(call, caplog):
    squares, is_filled = None, False

    async def agent(node):
        nonlocal squares, is_filled
        if not is_filled:
            squares, is_filled = {k: k * k for k in range(3)}, True
        node.broadcast(squares[node.id])
        await asyncio.sleep(2)

    call(agent)
    assert (squares is None, caplog.messages) == (call is not simulate, [])  # a test keeps what it reads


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


@pytest.mark.extended("takes a second")
def test_a_trial_gets_a_plan_whose_held_messages_are_unused():
    heard = {}

    async def agent(node):
        node.store["starts"] = node.store.get("starts", 0) + 1
        node.broadcast("hello")
        async for message in node:
            heard[message.body] = heard.get(message.body) or message.sender
            node.state["kinds"] = len(heard)
            if message.body == "hello":
                node.send(message.sender, "welcome")

    def knows_two_kinds_at_most(net):
        return all(state.get("kinds", 0) <= 2 for state in net.states.values())

    tried = vicinal.explore(PATH, agent, duration=2, steps=6000, always=[knows_two_kinds_at_most], hold=True)
    assert tried.runs > 50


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
def test_a_test_that_judges_through_a_variable_sees_all_agents(call):
    agent = build_counting_agent([])
    failure = catch_failure(call, agent, nobody_has_company)
    assert failure.check == "nobody_has_company"
    assert "pass variables={'holders': 'own'}" in str(failure)
    call(agent, nobody_has_company, variables={"holders": "own"})
    assert_replays(failure, agent=agent)


def test_explore_tries_its_faults_with_shared_variables_too():
    restarted = []

    async def agent(node):
        if node.store.get("started"):
            restarted.append(node.id)
        node.store["started"] = True
        while True:
            node.state["company"] = any(other != node.id for other in restarted)
            await asyncio.sleep(0.2)

    failure = catch_failure(explore, agent, nobody_has_company)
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

    assert "all agents shared inside," in str(catch_failure(call, agent, nobody_has_company))


@pytest.mark.parametrize("gap", [0.0, 0.2])
def test_an_assert_in_a_stepped_simulation_sees_all_agents(gap):
    inside = set()

    async def agent(node):
        await asyncio.sleep(gap * node.id)
        assert not inside
        inside.add(node.id)
        await asyncio.sleep(0.1)
        inside.remove(node.id)

    with vicinal.Simulation(PATH, agent) as simulation:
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
    assert failure.check == "shared-state"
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

    with vicinal.Simulation(PATH, work) as simulation:
        for agent, job in [(0, "a"), (1, "b"), (0, "c")]:
            jobs[agent].append(job)
            simulation.advance(1)
    assert done == ["a", "b", "c"]


def test_an_assert_in_a_single_run_sees_all_agents():
    leaders = {}

    async def agent(node):
        assert leaders.setdefault("term 1", node.id) == node.id

    advice = {"mechanism.variables": {"leaders": "own"}}
    with pytest.raises(vicinal.RunFailed, match=f"AssertionError(?s:.*)pass overrides={advice}"):
        vicinal.run(PATH, agent, virtual=True)
    leaders.clear()
    assert vicinal.run(PATH, agent, virtual=True, overrides=advice).passed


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
    with vicinal.Simulation(PATH, agent) as simulation:
        for level in range(3):
            set_level(level)
            simulation.advance(0.2)
            assert simulation.states[1] == {"level": level}


@pytest.mark.parametrize("size", [2, 10_000])
def test_an_array_of_any_size_must_not_outlast_a_crash_unseen(size):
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

    with pytest.raises(vicinal.Failure, match="agents change and read totals"):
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
    simulate(agent)  # on the real clocks, no agent has waited so long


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

        simulate(Agent)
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
def test_the_command_line_replays_a_trial_and_takes_its_advice(tmp_path, capsys, options):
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
    output = capsys.readouterr().out
    advice = shlex.split(output.partition("its own, add ")[2].partition("\n")[0])
    assert main([*command, *advice]) == 0
    assert main(shlex.split(output.rpartition("replay: vicinal ")[2])) == 1


def test_a_simulation_shares_the_local_variables_that_lead_to_its_tests_verdict():
    leaders, usurpers = {}, []

    async def agent(node):
        if 1 in leaders:
            usurpers.append(node.id)
        leaders[1] = node.id

    vicinal.Simulation(PATH, agent).run()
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

    with vicinal.Simulation(PATH, agent) as simulation:
        for _ in range(2):
            fire = True
            simulation.advance(0.2)
        assert simulation.states[0]["shots"] == 2


def test_a_stepped_simulation_repeats_its_crashes_with_shared_variables():
    def build_agent(restarted):
        async def agent(node):
            if node.store.get("started"):
                node.state["company"] = len(restarted)
                restarted.append("again")
            node.store["started"] = True
            await asyncio.sleep(9)

        return agent

    simulation = vicinal.Simulation(PATH, build_agent([]), always=[nobody_has_company])
    simulation.advance(0.1)
    for agent in range(2):
        simulation.kill(agent, down=0.1)
    assert "all agents shared restarted" in str(catch_failure(simulation.advance, 1))


def test_a_virtual_run_is_repeated_with_shared_variables():
    options = {"virtual": True, "always": [nobody_has_company], "out": False}
    advice = {"mechanism.variables": {"holders": "own"}}
    result = vicinal.run(PATH, build_counting_agent([]), **options)
    assert (result.passed, f"pass overrides={advice}" in result.notices[0]) == (False, True)
    assert vicinal.run(PATH, build_counting_agent([]), overrides=advice, **options).passed


@pytest.mark.parametrize("with_mock", [False, True])
def test_repetitions_do_no_harm_to_a_test_that_steps_a_plant(with_mock, capsys):
    def build_agent(squares, report):
        async def agent(node):
            await asyncio.sleep(0.2)
            report(squares.setdefault(2, 4))
            node.state["company"] = squares[2] != node.state.get("level")
            await asyncio.sleep(9)

        return agent

    report = mock.Mock() if with_mock else print
    with vicinal.Simulation(PATH, build_agent({}, report), always=[nobody_has_company]) as simulation:
        simulation.advance(0.1)
        for state in simulation.states.values():
            state["level"] = 4
        simulation.advance(1)
    assert (report.call_count if with_mock else capsys.readouterr().out.count("4")) == 3


def test_repetitions_leave_the_notes_of_a_condition_alone():
    def count_checks(**options):
        times = []

        def note(net):
            times.append(net.now)
            return len(net.states) < 4

        simulate(build_counting_agent([]), note, **options)
        return len(times)

    assert count_checks() == count_checks(variables={"holders": "own"}) > 0


def test_a_simulation_shares_what_its_test_reads_however_agents_fill_it():
    heap, rows, bonus = [], {0: [], 1: []}, collections.defaultdict(int)

    async def agent(node):
        heapq.heappush(heap, node.id + bonus[node.id])
        for row in rows.values():
            row.append(1)
        await asyncio.sleep(9)

    simulation = vicinal.Simulation(PATH, agent, duration=1)
    simulation.advance(0.1)
    assert (sorted(heap), rows) == ([0, 1, 2], {0: [1, 1, 1], 1: [1, 1, 1]})
    assert len(bonus) == 3
    simulation.kill(0, down=0.1)
    assert "read heap, rows," in catch_failure(simulation.run).reason  # they have outlasted the crash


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


def test_a_simulation_whose_agents_raise_is_repeated_with_shared_variables():
    def build_agent(inside):
        def require(condition):
            if not condition:
                raise RuntimeError("not alone")

        async def agent(node):
            require(not inside)
            inside.add(node.id)

        return agent

    assert catch_failure(vicinal.Simulation(PATH, build_agent(set())).run).check == "RuntimeError"


def test_a_peak_that_a_test_reads_after_a_search_counts_all_agents():
    inside = peak = 0

    async def agent(node):
        nonlocal inside, peak
        inside += 1
        peak = max(peak, inside)
        await asyncio.sleep(0.2)
        inside -= 1

    search(agent)
    assert peak == 3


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
        ("counting_its_calls", [1, 1, 1]),
    ],
)
def test_a_simulation_shares_a_variable_in_which_agents_only_enter_themselves(name, results):
    assert sorted(vicinal.Simulation(PATH, build_roster_agents()[name]).run().results.values()) == results


def test_a_run_shares_a_roster_only_if_its_conditions_get_no_trial(tmp_path):
    holders = []

    async def agent(node):
        (tmp_path / str(node.id)).touch(exist_ok=node.rules["again"])
        holders.append(node.id)
        node.state["company"] = len(holders) - 1
        return len(holders)

    options = {"virtual": True, "out": False}
    assert set(vicinal.run(PATH, agent, rules={"again": False}, **options).values.values()) == {1}
    with pytest.raises(vicinal.Failure, match="all agents shared holders"):
        vicinal.run(PATH, agent, rules={"again": True}, always=[nobody_has_company], **options)


def test_a_repetition_leaves_no_trace(capsys, caplog):
    def build_agent(memo):
        async def agent(node):
            node.broadcast(memo.setdefault(2, 4))
            print("started", file=sys.stderr)
            logging.getLogger("agent").warning("started")
            random.random(), np.random.random()
            shlex.quote("started")
            await awaited()

        return agent

    def observe(**options):
        random.seed(1), np.random.seed(1)
        with mock.patch("shlex.quote", autospec=True) as patched:
            simulate(build_agent({}), **options)
        calls = patched.call_count, awaited.await_count
        awaited.reset_mock()
        return calls, capsys.readouterr().err, random.random(), np.random.random()

    awaited = mock.AsyncMock()
    assert observe() == observe(variables={"memo": "own"})
    assert caplog.messages == ["started"] * 6


def test_a_repetition_does_not_use_up_the_answers_of_a_mock():
    def build_agent(memo, ask):
        async def agent(node):
            node.broadcast(memo.setdefault(2, 4) + ask())

        return agent

    ask = mock.Mock(side_effect=range(9))
    simulate(build_agent({}, ask))
    assert ask() == 3


def test_agents_that_call_a_mock_get_their_trial():
    def build_agent(terms, spy):
        async def agent(node):
            spy()
            node.state["company"] = len(terms)
            terms.append(1)

        return agent

    spy = mock.Mock()
    failure = catch_failure(simulate, build_agent([], spy), nobody_has_company)
    assert failure.check == "nobody_has_company"
    assert spy.call_count == 3
