"""A call fails if agents change their copies of a variable that the user has not declared."""

import asyncio
import heapq
import json
import subprocess
import sys
import textwrap

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.shared_state, pytest.mark.vicinal_unchecked]

PAIR = [(0, 1)]
PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]


def build_counter():
    """Return a protocol whose agents count their calls, in a variable that no test can read."""
    calls = []

    def count(config):
        calls.append(config.agent)
        yield vicinal.Say(0)
        return len(calls)

    return count


def run(function, **options):
    return vicinal.run(PAIR, function, lockstep=True, out=False, **options)


def read_first(result):
    return {"first": result.values[0]}


def test_a_counter_that_only_feeds_a_result_must_be_declared():
    assert "calls (a result may depend on it)" in run(build_counter()).verdict
    result = run(build_counter(), variables={"calls": "own"})
    assert (dict(result.values), result.passed, result.notices) == ({0: 1, 1: 1}, True, [])
    assert dict(run(build_counter(), variables={"calls": "shared"}).values) == {0: 2, 1: 2}


def test_a_loop_of_runs_that_trains_a_variable_is_asked_about_it():
    weights = np.zeros(2)

    def train(config):
        yield vicinal.Say(0)
        np.add.at(weights, config.agent, 1)
        return weights[config.agent]

    assert "its own copy of weights" in run(train).verdict
    assert [run(train, variables={"weights": "shared"}).values[0] for _ in range(3)] == [1, 2, 3]


def test_a_memo_needs_no_declaration():
    squares = {}

    def square(n):
        if n not in squares:
            squares[n] = n * n
        return squares[n]

    def agent(config):
        yield vicinal.Say(0)
        return square(config.agent + 2)

    result = run(agent)
    assert (dict(result.values), result.passed, result.notices) == ({0: 4, 1: 9}, True, [])


def test_a_variable_that_the_caller_reads_afterwards_must_be_declared():
    decisions = {}

    def decide(config):
        yield vicinal.Say(0)
        decisions[config.agent] = config.agent
        return decisions[config.agent]

    result = run(decide)
    assert not result.passed
    assert "decisions (your other code uses it)" in result.verdict
    assert run(decide, variables={"decisions": "own"}).passed
    assert decisions == {}
    assert run(decide, variables={"decisions": "shared"}).passed
    assert decisions == {0: 0, 1: 1}


MONITORS = """
import heapq, sys, pytest
INSIDE, FAULTS = [], []
class Monitor:
    has_failed = False
    @classmethod
    def note(monitor): monitor.has_failed = True
def protocol(config):
    if INSIDE: {report}
    INSIDE.append(config.agent)
    yield Say(0)
def is_clean():
    return {check}
"""


@pytest.mark.parametrize(
    ("report", "check"),
    [
        ("raise RuntimeError", "True"),
        ("pytest.fail()", "True"),
        ("sys.exit(1)", "True"),
        ("np.testing.assert_equal(INSIDE, [])", "True"),
        ("FAULTS.append(1)", "not FAULTS"),
        ("heapq.heappush(FAULTS, 1)", "not FAULTS"),
        ("Monitor.note()", "not Monitor.has_failed"),
    ],
)
def test_a_monitor_is_asked_about_however_it_would_report(user_module, report, check):
    module = user_module(MONITORS.format(report=report, check=check))
    protocol, is_clean = module.protocol, module.is_clean
    assert "INSIDE" in run(protocol).verdict
    assert is_clean()


def test_an_attribute_of_the_agent_itself_is_asked_about():
    class Candidate:
        leaders = []  # noqa: RUF012

        async def run(self, node):
            Candidate.leaders.append(len(Candidate.leaders))

    def count(config):
        count.calls = max(count.calls, 1)
        yield vicinal.Say(0)

    count.calls = 0
    assert "Candidate.leaders" in vicinal.run(PAIR, Candidate, virtual=True, out=False).verdict
    assert "count.calls" in run(count).verdict
    assert (Candidate.leaders, count.calls) == ([], 0)


def test_a_hidden_change_is_found_although_it_comes_late_and_is_undone():
    holders = [-1]

    async def agent(node):
        for _ in range(100):
            await asyncio.sleep(0.01)
        heapq.heappush(holders, node.id)
        await asyncio.sleep(0.3)
        list.pop(holders)

    with pytest.raises(vicinal.Failure, match="its own copy of holders"):
        vicinal.Simulation(PAIR, agent).run()


