"""Under ``links.churn``, agents leave and rejoin at random, and everything shows the same absences."""

import json
import math
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.interface.link_agents import note_presence
from vicinal import Say, averages
from vicinal._show.page import scene
from vicinal._show.page.event_stream import UpdateBroadcaster, encode_frames
from vicinal._show.page.run_follower import RunFollower
from vicinal.topologies import ScenarioError

CHURN = {"churn": {"leave": 0.2, "rejoin": 0.4}}
ROUNDS = 12
# A triangle with a tail, and a node without edges.
GRAPH = nx.Graph([("d", "c"), ("c", "b"), ("b", "a"), ("a", "c")])
GRAPH.add_node((1, 2))


def run(links=CHURN, graph=GRAPH, agent=note_presence, **options):
    options = {"lockstep": True, "rules": {"rounds": ROUNDS}, "seed": 1} | options
    return vicinal.run(graph, agent, links=links, **options)


@pytest.fixture(scope="module")
def result():
    return run(trace=True)


def test_an_edge_is_up_only_while_both_its_ends_are_present(result):
    assert len(result.present) == ROUNDS
    assert result.present[0] == set(GRAPH)
    assert len(set(result.present)) > 3
    for node, log in result.values.items():
        for present, (is_present, reachable, senders) in zip(result.present, log, strict=True):
            assert is_present == (node in present)
            assert set(reachable) == set(senders) == (present & set(GRAPH[node]) if is_present else set())
    assert result.sent_messages == sum(2 * GRAPH.subgraph(nodes).size() for nodes in result.present)
    assert (result.left, result.joined, result.lost_messages) == ({}, {}, 0)


@pytest.mark.extended("starts real processes", only=["processes"])
@pytest.mark.parametrize(
    "mode",
    [
        pytest.param({"lockstep": True}, id="one loop"),
        pytest.param({"virtual": True}, id="virtual"),
        pytest.param({}, id="processes", marks=pytest.mark.processes),
    ],
)
def test_every_mode_has_the_same_absences(result, mode, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))  # a dependency also installs `tests`
    other = run(**{"lockstep": False} | mode)
    for name in ("values", "present", "sent_messages", "sent_bytes"):
        assert getattr(other, name) == getattr(result, name)
    assert vicinal.open_run(other.run_dir).present == result.present


def test_the_share_of_those_present_follows_its_closed_form():
    leave, rejoin, agents = 0.1, 0.25, 400
    links = {"churn": {"leave": leave, "rejoin": rejoin}}
    present = run(links, nx.cycle_graph(agents), rules={"rounds": 16}, overrides={"record.every": 0}).present
    limit = rejoin / (leave + rejoin)
    for round_, nodes in enumerate(present):
        share = limit + (1 - limit) * (1 - leave - rejoin) ** round_
        standard_error = math.sqrt(share * (1 - share) / agents)
        assert len(nodes) / agents == pytest.approx(share, abs=3 * standard_error)


def test_a_higher_chance_to_leave_only_adds_absences_and_each_seed_has_its_own(result):
    calmer = run({"churn": {"leave": 0.1, "rejoin": 0.4}}).present
    assert calmer != result.present
    assert all(few >= many for few, many in zip(calmer, result.present, strict=True))
    assert run(seed=2).present != result.present


def test_churn_leaves_the_draws_of_the_other_keys_as_they_are(result):
    others = {"up": 0.7, "loss": 0.3}
    alone, both = run(others), run(others | CHURN)
    assert alone.present == [set(GRAPH)] * ROUNDS
    assert both.present == result.present
    for node in GRAPH:
        for present, before, after in zip(both.present, alone.values[node], both.values[node], strict=True):
            kept = [tuple(j for j in nodes if {j, node} <= present) for nodes in before[1:]]
            assert list(after[1:]) == kept


def test_a_spared_kind_reaches_absent_agents():
    def greet(config):
        yield Say(None)
        heard = yield Say(1, kind="hello")
        return config.present, list(heard.broadcasts)

    links = {"churn": {"leave": 1}, "spare": ["hello"]}
    assert run(links, [(0, 1)], greet).values == {0: (False, [1]), 1: (False, [0])}


