"""Test that the functions of a sweep get what they name, and give the rows of a loop over ``run``."""

import io
import itertools
import math
import random
import sys
import threading
import time
from functools import partial
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._caller.request.keywords import ProblemKeywords
from vicinal._studies.sweep import progress
from vicinal._studies.sweep.keywords import SweepKeywords
from vicinal.averages import metropolis
from vicinal.errors import UserError
from vicinal.node._user_code.script_objects import script_objects
from vicinal.topologies import ScenarioError

pytestmark = pytest.mark.vicinal_unchecked  # most of these sweeps have no expected answer
PAIR = nx.path_graph(2)


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def sweep(*arguments, **options):
    return vicinal.sweep(*arguments, library="pyarrow", **{"lockstep": True} | options).to_pylist()


def degree(config):
    yield vicinal.Say(1)
    return len(config.neighbours)


def echo(config):
    yield vicinal.Say(1)
    return config.rules["x"]


def own_input(config):
    yield vicinal.Say(1)
    return config.private


def mix(config):
    x = config.private + config.random.random()
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say(x)
        x += config.rules["step"] * sum(y * y - x for y in heard.broadcasts.values())
    return x


async def add_up(node):
    node.broadcast(node.private * node.rules["rounds"])
    return sum([(await node.receive()).body for _ in node.neighbours])


def draw_ring_with_chords(n, chords, seed):
    graph = nx.cycle_graph(n)
    graph.add_edges_from(random.Random(seed).sample(sorted(nx.non_edges(graph)), chords))
    return graph


def draw_numbers(graph, seed, width):
    generator = random.Random(seed)
    return {node: width * generator.random() for node in graph}


def draw_utilities(graph, seed, width):
    numbers = draw_numbers(graph, seed, width)
    return {node: lambda x, weight=1 + x: weight * math.log(1 + x) for node, x in numbers.items()}


def draw_parameters(graph, seed, width):
    return {node: {"theta": -0.5, "sigma": 5 + x} for node, x in draw_numbers(graph, seed, width).items()}


