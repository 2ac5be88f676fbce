"""Weights as people save them are read rightly, or get a notice or an error whose remedy works."""

from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.topologies.test_graph_attributes import as_networkx_has_it, run
from tests.topologies.test_graph_sources import report_async
from tests.topologies.test_parallel_edges import read_weights
from vicinal import Simulation
from vicinal._base.system.memory import MEMORY_LIMIT_VARIABLE
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api import edge_sources

HILL = nx.DiGraph([(0, 1, {"weight": 1.0}), (1, 0, {"weight": 10.0})])


def save(name, text):
    Path(name).write_text(text)
    return name


def list_notices(source, **keys):
    """Return the names of a strict run's notices, without which it must pass."""
    overrides = {f"topology.{key}": value for key, value in keys.items()}
    result = run(source, overrides=overrides | {"notices.strict": True})
    assert result.passed == (not result.notices)
    return [notice.name for notice in result.notices]


def test_a_matrix_of_networkx_gets_a_notice_and_its_transpose_is_the_graph(caplog):
    matrix = nx.to_numpy_array(HILL)
    Simulation(matrix, report_async).run()
    assert "nx.DiGraph(matrix), and otherwise nx.DiGraph(matrix.T)" in caplog.text
    assert list_notices(matrix) == list_notices(matrix, directed=True) == ["matrix-direction"]
    assert run(matrix.T).values == run(nx.DiGraph(matrix)).values == as_networkx_has_it(HILL)
    assert list_notices(nx.DiGraph(matrix)) == []


@pytest.mark.parametrize(
    ("text", "names"),
    [
        (",a,b\na,0,0.3\nb,0.30000000000000004,0\n", []),
        ("Source,Target,Weight\na,b,5\n", []),
        ("from,to,weight\na,b,n/a\nb,c,7\n", ["edge-attributes"]),
        ("from,to,weight,road,code\na,b,1,A1,007\nb,c,7,B2,008\nc,a,2,66,009\n", []),
        ("# Undirected graph\na,b\nb,c\n", []),
        ("# Directed graph\na,b\nb,a\n", []),
    ],
)
def test_a_table_gets_a_notice_only_if_it_can_mislead(text, names):
    assert list_notices(save("g.csv", text)) == names


def test_a_matrix_that_is_stated_to_be_directed_keeps_each_entry():
    overrides = {"topology.directed": True, "topology.rows": "receivers"}
    result = run(save("g.csv", ",a,b\na,0,1\nb,2,0\n"), read_weights, overrides=overrides)
    assert result.values == {"a": [1], "b": [2]}


def list_senders(config):
    yield vicinal.Say(0)
    return "".join(sorted(config.in_edges))


def test_a_triangular_matrix_is_refused_until_its_direction_is_stated():
    matrix = np.eye(3, k=1)
    advice = r"triangular.* nx\.Graph\(matrix\) .* nx\.DiGraph\(matrix\.T\) .* nx\.DiGraph\(matrix\) "
    with pytest.raises(ScenarioError, match=advice):
        run(matrix)
    with pytest.raises(ValueError, match=advice):
        Simulation(matrix, report_async)

    def read_senders(source, **options):
        return [sorted(edges) for edges in run(source, list_edges, **options).values.values()]

    two_way = [[1], [0, 2], [1]]
    assert read_senders(nx.Graph(matrix)) == two_way
    assert read_senders(matrix, overrides={"topology.directed": False}) == two_way
    assert read_senders(nx.DiGraph(matrix.T)) == [[1], [2], []]
    assert read_senders(nx.DiGraph(matrix)) == [[], [0], [1]]


def list_edges(config):
    yield vicinal.Say(0)
    return list(config.in_edges)


ONE_WAY, MIXED, TWO_WAY = ["c", "a", "b"], ["c", "ac", "b"], ["bc", "ac", "ab"]


