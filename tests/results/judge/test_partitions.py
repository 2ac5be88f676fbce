"""Tests that the components of a partitioned network do not allocate the same capacity twice."""

import pytest

import vicinal
from tests.harness.network import Network
from vicinal._results.record.run_files import final_reports
from vicinal.interface.registry import protocol_of
from vicinal.runner._check.run_checks import verify_run_directory as check
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

AGENTS = [f"a0{k}" for k in range(7)]
SPLIT = {"kind": "partition", "at": 0.0, "lasts": 5000.0, "groups": [AGENTS[:3]]}
WANTS = {i: {"theta": -0.5, "sigma": 7.0 + k} for k, i in enumerate(AGENTS)}
GOODS = {"environment": {"capacities": [21.0]}, "utilities": {"agents": WANTS}}
SUMMARY = {**GOODS, "mechanism": {"name": "summary"}}
TYPES = {"seed": 0, "kind": "types", "valuation": "linear", "types": [1.0, 2.0], "capacity": 21.0}
DIVISIBLE = {
    "private-goods": GOODS,
    "summary": SUMMARY,
    "clarke": {"environment": TYPES, "mechanism": {"name": "clarke"}},
}


def scenario(sections, capacity=None, events=(SPLIT,)):
    return {
        "topology": {"generator": "complete", "agents": 7},
        "recovery": {"on_down": "continue", "grace": 1.0, "capacity": capacity},
        "faults": {"event": list(events)},
        **sections,
    }


def play(tmp_path, *arguments):
    """Run the scenario. Return the result and the names of the checks that fail in ``vicinal check``."""
    result = vicinal.run(scenario(*arguments), virtual=True, plot=False, out=tmp_path / "run")
    return result, check(tmp_path / "run").failed


def totals(result):
    return [sum(result.allocation[i][0] for i in part.agents) for part in result.components]


@pytest.mark.extended(but=["clarke"])
@pytest.mark.parametrize("name", DIVISIBLE)
def test_a_capacity_that_is_used_twice_fails_run_and_check(name, tmp_path):
    result, failed = play(tmp_path, DIVISIBLE[name])
    assert not result.passed
    assert 'use 42 of 21 (set recovery.capacity = "members")' in result.verdict
    assert failed == ("shared-capacity",)


@pytest.mark.extended(but=["clarke"])
@pytest.mark.parametrize("name", DIVISIBLE)
def test_each_component_uses_its_members_share(name, tmp_path):
    result, failed = play(tmp_path, DIVISIBLE[name], "members")
    assert totals(result) == pytest.approx([12.0, 9.0])
    assert (result.verdict, failed) == ("kept", ())


def test_each_component_has_its_own_table_of_taxes(tmp_path):
    overrides = scenario({}, "members")
    result = vicinal.run(
        "fair-weather-9", overrides=overrides, virtual=True, plot=False, out=tmp_path / "run"
    )
    assert (result.verdict, check(tmp_path / "run").failed) == ("kept", ())


@pytest.mark.parametrize(("limit", "expected"), [(100.0, ()), (50.0, ("shared-capacity",))])
def test_an_upper_limit_fails_only_if_the_total_demand_exceeds_it(limit, expected, tmp_path):
    result, failed = play(tmp_path, {**SUMMARY, "environment": {"capacities": [limit], "at_most": True}})
    assert totals(result) == pytest.approx([46.0, 24.0])
    assert (result.passed, failed) == (not expected, expected)


def test_check_judges_every_component(tmp_path):
    play(tmp_path, SUMMARY, "members")
    for agent in (AGENTS[0], AGENTS[-1]):
        reports = final_reports.read_final_reports(tmp_path / "run", AGENTS)
        (share,) = allocation = reports[agent]["result"]["allocation"]
        allocation[0] = share - 1.0
        final_reports.write_final_reports(tmp_path / "run", reports)
        assert "efficiency" in check(tmp_path / "run").failed
        allocation[0] = share
        final_reports.write_final_reports(tmp_path / "run", reports)


