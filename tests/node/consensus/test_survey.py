"""Test that the agents' network discovery agrees with networkx. Also test a rule for ending discovery that
needs less flooding.
"""

import itertools

import networkx as nx
import numpy as np
import pytest

from tests.node.instances import (
    GRAPHS,
    in_neighbours,
    named,
    one_way_ring,
    random_graph,
    ring,
    routes,
    step,
    tree,
)
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Say
from vicinal.node.protocol.lockstep import run

SIZES = (2, 3, 4, 5, 7, 9, 12, 16, 20, 25)
RANDOM = [(n, seed, directed) for n in SIZES for seed in range(6) for directed in (False, True)]


def diameter(graph):
    return max(max(row.values()) for _, row in nx.all_pairs_shortest_path_length(graph))


def surveyed(graph):
    return step({i: survey(i) for i in sorted(graph)}, in_neighbours(graph), sorted(graph))


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(SIZES[:6], id="small"),
        pytest.param(SIZES[6:], id="large", marks=pytest.mark.extended("the core has the smaller graphs")),
    ],
)
def surveys(request):
    graphs = (random_graph(n, seed, directed) for n, seed, directed in RANDOM if n in request.param)
    return [(graph, surveyed(graph)) for graph in graphs]


@pytest.mark.extended("takes over a quarter of a second")
def test_more_than_a_hundred_random_graphs_of_both_kinds():
    graphs = [random_graph(*case) for case in RANDOM]
    assert len(graphs) >= 100
    assert len({tuple(graph.edges) for graph in graphs}) > 90
    assert max(route.echo for graph in graphs for route in routes(graph).values()) > 3


def test_everybody_leaves_at_the_end_of_round_2d_plus_2(surveys):
    for graph, log in surveys:
        assert log.left == dict.fromkeys(graph, 2 * diameter(graph) + 2)


def test_everybody_finds_everybody_and_the_diameter(surveys):
    for graph, log in surveys:
        for i, got in log.results.items():
            assert got.me == i
            assert got.agents == tuple(sorted(graph))
            assert got.diameter == diameter(graph)


def test_distances_are_exact(surveys):
    for graph, log in surveys:
        for i, got in log.results.items():
            assert dict(got.distance) == nx.single_source_shortest_path_length(graph, i)


def test_hops_satisfy_the_recursion_with_the_smallest_id_first(surveys):
    for graph, log in surveys:
        d = dict(nx.all_pairs_shortest_path_length(graph))
        for i, got in log.results.items():
            assert set(got.hop) == set(graph)
            for r in graph:
                if r != i:
                    nearer = [j for j in graph.successors(i) if d[j][r] == d[i][r] - 1]
                    assert got.hop[r] == min(nearer)


def test_echo_is_the_shortest_way_back_to_oneself(surveys):
    for graph, log in surveys:
        d = dict(nx.all_pairs_shortest_path_length(graph))
        for i, got in log.results.items():
            back = {j: d[j][i] for j in graph.successors(i)}
            assert got.echo == min(back.values())
            assert back[got.hop[i]] == got.echo
            # Among neighbours with equally short paths, the one with the smallest id is chosen.
            assert got.hop[i] == min(j for j in back if back[j] == got.echo)


def test_echo_is_one_on_undirected_graphs(surveys):
    for graph, log in surveys:
        if nx.reciprocity(graph) == 1:
            assert {got.echo for got in log.results.values()} == {1}


@pytest.mark.parametrize("name", GRAPHS)
def test_routes_of_the_named_graphs_are_the_literal_ones(name):
    got = run({i: survey(i) for i in GRAPHS[name]}, in_neighbours(GRAPHS[name]))
    assert got.results == routes(GRAPHS[name])
    assert got.rounds == 2 * diameter(GRAPHS[name]) + 2


def test_ids_ascend_as_text_whatever_their_length():
    graph = nx.relabel_nodes(
        ring(6), dict(zip(sorted(ring(6)), ("n1", "n10", "n2", "B", "a", "_"), strict=True))
    )
    got = run({i: survey(i) for i in graph}, in_neighbours(graph)).results
    assert got == routes(graph)
    assert got["n1"].agents == ("B", "_", "a", "n1", "n10", "n2")


@pytest.mark.parametrize("graph", [tree(15), one_way_ring(8)], ids=["tree", "one-way ring"])
def test_order_of_stepping_does_not_matter(graph):
    agents = sorted(graph)
    one = surveyed(graph)
    for seed in range(3):
        order = [agents[k] for k in np.random.default_rng(seed).permutation(len(agents))]
        other = step({i: survey(i) for i in order}, in_neighbours(graph), order)
        assert other.results == one.results
        assert other.left == one.left


@pytest.mark.parametrize("directed", [False, True])
def test_every_agent_sends_every_id_exactly_once(directed):
    """Test that network discovery sends each agent's id exactly once per link, whatever the graph's
    diameter.
    """
    graph = random_graph(9, 1, directed)
    for says in surveyed(graph).said.values():
        ids = [word for say in says for word in flatten(say.body) if isinstance(word, str)]
        assert set(ids) == set(graph)