@pytest.mark.parametrize(
    ("text", "senders"),
    [
        ("# Directed graph\na b\nb c\nc a\n", ONE_WAY),
        ("% asym posweighted\na b\nb c\nc a\n", ONE_WAY),
        ("# directed: false\na b\nb c\nc a\n", TWO_WAY),
        ("from,to,bidirectional\na,b,false\nb,c,TRUE\nc,a,0\n", MIXED),
        ("from,to,type,oneway\na,b,road,yes\nb,c,lane,\nc,a,road,yes\n", MIXED),
        ("from,to,bidirectional\na,b,\nb,c,\nc,a,\n", TWO_WAY),
    ],
)
def test_a_file_decides_its_directions_unless_they_are_stated(text, senders):
    assert run(save("g.txt", text), list_senders).values == dict(zip("abc", senders, strict=True))
    stated = run("g.txt", list_senders, overrides={"topology.directed": False})
    assert stated.values == dict(zip("abc", TWO_WAY, strict=True))


def test_the_column_of_a_frame_decides_as_that_of_a_file_does():
    kinds = {"ab": "Directed", "bc": "Undirected", "ca": "Directed"}
    rows = [{"Source": a, "Target": b, "Type": kind} for (a, b), kind in kinds.items()]
    result = run(rows, list_senders)
    assert (result.values, list(result.notices)) == (dict(zip("abc", MIXED, strict=True)), [])
    stated = run(rows, list_senders, overrides={"topology.directed": False})
    assert stated.values == dict(zip("abc", TWO_WAY, strict=True))


def test_an_unknown_direction_is_refused():
    with pytest.raises(ScenarioError, match="line 3: oneway is '-1'; write true or false, or rename"):
        run(save("g.csv", "from,to,oneway\na,b,1\nb,c,-1\n"))


def test_the_weight_of_gephi_is_the_weight():
    source = save("g.csv", "Source,Target,Weight\na,b,2\na,b,3\n")
    assert run(source, read_weights, overrides={"topology.parallel.Weight": "sum"}).values["a"] == [5]


def test_lengths_that_are_text_are_quoted():
    nx.write_graphml(nx.Graph([("a", "b", {"length": "95.5"})]), "g.graphml")
    [notice] = run("g.graphml").notices
    assert "'length' (such as '95.5')" in notice


@pytest.mark.parametrize(
    ("edges", "advice"),
    [
        ([(0, 1, {"Weight": 2})], "have the attributes 'Weight'"),
        ([(0, 1)], "have no attributes"),
        ([(0, 1, {"weight": 2}), (0, 2)], "only some"),
    ],
)
def test_a_key_error_says_which_attributes_the_edges_have(edges, advice):
    with pytest.raises(vicinal.RunFailed, match=advice):
        run(edges, read_weights)


@pytest.mark.parametrize(("weight", "edge"), [("4", {"weight": 1}), ("", {})])
def test_an_omitted_weight_is_1_if_another_edge_has_one(weight, edge):
    pajek = f'*Vertices 3\n1 "a" ic Red\n2 "b"\n3 "c"\n*Edges\n1 2 c Red\n2 3 {weight}\n'
    stated = f'weight="{weight}"' if weight else ""
    gexf = f'<gexf><graph><edge source="a" target="b"/><edge source="b" target="c" {stated}/></graph></gexf>'
    for name in (save("g.net", pajek), save("g.paj", pajek), save("g.gexf", gexf)):
        assert repr(run(name).values["a"]) == repr(({"b": edge}, {"b": edge}, {}))  # 1, and not 1.0


@pytest.mark.parametrize("gap", [np.inf, np.nan])
def test_an_entry_that_is_not_finite_stays_an_edge_with_a_notice(gap):
    def count_neighbours(config):
        yield vicinal.Say(0)
        return len(config.neighbours)

    matrix = np.array([[0, 1, gap], [1, 0, 2], [gap, 2, 0]])
    result = run(matrix, count_neighbours)
    assert (result.values[0], [x.name for x in result.notices]) == (2, ["edge-attributes"])
    matrix[~np.isfinite(matrix)] = 0
    assert list_notices(matrix) == []