def test_a_condition_sees_a_shared_variable_under_its_own_name_in_a_search(user_module):
    module = user_module("HOLDERS = set()\nasync def agent(node):\n    HOLDERS.add(len(HOLDERS))")
    agent, holders = module.agent, module.HOLDERS

    def one_holder(net):
        return len(holders) <= 1

    with pytest.raises(vicinal.Failure, match=r"^one_holder"):
        vicinal.search(PAIR, agent, seeds=2, always=[one_holder], variables={"HOLDERS": "shared"})


def test_ignoring_other_shared_state_does_not_silence_the_question():
    with pytest.raises(vicinal.RunFailed, match="its own copy of calls"):
        run(build_counter(), eventually=[lambda net: True], overrides={"notices.ignore": ["shared-state"]})


@pytest.mark.parametrize("call", [vicinal.run, vicinal.sweep])
def test_a_name_that_no_agent_uses_is_refused(call):
    with pytest.raises(vicinal.UserError, match=r"variables: got 'cals'.* such as calls"):
        call(PAIR, build_counter(), lockstep=True, variables={"cals": "own"})


@pytest.mark.parametrize("call", [vicinal.run, vicinal.compose])
def test_processes_and_containers_refuse_a_shared_variable(call):
    with pytest.raises(vicinal.UserError, match="separate processes have no common memory"):
        call(PAIR, build_counter(), out="folder", variables={"calls": "shared"})


CHECKED = """
last = -1
def protocol(config):
    global last
    assert last < 0
    last = 0
    yield Say(0)
"""


@pytest.mark.processes
@pytest.mark.extended("imports the project in further processes")
def test_compose_asks_about_a_variable_that_an_assert_reads(user_module):
    module = user_module(CHECKED)
    with pytest.raises(vicinal.UserError, match=r"its own copy of .*last"):
        vicinal.compose(PAIR, module.protocol, out="project")
    folder = vicinal.compose(PAIR, module.protocol, out="project", variables={"last": "own"})
    assert vicinal.run(folder / "scenario.toml", lockstep=True, out=False).passed


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_a_list_that_is_read_after_a_run_in_processes_fails_it():
    log = []

    def note(config):
        log.append(config.agent)
        yield vicinal.Say(0)

    result = vicinal.run(PAIR, note, out=False)
    assert (result.passed, log) == (False, [])
    assert "with virtual=True, and pass variables={'log': 'shared'}" in result.notices[0]
    assert vicinal.run(PAIR, note, virtual=True, variables={"log": "shared"}, out=False).passed
    assert len(log) == 2


def test_a_scenario_file_declares_variables(user_module, tmp_path, capsys):
    module = user_module(CHECKED)
    text = f'[topology]\nedges = [["a", "b"]]\n[mechanism]\nagent = "{module.__name__}:protocol"\n'
    (tmp_path / "asked.toml").write_text(text)
    (tmp_path / "declared.toml").write_text(text + '[variables]\nlast = "own"\n')
    assert main(["run", "asked.toml", "--lockstep"]) == 1
    assert "--set 'variables=" in " ".join("".join(capsys.readouterr()).split())
    assert main(["run", "declared.toml", "--lockstep", "--out", "run"]) == 0
    assert main(["check", "run"]) == 0


def test_a_bundled_mechanism_takes_the_declaration_of_a_utilitys_variable(user_module):
    module = user_module("""
        import functools, math
        SEEN = set()
        def root(x, w):
            if w not in SEEN:
                SEEN.add(w)
            return w * math.sqrt(x)
        UTILITIES = {k: functools.partial(root, w=k + 1) for k in range(2)}
    """)
    market = {"utilities": module.UTILITIES, "capacities": [5]}
    assert not run("private-goods", **market).passed
    assert run("private-goods", **market, variables={"SEEN": "shared"}).passed
    assert {1, 2} == module.SEEN


def test_a_stored_run_with_the_keys_of_an_earlier_version_opens(user_module, tmp_path):
    module = user_module("X = []\nasync def agent(node):\n    X.append(1)\n    return len(X)")
    options = {"variables": {"X": "shared"}, "overrides": {"mechanism.simulate_random": True}}
    vicinal.run(PAIR, module.agent, virtual=True, out="run", **options)
    for name in ("resolved.json", "scenario.json"):
        data = json.loads((tmp_path / "run" / name).read_text())
        data["mechanism"]["variables"] = data.pop("variables")
        data["mechanism"]["simulate_clocks"] = data["mechanism"].pop("simulate_random")
        (tmp_path / "run" / name).write_text(json.dumps(data))
        module.X.clear()
        repeated = vicinal.run(tmp_path / "run" / name, virtual=True, out=False)
        assert sorted(repeated.values.values()) == [1, 2]
    assert sorted(vicinal.open_run("run").values.values()) == [1, 2]