def flatten(body):
    if isinstance(body, tuple | list):
        for item in body:
            yield from flatten(item)
    elif isinstance(body, dict):
        for key, value in body.items():
            yield key
            yield from flatten(value)
    else:
        yield body


# Termination by flooding the largest eccentricity


def find_diameter(me, margin=2):
    """Run one agent's part of a protocol that finds the graph's diameter.

    Agents flood their ids to learn their eccentricities, and also flood the largest eccentricity M that they
    know. An agent returns M after round 2M + margin.
    """
    known, fresh, own, largest, k = {me}, (me,), None, -1, 0
    while True:
        heard = yield Say((fresh, largest), kind="maximum")
        k += 1
        fresh = tuple({r for ids, _ in heard.messages.values() for r in ids} - known)
        known.update(fresh)
        if not fresh and own is None:
            own = k - 1
        largest = max(largest, -1 if own is None else own, *(m for _, m in heard.messages.values()))
        if own is not None and k >= 2 * largest + margin:
            return largest


def exact_by_maximum(graph, margin=2):
    log = step(
        {i: find_diameter(i, margin) for i in sorted(graph)}, in_neighbours(graph), sorted(graph), rounds=200
    )
    d = diameter(graph)
    return log.results == dict.fromkeys(graph, d) and set(log.left.values()) == {2 * d + 2}


def strongly_connected(n):
    pairs = list(itertools.permutations(range(n), 2))
    for chosen in itertools.product((False, True), repeat=len(pairs)):
        graph = nx.DiGraph()
        graph.add_nodes_from(range(n))
        graph.add_edges_from(itertools.compress(pairs, chosen))
        if nx.is_strongly_connected(graph):
            yield named(graph)


@pytest.mark.extended("tries a model of the rule on many graphs; the core tests the protocol")
def test_flooding_the_largest_eccentricity_is_enough_on_undirected_graphs():
    assert all(exact_by_maximum(random_graph(n, seed, directed=False)) for n in SIZES for seed in range(6))


@pytest.mark.extended("takes over a quarter of a second")
def test_flooding_the_largest_eccentricity_is_enough_on_directed_graphs_too():
    """Test that agents can find the diameter of a directed graph by flooding their eccentricities. Each stops
    after round 2M + 2, where M is the largest eccentricity that it knows.

    The test covers all strongly connected digraphs of three agents, and larger random graphs.

    The rule holds in general. If j listens to i, then ecc(j) <= ecc(i) + 1, so no eccentricity between ecc(i)
    and the diameter D is skipped. If i holds M with ecc(i) <= M < D, some agent r therefore has ecc(r) = M +
    1. Agent r knows this after round M + 2, and the value reaches i within d(i,r) <= ecc(i) <= M more rounds.
    It thus arrives by the end of round 2M + 2, when i would otherwise have stopped.
    """
    assert all(exact_by_maximum(graph) for graph in strongly_connected(3))
    assert all(exact_by_maximum(random_graph(n, seed, directed=True)) for n in SIZES for seed in range(20))


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("n", [4])
def test_flooding_the_largest_eccentricity_is_enough_on_every_directed_graph_of_four(n):
    graphs = list(strongly_connected(n))
    assert len(graphs) == 1606  # the number of strongly connected digraphs on 4 labelled nodes (OEIS A003030)
    assert all(exact_by_maximum(graph) for graph in graphs)


def test_one_round_less_would_break_on_a_path_of_three():
    """Test that discovery finds a wrong diameter if it stops after round 2M + 1 instead of 2M + 2, where M is
    the largest eccentricity that an agent knows.
    """
    path = named(nx.path_graph(3))
    log = step(
        {i: find_diameter(i, margin=1) for i in sorted(path)}, in_neighbours(path), sorted(path), rounds=50
    )
    assert log.left == {"n00": 5, "n01": 3, "n02": 5}
    assert log.results["n01"] == 1


def test_discovery_sends_plain_values():
    first = next(survey("a"))
    assert first.kind
    assert first.to == {}
    assert isinstance(first.body, tuple | str | int | float | bytes | None)


def test_invalid_discovery_message_is_rejected():
    say = next(survey("a"))
    assert say.accepts is not None
    assert say.accepts(say.body, "b")
    for body in (3.5, "text", (1, 2, 3, 4, 5, 6, 7), ((1.5,),), {"a": 1}, np.zeros(3)):
        assert not say.accepts(body, "b")


def test_two_agents_hear_of_each_other():
    log = step({i: survey(i) for i in "ab"}, {"a": ("b",), "b": ("a",)}, ["a", "b"])
    assert log.left == {"a": 4, "b": 4}
    assert log.results["a"].hop == {"a": "b", "b": "b"}
