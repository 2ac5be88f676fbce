"""Test how a stored run is divided into components, and how their checks and uses are put together."""

from dataclasses import replace

import numpy as np
import pytest

from tests.results.judge.altered_runs import build_scenario
from tests.results.judge.made_up_runs import Echo, load, make_up_run, report
from tests.runner.records import build_record
from vicinal._results.judge.components import group_members, valid_reports
from vicinal._results.judge.shared_capacity import check_shared_capacity, measure_shared_capacity
from vicinal._results.judge.split_runs import (
    add_checks_of_whole_network,
    check_each_component,
    find_agents_without_result,
    restrict_run_to_agents,
    restrict_scenario_to_agents,
)
from vicinal.interface.checks import Check
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PATH = "ab bc cd"
WITHOUT_A = {"b": report("c", 1, "a"), "c": report("bd", 1), "d": report("c", 1)}


@pytest.mark.parametrize(
    ("reports", "leaving", "components"),
    [
        pytest.param(WITHOUT_A | {"a": report("b")}, "a", ["bcd"], id="outdated"),
        pytest.param(WITHOUT_A | {"a": report("b", 1)}, "", ["abcd"], id="of the same epoch"),
        pytest.param(WITHOUT_A | {"a": report("", 0, "b")}, "", ["a", "bcd"], id="partitioned"),
        pytest.param(WITHOUT_A | {"a": report("", 1, "b")}, "a", ["bcd"], id="has left"),
        pytest.param(WITHOUT_A | {"a": report("", 1, "b")}, "ab", ["a", "bcd"], id="both have left"),
        pytest.param(
            {"a": report("b", agents=4), "d": report("c", agents=4)},
            "bc",
            ["abcd"],
            id="joined by unheard agents",
        ),
        pytest.param({"a": report("", 1, "b")}, "", ["a"], id="cut off from unheard agents"),
        pytest.param(
            {"a": report("b"), "b": report("ac"), "c": report("d", 1, "b"), "d": report("c", 1)},
            "b",
            ["ab", "cd"],
            id="behind an outdated agent",
        ),
    ],
)
def test_the_components_of_stored_reports(reports, leaving, components):
    groups = group_members(valid_reports(reports, leaving), load(PATH).graph.edges)
    assert groups == list(map(set, components))


def test_an_agent_s_reason_for_having_no_result_survives_contradictory_reports():
    reports = {"a": report("b", stranded="too few"), "b": report("")}
    assert find_agents_without_result(load(), reports) == {"a": "too few"}


@pytest.mark.parametrize(("absent_at_c", "lost"), [("a", {("a", "c"), ("c", "a")}), ("", set())])
def test_an_edge_is_lost_if_both_of_its_agents_gave_it_up(absent_at_c, lost):
    whole = load("ab bc ac")
    reports = {"a": report("b", 1, "c"), "b": report("ac", 1), "c": report("b", 1, absent_at_c)}
    restricted = restrict_scenario_to_agents(whole, reports, "abc")
    assert whole.graph.edges - restricted.graph.edges == lost
    assert restricted.hash == whole.hash


def test_a_component_keeps_the_measurements_of_its_agents():
    values = np.arange(6.0).reshape(2, 3)
    recorded = make_up_run().as_recorded(build_record("abc", [4, 5], {"x": values}))
    _, kept, agents = restrict_run_to_agents(recorded, "bc").record.series("x")
    assert (tuple(agents), kept.tolist()) == (("b", "c"), values[:, 1:].tolist())


@pytest.mark.parametrize(
    ("better", "worse"),
    [
        (("pass", 1.0), ("pass", 2.0)),
        (("pass", 2.0), ("not checked", None)),
        (("not checked", 2.0), ("fail", 1.0)),
    ],
)
def test_a_check_has_its_worst_result_over_the_components(better, worse):
    whole = make_up_run().as_recorded()
    split = replace(whole, components=tuple(restrict_run_to_agents(whole, agent) for agent in "abc"))
    (check,) = check_each_component(
        split, lambda component: [Check("x", *(worse if "b" in component.agents else better), None, "")]
    )
    assert (check.verdict, check.number) == worse


@pytest.mark.parametrize(
    ("of_components", "of_whole", "merged"),
    [
        (["fail", "pass"], [], ["fail", "pass"]),
        (["fail", "pass"], ["pass", "pass"], ["fail", "pass"]),
        (["pass"], ["fail", "pass"], ["fail", "pass"]),
        (["shown"], ["shown", "shown"], ["shown", "shown"]),
        (["pass"], ["not checked"], ["pass"]),  # a slow check, which the run leaves out
    ],
)
def test_the_whole_network_s_checks_lose_no_verdict(of_components, of_whole, merged):
    checks = ([Check("x", verdict, None, None, "") for verdict in each] for each in (of_components, of_whole))
    assert [check.verdict for check in add_checks_of_whole_network(*checks)] == merged


def check_uses(first, second, **stopping):
    """Check an idle component and two that use these amounts of goods with the capacities 4, 8 and 0."""
    scenario = {
        "topology": {"generator": "path", "agents": 4},
        "environment": {"capacities": [4.0, 8.0, 0.0]},
        "utilities": {"seed": 0},
        "stopping": {"tolerance": 0.125, **stopping},
    }
    components = [
        {"a00": {"allocation": first}},
        {"a02": {"allocation": second}},
        {"a03": {"allocation": [0.0] * 3}},
    ]
    shared = measure_shared_capacity(scenario_from_arguments(scenario), components)
    return shared and check_shared_capacity(shared)


@pytest.mark.parametrize(
    ("first", "stopping", "excess", "verdict"),
    [
        ([1.0, 1.0, 1.0], {}, 0.0, "pass"),
        ([3.5, 1.0, 1.0], {}, 0.5 / 4, "pass"),
        ([3.5, 9.0, 1.0], {}, 2 / 8, "fail"),
        ([3.5, 9.0, 1.0], {"scale": 10.0}, 2 / (4 * 10), "pass"),
    ],
)
def test_the_most_overused_capacity_counts(first, stopping, excess, verdict):
    check = check_uses(first, [1.0, 1.0, 1.0], **stopping)
    assert (check.number, check.verdict) == (excess, verdict)
    assert ("good 1" in str(check.flaw)) == ("recovery.capacity" in str(check.flaw)) == (verdict == "fail")


def test_goods_that_one_component_uses_alone_are_not_shared():
    assert check_uses([9.0, 0.0, 0.0], [0.0, 9.0, 0.0]) is None


@pytest.mark.parametrize(
    ("mechanism", "recovery", "advice"),
    [
        ("summary", {"capacity": "members"}, "None"),
        ("maxmin", {"on_down": "continue"}, "recovery.on_down"),
        ("maxmin", {}, "connected"),
    ],
)
def test_the_remedy_for_an_overuse_is_one_that_the_scenario_lacks(mechanism, recovery, advice):
    loaded = scenario_from_arguments(build_scenario(mechanism) | {"recovery": recovery})
    shared = measure_shared_capacity(loaded, [{agent: {"allocation": [9.0]}} for agent in ("a2", "a3")])
    assert advice in str(shared["remedy"])


def test_a_discarded_result_is_found_although_asynchronous_agents_count_different_ticks():
    anew = {"agents": 2, "diameter": 1}
    reports = {
        "a": report("b", agents=4),
        "c": report("d", 1, "b", **anew),
        "d": report("c", 1, rounds=7, **anew),
    }
    assert list(find_agents_without_result(load(PATH, Echo, "synchrony.mode=free"), reports)) == ["a"]