# Sweeps

SWEPT = """
LOG, INSIDE = [], []
def note(config):
    LOG.append(config.agent)
    yield Say(0)
def count(config):
    INSIDE.append(config.agent)
    yield Say(0)
    return len(INSIDE)
def count_notes(result):
    return {"notes": len(LOG)}
"""
JOBS = [1, pytest.param(2, marks=PROCESSES)]


@pytest.mark.parametrize("jobs", JOBS)
def test_each_run_of_a_sweep_gets_a_new_copy_of_a_shared_variable(user_module, jobs):
    options = {"seeds": 3, "jobs": jobs, "lockstep": True, "metrics": read_first}
    in_module = vicinal.sweep(PAIR, user_module(SWEPT).count, variables={"INSIDE": "shared"}, **options)
    in_closure = vicinal.sweep(PAIR, build_counter(), variables={"calls": "shared"}, **options)
    assert list(in_module["first"]) == list(in_closure["first"]) == [2, 2, 2]


@pytest.mark.parametrize("jobs", JOBS)
def test_a_metric_sees_only_what_the_agents_of_its_own_run_have_added(user_module, jobs):
    module = user_module(SWEPT)
    rows = vicinal.sweep(PAIR, module.note, seeds=3, jobs=jobs, lockstep=True, metrics=module.count_notes)
    assert list(rows["notes"]) == [2, 2, 2]


@pytest.mark.parametrize("jobs", JOBS)
def test_a_scripts_metric_sees_the_variables_of_its_agents(jobs):
    log, inside = [], 0

    def enter(config):
        nonlocal inside
        inside += 1
        log.append(inside)
        yield vicinal.Say(0)

    def measure(result, seed):
        return {"peak": max(log), "inside": inside, "own": seed}

    options = {"seeds": 3, "jobs": jobs, "lockstep": True, "variables": {"inside": "shared"}}
    rows = vicinal.sweep(PAIR, enter, metrics=measure, **options)
    assert rows[["peak", "inside", "own"]].values.tolist() == [[2, 2, seed] for seed in range(3)]


def test_a_metric_must_name_the_list_that_agents_fill():
    log = []
    logs = {"all": log}

    def note(config):
        log.append(1)
        yield vicinal.Say(0)

    with pytest.raises(vicinal.UserError, match="metrics: reaches log only inside another value"):
        vicinal.sweep(PAIR, note, lockstep=True, metrics=lambda result: {"notes": len(logs["all"])})
    rows = vicinal.sweep(PAIR, note, seeds=1, lockstep=True, metrics=lambda result: {"notes": len(log)})
    assert list(rows["notes"]) == [2]


def test_a_sweep_asks_about_an_empty_list_that_a_metric_reads():
    heap = []

    def push(config):
        heapq.heappush(heap, config.agent)
        yield vicinal.Say(0)

    with pytest.raises(vicinal.UserError, match="its own copy of heap"):
        vicinal.sweep(PAIR, push, lockstep=True, metrics=lambda result: {"size": len(heap)})


def test_a_list_that_is_read_after_a_sweep_needs_one_job():
    log, of_run = [], []

    def note(config):
        log.append(config.agent)
        of_run.append(config.agent)
        yield vicinal.Say(0)

    options = {"seeds": 3, "lockstep": True}
    with pytest.raises(vicinal.UserError, match=r"a new copy of log.*use one job"):
        vicinal.sweep(PAIR, note, jobs=2, **options)
    rows = vicinal.sweep(PAIR, note, jobs=1, metrics=lambda result, seed: {"notes": len(of_run)}, **options)
    assert (list(rows["notes"]), len(log)) == ([2, 2, 2], 6)


