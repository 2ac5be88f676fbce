"""Test ``vicinal.sweep(graph, agent)``: its keys, and its drawn graphs."""

import random
from functools import partial
from statistics import mean

import networkx as nx
import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal import averages
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError

pytestmark = pytest.mark.extended("each runs one or more sweeps")

ARROWS = nx.DiGraph([(10, 2), (2, 1), (1, 10), (10, 1)])
GRID = nx.grid_2d_graph(2, 2)
UTILITIES = {node: {"theta": -0.5, "sigma": float(node)} for node in (10, 2, 1)}


def follow(config):
    x = config.private + config.random.random()
    for _ in range(5):
        heard = yield vicinal.Say(x, record={"estimate": x})
        x += config.rules["step"] * sum(y - x for y in heard.broadcasts.values())
    return x


def largest(config):
    x = config.private
    for _ in range(8):
        heard = yield vicinal.Say(x, record={"estimate": x})
        x = max([x, *heard.broadcasts.values()])
    return x


def describe(config):
    yield vicinal.Say()
    return [len(config.neighbours), config.private]


async def greet(node):
    node.broadcast(node.rules["word"])
    await node.receive()


def sweep(*arguments, **options):
    return vicinal.sweep(*arguments, library="pyarrow", **options).to_pylist()


def list_row_values(rows):
    """Return each row's values in order, without those that depend on the machine."""
    return [[x for name, x in row.items() if name != "cpu_seconds"] for row in rows]


def number_nodes(graph):
    return {node: float(k * k) for k, node in enumerate(graph)}


@pytest.mark.parametrize("graph", [ARROWS, GRID], ids=["arrows", "tuples"])
@pytest.mark.parametrize("lockstep", [True, False])
def test_a_rule_of_a_function_may_be_named_by_its_scenario_key(graph, lockstep):
    common = {"private": number_nodes(graph), "expected": 2.0, "seeds": 2, "curves": True}
    mode = {"lockstep": True} if lockstep else {"virtual": True}
    short = sweep(graph, follow, grid={"rules.step": [0.1, 0.2]}, **common, **mode)
    keyed = sweep(graph, follow, {"mechanism.rules.step": [0.1, 0.2]}, **common, **mode)
    assert [row["rules.step"] for row in short] == [0.1, 0.1, 0.2, 0.2]
    assert len({row["distance"] for row in short}) == 4
    assert list_row_values(short) == list_row_values(keyed)


def test_a_rule_of_a_mechanism_may_be_named_by_its_scenario_key():
    values = {10: 0.0, 2: 1.0, 1: 8.0}
    primitives = ["ratio", "maximum"]
    short = sweep(ARROWS, "consensus", grid={"rules.primitive": primitives}, private=values, lockstep=True)
    keyed = sweep(
        ARROWS,
        grid={"mechanism.primitive": primitives},
        agent="consensus",
        utilities=values,
        lockstep=True,
    )
    assert short[0]["rounds"] != short[1]["rounds"]
    assert list_row_values(short) == list_row_values(keyed)


def test_each_agent_of_the_grid_gets_the_run_that_it_would_get_alone():
    agents = ["summary", {"name": "summary", "variant": "plain"}, "private-goods"]
    problem = {"utilities": UTILITIES, "capacities": [6], "lockstep": True}
    rows = sweep(nx.Graph(ARROWS), {"agent": agents}, **problem)
    alone = [sweep(nx.Graph(ARROWS), agent=agent, **problem)[0] for agent in agents]
    assert [row["agent"] for row in rows[::2]] == ["summary", "private-goods"]
    assert len({row["hash"] for row in rows}) == 3
    assert [(row["hash"], row["rounds"]) for row in rows] == [(row["hash"], row["rounds"]) for row in alone]


def test_the_column_agent_has_the_names_of_the_functions_and_such_a_sweep_resumes(capsys, tmp_path):
    problem = {"private": number_nodes(GRID), "rules": {"rounds": 3}, "lockstep": True, "out": tmp_path}
    sweep(GRID, {"agent": [averages.ratio, averages.flow]}, **problem)
    rows = sweep(GRID, {"agent": [averages.ratio, averages.metropolis]}, **problem)
    assert [row["agent"] for row in rows] == ["ratio", "metropolis"]
    assert "1 of 2 runs are already done" in capsys.readouterr().err


@pytest.mark.parametrize("rules", [{}, {"private": {"0": 1.0, "1": 5.0}}], ids=["file", "arguments"])
def test_the_agents_of_the_grid_keep_the_rules_of_a_scenario(tmp_path, rules):
    (tmp_path / "study.toml").write_text(
        'topology = { edges = [["0", "1"]] }\n'
        "environment.values = { 0 = 1.0, 1 = 5.0 }\n"
        'mechanism = { agent = "vicinal.averages:ratio", rules = { rounds = 3 } }\n'
    )
    grid = {"agent": [averages.ratio, largest]}
    rows = sweep(tmp_path / "study.toml", grid, lockstep=True, **rules)
    assert [row["mean"] for row in rows] == [3.0, 5.0]


def test_async_agents_take_rules_from_the_grid():
    short, long = sweep(nx.path_graph(2), greet, grid={"rules.word": ["a", "a" * 50]}, duration=1)
    assert short["kept"]
    assert long["bytes"] > short["bytes"]


