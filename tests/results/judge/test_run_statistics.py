"""Test a run's statistics against reports whose totals are known, and the checks of a simulated run."""

from dataclasses import replace

import pytest

from tests.results.judge.altered_runs import build_scenario
from tests.results.judge.made_up_runs import load, make_up_run, report
from tests.results.judge.verdict_subjects import Auction
from vicinal._results.judge.components import MembershipLog
from vicinal._results.judge.run_statistics import RunReports, compute_run_statistics
from vicinal._results.judge.simulated_run import find_result_errors, graph_diameter
from vicinal.errors import RunFailed
from vicinal.interface.registry import protocol_of
from vicinal.mechanisms import Allocation
from vicinal.node.protocol import AgentConfig, lockstep
from vicinal.topologies._python_api.from_python import scenario_from_arguments

# The hub x has left. That leaves a triangle, a path, and the agent g, which has no result.
NEIGHBOURS = {"a": "bc", "b": "ac", "c": "ab", "d": "e", "e": "df", "f": "e", "g": ""}
FIRST_ROUND_AT = {"a": 101.0, "b": 104.5, "c": 102.0, "e": 103.0}


def count(k):
    """Return the counters of the k-th agent. Each has its own digit, so a total shows who was counted."""
    names = ("received", "received_bytes", "sent", "resent", "restarts")
    counters = {name: digit * 10**k for digit, name in enumerate(names, 1)}
    return counters | {"rejected": {"late" if k % 2 else "malformed": 10**k}}


def compute(mode, rounds, stopped=(None,) * 6, launched_at=100.0, without=None):
    edges = [[i, j] for i, others in NEIGHBOURS.items() for j in others + "x" if i < j]
    scenario = {
        "topology": {"nodes": list("abcdefgx"), "edges": edges},
        "environment": {"kind": "consensus", "values": dict.fromkeys("abcdefgx", 1.0)},
        "mechanism": {"name": "consensus", "primitive": "ratio"},
        "synchrony": {"mode": mode},
    }
    reports = {}
    for k, (agent, neighbours) in enumerate(NEIGHBOURS.items()):
        report = count(k) | {"neighbours": tuple(neighbours), "absent": {"x": "left"}, "epoch": 1}
        report["first_round_at"] = FIRST_ROUND_AT.get(agent)
        if neighbours:
            result = {"agents": 3, "diameter": 1 if agent in "abc" else 2, "stopped": stopped[k]}
            reports[agent] = report | {"result": result, "stranded": None, "rounds": rounds[k]}
        else:
            reports[agent] = report | {"result": None, "stranded": "alone", "rounds": 99}
    reports.pop(without, None)
    membership = MembershipLog(left={"x": 2.0}, joined={"c": 0.5}, accounts={"x": count(7), "a": count(0)})
    ended = RunReports("run", "processes", reports, 7.5, launched_at, roll=membership)
    return compute_run_statistics(scenario_from_arguments(scenario), ended)


def test_counters_add_up_over_everybody_and_the_rest_is_a_maximum():
    statistics, finished, results = compute("rounds", [20, 20, 20, 12, 12, 12])
    expected = {
        "agents": 6,
        "diameter": 2,
        "messages": 11_111_111,
        "bytes": 22_222_222,
        "published": 33_333_333,
        "retransmissions": 44_444_444,
        "restarts": 55_555_555,
        "dropped": {"late": 10_101_010, "malformed": 1_010_101},
        "seconds": 7.5,
        "first_round_seconds": 4.5,
        "left": {"x": 2.0},
        "died": {},
        "joined": {"c": 0.5},
    }
    assert {name: statistics[name] for name in expected} == expected
    assert ["".join(component.agents) for component in statistics["components"]] == ["abc", "def", "g"]
    assert [(component.diameter, component.rounds) for component in finished] == [(1, 20), (2, 12)]
    assert list(results) == list("abcdef")


@pytest.mark.parametrize(
    ("mode", "rounds", "stopped", "stop_round"),
    [
        ("rounds", [20, 20, 20, 12, 12, 12], [None] * 6, 19),
        ("rounds", [12, 12, 12, 20, 20, 20], [None] * 6, 19),
        ("free", [15, 20, 17, 11, 13, 12], [5, 5, 5, 8, 8, 8], 8),
        ("free", [15, 20, 17, 11, 13, 12], [5, 5, 5, None, None, None], 12),
    ],
)
def test_a_split_run_ends_with_its_last_component(mode, rounds, stopped, stop_round):
    statistics, _, _ = compute(mode, rounds, stopped)
    assert (statistics["rounds"], statistics["stopped_in_round"]) == (20, stop_round)


def test_without_a_launch_time_the_first_round_has_no_duration():
    assert compute("rounds", [9] * 6, launched_at=None)[0]["first_round_seconds"] is None


@pytest.mark.parametrize(
    ("mode", "change", "cause"),
    [
        ("rounds", {"rounds": [9, 9, 9, 9, 8, 9]}, "disagree on rounds"),
        ("free", {"stopped": [5, 5, 5, 8, 7, 8]}, "disagree on the round"),
        ("rounds", {"stopped": [5] * 6}, "asynchronously"),
        ("rounds", {"without": "g"}, "agent g"),
    ],
)
def test_contradictory_reports_fail_the_run(mode, change, cause):
    with pytest.raises(RunFailed, match=cause):
        compute(mode, **{"rounds": [9] * 6} | change)


@pytest.mark.parametrize(
    ("change", "errors"),
    [
        ({}, 0),
        ({"agents": 5}, 1),
        ({"diameter": 2}, 1),
        ({"value": (0.0,)}, 1),
        ({"value": (0.0,), "satisfied": False}, 0),  # a run that did not converge guarantees nothing
    ],
    ids=str,
)
def test_each_wrong_field_alone_fails_a_simulated_run(change, errors):
    configs = scenario_from_arguments(build_scenario("consensus")).parts("run")
    protocols = {agent: protocol_of(config) for agent, config in configs.items()}
    results = lockstep.run(
        protocols, {agent: config.in_neighbours for agent, config in configs.items()}
    ).results
    results = {**results, "a1": replace(results["a1"], **change)}
    assert len(list(find_result_errors(configs, results, []))) == errors


def test_a_run_without_any_result_fails_with_an_agent_s_reason():
    ended = RunReports("run", "virtual", {agent: report("", stranded="too few") for agent in "abc"}, 1.0)
    with pytest.raises(RunFailed, match="too few"):
        compute_run_statistics(load(), ended)


def test_a_run_that_completed_no_round_has_no_time_for_the_first():
    run = make_up_run(agents=3, diameter=2)
    statistics, _, _ = compute_run_statistics(
        run.loaded, RunReports("run", "processes", run.reports, 1.0, 100.0)
    )
    assert statistics["first_round_seconds"] is None


def test_a_simulated_run_is_checked_against_the_optimum_of_its_environment():
    values = {"a": 100.0, "b": 40.0}
    configs = scenario_from_arguments([("a", "b")], agent=Auction, private=values).parts("run")
    results = {"a": Allocation([0.0]), "b": Allocation([1.0])}
    (error,) = find_result_errors(configs, results, [])
    assert error.startswith("efficiency")


def test_an_agent_without_neighbours_has_diameter_zero():
    assert graph_diameter({"a": AgentConfig("a", "run", (), (), {}, {})}) == 0
