"""Test scenarios built from Python graphs and tables of agents, and their error messages."""

import networkx as nx
import pandas as pd
import pyarrow as pa
import pytest

from vicinal.interface import plugins
from vicinal.topologies import Scenario, ScenarioError, bundled, load_scenario
from vicinal.topologies._loading.table_insertion import takes_parameter_tables
from vicinal.topologies._python_api.from_python import scenario_from_arguments

SMALL = [name for name, _, _ in bundled() if not name.endswith(("1000", "1023", "1093"))]
DRAWN = {"sigma": {"uniform": [10.0, 20.0]}}
RING = nx.cycle_graph(4)
ROWS = [{"agent": k, "theta": -0.5 - k / 10, "sigma": 10.0 + k} for k in range(4)]
FRAME = pd.DataFrame(ROWS)
WANTED = {str(k): {"family": "quadratic", "theta": [-0.5 - k / 10], "sigma": [10.0 + k]} for k in range(4)}


def frame(**changed):
    """Return the sample data frame of agents, with the given columns changed in agent 2's row."""
    return pd.DataFrame([{**row, **changed} if row["agent"] == 2 else row for row in ROWS])


def test_a_graph_with_numbers_for_nodes_keeps_them():
    loaded = scenario_from_arguments(RING, utilities=FRAME, capacities=[8.0])
    assert loaded.nodes == {"0": 0, "1": 1, "2": 2, "3": 3}
    assert set(loaded.graph.edges) == {(str(a), str(b)) for u, v in RING.edges for a, b in ((u, v), (v, u))}
    assert loaded.private == WANTED


def test_names_invalid_as_agent_ids_become_labels():
    loaded = scenario_from_arguments(
        nx.path_graph(["São Paulo", "b", "c/d"]), utilities=DRAWN, capacities=[8.0]
    )
    assert loaded.nodes == {"Sao_Paulo": "São Paulo", "b": "b", "c_d": "c/d"}
    assert loaded.labels == {"Sao_Paulo": "São Paulo", "c_d": "c/d"}


def test_parallel_edges_and_self_loops_are_ignored():
    graph = nx.MultiGraph([(0, 1), (1, 0), (1, 2), (2, 2), (2, 0)])
    loaded = scenario_from_arguments(graph, utilities=DRAWN, capacities=[8.0])
    assert loaded.graph.number_of_edges() == 6
    assert loaded.notes[:2] == (
        "run(...): 1 parallel edge merged with the first one",
        "run(...): 1 self-loop dropped",
    )


@pytest.mark.parametrize("source", [{0: [1, 3], 1: [2], 2: [3]}, [(0, 1), (1, 2), (2, 3), (3, 0)]])
def test_neighbours_and_edges_are_a_graph(source):
    assert (
        scenario_from_arguments(source, utilities=FRAME, capacities=[8.0]).hash
        == scenario_from_arguments(RING, utilities=FRAME, capacities=[8.0]).hash
    )


def test_a_dict_of_sections_and_a_scenario_are_one():
    sections = {
        "topology": {"generator": "ring", "agents": 5},
        "environment": {"capacities": [9.0]},
        "utilities": {"seed": 0},
        "name": "mine",
    }
    assert (
        scenario_from_arguments(sections).hash
        == scenario_from_arguments(Scenario.model_validate(sections)).hash
    )


@pytest.mark.extended(only=["fair-unequal-3"])
@pytest.mark.parametrize(
    "name", [name for name, _, _ in bundled() if not name.endswith(("1000", "1023", "1093"))]
)
def test_a_loaded_scenario_may_be_changed(name):
    loaded = load_scenario(name)
    assert scenario_from_arguments(loaded, overrides={"seed": loaded.spec.seed}).hash == loaded.hash


