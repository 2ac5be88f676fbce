"""Test the routes of flows over a backbone, and that names decide nothing and appear everywhere."""

import itertools
import json
import random

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms.network._scenario import link_network
from vicinal.mechanisms.network._scenario.routing import RouteFinder
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

HUB = {"topology": {"links": "hub"}}
LOG = {"family": "log", "w": 1}
TRIANGLE = [
    ["a", "c", {"capacity": 10, "latency": 50}],
    ["a", "b", {"capacity": 40, "latency": 5}],
    ["b", "c", {"capacity": 40, "latency": 0}],
]


def describe(backbone, ends, **more):
    flows = {name: {"from": a, "to": b} for name, (a, b) in ends.items()}
    return {
        "utilities": dict.fromkeys(flows, LOG),
        "environment": {"backbone": backbone, "flows": flows, **more},
    }


def share(backbone, ends, mechanism="unicast", **options):
    return vicinal.run(
        HUB, mechanism, **describe(backbone, ends), **{"lockstep": True, "out": False, **options}
    )


def load(backbone, source="a", target="c", **options):
    problem = describe(backbone, dict.fromkeys("fg", (source, target)))
    return scenario_from_arguments(HUB, "unicast", **problem, **options)


def find_route(backbone, *ends, **options):
    return load(backbone, *ends, **options).private["f"]["route"]


def rates(result):
    return {flow: rate for flow, (rate,) in result.allocation.items()}


@pytest.mark.parametrize("length", [None, "length"])
@pytest.mark.parametrize("directed", [False, True])
def test_routes_come_by_length_and_then_in_the_order_of_the_graph(directed, length):
    rng = random.Random(1)
    for _ in range(12):
        nodes = rng.sample("abcdef", 6)
        graph = nx.empty_graph(nodes, nx.DiGraph if directed else nx.Graph)
        for a, b in rng.sample(list(itertools.permutations(nodes, 2)), 13):
            graph.add_edge(a, b, length=rng.choice([0, 0, 1, 2]))
        finder = RouteFinder(graph, length)
        first = finder.find_first_routes(itertools.permutations(nodes, 2))
        for ends in itertools.permutations(nodes[1:4], 2):
            paths = sorted(nx.all_simple_paths(graph, *ends), key=lambda path: list(map(nodes.index, path)))
            paths.sort(key=lambda path: nx.path_weight(graph, path, length) if length else len(path))
            assert finder.list_routes(*ends, 100) == paths
            assert first.get(ends) == next(iter(paths), None)


def test_a_graph_breaks_ties_by_its_nodes_and_a_list_by_its_edges():
    edges = [("a", "x"), ("x", "c"), ("a", "b"), ("b", "c")]
    graph = nx.empty_graph("bacx")
    graph.add_edges_from(edges)
    assert find_route({"edges": edges, "capacity": 1})["nodes"] == ["a", "x", "c"]
    assert find_route({"edges": graph, "capacity": 1})["nodes"] == ["a", "b", "c"]
    # The upgrade step, which keeps the ties of the alphabet.
    assert find_route({"edges": edges, "nodes": sorted(graph), "capacity": 1})["nodes"] == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("nodes", "names"),
    [
        (("東京", "大阪", "京都", "奈良"), {"大阪--東京", "京都--奈良"}),
        (("a--b", "c", "a", "b--c"), {"a--b--c", "a--b--c (2)"}),
        (("a", "b", "A", "B"), {"a--b", "A--B"}),
        (("x" * 70, "y", "x" * 70 + "z", "w"), {"x" * 70 + "--y", "w--" + "x" * 70 + "z"}),
    ],
)
def test_each_edge_is_one_link_with_the_names_of_its_ends(nodes, names):
    a, b, c, d = nodes
    result = share({"edges": [[a, b, 10], [c, d, 40]]}, {"f": (a, b), "g": (b, a), "h": (c, d), "i": (c, d)})
    assert result.passed
    assert rates(result) == pytest.approx({"f": 5, "g": 5, "h": 20, "i": 20}, rel=1e-4)
    assert (
        set(result.quoted_prices) == set(result.to_frame("pyarrow", of="link")["link"].to_pylist()) == names
    )
    assert not result.notices