def test_a_sweep_asks_before_its_first_run(user_module):
    module = user_module(CHECKED)
    with pytest.raises(vicinal.UserError, match=r"its own copy of .*last"):
        vicinal.sweep(PAIR, module.protocol, lockstep=True)
    agents = [module.protocol, build_counter()]
    variables = {"last": "own", "calls": "own"}
    rows = vicinal.sweep(PAIR, grid={"agent": agents}, seeds=1, lockstep=True, variables=variables)
    assert list(rows["kept"]) == [True, True]


def test_a_shared_variable_cannot_be_read_after_a_sweep(user_module):
    module = user_module(SWEPT)
    with pytest.raises(vicinal.UserError, match="read it in a function for metrics="):
        vicinal.sweep(PAIR, module.count, lockstep=True, variables={"INSIDE": "shared"})
    assert module.INSIDE == []


# pytest

TESTS = """
import contextlib
import pytest
import vicinal

def decide(config, decisions):
    yield vicinal.Say(0)
    decisions[config.agent] = config.agent
    return decisions[config.agent]

def run(decisions, **options):
    vicinal.run([(0, 1)], lambda config: decide(config, decisions), lockstep=True, out=False, **options)

@pytest.fixture
def agreed():
    decisions = {}
    yield decisions
    assert len(set(decisions.values())) <= 1

@contextlib.contextmanager
def require_agreement():
    decisions = {}
    yield decisions
    assert len(set(decisions.values())) <= 1

def test_blind():
    decisions = {}
    run(decisions)
    assert len(set(decisions.values())) <= 1

def test_blind_fixture(agreed):
    run(agreed)

def test_blind_block():
    with require_agreement() as decisions:
        run(decisions)

def test_declared(agreed):
    run(agreed, variables={"decisions": "own"})

def test_unwatched():
    run({}, variables={"decisions": "own"})
"""


@pytest.mark.processes
@pytest.mark.extended("starts pytest")
def test_pytest_fails_a_test_that_ignores_the_result_and_could_not_see_its_agents(tmp_path):
    (tmp_path / "test_agreement.py").write_text(textwrap.dedent(TESTS))
    command = [sys.executable, "-m", "pytest", "-q", "-rf", "-p", "no:cacheprovider", "test_agreement.py"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    failed = [line.split("::")[1].split()[0] for line in output.splitlines() if line.startswith("FAILED")]
    assert failed == ["test_blind", "test_blind_fixture", "test_blind_block"], output
    assert "2 passed" in output


AUCTION = """
    from vicinal.mechanisms import Allocation, DirectMechanism
    from vicinal.node.consensus.spanning_tree import tree_sum

    bids = []

    class Auction(DirectMechanism[float]):
        def protocol(self, agent, bid, routes):
            bids.append(bid)
            assert len(bids) == 1
            total = (yield from tree_sum(agent, [bid])).total[0]
            return Allocation([bid / total], payment=bid)

        def utility(self, value, allocation):
            return value * allocation[0]

    class Gift(DirectMechanism[float]):
        def protocol(self, agent, bid, routes):
            yield from tree_sum(agent, [bid])
            return Allocation([0.5], payment=0.0)

        def utility(self, value, allocation):
            return value * allocation[0]
"""
BIDS = {0: 1.0, 1: 2.0}


@pytest.mark.parametrize("search", [vicinal.search_false_inputs, vicinal.find_equilibria])
def test_a_search_for_lies_asks_about_a_variable_and_takes_the_answer(user_module, search):
    options = {"private": BIDS, "runs": 2, "agents": [0]}
    auction = user_module(AUCTION).Auction
    with pytest.raises(vicinal.RunFailed, match=r"own copy of \S*bids.*pass variables="):
        search(PAIR, auction, **options)
    with pytest.raises(vicinal.UserError, match="got 'bid'"):
        search(PAIR, auction, variables={"bid": "own"}, **options)
    search(PAIR, auction, variables={"bids": "own"}, **options)


@pytest.mark.parametrize("out", [None, pytest.param("kept", marks=pytest.mark.extended("stores runs"))])
def test_a_comparison_takes_a_declaration_that_only_one_mechanism_needs(user_module, out):
    module = user_module(AUCTION)

    def compare(**options):
        table = vicinal.compare(
            PAIR, [module.Auction, module.Gift], private=BIDS, lockstep=True, library="pyarrow", **options
        )
        return table["passed"].to_pylist()

    assert compare() == [False, True]
    assert compare(variables={"bids": "own"}, out=out) == [True, True]
    with pytest.raises(vicinal.UserError, match="got 'bid'"):
        compare(variables={"bid": "own"})