@pytest.mark.parametrize(
    "table",
    [
        FRAME.set_index("agent"),
        FRAME.drop(columns="agent"),
        pa.Table.from_pylist(ROWS),
        {row["agent"]: {"theta": row["theta"], "sigma": row["sigma"]} for row in ROWS},
    ],
    ids=["index", "positions", "arrow", "dict"],
)
def test_all_table_formats_give_the_same_scenario(table):
    assert scenario_from_arguments(RING, utilities=table, capacities=[8.0]).private == WANTED


@pytest.mark.extended("a further library of tables; the core has pandas and Arrow")
def test_polars_frame_gives_the_same_scenario():
    polars = pytest.importorskip("polars")
    assert scenario_from_arguments(RING, utilities=polars.DataFrame(ROWS), capacities=[8.0]).private == WANTED


@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_a_file_is_read_as_spreadsheets_save_it(separator, tmp_path):
    path = tmp_path / "agents.csv"
    FRAME.to_csv(
        path, sep=separator, index=False, decimal="," if separator == ";" else ".", encoding="utf-8-sig"
    )
    assert scenario_from_arguments(RING, utilities=path, capacities=[8.0]).private == WANTED


def test_families_may_be_mixed_and_follow_from_the_columns():
    rows = [
        {"agent": 0, "theta": -0.5, "sigma": 10.0},
        {"agent": 1, "low": 0.5, "high": 2.0, "sigma": 9.0},
        {"agent": 2, "theta": -0.5, "sigma": 10.0},
        {"agent": 3, "low": 0.5, "high": 1.0, "sigma": 8.0},
    ]
    loaded = scenario_from_arguments(RING, utilities=pd.DataFrame(rows), capacities=[8.0])
    assert [private["family"] for private in loaded.private.values()] == ["quadratic", "log-cosh"] * 2
    assert scenario_from_arguments(loaded.resolved()).hash == loaded.hash


def test_numbers_of_several_goods_are_columns_or_lists():
    wide = FRAME.rename(columns={"sigma": "sigma.0"}).assign(**{"sigma.1": 7.0})
    deep = FRAME.assign(sigma=[[row["sigma"], 7.0] for row in ROWS])
    found = [
        scenario_from_arguments(RING, utilities=table, capacities=[8.0, 3.0]).private
        for table in (wide, deep)
    ]
    assert found[0] == found[1]
    assert found[0]["2"]["sigma"] == [12.0, 7.0]


def test_agent_preferences_map_to_their_model_fields():
    found = {kind: plugins.environment(kind) for kind in plugins.environment_kinds()}
    tables = {
        kind
        for kind, environment in found.items()
        if not environment.takes_utilities
        and takes_parameter_tables(environment.section, environment.agent_table.split(".")[1:])
    }
    assert tables == {"convex", "network", "typed-game", "two-sided-market", "two-sided-network"}


def test_mechanism_implies_its_environment_and_capacities_become_shared_links():
    table = pd.DataFrame({"agent": range(4), "family": "log", "w": [3.0, 4.0, 5.0, 6.0]})
    loaded = scenario_from_arguments(RING, utilities=table, capacities={"corn": 4.0}, agent="unicast")
    links = loaded.resolved()["environment"]["links"]
    assert list(links) == ["corn"]
    assert links["corn"]["capacity"] == 4.0
    assert loaded.private["3"]["valuation"] == {"family": "log", "w": 6.0, "s": 1.0}


def test_values_that_are_no_tables_come_from_the_only_column_or_from_all():
    mean = {"name": "consensus", "primitive": "ratio"}
    one = scenario_from_arguments(RING, utilities={0: 1.0, 1: 2.0, 2: 3.0, 3: 4.0}, agent=mean)
    two = pd.DataFrame({"agent": range(4), "mine": [1.0, 2.0, 3.0, 4.0]})
    assert scenario_from_arguments(RING, utilities=two, agent=mean).hash == one.hash
    liked = pd.DataFrame({"agent": range(4), "park": [1.0, 2.0, 3.0, 4.0], "pool": 2.0})
    voting = scenario_from_arguments(
        RING, utilities=liked, agent="apex-voting", environment={"alternatives": ["park", "pool"]}
    )
    assert voting.resolved()["environment"]["scores"]["3"] == [4.0, 2.0]