def test_keys_of_links_vary_what_the_agents_meet():
    problem = {"private": number_nodes(GRID), "expected": 9.0, "lockstep": True}
    rows = sweep(GRID, largest, grid={"links.loss": [0.0, 0.3, 1.0]}, links={"delay": 1}, **problem)
    lossy = vicinal.run(GRID, largest, links={"loss": 0.3, "delay": 1}, **problem)
    assert [row["lost_messages"] for row in rows] == [0, lossy.lost_messages, 8 * 8]  # rounds times links
    assert [row["kept"] for row in rows[::2]] == [True, False]
    # The whole table is applied first, although it comes second.
    (row,) = sweep(GRID, largest, grid={"links.loss": [1.0], "links": [{"up": [True, False]}]}, **problem)
    assert row["lost_messages"] == 4 * 8


def test_a_whole_sweep_says_once_that_faults_are_repaired(caplog):
    grid = {"faults.loss": [0.0, 0.1, 0.2], "agent": [largest, describe]}
    sweep(nx.path_graph(2), grid, private={0: 1, 1: 2}, seeds=2)
    assert caplog.text.count("repairs faults.loss") == 1


@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.processes)])
def test_each_seed_runs_on_its_own_graph_with_its_own_inputs(jobs):
    draw = partial(nx.random_geometric_graph, 6, 0.7)  # by position, the seed would be the dimension
    rows = sweep(
        draw,
        describe,
        seeds=[1, 2, 5],
        private=lambda graph, seed: dict.fromkeys(graph, seed),
        expected=lambda graph, seed: {node: [graph.degree[node], seed] for node in graph},
        lockstep=True,
        jobs=jobs,
    )
    means = [(draw(seed=seed).number_of_edges() / 3 + seed) / 2 for seed in (1, 2, 5)]
    assert [row["mean"] for row in rows] == pytest.approx(means)
    assert all(row["kept"] for row in rows)


def test_a_function_without_the_parameter_seed_gets_it_by_position():
    def draw_inputs(g):
        return {node: random.Random(node).random() for node in g}

    rows = sweep(
        lambda n: nx.path_graph(n + 2),
        {"agent": ["consensus", {"name": "consensus", "primitive": "maximum"}]},
        seeds=2,
        private=draw_inputs,
        lockstep=True,
    )
    assert [(row["agents"], row["kept"]) for row in rows] == [(2, True), (3, True)] * 2


def split_if_odd(seed):
    return nx.Graph([(0, 1), (2, 3)]) if seed % 2 else nx.path_graph(4)


def test_disconnected_draws_are_run_and_named_once(caplog):
    problem = {"private": {0: 0, 1: 1, 2: 2, 3: 3}, "expected": lambda inputs: max(inputs.values())}
    rows = sweep(split_if_odd, largest, seeds=[1, 2, 3], lockstep=True, **problem)
    assert [row["kept"] for row in rows] == [False, True, False]
    (notice,) = [text for text in caplog.messages if "connected" in text and "runs failed" not in text]
    assert notice.startswith("in 2 of 3 graphs (seeds 1")


def test_a_mechanism_refuses_a_disconnected_draw_and_keeps_the_runs_before_it(tmp_path):
    with pytest.raises(ScenarioError, match=r"connected.*seed 1"):
        sweep(split_if_odd, "consensus", seeds=2, private=dict.fromkeys(range(4), 1.0), out=tmp_path)
    assert pq.read_table(tmp_path / "sweep.parquet")["seed"].to_pylist() == [0]


def test_drawn_graphs_reuse_no_rows_without_out():
    problem = {"private": number_nodes, "lockstep": True, "seeds": 2}
    first = sweep(lambda seed: nx.path_graph(2 + seed), "consensus", **problem)
    second = sweep(lambda seed: nx.path_graph(2 + 2 * seed), "consensus", **problem)
    assert mean(row["agents"] for row in first) < mean(row["agents"] for row in second)


@pytest.mark.parametrize(
    ("arguments", "options", "message"),
    [
        ((GRID, {"name": "consensus"}), {}, "private: missing"),
        ((GRID, [largest, follow]), {}, "grid={'agent'"),
        ((GRID, largest), {"grid": {"agent": []}}, "is empty"),
        ((GRID, largest), {"lockstep": True, "virtual": True}, "only one"),
        ((GRID, largest), {"virtual": False}, "virtual=False"),
        ((GRID, largest), {"grid": {"rules.a": [1], "mechanism.rules.a": [2]}}, "twice"),
        ((GRID, largest), {"grid": {"links.loss": [0.1, 2]}}, "probability"),
        ((GRID, largest), {"grid": {"rule.step": [1]}}, "rules.NAME"),
        ((GRID, "consensus"), {"grid": {"links.loss": [0.1]}, "private": number_nodes(GRID)}, "links: given"),
        ((lambda seed: GRID[seed], largest), {}, "source: the function raised KeyError for seed 0"),
        ((lambda seed: None, largest), {}, "returned .* for seed 0"),
    ],
)
def test_a_mistake_is_named_in_terms_of_python(arguments, options, message):
    with pytest.raises((UserError, ScenarioError), match=message) as caught:
        sweep(*arguments, **options)
    assert "--" not in str(caught.value)
