"""Test that agents' input values are matched by name, that they are read from a graph's node attributes, and
that notices about the input reach the user.
"""

import json
import random

import networkx as nx
import pandas as pd
import pytest

import vicinal
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

RING = nx.cycle_graph("abcd")
NAMES = ["park", "St. Mary", "bridge", "pool"]
SUM = {"agent": {"name": "consensus", "primitive": "tree"}}
VOTE = {"agent": "apex-voting", "environment": {"alternatives": NAMES}}
CASES = {
    "vote": (VOTE, dict.fromkeys(RING, NAMES)),
    "items": ({"agent": "apex-allocation", "environment": {"items": NAMES}}, dict.fromkeys(RING, NAMES)),
    "partners": (
        {"agent": "apex-matching", "environment": {"side": ["d", "a"]}},
        {"a": "bc", "d": "bc", "b": "ad", "c": "ad"},
    ),
}


def shuffled(row, rng):
    return dict(rng.sample(list(row.items()), len(row)))


@pytest.mark.extended(but=["4-vote"])
@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("seed", range(5))
def test_the_order_of_names_and_rows_does_not_matter(case, seed, tmp_path):
    rng, (arguments, names) = random.Random(seed), CASES[case]
    lists = {i: rng.sample(range(100), len(names[i])) for i in RING}
    rows = shuffled({i: shuffled(dict(zip(names[i], lists[i], strict=True)), rng) for i in RING}, rng)
    frame = pd.DataFrame.from_dict(rows, orient="index")
    frame.to_csv(tmp_path / "scores.csv", index_label="agent")
    series, cells = {i: pd.Series(r) for i, r in rows.items()}, {i: {"scores": r} for i, r in rows.items()}
    numbered = pd.DataFrame.from_dict(lists, orient="index").iloc[:, ::-1]
    for table in (rows, frame, tmp_path / "scores.csv", series, cells, numbered):
        assert {
            i: own["scores"]
            for i, own in scenario_from_arguments(RING, utilities=table, **arguments).private.items()
        } == lists


@pytest.mark.parametrize("seed", range(5))
def test_goods_vectors_and_undeclared_alternatives_are_matched(seed):
    rng = random.Random(seed)
    rows = {i: shuffled({name: rng.uniform(1, 9) for name in NAMES}, rng) for i in RING}
    wants = {i: {"theta": -0.5, "sigma": row} for i, row in rows.items()}
    goods = scenario_from_arguments(RING, utilities=wants, capacities=dict.fromkeys(NAMES, 4.0)).private
    vote = scenario_from_arguments(RING, utilities=rows, agent="apex-voting").private
    vectors = scenario_from_arguments(RING, utilities=rows, **SUM).private
    for i, row in rows.items():
        assert goods[i]["sigma"] == [row[name] for name in NAMES]
        assert dict(zip(vote[i]["names"], vote[i]["scores"], strict=True)) == row
        assert list(vectors[i]["value"]) == [row[name] for name in rows["a"]]
    with pytest.raises(ScenarioError, match="appear in different orders"):
        scenario_from_arguments(RING, utilities=wants, capacities=[4.0] * 4)


@pytest.mark.parametrize("capacities", [{"late": 1, "early": 3}, pd.Series({"late": 1, "early": 3}), [3, 1]])
def test_capacities_of_items_are_matched(capacities):
    rows = {i: {"early": 2, "late": 1} for i in RING}
    loaded = scenario_from_arguments(RING, utilities=rows, capacities=capacities, agent="apex-allocation")
    assert (loaded.private["a"]["names"], loaded.private["a"]["capacities"]) == (["early", "late"], [3, 1])


def test_coefficients_of_needs_are_matched():
    rows = {"a": {"ram": 4, "cpu": 1}, "b": {"cpu": 3, "ram": 1}, "c": {"cpu": 2}}
    frame, capacities = pd.DataFrame.from_dict(rows, orient="index"), {"cpu": 9, "ram": 18}
    loaded = scenario_from_arguments(
        nx.complete_graph(rows), utilities=frame, capacities=capacities, agent="maxmin"
    )
    assert {i: private["coefficients"] for i, private in loaded.private.items()} == rows


def test_partners_are_named_by_their_nodes():
    rows = {"São": {2: 1, 10: 9}, 2: {"São": 3}, 10: {"São": 4}}
    loaded = scenario_from_arguments(
        nx.cycle_graph(rows), utilities=rows, agent="apex-matching", environment={"side": [2, 10]}
    )
    # An agent's scores for its partners are sorted by the partners' ids. Ids are strings, so "10" comes
    # before "2".
    assert loaded.private["Sao"]["scores"] == [9, 1]


