"""Test graph generators, and graph files written by networkx."""

import json
from typing import TYPE_CHECKING, Any

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._graphs.generators import DirectedRing, RandomTree, numbered_agent_ids

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

UNDIRECTED = nx.Graph([("a", "b"), ("b", "c"), ("c", "d"), ("d", "a"), ("a", "c")])
DIRECTED = nx.DiGraph([("a", "b"), ("b", "c"), ("c", "d"), ("d", "a"), ("a", "c")])

WRITERS: dict[str, Callable[[nx.Graph, Any], None]] = {
    "graphml": nx.write_graphml,
    "gml": nx.write_gml,
    "gexf": nx.write_gexf,
    "net": nx.write_pajek,
    "edgelist": nx.write_edgelist,
    "adjlist": nx.write_adjlist,
    "json": lambda graph, path: path.write_text(
        json.dumps(
            {
                "directed": graph.is_directed(),
                "nodes": [{"id": node} for node in graph],
                "edges": [{"source": a, "target": b} for a, b in graph.edges],
            }
        )
    ),
}


def scenario_over(folder: Path, name: str, **more: Any) -> Path:
    path = folder / "s.json"
    drawn = {"environment": {"capacities": [1], "eta": 5}, "utilities": {"seed": 0}}
    path.write_text(json.dumps({"topology": {"file": name, **more}, **drawn}))
    return path


@pytest.mark.parametrize("suffix", WRITERS)
@pytest.mark.parametrize("graph", [UNDIRECTED, DIRECTED], ids=["undirected", "directed"])
def test_graph_file_is_equivalent_to_nodes_and_edges(tmp_path: Path, graph: nx.Graph, suffix: str) -> None:
    WRITERS[suffix](graph, tmp_path / f"g.{suffix}")
    said = {"directed": True} if suffix in ("edgelist", "adjlist") and graph.is_directed() else {}
    scenario = load_scenario(scenario_over(tmp_path, f"g.{suffix}", **said))
    assert scenario.directed == graph.is_directed()
    assert set(scenario.graph.reverse().edges) == set(graph.to_directed().edges)
    assert scenario.resolved()["topology"]["nodes"] == ["a", "b", "c", "d"]


def test_node_link_files_of_older_networkx_are_read_too(tmp_path: Path) -> None:
    links = [{"source": k, "target": (k + 1) % 4} for k in range(4)]
    old = {"directed": False, "multigraph": False, "nodes": [{"id": k} for k in range(4)], "links": links}
    (tmp_path / "g.json").write_text(json.dumps(old))
    assert load_scenario(scenario_over(tmp_path, "g.json")).agents == ("0", "1", "2", "3")


def test_a_directed_file_can_be_read_as_undirected(tmp_path: Path) -> None:
    nx.write_graphml(nx.DiGraph([("a", "b"), ("b", "c")]), tmp_path / "g.graphml")
    scenario = load_scenario(scenario_over(tmp_path, "g.graphml", directed=False))
    assert set(scenario.graph.edges) == {("a", "b"), ("b", "a"), ("b", "c"), ("c", "b")}


@pytest.mark.parametrize(
    ("name", "content", "said"),
    [
        ("g.graphml", "no xml", "could not be read"),
        ("g.graphml", "<graphml></graphml>", "could not be read"),
        ("g.gml", "graph [ node", "could not be read"),
        ("g.gexf", "<x/>", "could not be read"),
        ("g.net", "", "could not be read|got 0 agents"),
        ("g.edgelist", "a\n", "got 1 agent"),
        ("g.edgelist", "a b\nb c\nc a\nd\n", "no path between a and {d}"),
        ("g.adjlist", "a b\nc d\n", "no path between a and {c, d}"),
        ("g.json", "{}", "could not be read"),
        ("g.json", "[]", "could not be read"),
        (
            "g.json",
            '{"directed": 0, "nodes": [{"id": "a"}], "edges": [{"source": "a", "target": "z"}]}',
            "not a node",
        ),
        ("g.json", '{"directed": 0, "nodes": [{"id": {}}], "edges": []}', "neither text nor"),
        (
            "g.json",
            '{"directed": 0, "nodes": [{"id": 1}, {"id": "1"}, {"id": 2}], "edges": []}',
            "node id '1' twice",
        ),
    ],
)
def test_a_graph_file_that_cannot_be_used_is_named(
    tmp_path: Path, name: str, content: str, said: str
) -> None:
    (tmp_path / name).write_text(content)
    with pytest.raises(ScenarioError, match=rf"s\.json: topology\.file: .*({said}).*; expected "):
        load_scenario(scenario_over(tmp_path, name))