@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_the_judge_finds_an_overload_that_the_links_hide(mechanism, monkeypatch, tmp_path):
    resolve = link_network._resolve_links

    def double_capacities(*arguments):
        return {name: link | {"capacity": 2 * link["capacity"]} for name, link in resolve(*arguments).items()}

    monkeypatch.setattr(link_network, "_resolve_links", double_capacities)
    result = share(
        {"edges": [["a", "b", 40]]}, {"f": ("a", "b"), "g": ("b", "a")}, mechanism, out=tmp_path / "r"
    )
    [failed] = [check for check in result.checks if check.verdict == "fail"]
    assert (failed.name, failed.flaw) == (
        "feasibility",
        "the edge ['a', 'b'] carries 80, but has the capacity 40",
    )
    assert result.overshoot == pytest.approx(1)
    assert main(["check", str(tmp_path / "r")]) == 1


def test_a_stream_loads_an_edge_once_and_each_direction_is_a_link():
    backbone = nx.DiGraph([("a", "b", {"capacity": 9}), ("b", "a", {"capacity": 4})])
    problem = describe(
        backbone, {"f": ("a", "b"), "g": ("a", "b"), "h": ("b", "a")}, groups={"film": ["f", "g"]}
    )
    result = vicinal.run(HUB, "multicast", **problem, lockstep=True, out=False)
    assert result.passed
    assert rates(result) == pytest.approx({"f": 9, "g": 9, "h": 4}, rel=1e-4)


@pytest.mark.parametrize("payments", ["market", "vcg"])
def test_routes_have_the_users_nodes_in_the_result_its_report_and_its_stored_run(payments, tmp_path, capsys):
    grid = nx.grid_2d_graph(2, 2)
    ends = {"flow 1": ((0, 0), (1, 1)), "flow 2": ((0, 1), (1, 1))}
    mechanism = {"name": "unicast", "payments": payments}
    result = share({"edges": grid, "capacity": 8}, ends, mechanism, out=tmp_path / "r")
    routes = {"flow 1": [(0, 0), (0, 1), (1, 1)], "flow 2": [(0, 1), (1, 1)]}
    assert result.routes == vicinal.open_run(tmp_path / "r").routes == routes
    assert list(result.quoted_prices) == ["(0, 1)--(1, 1)"]  # the other edge of the route can never fill up
    [row] = [line for line in result.report().splitlines() if "flow 1: (0, 0) to (1, 1)" in line]
    assert row.endswith("(0, 0) > (0, 1) > (1, 1)")
    assert main(["check", str(tmp_path / "r")]) == 0
    again = vicinal.run(tmp_path / "r/resolved.json", lockstep=True, out=False)
    assert (again.routes, again.allocation) == (routes, result.allocation)


def test_a_stored_scenario_has_fixed_paths(tmp_path):
    loaded = load({"edges": TRIANGLE, "route_by": "latency"})
    assert loaded.resolved()["environment"]["flows"]["f"]["path"] == ["a", "b", "c"]
    (tmp_path / "resolved.json").write_text(json.dumps(loaded.resolved()))
    again = load_scenario(tmp_path / "resolved.json")
    assert (again.hash, again.private) == (loaded.hash, loaded.private)


def test_listed_links_have_no_routes():
    environment = {"links": {"x" * 70: {"capacity": 4, "agents": ["f", "g"]}}}
    result = vicinal.run(
        HUB, "unicast", utilities=dict.fromkeys("fg", LOG), environment=environment, lockstep=True
    )
    assert (result.passed, result.routes) == (True, {})


@pytest.mark.parametrize(
    ("path", "said"),
    [
        (["a", "b"], "the nodes from a to c"),
        (["a", "b", "a", "c"], "each of them once"),
        (["a", "x", "c"], "no edge"),
    ],
)
def test_a_stated_path_must_lead_along_edges_to_the_target(path, said):
    with pytest.raises(vicinal.ScenarioError, match=said):
        load({"edges": TRIANGLE}, overrides={"environment.flows.f.path": path})