@pytest.mark.parametrize(
    "average", [averages.metropolis, averages.ratio, averages.robust_ratio, averages.flow]
)
def test_the_averages_find_the_mean_of_all_agents(average):
    options = {"private": {0: 1, 1: 0, 2: 4, 3: 11}, "rules": {"rounds": 300}, "expected": 4}
    assert run(CHURN, nx.lollipop_graph(3, 1), average, **options).passed


def test_a_sweep_varies_the_chance_to_leave():
    table = vicinal.sweep(
        [(0, 1)],
        note_presence,
        grid={"links.churn.leave": [0, 1]},
        links={"churn": {"rejoin": 1}},
        rules={"rounds": 4},
        metrics=lambda result: {"present": sum(map(len, result.present))},
        lockstep=True,
    )
    assert list(table["present"]) == [8, 4]


@pytest.mark.parametrize(
    ("churn", "reason"),
    [
        (0.1, "links.churn: got 0.1; expected a table with leave and rejoin"),
        ({"leave": 10}, "links.churn.leave: got 10; expected a probability"),
        ({"leave": 0.1, "join": 0.1}, r"links.churn.join: .*rejoin"),
    ],
)
def test_unusable_churn_is_refused(churn, reason):
    with pytest.raises(ScenarioError, match=reason):
        run({"churn": churn})


def read_page(result):
    """Return the absent nodes of each frame from round 0 on, and those of the trace by round."""
    follower = RunFollower(scene.read_scene(Path(result.run_dir)))
    follower.open()
    data = encode_frames(follower)
    head = json.loads(data[4 : 4 + int.from_bytes(data[:4], "little")])
    nodes = [result.nodes[agent] for agent in follower.scene.agents]
    framed = [{nodes[k] for k in frame} for frame in head["absent"][:-1]]  # the last holds the result
    traced = [set() for _ in range(result.rounds)]
    for agent, _, round_, what, *rest in follower.read_trace()["events"]:
        if what == "absent" and rest[1]:
            traced[round_].add(result.nodes[agent])
    return framed, traced


def test_the_page_and_its_trace_have_the_absent_agents(result):
    absent = [set(GRAPH) - nodes for nodes in result.present]
    assert read_page(result) == (absent, absent)


def test_a_live_update_has_the_absent_agents_of_its_frames(result):
    follower = RunFollower(scene.read_scene(Path(result.run_dir)))
    follower.open()
    news = json.loads(UpdateBroadcaster(follower)._build_update().partition("data: ")[2])
    assert len(news["absent"]) == news["end"] - news["begin"]
    last = {result.nodes[follower.scene.agents[k]] for k in news["absent"][-1]}
    assert last == set(GRAPH) - result.present[-1]


@pytest.mark.parametrize("passes", [True, False])
def test_nobody_leaves_in_the_rounds_that_a_world_takes(result, passes):
    def act_and_gossip(config):
        for _ in range(4):
            yield from config.world.act(record={"x": 1.0})
            yield Say(1, record={"x": 1.0})
        return 1.0

    options = {"world": lambda actions: dict.fromkeys(GRAPH, 0), "expected": 1.0 if passes else 2.0}
    acted = run(agent=act_and_gossip, trace=True, **options)
    assert acted.passed == passes
    assert acted.present == result.present[:4]
    # The first readings take round 0, and each pass three more.
    absent = [set(GRAPH) - result.present[max(round_ - 1, 0) // 3] for round_ in range(12)]
    framed, traced = read_page(acted)
    assert framed[:12] == traced[:12] == absent


@pytest.mark.extended("draws a figure")
def test_the_default_figure_has_a_row_of_absences_for_each_agent(result):
    axes = result.plot().axes[-1]
    assert [label.get_text() for label in axes.get_yticklabels()] == list(map(str, GRAPH))
    absent = [[node not in nodes for nodes in result.present] for node in GRAPH]
    assert np.array_equal(axes.collections[0].get_array(), absent)
