"""Test that the estimate of memory counts each part of a ``Footprint`` as often as the run holds it."""

from dataclasses import replace
from functools import cache
from types import SimpleNamespace

import pytest

from vicinal._base.system.memory import MemoryLimit
from vicinal._caller.request import limits as _limits
from vicinal._caller.request.limits import ExecutionMode
from vicinal.interface.footprint import Footprint, ProblemSize
from vicinal.interface.mechanism import Mechanism
from vicinal.runner.api import Options
from vicinal.topologies import load_scenario
from vicinal.topologies._loading import sizes

GIB = 1 << 30
SIZE = ProblemSize(agents=12, edges=40, numbers=120)
LOCKSTEP, VIRTUAL, PROCESSES = map(ExecutionMode, ("lockstep", "virtual", "processes"))
THREE_HOSTS = ExecutionMode("processes", 3)


class Declaring(Mechanism):
    def __init__(self, **footprint):
        self.footprint = Footprint(**footprint)

    def estimate_footprint(self, spec, size):
        return self.footprint


@cache
def scenario(*settings):
    return load_scenario("star-9", settings).spec


def estimate(execution, *settings, size=SIZE, **footprint):
    return _limits.estimate_run_memory(scenario(*settings), size, execution, Declaring(**footprint))


@pytest.mark.parametrize(
    ("execution", "in_all", "in_one_process"),
    [
        (LOCKSTEP, [12, 1, 1, 12], [12, 1, 1, 12]),
        (VIRTUAL, [12, 1, 1, 0], [12, 1, 1, 0]),
        (PROCESSES, [12, 13, 1, 0], [1, 1, 1, 0]),
        (THREE_HOSTS, [12, 4, 1, 0], [4, 1, 1, 0]),
        (ExecutionMode("processes", 1), [12, 2, 1, 0], [12, 1, 1, 0]),
        (ExecutionMode("workers"), [0, 1, 1, 0], [0, 1, 1, 0]),
        (ExecutionMode("check"), [0, 1, 1, 0], [0, 1, 1, 0]),
        (ExecutionMode("containers"), [0, 0, 0, 0], [0, 0, 0, 0]),
    ],
)
def test_each_mode_holds_its_own_number_of_copies(execution, in_all, in_one_process):
    found = [estimate(execution, **{part: GIB}) for part in ("agent", "process", "judge", "lockstep_agent")]
    assert [x.expected // GIB for x in found] == in_all
    assert [2 * x.least // GIB for x in found] == in_all
    assert [2 * x.least_per_process // GIB for x in found] == in_one_process


@pytest.mark.parametrize("dimension", ["agents", "edges", "numbers"])
def test_a_larger_problem_needs_more_and_a_network_more_still(dimension):
    larger = replace(SIZE, **{dimension: 10 * getattr(SIZE, dimension)})
    growth = [estimate(mode, size=larger).least - estimate(mode).least for mode in (LOCKSTEP, VIRTUAL)]
    assert 0 < growth[0] < growth[1]


def test_a_shared_table_counts_for_each_agent_only_if_processes_get_copies():
    loaded, table = load_scenario("star-9"), {"a": [1, 2, 3], "b": [4, 5]}
    shared = sizes.measure_size(loaded.graph, {i: {"own": 0.5, "table": table} for i in loaded.graph})
    once, copied = (replace(shared, numbers=count, repeated_numbers=0) for count in (9 + 5, 9 + 9 * 5))
    for execution, held in ((LOCKSTEP, once), (VIRTUAL, once), (PROCESSES, copied)):
        assert estimate(execution, size=shared) == estimate(execution, size=held)


def test_a_network_keeps_a_message_for_each_edge_unless_agents_share_a_connection():
    def count_copies(execution, connections):
        return estimate(execution, f"broker.connections={connections}", first_message=GIB).expected // GIB

    assert count_copies(THREE_HOSTS, "agent") == count_copies(PROCESSES, "host") > SIZE.edges
    assert count_copies(THREE_HOSTS, "host") == 0


def test_services_connections_and_processes_each_add_memory():
    one_host = ExecutionMode("processes", 1)
    shared, own = "broker.connections=host", "broker.connections=agent"
    setups = [(VIRTUAL, own), (one_host, shared), (one_host, own), (THREE_HOSTS, own)]
    needs = [estimate(*setup).least for setup in setups]
    assert needs == sorted(set(needs))


def test_hosts_are_advised_only_if_processes_take_most_of_the_memory():
    assert "hosts=2" in estimate(PROCESSES, size=ProblemSize(agents=1000)).advice
    assert estimate(PROCESSES, agent=GIB, advice="mine").advice == "mine"


def test_only_encoded_messages_and_recorded_columns_count():
    modes = [LOCKSTEP, VIRTUAL, ExecutionMode("virtual", recorded=False), ExecutionMode("check")]
    found = [estimate(mode, message=9, first_message=4, columns=7) for mode in modes]
    assert [(x.message, x.columns) for x in found] == [(4, 7), (9, 7), (9, 0), (0, 0)]
    assert estimate(VIRTUAL, "record.every=0", columns=7).columns == 0


def test_the_record_grows_with_the_recorded_values_up_to_its_buffers():
    def record(execution, agents, columns):
        recorded = estimate(execution, f"record.agents={agents}", columns=columns)
        return recorded.expected - estimate(execution, "record.every=0").expected

    one_value = record(VIRTUAL, 1, 0)
    assert [record(VIRTUAL, 5, 7), record(VIRTUAL, 99, 7)] == [5 * 7 * one_value, 12 * 7 * one_value]
    assert 0 < one_value == record(PROCESSES, 1, 0)
    assert record(VIRTUAL, 5, 10**8) == record(VIRTUAL, 5, 10**9)
    assert estimate(ExecutionMode("check", rows=GIB)).expected > 8 * GIB


@pytest.fixture
def check(monkeypatch):
    """Return a function that gives the warnings about a run on a machine with the given limits."""

    def check(execution, *limits, unbuilt=0, **footprint):
        monkeypatch.setattr(sizes, "find_memory_limits", lambda: limits)
        monkeypatch.setattr(sizes, "_NEGLIGIBLE_BYTES", 0)
        warnings = []
        for warn in (None, warnings.append):
            _limits.check_size_limits(execution, scenario(), SIZE, unbuilt, warn, Declaring(**footprint))
        return warnings

    return check


def test_messages_and_columns_may_reach_their_limits(check):
    assert check(VIRTUAL, message=2**20, columns=8192) == []
    assert "8,193" in check(PROCESSES, columns=8193)[0]
    for too_much in ({"message": 2**20 + 1}, {"columns": 8193}):
        with pytest.raises(sizes.ScenarioTooLarge):
            check(VIRTUAL, **too_much)


def test_a_run_is_warned_of_its_estimate_and_refused_for_half_of_it(check):
    unrecorded = ExecutionMode("virtual", recorded=False)
    half = estimate(unrecorded).least
    assert check(unrecorded, MemoryLimit(2 * half, "enough")) == []
    assert len(check(unrecorded, MemoryLimit(2 * half - 1, "scarce"))) == 1
    (warning,) = check(unrecorded, MemoryLimit(half + 1, "looser"), MemoryLimit(half, "tightest"))
    assert "tightest" in warning
    with pytest.raises(sizes.ScenarioTooLarge):
        check(unrecorded, MemoryLimit(half, "tightest"), unbuilt=2)


def test_a_limit_for_each_process_does_not_apply_to_their_sum(check):
    assert check(PROCESSES, MemoryLimit(2 * GIB, "ulimit", per_process=True), agent=GIB) == []
    assert check(ExecutionMode("containers"), MemoryLimit(0, "machine"), agent=GIB) == []


def test_only_a_large_recorded_virtual_run_without_faults_switches_to_lockstep():
    def select(*settings, agents=4096, execution=VIRTUAL):
        return _limits.select_execution(scenario(*settings), ProblemSize(agents), execution)

    assert select() == LOCKSTEP
    assert select(agents=4095) == select("faults.loss=0.1") == select("synchrony.mode=free") == VIRTUAL
    for execution in (PROCESSES, ExecutionMode("virtual", recorded=False)):
        assert select(execution=execution) == execution


def test_the_options_select_the_mode_that_is_estimated():
    on_workers = SimpleNamespace(lockstep=False, virtual=False, hosts=None, threads_by_worker={"w": 1})
    options = [Options(lockstep=True), Options(virtual=True), Options(hosts=3), on_workers]
    expected = [LOCKSTEP, VIRTUAL, THREE_HOSTS, ExecutionMode("workers")]
    assert list(map(ExecutionMode.from_options, options)) == expected