@pytest.mark.parametrize("suffix", ["graphml", "gml", "gexf", "edgelist", "json", "csv"])
def test_route_by_reads_an_attribute_of_any_file(suffix, tmp_path):
    graph, file = nx.Graph(TRIANGLE), tmp_path / f"net.{suffix}"
    if suffix == "csv":
        file.write_text("from;to;capacity;Latency (ms)\na;c;10;9,5\na;b;40;5\nb;c;40;0,5\n")
    elif suffix == "json":
        file.write_text(json.dumps(nx.node_link_data(graph)))
    else:
        getattr(nx, f"write_{suffix}")(graph, file)
    assert find_route(file)["nodes"] == ["a", "c"]
    loaded = load(file, overrides={"environment.backbone.route_by": "latency"})
    route = loaded.private["f"]["route"]
    assert (route["nodes"], route["capacities"], loaded.notes) == (["a", "b", "c"], [40, 40], ())


@pytest.mark.parametrize(
    ("value", "said"), [(None, "no latency"), (-1, "-1"), (float("nan"), "nan"), ("5 ms", "5 ms")]
)
def test_a_length_that_is_missing_or_invalid_is_refused(value, said):
    graph = nx.Graph(TRIANGLE)
    graph.edges["a", "b"]["latency"] = value
    with pytest.raises(vicinal.ScenarioError, match=rf'the edge \["a", "b"\] has .*{said}'):
        load({"edges": graph, "route_by": "latency"})


@pytest.mark.parametrize(("decimal", "nodes"), [(".", ["a", "c"]), (",", ["a", "b", "c"])])
def test_a_stated_decimal_mark_holds_for_lengths(decimal, nodes, tmp_path):
    file = tmp_path / "net.csv"
    file.write_text("from,to,capacity,km\na,c,9,1.250\na,b,9,300\nb,c,9,400\n")
    assert find_route({"file": file, "route_by": "km", "decimal": decimal})["nodes"] == nodes


def test_a_misspelt_route_by_is_refused():
    with pytest.raises(vicinal.ScenarioError, match="did you mean latency"):
        load({"edges": TRIANGLE, "route_by": "latncy"})


def test_parallel_links_add_their_capacities_but_not_their_latencies(tmp_path):
    edges = [("a", "c", 10, 7), ("a", "c", 5, 6), ("a", "b", 40, 4), ("b", "c", 40, 4)]
    graph = nx.MultiGraph([(a, b, {"capacity": c, "latency": x}) for a, b, c, x in edges])
    file = tmp_path / "net.csv"
    file.write_text("\n".join(["from,to,capacity,latency", *(",".join(map(str, edge)) for edge in edges)]))
    for source in ({"edges": graph}, {"file": file}):
        assert find_route({**source, "route_by": "latency"})["capacities"] == [15]


def test_directions_with_different_latencies_need_a_directed_backbone(tmp_path):
    file = tmp_path / "net.csv"
    file.write_text("from,to,capacity,latency\na,c,9,1\nc,a,9,2\n")
    with pytest.raises(
        vicinal.ScenarioError, match=r"has latency 1 one way and 2 the other.*directed = true"
    ):
        load({"file": file, "route_by": "latency"})
    assert find_route({"file": file, "route_by": "latency", "directed": True})["nodes"] == ["a", "c"]


