"""Test that both the runner and the agents notice when the user specifies too small a diameter for
the graph.
"""

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal.node.consensus._runs.synchronous_run import run_consensus
from vicinal.node.consensus.diameter import DiameterTooSmall, confirm_diameter
from vicinal.node.protocol import lockstep
from vicinal.topologies import ScenarioError, load_scenario

PATH = "consensus-tree-path-31"


def graph_of(n, seed, directed):
    graph = nx.DiGraph(nx.random_labeled_tree(n, seed=seed)) if n > 1 else nx.DiGraph()
    if directed:  # a directed cycle through all agents, plus some tree edges as chords
        graph = nx.DiGraph([*nx.cycle_graph(n, create_using=nx.DiGraph).edges, *list(graph.edges)[: n // 2]])
    return nx.relabel_nodes(graph, {k: f"n{k:02}" for k in graph})


@settings(max_examples=30)
@given(n=st.integers(2, 14), seed=st.integers(0, 1000), off=st.integers(-3, 3), directed=st.booleans())
def test_given_diameter_is_accepted_only_if_it_bounds_all_distances(n, seed, off, directed):
    graph = graph_of(n, seed, directed)
    in_neighbours = {i: sorted(graph.successors(i)) for i in graph}
    diameter = nx.diameter(graph)
    given = max(1, diameter + off)

    def play():
        return lockstep.run({i: confirm_diameter(i, given) for i in graph}, in_neighbours)

    if given >= diameter:
        ended = play()
        assert set(ended.results.values()) == {n}
        assert ended.rounds == given + 1
    else:
        with pytest.raises(DiameterTooSmall, match=rf"given as {given}, but agent n\d\d is {given + 1} hops"):
            play()


def test_a_triangle_has_the_diameter_one():
    in_neighbours = {"a": ["b", "c"], "b": ["a", "c"], "c": ["a", "b"]}
    ended = lockstep.run({i: confirm_diameter(i, 1) for i in in_neighbours}, in_neighbours)
    assert (ended.results, ended.rounds) == (dict.fromkeys(in_neighbours, 3), 2)


def test_diameter_below_one_is_refused():
    with pytest.raises(ValueError, match="expected a diameter >= 1, got 0"):
        next(confirm_diameter("a", 0))


def test_a_scenario_with_a_diameter_that_is_too_small_is_refused():
    with pytest.raises(
        ScenarioError, match=r"mechanism\.diameter: got 29 .* the diameter of the graph, which is 30"
    ):
        load_scenario(PATH, ["mechanism.diameter=29"])
    with pytest.raises(ScenarioError, match=r"mechanism\.diameter: got 0"):
        load_scenario(PATH, ["mechanism.diameter=0"])
    with pytest.raises(ScenarioError, match="computes the diameter"):
        load_scenario(PATH, ["mechanism.primitive=diameter", "mechanism.diameter=30"])


@pytest.mark.parametrize(("given", "rounds"), [(30, 31 + 90), (35, 36 + 90)])
def test_given_diameter_replaces_discovery(given, rounds):
    configs = load_scenario(PATH, [f"mechanism.diameter={given}"]).parts("r")
    ended = lockstep.run(
        {i: run_consensus(p) for i, p in configs.items()}, {i: p.in_neighbours for i, p in configs.items()}
    )
    assert ended.rounds == rounds
    assert {(r.agents, r.diameter) for r in ended.results.values()} == {(31, given)}


def test_agents_detect_a_too_small_diameter_themselves(virtual_network):
    edges = [("a", "b"), ("b", "c"), ("c", "d")]
    rules = {"primitive": "minimum", "diameter": 2}
    private = {i: {"family": "value", "value": [float(ord(i))]} for i in "abcd"}
    net = virtual_network(
        edges, lambda config, resume=None: run_consensus(config), rules=rules, private=private
    )
    with pytest.raises(
        DiameterTooSmall, match=r"agent [ad]: the diameter was given as 2, but agent [ad] is 3"
    ):
        net.run()