@pytest.mark.parametrize(
    ("overrides", "eta"),
    [
        ("environment.eta=30.0", 30.0),
        (["environment.eta=30.0", "environment.eta=31.0"], 31.0),
        ({"environment.eta": 32.0}, 32.0),
        ({"environment": {"eta": 33.0, "capacities": (8.0,)}}, 33.0),
    ],
)
def test_overrides_come_last_in_whatever_form(overrides, eta):
    loaded = scenario_from_arguments(
        RING, utilities=FRAME, capacities=[8.0], environment={"eta": 20.0}, overrides=overrides
    )
    assert loaded.spec.environment.eta == eta


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (
            {"utilities": frame(theta="abc")},
            r"2.theta: got \"abc\" \(from utilities, row 2, column 'theta'\)",
        ),
        (
            {"utilities": frame(theta=0.5)},
            r"agents.2.theta: got theta = 0.5.*row 2, column 'theta'.*curvature",
        ),
        ({"utilities": frame(theta=None)}, r"2.theta: missing \(from utilities, row 2\)"),
        ({"utilities": frame(agent=7)}, "row 2: 7 is not a node of the graph; expected one of 0, 1, 2, 3"),
        (
            {"utilities": frame(agent=1)},
            r"row 2: agent 1 already appears in row 1; expected one row per agent",
        ),
        ({"utilities": FRAME[:3]}, r"nothing for 3; expected a table for every agent"),
        ({"utilities": pa.Table.from_pylist([{"name": 1}])}, "row 0 has no 'agent', but 'name'"),
        ({"utilities": FRAME.rename(columns={"theta": "teta"})}, r"'teta'.*mean theta.*\n(.*\n)*and 3 more"),
        ({"utilities": FRAME.assign(**{"sigma.0": 3.0})}, "row 0: sigma is both a column and a prefix"),
        ({"utilities": "nowhere.csv"}, r"nowhere.csv: No such file"),
        ({"utilities": 3}, r"utilities: got int 3; expected a frame"),
        ({"capacities": ["much"]}, r"environment.capacities.*got \[\"much\"\]; expected a list"),
        ({"agent": "sumary"}, r"mechanism.name: got \"sumary\".*did you mean summary"),
        ({"overrides": "environment.eta"}, r"overrides='environment.eta': expected dotted.key=value"),
    ],
)
def test_a_mistake_names_row_column_agent_and_value(arguments, said):
    with pytest.raises(ScenarioError, match=said):
        scenario_from_arguments(RING, **{"capacities": [8.0], **arguments})


def test_capacities_do_not_replace_a_scenarios_links():
    with pytest.raises(
        ScenarioError, match=r"capacities: the scenario has links of its own; .* environment.links"
    ):
        scenario_from_arguments("network-corn-5", capacities=[5.0])
    changed = scenario_from_arguments("network-corn-5", overrides={"environment.links.corn.capacity": 5.0})
    assert changed.resolved()["environment"]["links"]["corn"]["capacity"] == 5.0


@pytest.mark.parametrize(
    ("source", "said"),
    [
        (3, "got int 3 .*expected a scenario .* or a graph"),
        (nx.Graph([(0, 1), (2, 3)]), "no path between 0 and {2, 3}; expected a connected graph"),
        (nx.Graph([(1, "1"), ("1", 2)]), "two nodes of the graph read '1'"),
    ],
)
def test_invalid_graph_is_refused(source, said):
    with pytest.raises(ScenarioError, match=said):
        scenario_from_arguments(source, capacities=[8.0])


def test_a_graph_may_have_any_attribute_of_its_own():
    graph = nx.Graph(RING, stated="2020", notes="surveyed")
    assert scenario_from_arguments(graph, utilities=FRAME, capacities=[8.0]).notes == ()