@pytest.mark.extended("runs sweeps")
@pytest.mark.parametrize(
    ("key", "values", "expected"),
    [
        ("environment.links.Bonn--Köln.capacity", [4, 8], [2, 4]),
        ('environment.links."a.b".capacity', [2, 4], [1, 2]),
        ("environment.links.main line.capacity", [2, 4], [1, 2]),
        ("environment.flows.東京.coefficient", [1, 2], [5, 2.5]),
        ("environment.valuations.agents.東京.w", [1, 3], [5, 7.5]),
        ("environment.links.main line.agents", [["東京", "flow 2"]], [5]),
    ],
)
def test_overrides_and_sweeps_take_the_users_names(key, values, expected):
    ends = dict.fromkeys(["東京", "flow 2"], ("Köln", "Bonn"))
    links = {name: {"capacity": 99, "agents": list(ends)} for name in ("a.b", "main line")}
    problem = describe(nx.Graph([("Köln", "Bonn", {"capacity": 10})]), ends, links=links)
    problem |= {"utilities": {flow: {"w": 1, "s": 0} for flow in ends}, "lockstep": True, "out": False}
    result = vicinal.run(HUB, "unicast", **problem, overrides={key: values[0]})
    assert rates(result)["東京"] == pytest.approx(expected[0], rel=1e-4)
    table = vicinal.sweep(
        HUB,
        "unicast",
        **problem,
        grid={key: values},
        metrics=lambda x: {"rate": rates(x)["東京"]},
        library="pyarrow",
    )
    assert table["rate"].to_pylist() == pytest.approx(expected, rel=1e-4)


@pytest.mark.extended("runs sweeps")
@pytest.mark.parametrize("hosted", [False, True])
def test_the_links_of_a_trading_post_keep_their_names(hosted):
    environment = {
        "links": {"東京": 6, "大阪": 9},
        "needs": {i: ["東京", "大阪"] for i in "fg"},
        "hosted": hosted,
    }
    problem = {"environment": environment, "lockstep": True, "out": False}
    result = vicinal.run(HUB, "trading-post", **problem)
    assert result.used == pytest.approx({"東京": 1, "大阪": 2 / 3}, rel=1e-3)
    assert (
        set(result.to_frame("pyarrow", of="link")["link"].to_pylist())
        == set(result.bids["f"])
        == set(result.used)
    )
    grid = {"environment.links.東京": [2, 4]}
    table = vicinal.sweep(
        HUB,
        "trading-post",
        **problem,
        grid=grid,
        metrics=lambda x: {"rate": rates(x)["f"]},
        library="pyarrow",
    )
    assert table["rate"].to_pylist() == pytest.approx([1, 2], rel=1e-3)


NEEDS = {"links": {"main line": 6, "Αθήνα": 9}, "needs": {"f": ["main line", "Αθήνα"], "g": ["main line"]}}


@pytest.mark.extended("draws a figure")
def test_the_figure_and_the_roles_of_a_trading_post_have_the_names_of_its_links(tmp_path):
    environment = NEEDS | {"hosted": True}
    result = vicinal.run(HUB, "trading-post", environment=environment, lockstep=True, out=tmp_path / "run")
    texts = {text.get_text() for axes in vicinal.plot(result).axes for text in axes.texts}
    assert {"main line", "Αθήνα"} <= texts
    assert result.presentation["roles"] == {"f": "holds main line, Αθήνα"}


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"links": {"main line": 6, "Αθήνα": 0}}, r'environment.links."?Αθήνα"?: got 0'),
        ({"needs": {"f": ["main_lin"], "g": ["Αθήνα"]}}, r"one of main line, Αθήνα .did you mean main line"),
    ],
)
def test_a_refusal_has_the_names_of_the_links(change, said):
    with pytest.raises(vicinal.ScenarioError, match=said):
        scenario_from_arguments(HUB, "maxmin", environment=NEEDS | change)


@pytest.mark.parametrize("names", ["abc", "cab", ["東京", "r 1", "r.1"]])
def test_families_go_round_the_agents_as_they_are_listed(names):
    valuations = {"families": ["log", "square-root", "exponential"], "w": 2.0}
    flows = {name: {"from": "a", "to": "c"} for name in names}
    for network in (
        {"links": {"line": {"capacity": 5, "agents": list(names)}}},
        {"backbone": {"edges": TRIANGLE}, "flows": flows},
    ):
        loaded = scenario_from_arguments(HUB, "unicast", environment=network | {"valuations": valuations})
        families = {
            loaded.nodes.get(i, i): private["valuation"]["family"] for i, private in loaded.private.items()
        }
        assert [families[name] for name in names] == valuations["families"]