@pytest.mark.parametrize(
    ("arguments", "change", "message"),
    [
        (VOTE, {"parc": 1}, "row 2, agent c: unknown name 'parc'.*did you mean park"),
        (VOTE, {"bridge": None}, "row 2, agent c: no value for bridge"),
        (SUM, {"park": None}, "row 2, agent c: no value for park"),
    ],
)
def test_unknown_names_and_holes_are_refused(arguments, change, message):
    rows = [{"agent": i, **dict.fromkeys(NAMES, 1), **(change if i == "c" else {})} for i in RING]
    with pytest.raises(ScenarioError, match=message):
        scenario_from_arguments(RING, utilities=pd.DataFrame(rows), **arguments)


def test_a_repeated_column_is_refused(tmp_path):
    (tmp_path / "twice.csv").write_text("agent,p,p\na,1,2\n")
    with pytest.raises(ScenarioError, match='column "p" twice'):
        scenario_from_arguments(RING, utilities=tmp_path / "twice.csv", **SUM)


def with_attributes(**attributes):
    graph = nx.complete_graph("abcd")
    nx.set_node_attributes(graph, dict.fromkeys(graph, attributes))
    return graph


@pytest.mark.parametrize(
    ("arguments", "name", "entry"),
    [
        ({"capacities": [8.0]}, None, {"theta": -0.5, "sigma": 3.0}),
        ({"capacities": [8.0], "agent": "unicast"}, None, {"family": "log", "w": 2.0}),
        ({"capacities": {"x": 1.0, "y": 2.0}, "agent": "maxmin"}, "needs", ["y"]),
        (SUM, "values", 7.0),
        (VOTE, "scores", dict(zip(NAMES[::-1], range(4), strict=True))),
    ],
)
def test_node_attributes_are_utilities(arguments, name, entry):
    graph = with_attributes(width=3, **({name: entry} if name else entry))
    assert (
        scenario_from_arguments(graph, **arguments).private
        == scenario_from_arguments(graph, utilities=dict.fromkeys(graph, entry), **arguments).private
    )


def test_a_node_without_attributes_is_refused_unless_an_override_gives_the_utilities():
    graph = with_attributes(theta=-0.5, sigma=3.0)
    graph.add_edge("a", "e")
    with pytest.raises(ScenarioError, match=r"(?s)nothing for e.*node attributes sigma, theta.*utilities="):
        scenario_from_arguments(graph, capacities=[8.0])
    assert scenario_from_arguments(
        graph, capacities=[8.0], overrides=["utilities.sigma=5.0", "utilities.seed=0"]
    ).private["a"]["sigma"] == [5.0]


def test_misspelt_attributes_are_named_when_utilities_are_missing():
    with pytest.raises(ScenarioError, match=r"utilities: missing.*family, teta were not used"):
        scenario_from_arguments(with_attributes(family="Medici", teta=-0.5), capacities=[0.01])


def test_a_notice_stands_in_the_log_and_on_the_result(tmp_path, caplog):
    scenario = {"topology": {"edges": [*RING.edges, ("a", "a")]}, "utilities": {"seed": 0}}
    environment = {"capacities": [0.01], "floor": "none"}
    result = vicinal.run(scenario, environment=environment, lockstep=True, out=tmp_path / "run")
    assert "self-loop" in result.notices[0]
    assert [record.getMessage() for record in caplog.records if record.name == "vicinal"] == result.notices
    assert json.loads((tmp_path / "run/result.json").read_text())["notices"] == result.notices
    negative = sum(x < 0 for (x,) in result.allocation.values())
    assert repr(result).endswith(f"; negative shares: {negative}; notices: 1>")


def test_columns_that_name_no_alternative_are_matched_by_position():
    rows = [{"agent": i, "s1": 0, "s2": 5, "s3": 1} for i in RING]
    loaded = scenario_from_arguments(
        RING, utilities=rows, agent="apex-voting", environment={"alternatives": ["z", "x", "y"]}
    )
    assert loaded.private["c"]["scores"] == [0, 5, 1]
    assert any("s1, s2, s3 were matched by position to z, x, y" in note for note in loaded.notes)


def test_columns_that_name_no_partner_are_matched_by_position():
    rows = [{"agent": i, "s1": 2, "s2": 5} for i in "abcd"]
    loaded = scenario_from_arguments(nx.cycle_graph("abcd"), utilities=rows, agent="apex-matching")
    assert loaded.private["c"]["scores"] == [2, 5]