@pytest.mark.parametrize(
    ("topology", "like"),
    [
        ({"generator": "tree", "agents": 13, "branching": 3}, nx.full_rary_tree(3, 13)),
        ({"generator": "path", "agents": 6}, nx.path_graph(6)),
        ({"generator": "star", "agents": 6}, nx.star_graph(5)),
        ({"generator": "complete", "agents": 5}, nx.complete_graph(5)),
        ({"generator": "grid", "rows": 3, "columns": 4}, nx.grid_2d_graph(3, 4)),
        (
            {"generator": "erdos-renyi", "agents": 31, "p": 0.3, "seed": 4},
            nx.gnp_random_graph(31, 0.3, seed=4),
        ),
        (
            {"generator": "scale-free", "agents": 20, "links": 2, "seed": 4},
            nx.barabasi_albert_graph(20, 2, seed=4),
        ),
    ],
    ids=lambda value: value["generator"] if isinstance(value, dict) else "",
)
def test_a_generator_gives_the_graph_of_its_name(
    tmp_path: Path, topology: dict[str, Any], like: nx.Graph
) -> None:
    path = tmp_path / "s.json"
    path.write_text(
        json.dumps({"topology": topology, "environment": {"capacities": [1]}, "utilities": {"seed": 0}})
    )
    assert nx.is_isomorphic(load_scenario(path).graph.to_undirected(), like)


def test_disconnected_sample_is_retried_with_the_next_seed() -> None:
    first = next(s for s in range(1000) if not nx.is_connected(nx.gnp_random_graph(12, 0.2, seed=s)))
    after = next(s for s in range(first, 1000) if nx.is_connected(nx.gnp_random_graph(12, 0.2, seed=s)))
    drawn = [
        load_scenario(
            "ring-12", [f'topology={{generator="erdos-renyi", agents=12, p=0.2, seed={seed}}}']
        ).graph
        for seed in (first, after)
    ]
    assert list(drawn[0].edges) == list(drawn[1].edges)


def test_a_topology_with_its_own_seed_keeps_it() -> None:
    own = 'topology={generator="random-tree", agents=12, seed=8}'
    one, two = load_scenario("ring-12", [own], seed=1), load_scenario("ring-12", [own], seed=2)
    assert list(one.graph.edges) == list(two.graph.edges)
    assert one.private != two.private


@pytest.mark.extended("tries many random examples")
@settings(max_examples=50, deadline=None)
@given(st.integers(3, 40), st.integers(0, 2**32), st.data())
def test_random_trees_are_trees_and_directed_rings_strongly_connected(
    n: int, seed: int, data: st.DataObject
) -> None:
    assert nx.is_tree(RandomTree(generator="random-tree", agents=n).generate(seed))
    chords = data.draw(st.integers(0, n * (n - 2)))
    ring = DirectedRing(generator="directed-ring", agents=n, chords=chords).generate(seed)
    assert nx.is_strongly_connected(ring)
    assert ring.number_of_edges() == n + chords
    assert nx.number_of_selfloops(ring) == 0


@pytest.mark.parametrize("n", [3, 10, 11, 100, 101, 1001])
def test_generated_ids_ascend_as_text_and_as_numbers(n: int) -> None:
    assert numbered_agent_ids(n) == sorted(numbered_agent_ids(n))
    assert len(set(numbered_agent_ids(n))) == n


@pytest.mark.parametrize(
    "keys",
    [
        *({"generator": name} for name in ("binary-tree", "random-tree", "ring", "path", "star", "complete")),
        {"generator": "directed-ring"},
        {"generator": "tree", "branching": 3},
        {"generator": "erdos-renyi", "p": 0.5},
        {"generator": "scale-free", "links": 1},
    ],
    ids=lambda keys: keys["generator"],
)
def test_generators_connect_two_agents(keys: dict[str, object]) -> None:
    overrides = {"topology": {**keys, "agents": 2}, "mechanism.primitive": "maximum"}
    loaded = load_scenario("consensus-ratio-er-31", overrides | {"stopping": {}, "synchrony": {}})
    assert list(loaded.graph.edges) == [("a00", "a01"), ("a01", "a00")]