@pytest.mark.parametrize(("capacity", "total"), [(None, 21.0), ("members", 18.0)])
def test_the_share_of_a_dead_agent_is_reserved_on_request(capacity, total, tmp_path):
    death = {"kind": "crash", "at": 0.0, "agents": ["a03"], "down": "forever"}
    result, failed = play(tmp_path, SUMMARY, capacity, [death])
    assert totals(result) == pytest.approx([total])
    assert (result.verdict, failed) == ("kept", ())


@pytest.mark.extended(but=["None-expected0"])
@pytest.mark.parametrize(("capacity", "expected"), [(None, ("shared-capacity",)), ("members", ())])
def test_an_agent_that_leaves_can_split_the_network(capacity, expected, tmp_path):
    path = {**SUMMARY, "topology": {"generator": "path", "agents": 7}, "recovery": {"capacity": capacity}}
    result, failed = play(tmp_path, path, None, [{"kind": "leave", "at": 0.01, "agents": ["a03"]}])
    assert (result.passed, failed) == (not expected, expected)


@pytest.mark.extended("takes over a quarter of a second")
def test_an_item_cannot_go_to_two_components(tmp_path):
    items = {"kind": "items", "capacities": [5, 2], "scores": {i: [0, 1] for i in AGENTS}}
    result, failed = play(
        tmp_path, {"environment": items, "mechanism": {"name": "apex-allocation", "rounds": 12}}
    )
    assert 'use 4 of 2 (set recovery.on_down = "wait")' in result.verdict
    assert "shared-capacity" in failed


@pytest.mark.extended(but=["mechanism0"])
@pytest.mark.parametrize("mechanism", [{"name": "maxmin"}, {"name": "trading-post", "rho": 0.0}])
def test_a_link_serves_only_the_component_of_its_holder(mechanism, tmp_path):
    links = {"kind": "bandwidth", "links": {"x": 21.0}, "hosted": True, "needs": {i: ["x"] for i in AGENTS}}
    result, failed = play(tmp_path, {"environment": links, "mechanism": mechanism})
    assert totals(result) == pytest.approx([0.0, 21.0])
    assert (result.verdict, failed) == ("kept", ())
    reports = final_reports.read_final_reports(tmp_path / "run", AGENTS)
    reports["a06"]["result"]["allocation"] = [1.0]
    final_reports.write_final_reports(tmp_path / "run", reports)
    assert "shared-capacity" in check(tmp_path / "run").failed


def test_an_agent_resumes_from_a_snapshot_with_its_members_share():
    loaded = scenario_from_arguments(scenario(GOODS, "members"))
    network = Network(loaded.parts("run"), protocol_of, faults={"event": [SPLIT]}, snapshot_every=1)
    network.run_until(lambda: (store := network.world.stores.get("a01")) and store.saved.snapshot is not None)
    epoch = network.agents["a01"].epoch
    network.kill("a01", 0.1)
    results = network.run()
    assert network.agents["a01"].epoch == epoch
    assert [results[i].allocation[0] for i in AGENTS[:3]] == pytest.approx([2.0, 3.0, 4.0], rel=1e-5)


@pytest.mark.parametrize(
    ("name", "overrides", "reason"),
    [
        ("public-tree-31", {}, "a public good has no capacity"),
        ("fair-grid-100", {}, '"grid" has no capacity'),
        ("trading-links-10", {}, "the agent that holds it"),
        ("apex-voting-31", {}, "no common capacity"),
        ("star-9", {"synchrony.mode": "free"}, "counted in rounds"),
        ("star-9", {"environment.floors.a01": 50.0}, "floor 50 of agent a01"),
    ],
)
def test_the_setting_is_refused_with_a_reason(name, overrides, reason):
    with pytest.raises(ScenarioError, match=f"recovery.capacity: .*{reason}"):
        load_scenario(name, {"recovery.capacity": "members", **overrides})
