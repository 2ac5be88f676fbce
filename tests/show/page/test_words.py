"""Test the web page's text: whether the run passed, the summary of its outcome, and the names of goods and
links.
"""

import json
from typing import TYPE_CHECKING

import pytest

from vicinal import run
from vicinal._show.outcome_summary import value_range_lines
from vicinal._show.page import scene
from vicinal._show.page.event_stream import initial_page_data
from vicinal._show.page.gallery import RunGallery
from vicinal._show.page.run_follower import RunFollower
from vicinal.interface.legend import Legend, Quantity, link_endpoints
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from pathlib import Path


def opened(run_dir: Path) -> RunFollower:
    follower = RunFollower(scene.read_scene(run_dir))
    follower.open()
    return follower


def test_violated_guarantee_is_worded_as_in_the_terminal(tmp_path: Path) -> None:
    limits = ["stopping.max_rounds=20"]
    result = run("star-9", lockstep=True, plot=False, out=tmp_path / "run", overrides=limits)
    assert not result.passed
    said = opened(tmp_path / "run").status_to_json()["verdict"]
    assert (said["kept"], said["text"]) == (False, result.verdict)
    broken = [row["name"] for group in said["groups"] for row in group["rows"] if row["holds"] is False]
    assert "rounds" in broken


def test_buyers_and_sellers_are_distinguished() -> None:
    amounts = {"a": [2.0], "b": [-1.0], "c": [0.5], "s": [3.0]}
    share = Quantity("allocation", "allocations", "Allocations", "units", amounts, share=True)
    taxes = {"a": [4.0], "b": [-4.0], "c": [0.0]}
    money = Quantity("tax", "taxes", "Taxes", "money", taxes, money=True)
    assert list(value_range_lines([share, money], Legend(givers=frozenset("s")))) == [
        "2 agents get 0.5 (c) to 2 (a)",
        "2 agents give 1 (b) to 3 (s)",
        "money: a pays most, 4; b receives most, 4",
    ]


def test_goods_have_the_number_of_the_record_or_the_name_of_the_scenario() -> None:
    chances = Quantity("chance", "chances", "Chances", "", {"a": [0.25, 0.75]}, each="alternative")
    named = Legend(names={"alternative": ["park"]})
    assert list(value_range_lines([chances], named)) == ["chances: 0.25 (park), 0.75 (alternative 1)"]


@pytest.mark.extended("takes over a quarter of a second")
def test_a_network_is_shown_with_its_links_their_loads_and_where_flows_go(tmp_path: Path) -> None:
    result = run("network-abilene-18", lockstep=True, plot=False, out=tmp_path / "run")
    follower = opened(tmp_path / "run")
    facts = initial_page_data(follower)
    assert facts["labels"]["f01"] == "Seattle to NewYork"
    headline = follower.status_to_json()["verdict"]["summary"]
    assert "(f09: Houston to NewYork)" in headline[0]
    assert "Seattle" in facts["network"]["names"]
    link = next(link for link in facts["network"]["links"] if link["name"] == "Denver--Seattle")
    assert [facts["network"]["names"][end] for end in link["ends"]] == ["Denver", "Seattle"]
    assert link["users"] == [[0, 1.0], [1, 1.0], [17, 1.0]]
    last = {each["key"]: dict(zip(each["names"], each["values"][-1], strict=True)) for each in follower.links}
    assert last["loads"] == pytest.approx(result.used, rel=1e-5)
    assert last["prices"] == pytest.approx(result.link_prices, rel=1e-2, abs=1e-3)


def test_a_run_without_a_record_is_shown_as_it_ended(tmp_path: Path) -> None:
    result = run("maxmin-links-10", lockstep=True, plot=False, out=tmp_path / "run")
    frames = opened(tmp_path / "run").frames
    at = frames.agents.index("a00")
    assert frames.values["allocation"][frames.used - 1, at] == pytest.approx(result.allocation["a00"][0])


def test_link_needs_of_market_agents_stay_private() -> None:
    loaded = load_scenario("trading-links-10")
    legend = loaded.environment.legend(loaded.game())
    assert all(not link.users for link in legend.links)
    assert json.dumps(dict(legend.roles)).count("needs") == 0


def test_node_names_are_derived_from_link_names() -> None:
    assert link_endpoints("Denver--Seattle") == ("Denver", "Seattle")
    assert [link_endpoints(name) for name in ("transformer", "a--b--c", "--b")] == [None] * 3


@pytest.mark.extended("takes over a quarter of a second")
def test_welfare_leads_the_summary_of_fair_sharing_and_is_in_the_list_of_runs(tmp_path: Path) -> None:
    run("fair-grid-100", lockstep=True, plot=False, out=tmp_path / "run")
    assert "69.5 % of the optimum" in opened(tmp_path / "run").status_to_json()["verdict"]["summary"][0]
    assert RunGallery(tmp_path).summary_rows()[0]["welfare"] == pytest.approx(63.467, abs=1e-3)
