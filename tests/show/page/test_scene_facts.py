"""What the page knows about a scenario before its run has ended."""

from pathlib import Path

import pytest

from tests.show.built_runs import TARGETS, build_result, load, quantity
from tests.show.page.followed_runs import META
from vicinal._show.page import scene
from vicinal.interface.legend import Legend, Link
from vicinal.topologies import load_scenario


def describe(loaded):
    return scene.scene_from_scenario(loaded, Path("run"), META)


@pytest.mark.parametrize(
    ("limit", "recording", "drawn", "unrecorded"),
    [(3, "agents=2", 3, 1), (2, "agents=2", 2, 0), (2, "every=0", 3, 3)],
)
def test_a_large_run_is_drawn_by_its_recorded_agents_and_their_links(
    monkeypatch, limit, recording, drawn, unrecorded
):
    monkeypatch.setattr(scene, "MAX_DRAWN_AGENTS", limit)
    ring = 'topology.edges=[["a", "b"], ["b", "c"], ["c", "a"]]'
    found = describe(load("function", "topology.directed=true", ring, f"record.{recording}"))
    assert (len(found.agents), len(found.facts["unrecorded"]), found.facts["edges"]) == (drawn, unrecorded, 3)
    links = sorted(found.agents[sender] + found.agents[receiver] for receiver, sender in found.edges)
    assert links == [link for link in ("ab", "bc", "ca") if set(link) <= set(found.agents)]


def test_shared_links_have_their_drawn_users_and_their_ends_on_a_map(monkeypatch):
    links = [Link("line", 5.0, {"c": 2.0, "hidden": 1.0}, ("west", "east")), Link("pool", None, {})]
    legend = Legend(links=links, givers=frozenset("b"))
    loaded = load("function")
    monkeypatch.setattr(type(loaded.environment), "legend", lambda self, game: legend)
    facts = describe(loaded).facts
    network = facts["network"]
    assert [(link["users"], link["ends"]) for link in network["links"]] == [([[2, 2]], [1, 0]), ([], None)]
    assert (network["names"], len(network["places"])) == (["east", "west"], 2)
    assert (facts["givers"], facts["edges"]) == ([1], 2)


def test_only_async_agents_have_a_tick():
    assert [describe(load(kind)).facts.get("tick") for kind in ("async", "function")] == [0.5, None]


@pytest.mark.parametrize("stopping", [{"tolerance": 0.01}, {}], ids=["absolute", "relative"])
def test_only_an_absolute_tolerance_is_known_in_advance(stopping):
    loaded = load_scenario("consensus-ratio-tree-31", {"topology.agents": 3, "stopping": stopping})
    assert describe(loaded).facts["tolerance"] == stopping.get("tolerance")


@pytest.mark.parametrize(
    ("limit", "override", "is_known"),
    [
        (3, "faults.latency=0.01", True),
        (2, "faults.latency=0.01", False),
        (3, "recovery.on_down=continue", False),
        (3, 'faults.event=[{kind="leave", agents=["c"], at=0.5}]', False),
    ],
)
def test_the_optimum_is_known_in_advance_for_a_small_fixed_set_of_agents(
    monkeypatch, limit, override, is_known
):
    monkeypatch.setattr(scene, "MAX_TARGET_AGENTS", limit)
    assert (describe(load("mechanism", override)).aim is not None) == is_known


def test_errors_need_targets_and_are_divided_by_the_largest_or_by_the_given_scale():
    def find_target(**fields):
        return scene.convergence_target_of(build_result([quantity(scale=8.0, **fields)]))

    assert find_target() is None
    assert find_target(targets=TARGETS).scale == 4
    assert find_target(targets=TARGETS, relative=False).scale == 8
    assert find_target(targets={"a": [0.0]}).scale == 1