@pytest.mark.extended("imports SciPy")
def test_repeated_sparse_entries_add_up_as_in_scipy():
    matrix = pytest.importorskip("scipy.sparse").coo_array(([1, 2, 4], ([1, 1, 0], [0, 0, 1])))
    assert run(matrix, read_weights).values == {0: [4], 1: [3]}
    assert matrix.nnz == 3
    text = "%%MatrixMarket matrix coordinate real general\n2 2 3\n2 1 1\n2 1 2\n1 2 4\n"
    result = run(save("g.mtx", text), read_weights, overrides={"topology.rows": "receivers"})
    assert result.values == {1: [4], 2: [3]}


@pytest.mark.parametrize(
    ("separator", "cell", "other", "weight"),
    [
        ("\t", "1,250", "0,5", 1.25),
        ("\t", "1,250", "0.5", 1250),
        (";", "1.250", "0,5", 1250),
        ("\t", "1.2500", "0,5", 1.25),
        (",", "1250", '"4,7"', 1250),
    ],
)
def test_another_column_settles_an_unclear_decimal_mark(separator, cell, other, weight):
    text = f"from to weight other\na b {cell} {other}\n".replace(" ", separator)
    result = run(save("g.csv", text), read_weights)
    assert (result.values["a"], list(result.notices)) == ([weight], [])


@pytest.mark.parametrize(("separator", "other"), [("\t", "0,5"), (",", '"4,7"')])
def test_a_point_beside_decimal_commas_fails_the_code_that_uses_it(separator, other):
    text = f"from to weight other\na b 1.250 {other}\n".replace(" ", separator)
    with pytest.raises(vicinal.RunFailed, match=r"1\.250 can be read in two ways.*write 1250 or 1\.2500"):
        run(save("g.csv", text), read_weights)


def test_a_matrix_that_cannot_fit_is_refused_before_it_is_converted(monkeypatch):
    monkeypatch.setenv(MEMORY_LIMIT_VARIABLE, "2GB")
    with pytest.raises(ScenarioError, match="4,000,000 nonzero entries"):
        run(np.ones((2000, 2000), bool))
    sparse = pytest.importorskip("scipy.sparse")
    with pytest.raises(ScenarioError, match="20,000,000 rows"):
        run(sparse.coo_array(([1, 1], ([0, 1], [1, 0])), shape=(20_000_000, 20_000_000)))


def test_a_file_as_the_values_of_consensus_names_the_key_for_tables():
    with pytest.raises(ScenarioError, match=r'utilities\.file = "v\.csv"'):
        vicinal.run("consensus-ratio-er-31", overrides={"environment.values": {"file": "v.csv"}})


@pytest.mark.extended("imports SciPy")
def test_repeated_entries_are_neither_unused_weights_nor_too_many(monkeypatch):
    counts = []
    monkeypatch.setattr(edge_sources, "check_matrix_size", lambda rows, entries: counts.append(entries))
    matrix = pytest.importorskip("scipy.sparse").coo_array(([0.5, 0.5, 1], ([1, 1, 0], [0, 0, 1])))
    minimum = {"name": "consensus", "primitive": "minimum"}
    assert not vicinal.run(matrix, agent=minimum, utilities=[1, 2], lockstep=True, plot=False).notices
    assert set(counts) == {2}


@pytest.mark.parametrize("directed", [True, False])
def test_the_two_halves_of_a_symmetric_matrix_do_not_add_up(directed):
    file = save("g.mtx", "%%MatrixMarket matrix coordinate real symmetric\n2 2 2\n2 1 5\n1 2 5\n")
    assert run(file, read_weights, overrides={"topology.directed": directed}).values == {1: [5], 2: [5]}