def list_arguments(kind, graph, n, width, seed):
    """Return the agent and the arguments of one run, without any of the sweep's machinery."""
    if kind == "rounds":
        rules = {"rounds": n // 2, "step": 0.1}
        return mix, {"private": draw_numbers(graph, seed, width), "rules": rules, "lockstep": True}
    if kind == "async":
        private = draw_numbers(graph, seed, width)
        return add_up, {"private": private, "rules": {"rounds": n // 2}, "duration": 5, "virtual": True}
    draw = draw_utilities if kind == "lambdas" else draw_parameters
    return "summary", {"utilities": draw(graph, seed, width), "capacities": [n / 2], "lockstep": True}


KINDS = {
    "rounds": (mix, {"private": draw_numbers, "rules": lambda n: {"rounds": n // 2, "step": 0.1}}),
    "async": (
        add_up,
        {"private": draw_numbers, "rules": lambda n: {"rounds": n // 2}, "duration": 5, "lockstep": False},
    ),
    "mechanism": ("summary", {"utilities": draw_parameters, "capacities": lambda n: [n / 2]}),
    "lambdas": ("summary", {"utilities": draw_utilities, "capacities": lambda n: [n / 2]}),
}


@pytest.mark.extended(but=["rounds-1", "async-1"])
@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.processes)])
@pytest.mark.parametrize("kind", KINDS)
def test_a_study_equals_a_loop_over_run(kind, jobs):
    generator = random.Random(kind)
    sizes, seeds = generator.sample(range(4, 7), 2), generator.sample(range(100), 2)
    graphs = {"chords": partial(draw_ring_with_chords, chords=1), "star": nx.star_graph}
    agent, arguments = KINDS[kind]
    rows = sweep(graphs, agent, {"width": [1.0, 0.5], "n": sizes}, seeds=seeds, jobs=jobs, **arguments)
    cases = list(itertools.product(graphs, [1.0, 0.5], sizes, seeds))
    assert [(row["graph"], row["width"], row["n"], row["seed"]) for row in rows] == cases
    for row, (name, width, n, seed) in zip(rows, cases, strict=True):
        graph = nx.star_graph(n) if name == "star" else draw_ring_with_chords(n, 1, seed)
        agent, arguments = list_arguments(kind, graph, n, width, seed)
        result = vicinal.run(graph, agent, seed=seed, out=False, **arguments)
        assert (row["error"], row["agents"], row["kept"]) == (None, len(graph), result.passed)
        if agent == "summary":
            assert (row["welfare"], row["rounds"]) == (result.welfare, result.rounds)
        else:
            assert row["mean"] == pytest.approx(np.mean(list(result.values.values())), rel=1e-14)
    assert len({row.get("welfare") or row["mean"] for row in rows}) == len(rows)


def test_values_arrive_unchanged_and_each_function_is_called_once_before_the_first_run():
    calls = []
    values = [None, (1, 2), math.tanh, np.float32(0.5)]

    def draw(seed):
        calls.append(seed)
        return PAIR

    def rules(x, **others):
        calls.append((x, others))
        return {"x": len(calls) - 2}

    rows = sweep(draw, echo, {"x": values, "rules.y": [1, 2]}, rules=rules)
    assert calls == [0, *((x, {}) for x in values)]
    assert all(got is given for (got, _), given in zip(calls[1:], values, strict=True))
    assert [(row["x"], row["mean"]) for row in rows[::2]] == [
        (None, 0),
        ("[1, 2]", 1),
        ("tanh", 2),
        ("0.5", 3),
    ]


def test_a_dict_names_the_values_of_a_key():
    rows = sweep(PAIR, echo, {"f": {"one": lambda: 1, "two": lambda: 2}}, rules=lambda f: {"x": f()})
    assert [(row["f"], row["mean"]) for row in rows] == [("one", 1), ("two", 2)]


def test_what_a_function_returns_is_kept_as_it_was():
    shared, graph = {}, nx.Graph()

    def grow(seed):
        graph.add_edge(seed, seed + 1)
        shared["x"] = 10 * seed
        return graph

    rows = sweep(grow, echo, seeds=3, rules=shared)
    assert [(row["agents"], row["mean"]) for row in rows] == [(2, 0), (3, 10), (4, 20)]


@pytest.mark.parametrize("growth", [0, 1], ids=["equal graphs", "other graphs"])
def test_each_draw_has_the_overrides_as_its_function_has_left_them(growth):
    settings = {}

    def draw(seed):
        settings["mechanism.rules.x"] = 10 * seed
        return nx.path_graph(2 + growth * seed)

    study = partial(sweep, draw, echo, overrides=settings, out="study")
    assert [row["mean"] for row in study(seeds=2)] == [0, 10]
    assert [row["mean"] for row in study(seeds=3)] == [0, 10, 20]


@pytest.mark.parametrize(
    "draw",
    [
        lambda seed: nx.path_graph(9).subgraph(range(seed + 2)),
        lambda seed: {k: {k + 1} for k in range(seed + 1)},
        lambda seed: nx.to_numpy_array(nx.path_graph(seed + 2)),
        lambda seed: nx.path_graph(seed + 2).edges,
        lambda seed: nx.Graph(nx.path_graph(seed + 2), lock=threading.Lock()),
    ],
    ids=["view", "neighbours", "matrix", "edges", "no pickle"],
)
def test_a_function_may_draw_any_form_of_graph(draw):
    assert [row["agents"] for row in sweep(draw, degree, seeds=2)] == [2, 3]


@pytest.mark.parametrize("form", ["graph", "edges", "file"])
def test_each_draw_gets_its_own_copy_of_a_fixed_graph(form):
    Path("edges.csv").write_text("a,b,weight\n0,1,4\n")
    source = {"graph": nx.Graph([(0, 1, {"weight": 4})]), "edges": [(0, 1, 4)], "file": "edges.csv"}[form]

    def private(graph, seed):
        graph.edges[0, 1]["weight"] += seed
        return dict.fromkeys(graph, graph.edges[0, 1]["weight"])

    assert [row["mean"] for row in sweep(source, own_input, seeds=3, private=private)] == [4, 5, 6]


def size_by_default(size=0):
    return nx.path_graph(2 + size)


@pytest.mark.parametrize(
    ("draw", "messages"),
    [
        (partial(nx.grid_2d_graph, 3, 3), [24, 24]),  # a torus would have 36
        (lambda n=3: nx.path_graph(n), [4, 4]),
        (lambda: PAIR, [2, 2]),
        (lambda trial=7: nx.path_graph(2 + trial), [2, 4]),
        (lambda *given: nx.path_graph(2 + given[0]), [2, 4]),
        (lambda SEED=42: nx.path_graph(2 + SEED), [2, 4]),
        (size_by_default, [2, 4]),
        (partial(lambda seed: nx.path_graph(2 + seed), seed=5), [2, 4]),
    ],
)
def test_the_seed_goes_by_position_only_where_it_is_meant(draw, messages, caplog):
    assert [row["sent.messages"] for row in sweep(draw, degree, seeds=2)] == messages
    assert ("keeps its default" in caplog.text) == (messages in ([24, 24], [4, 4]))


def test_a_function_that_names_a_key_is_told_that_its_other_name_gets_no_seed(caplog):
    rows = sweep(lambda n, s=0: nx.path_graph(n + s), degree, grid={"n": [2]}, seeds=2)
    assert [row["sent.messages"] for row in rows] == [2, 2]
    assert "s keeps its default" in caplog.text


def test_expected_gets_the_graph_or_the_inputs_by_the_name_of_its_parameter():
    star = nx.star_graph(2)
    for expected in (lambda g: dict(g.degree), lambda graph, rules: dict(graph.degree)):
        assert vicinal.run(star.edges, degree, expected=expected, lockstep=True).passed
        assert sweep(nx.star_graph, degree, {"n": [2]}, expected=expected)[0]["kept"]
    inputs = {"private": {0: 5, 1: 7}, "lockstep": True}
    assert vicinal.run(PAIR, own_input, expected=lambda g: {0: g[0], 1: g[1]}, **inputs).passed
    rows = sweep(
        PAIR, own_input, {"k": [0, 1]}, expected=lambda g, k, seed=7: {0: g[0] + k, 1: seed}, **inputs
    )
    assert [row["kept"] for row in rows] == [True, False]


def test_expected_gets_the_graph_of_a_scenario():
    scenario = {"topology": {"edges": [[0, 1], [1, 2]]}, "environment": {"values": {0: 0, 1: 0, 2: 0}}}
    assert vicinal.run(scenario, degree, expected=lambda graph: dict(graph.degree), lockstep=True).passed


def test_a_function_of_an_amount_gets_the_keys_that_it_names():
    rows = sweep(PAIR, "summary", {"a": [1, 3]}, utilities=lambda x, a: a * math.log(1 + x), capacities=[2])
    assert [row["welfare"] for row in rows] == pytest.approx([2 * math.log(2), 6 * math.log(2)], rel=1e-4)


def test_only_a_sweep_takes_a_dict_of_graphs():
    graphs = {"ring": nx.cycle_graph(4), "path": nx.path_graph(3)}
    for rows in (sweep(graphs, degree), sweep(agent=degree, grid={"graph": graphs})):
        assert [(row["graph"], row["agents"]) for row in rows] == [("ring", 4), ("path", 3)]
    with pytest.raises(ScenarioError, match=r"dict of graphs.*vicinal\.sweep"):
        vicinal.run(graphs, degree, lockstep=True)
    neighbours = {0: nx.empty_graph([1]), 1: nx.empty_graph([0])}
    assert vicinal.run(neighbours, degree, lockstep=True).values == {0: 1, 1: 1}


def test_none_in_a_grid_turns_links_and_faults_off():
    rows = sweep(PAIR, degree, {"links": [None, {"loss": 1.0}]}, links={"loss": 1.0})
    assert [row["lost_messages"] for row in rows] == [None, 2]
    assert sweep(PAIR, degree, {"faults": [None]}, faults={"loss": 0.1})[0]["error"] is None


def test_a_whole_number_too_large_for_a_column_becomes_a_label():
    assert [row["rules.x"] for row in sweep(PAIR, degree, {"rules.x": [1, 2**64]})] == ["1", str(2**64)]


def seeded_globally(seed):
    random.seed(seed)
    return nx.gnm_random_graph(4, 4)


@pytest.mark.parametrize(
    ("source", "options", "notice"),
    [
        (lambda seed: nx.gnm_random_graph(4, 5), {}, "source: the function draws from the global"),
        (PAIR, {"private": lambda g: dict.fromkeys(g, np.random.rand())}, "generator of np.random"),
        (lambda n: PAIR, {"grid": {"n": [1, 2]}}, "n changes nothing"),
        (lambda seed: PAIR, {"seeds": 2}, "the seeds change nothing"),
        (lambda seed, links=0: PAIR, {"grid": {"links": [{}]}}, "is a scenario key"),
        ({"a": nx.path_graph, "b": PAIR}, {"grid": {"n": [3]}}, "does not reach b"),
        (PAIR, {"grid": {"rules.x": [None]}}, None),
        (PAIR, {"grid": {"rules.x": [math.tanh]}}, "only as the text module:name"),
        (partial(nx.gnm_random_graph, 2), {"grid": {"m": [1, 0]}}, "in 1 of 2 graphs (m=0, seed 0)"),
        ({"a": [(0, 1)], "b": [(0, 1), (1, 2)]}, {}, "wrap each in nx.Graph"),
        (partial(nx.gnp_random_graph, 2, 1.0, seed=42), {}, "source: the sweep's seed replaces"),
        (PAIR, {"private": partial(draw_numbers, seed=7, width=1)}, "private: the sweep's seed replaces"),
        (partial(nx.lollipop_graph, 3), {}, "the seed is passed as n of lollipop_graph"),
        (lambda k: nx.path_graph(2 + k), {}, None),
        (seeded_globally, {"private": lambda g: dict.fromkeys(g, random.random()), "seeds": 2}, None),
    ],
)
def test_a_doubtful_study_gets_a_notice(source, options, notice, caplog):
    sweep(source, degree, **options)
    given = [text for text in caplog.messages if "not checked" not in text]
    assert any(notice in text for text in given) if notice else not given


@pytest.mark.parametrize(
    ("source", "options", "message"),
    [
        (nx.path_graph, {"grid": {"size": [2]}}, "none of your functions has a parameter"),
        (nx.gnp_random_graph, {"grid": {"n": [2]}}, "nothing supplies the function's parameter p"),
        (nx.path_graph, {"grid": {"graph.n": [2]}}, "write 'n'"),
        (PAIR, {"rules": lambda g: {}}, "to get the graph, call it graph"),
        (lambda seed, links: PAIR, {"grid": {"links": [{}]}}, "belongs to the scenario"),
        (lambda rounds: PAIR, {"grid": {"rounds": [2]}}, "has a result of that name"),
        (lambda spread: PAIR, {"grid": {"spread": [2]}}, "has a result of that name"),
        (partial(nx.path_graph, n=3), {"grid": {"n": [2]}}, "has fixed n"),
        (partial(nx.path_graph, 3), {"grid": {"n": [2]}, "rules": lambda n: {}}, "has fixed n"),
        (lambda N=3: PAIR, {"grid": {"n": [2]}, "rules": lambda n: {}}, "differs in case"),
        (lambda f: PAIR, {"grid": {"f": [lambda: 1, lambda: 2]}}, "name the values in a dict"),
        (None, {"grid": {"graph": [PAIR]}}, "name them"),
        (PAIR, {"grid": {"graph": {"a": PAIR}}}, "takes the place of the source"),
        (PAIR, {"links": lambda n: {}}, "links: got a function; only the source and .* private, rules"),
        (PAIR, {"rules": {"x": lambda n: n}}, r"rules\['x'\]: got a function"),
        (PAIR, {"metrics": {"size": len}}, "expected one function"),
        (PAIR, {"metrics": lambda graph: {}}, "first parameter is the run's result"),
        (PAIR, {"seeds": [2**63]}, "cannot hold"),
        (pytest.fail, {"seeds": 10**10}, "expected 1,000,000 at most"),
        (pytest.fail, {"seeds": 2000, "grid": {"n": range(2000)}}, "4,000,000 runs"),
        (pytest.fail, {"grid": {"n": range(10**30)}}, "expected 1,000,000 at most"),
    ],
)
def test_a_mistake_is_refused_before_any_run(source, options, message):
    with pytest.raises(UserError, match=message):
        sweep(source, degree, **options)
    assert not Path("runs").exists()


def test_one_run_refuses_a_function_that_only_a_sweep_calls():
    with pytest.raises(ScenarioError, match=r"private: got a function.*vicinal\.sweep"):
        vicinal.run(PAIR, degree, private=lambda graph: {}, lockstep=True)


def test_each_drawn_function_in_expected_has_a_name_of_its_own():
    names = []

    def expected(graph):
        names.extend(name for name in script_objects if name.startswith("__main__:answer"))

        def answer(inputs):
            return len(graph)

        return answer

    sweep(lambda seed: nx.path_graph(2 + seed), degree, seeds=5, expected=expected)
    assert len(set(names)) == 4  # those before the last draw


def test_neighbours_with_weights_are_not_taken_for_named_lists_of_edges(caplog):
    vicinal.run({"a": [("b", 1)], "b": [("c", 2)]}, degree, lockstep=True)
    assert "wrap each" not in caplog.text


def test_a_count_relative_to_a_baseline_is_drawn_below_zero():
    table = vicinal.sweep(nx.path_graph, degree, {"n": [2, 3]}, seeds=2, lockstep=True, library="pyarrow")
    relative = table.set_column(table.column_names.index("rounds"), "rounds", [[-3, -5, -1, -3]])
    assert list(vicinal.plot_sweep(relative, "rounds").axes[0].lines[0].get_ydata()) == [-4, -2]


def test_truth_values_from_metrics_get_wilsons_interval():
    """For 3 of 3 it begins at 3 / (3 + 1.96^2), and for 0 of 3 it ends at 1 minus that."""
    table = vicinal.sweep(
        nx.path_graph,
        degree,
        {"n": [2, 3]},
        seeds=3,
        metrics=lambda result, seed: {"pair": np.bool_(len(result.values) == 2), "mixed": seed or False},
        lockstep=True,
        library="pyarrow",
    )
    assert [str(table[name].type) for name in ("pair", "mixed")] == ["bool", "double"]
    (bars,) = vicinal.plot_sweep(table, "pair").axes[0].collections
    ends = [y for bar in bars.get_segments() for _, y in bar]
    assert ends == pytest.approx([0.4385, 1, 0, 0.5615], abs=1e-4)


def test_a_formula_as_text_is_told_to_be_a_function():
    with pytest.raises(ScenarioError, match="or a Python function"):
        sweep(PAIR, "private-goods", utilities=dict.fromkeys(PAIR, "log(1 + x)"), capacities=[1])


@pytest.mark.extended(only=["2"])
@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.processes)])
def test_metrics_give_columns_from_the_result_and_from_what_they_name(jobs):
    def metrics(result, graph, n, seed):
        return {"hub": result.values[0], "tree": nx.is_tree(graph), "sum": n + seed, "open": math.nan}

    study = partial(sweep, nx.star_graph, degree, {"n": [2, 4]}, seeds=[10, 20], out="study", jobs=jobs)
    columns = [(row["hub"], row["tree"], row["sum"], row["open"]) for row in study(metrics=metrics)]
    assert columns == [(2, 1, 12, None), (2, 1, 22, None), (4, 1, 14, None), (4, 1, 24, None)]
    assert study(metrics=metrics, resume=True)[0]["hub"] == 2
    with pytest.raises(UserError, match="contains a sweep that differs"):
        study(metrics=lambda result: {"hub": 0}, resume=True)


def test_metrics_read_the_prices_of_a_mechanism_and_of_a_scenario():
    """Two agents with the marginal utility 5 - x share c, so the price is 5 - c / 2."""
    table = vicinal.sweep(
        PAIR,
        "private-goods",
        {"c": [2, 4]},
        utilities={node: {"theta": -0.5, "sigma": 5.0} for node in PAIR},
        capacities=lambda c: [c],
        metrics=lambda result: {"price": result.prices[0][0]},
        lockstep=True,
        library="pyarrow",
    )
    assert table["price"].to_pylist() == pytest.approx([4, 3], rel=1e-4)
    assert vicinal.plot_sweep(table, "price").axes[0].get_ylabel() == "price"
    assert sweep("star-9", metrics=lambda result: {"count": len(result.taxes)})[0]["count"] == 9


@pytest.mark.parametrize(
    ("numbers", "error"),
    [
        (lambda: 1 / 0, "raised ZeroDivisionError"),
        (lambda: 3, "expected a dict"),
        (lambda: {"size": "big"}, "expected a number"),
    ],
)
def test_wrong_metrics_are_the_error_of_their_run(numbers, error):
    (row,) = sweep(nx.path_graph, degree, {"n": [2]}, metrics=lambda result: numbers())
    assert error in row["error"]
    assert not row["kept"]


@pytest.mark.parametrize("name", ["distance", "mean", "n"])
def test_a_metric_with_a_taken_name_stops_at_the_first_run_and_stores_nothing(name, capsys):
    def metrics(result):
        print("measured")
        return {name: 1}

    inputs = {0: np.arange(5000.0), 1: np.arange(5000.0)}  # which a sweep saves as files
    study = partial(sweep, nx.path_graph, degree, {"n": [2]}, private=inputs, seeds=3, out="study")
    with pytest.raises(UserError, match=f"has a column '{name}' already"):
        study(metrics=metrics)
    assert capsys.readouterr().out == "measured\n"
    assert not Path("study").exists()
    assert [row["mine"] for row in study(metrics=lambda result: {"mine": 1})] == [1, 1, 1]


def test_a_column_of_metrics_can_be_the_axis():
    table = vicinal.sweep(
        nx.path_graph, degree, {"n": [2, 4]}, metrics=lambda result, n: {"gap": 1 / n}, lockstep=True
    )
    (line, *_) = vicinal.plot_sweep(table, "sent.messages", x="gap").axes[0].lines
    assert line.get_xydata().tolist() == [[0.25, 6], [0.5, 2]]


def test_named_files_are_graphs():
    Path("ring.csv").write_text("source,target\n0,1\n1,2\n2,3\n3,0\n")
    Path("star.csv").write_text("source,target\n0,1\n0,2\n")
    rows = sweep({"ring": "ring.csv", "star": Path("star.csv")}, degree)
    assert [(row["graph"], row["agents"]) for row in rows] == [("ring", 4), ("star", 3)]
    with pytest.raises(UserError, match=r"graph ring: there is no file rign\.csv"):
        sweep({"ring": "rign.csv"}, degree)
    with pytest.raises(ScenarioError, match="dict of graphs"):
        vicinal.run({"ring": "ring.csv"}, degree, lockstep=True)


@pytest.mark.parametrize(
    ("source", "nodes", "notice"),
    [
        ({"north": "hub"}, ["north", "h", "u", "b"], "write ['hub'], and for the letters, list('hub')"),
        ({"line": {0: [1], 1: [2]}}, ["line", 0, 1], "named dicts of neighbours"),
        ({"line": {0: {1: {}}, 1: {0: {}}}}, ["line", 0, 1], "named dicts of neighbours"),
        ({"a": "bc"}, ["a", "b", "c"], None),
        ({"a": {"b": {"weight": 2}}}, ["a", "b"], None),
        ({"hub": {"b": {}, "c": {}}}, ["hub", "b", "c"], None),
    ],
)
def test_a_dict_with_two_readings_takes_one_and_names_the_other(source, nodes, notice):
    result = vicinal.run(source, degree, lockstep=True, out=False)
    assert list(result.values) == nodes
    assert [notice in text for text in result.notices if "read as" in text] == [True] * bool(notice)


def test_a_frame_as_the_grid_is_told_a_way_that_works():
    frame = pytest.importorskip("pandas").DataFrame({"n": [5, 8], "m": [6, 9]})
    for arguments in ((degree, frame), (frame,)):
        with pytest.raises(UserError, match=r'grid: got a table.*to_dict\("index"\)'):
            sweep(nx.gnm_random_graph, *arguments)
    rows = sweep(lambda case: nx.gnm_random_graph(**case, seed=0), degree, {"case": frame.to_dict("index")})
    assert [(row["agents"], row["sent.messages"]) for row in rows] == [(5, 12), (8, 18)]


def flood_largest(config):
    x = config.agent
    for _ in range(6):
        heard = yield vicinal.Say(x)
        x = max([x, *heard.broadcasts.values()])
    return x


def test_flooding_passes_exactly_on_the_connected_graphs_of_a_study():
    rows = sweep(
        nx.random_geometric_graph, flood_largest, {"n": [6], "radius": [0.4, 0.6]}, seeds=3, expected=5
    )
    connected = [nx.is_connected(nx.random_geometric_graph(6, x["radius"], seed=x["seed"])) for x in rows]
    assert [row["kept"] for row in rows] == connected
    assert set(connected) == {True, False}


def test_the_rounds_of_a_study_are_those_of_the_powers_of_its_matrix():
    graphs = {"path": nx.path_graph, "wheel": nx.wheel_graph}
    options = {"rules": {"rounds": 30}, "overrides": {"stopping.tolerance": 1e-2}}
    private, mean = partial(draw_numbers, width=1), lambda numbers: np.mean(list(numbers.values()))
    rows = sweep(graphs, metropolis, {"n": [5, 12]}, private=private, expected=mean, **options)
    for row in rows:
        graph = graphs[row["graph"]](row["n"])
        x = np.array(list(private(graph, 0).values()))
        weights = np.zeros((len(x), len(x)))
        for i, j in graph.edges:
            weights[i, j] = weights[j, i] = 1 / (1 + max(graph.degree[i], graph.degree[j]))
        weights += np.diag(1 - weights.sum(axis=1))
        errors = [abs(np.linalg.matrix_power(weights, k) @ x - x.mean()).max() for k in range(30)]
        assert row["rounds_to_tolerance"] == next((k for k in range(30) if errors[k] <= 1e-2), None)
    assert [row["rounds_to_tolerance"] is None for row in rows] == [False, True, False, False]


def elect_by_lcr(config):
    passing = config.private
    for _ in range(config.rules["n"]):
        heard = yield vicinal.Say(passing)
        passing = next((x for x in heard.broadcasts.values() if x > config.private), None)
    return 0


def test_a_study_of_an_election_counts_the_textbooks_messages():
    """Rising ids travel one step each, and the largest n. Falling ids travel 1, 2, ..., n steps."""
    rows = sweep(
        partial(nx.cycle_graph, create_using=nx.DiGraph),
        elect_by_lcr,
        {"sign": [1, -1], "n": [4, 6]},
        private=lambda graph, sign: {node: sign * node for node in graph},
        rules=lambda n: {"n": n},
    )
    assert [row["sent.messages"] for row in rows] == [7, 11, 10, 21]


def test_out_false_keeps_nothing():
    assert len(sweep(nx.path_graph, degree, {"n": [2, 3]}, out=False)) == 2
    assert not list(Path().iterdir())


@pytest.mark.parametrize(
    ("option", "seconds", "shows"), [(None, 0, True), (None, 1e6, False), (False, 0, False)]
)
def test_a_terminal_shows_progress_after_a_while(option, seconds, shows, monkeypatch):
    written = threading.Event()

    class Terminal(io.StringIO):
        def isatty(self):
            return True

        def write(self, text):
            if "0/3" in text:
                written.set()

    monkeypatch.setattr(progress, "QUIET_SECONDS", seconds)
    monkeypatch.setattr(sys, "stderr", Terminal())
    monkeypatch.setenv("TERM", "xterm")
    with progress.show_sweep_progress(3, progress=option, began=time.monotonic()):
        written.wait(30 if shows else 0)  # the first run is still going
    assert written.is_set() == shows


def test_a_sweep_declares_the_keywords_of_a_problem():
    assert SweepKeywords.__optional_keys__ == {"agent", *ProblemKeywords.__optional_keys__}
