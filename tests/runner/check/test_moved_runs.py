"""Test that a run can be checked, opened and repeated in another folder, whatever it has recorded."""

import importlib
import json
import random
import shutil
import sys
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import load_scenario

# Version 0.17.0 has stored this market, whose closed edges put its graph's edges out of order.
CLOSED_EDGES = Path(__file__).with_name("stored") / "closed-edges"
HUB = {"topology": {"links": "hub"}}
RECORDS = {
    "plain": {},
    "none": {"record.every": 0},
    "sparse": {"record.every": 50},
    "sample": {"record.agents": 2},
    "trace": {"record.trace": True},
}
FLOODING = """
from vicinal import Say

def largest(config):
    x = config.private
    for _ in range(3):
        heard = yield Say(x, record={"estimate": x})
        x = max(x, *heard.broadcasts.values())
    return x
"""


def draw_nodes(rng):
    """Return four nodes in any order. As numbers and as texts, they sort differently."""
    return rng.sample([10, 2, 1, 33, 9, 100], 4)


def draw_consumer(rng):
    return {"valuation": {"form": "linear", "slope": rng.uniform(1, 2)}}


def draw_supplier(rng):
    return {"capacity": 1.0, "cost": {"form": "quadratic", "slope": rng.uniform(1, 2)}}


def draw_market(rng):
    players = [draw_consumer(rng), draw_consumer(rng), draw_supplier(rng), draw_supplier(rng)]
    return HUB, "proportional", {"utilities": dict(zip(draw_nodes(rng), players, strict=True))}


def draw_market_with_a_closed_edge(rng):
    players = {name: draw_supplier(rng) | {"edge": "pq"} for name in "nm"}
    players["anna"] = draw_consumer(rng) | {"source": "p", "sink": "q"}
    edges = {"pq": ["p", "q"], "back": ["q", "p"]}
    return HUB, "proportional-network", {"utilities": players, "environment": {"edges": edges}}


def draw_gossip(rng):
    """Return agents that draw their partners, so that the seed matters."""
    graph = nx.path_graph(draw_nodes(rng))
    mechanism = {"name": "consensus", "primitive": "metropolis", "pairwise": True}
    return graph, mechanism, {"private": {node: rng.random() for node in graph}}


def draw_function(rng):
    graph = nx.cycle_graph(draw_nodes(rng))
    largest = importlib.import_module("moved_flooding").largest
    return graph, largest, {"private": {node: rng.random() for node in graph}}


KINDS = {
    "market": draw_market,
    "closed": draw_market_with_a_closed_edge,
    "gossip": draw_gossip,
    "function": draw_function,
}


@pytest.fixture
def flooding(tmp_path, monkeypatch):
    (tmp_path / "moved_flooding.py").write_text(FLOODING)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("moved_flooding", None)


@pytest.mark.usefixtures("flooding")
@pytest.mark.extended(but=["market-sparse", "closed-plain", "gossip-sample", "function-plain"])
@pytest.mark.parametrize("record", RECORDS)
@pytest.mark.parametrize("kind", KINDS)
def test_a_moved_run_is_the_same_run(tmp_path, kind, record):
    rng = random.Random(f"{kind} {record}")
    source, agent, problem = KINDS[kind](rng)
    options = {"lockstep": True, "plot": False}
    first = vicinal.run(
        source, agent, **problem, **options, overrides=RECORDS[record], seed=5, out=tmp_path / "first"
    )
    assert first.passed
    report, table = first.report().replace("first", "moved"), first.to_csv()
    moved = (tmp_path / "first").rename(tmp_path / "moved")

    assert not verify_run_directory(moved).failed
    opened = vicinal.open_run(moved)
    assert (opened.report().replace("first", "moved"), opened.to_csv()) == (report, table)
    for name in ("resolved.json", "scenario.json"):
        assert load_scenario(moved / name).hash == json.loads((moved / "meta.json").read_text())["hash"]
    again = vicinal.run(moved / "scenario.json", **options, out=False)
    assert (again.rounds, again.to_csv()) == (first.rounds, table)


@pytest.fixture
def closed_edges(tmp_path):
    return shutil.copytree(CLOSED_EDGES, tmp_path / "run")


@pytest.mark.extended("replays a market of 18 agents")
def test_the_market_with_closed_edges_of_0_17_passes_its_check_and_gets_its_page(closed_edges, tmp_path):
    assert main(["check", str(closed_edges)]) == 0
    assert main(["page", str(closed_edges), "--save", str(tmp_path / "page.html")]) == 0
    assert "anna" in (tmp_path / "page.html").read_text()


@pytest.mark.parametrize(
    "edit",
    [
        lambda scenario: scenario["environment"]["players"]["anna"]["valuation"].update(slope=3.5),
        lambda scenario: scenario["topology"]["edges"].reverse(),
    ],
    ids=["valuation", "edges"],
)
def test_an_edited_scenario_is_refused(closed_edges, edit):
    scenario = json.loads((closed_edges / "resolved.json").read_text())
    edit(scenario)
    (closed_edges / "resolved.json").write_text(json.dumps(scenario))
    with pytest.raises(vicinal.UserError, match="not the scenario that was run"):
        verify_run_directory(closed_edges)
