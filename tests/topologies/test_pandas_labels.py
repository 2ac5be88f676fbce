"""A Series or a frame whose labels are names is matched by name, wherever it is passed."""

import random
import shutil
from pathlib import Path

import networkx as nx
import pandas as pd
import pytest

import vicinal
from vicinal import ScenarioError
from vicinal.interface.plugins import mechanism_names
from vicinal.mechanisms import DirectMechanism, FairSharing
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

RING = nx.cycle_graph("abcd")
QUICK = {"lockstep": True, "out": False}
THINGS = ["park", "school", "bridge"]
GOODS = ["gas", "water"]
SCORES = pd.DataFrame({"park": [9, 8, 7, 6], "school": [1, 2, 0, 3], "bridge": [0, 0, 3, 1]}, index=[*RING])
WANTS = {i: {"theta": -0.5, "sigma": 9.0} for i in RING}


def rows(by, names):
    return {i: by(names, [(3 * k + 5 * j) % 7 for j in range(len(names))]) for k, i in enumerate(RING)}


def vote(by):
    return {"alternatives": THINGS, "scores": rows(by, THINGS)}


def allocation(by):
    return {"items": THINGS, "scores": rows(by, THINGS), "capacities": by(THINGS, [1, 2, 3])}


def matching(by):
    scores = {i: by("cd" if i in "ab" else "ab", [k + 1, 7]) for k, i in enumerate(RING)}
    return {"side": ["a", "b"], "scores": scores, "alone": by(RING, [0, 1, 2, 3])}


def consensus(by):
    return {"values": by(RING, [4, 8, 0, 1]), "weights": by(RING, [1, 2, 3, 4])}


def types(by):
    values = by(RING, [1.0, 1.0, 1.5, 1.5])
    return {"valuation": "grid", "types": [1.0, 1.5], "prior": by([1.0, 1.5], [0.3, 0.7]), "values": values}


def contribution(by):
    priors = {"a": by([1.2, 0.2], [0.1, 0.9])}
    return {
        "costs": [1.2, 0.2],
        "prior": by([1.2, 0.2], [0.4, 0.6]),
        "priors": priors,
        "types": by("ab", [1.2, 0.2]),
        "players": ["a", "b"],
    }


def typed_game(by):
    kinds, actions = ["low", "high"], ["stay", "go"]
    rewards = [[[by(actions, [k, 2 * j + 1]) for k in range(2)] for j in range(2)]] * 2
    player = {"types": kinds, "actions": actions, "prior": by(kinds, [0.2, 0.8]), "rewards": rewards}
    return {"kind": "typed-game", "players": {"a": player, "b": player}}


def private_goods(by):
    bounds = {"ceiling": by(GOODS, [8, 40]), "floors": {"a": by(GOODS, [0, 1])}}
    return {"names": GOODS, "capacities": by(GOODS, [10, 20]), **bounds}


def links(by):
    return {"links": {"line": {"capacity": 9, "coefficients": by(RING, [1, 2, 3, 4])}}}


def bandwidth(by):
    needs = {i: by(["cpu", "ram"], [k + 1, 2]) for k, i in enumerate(RING)}
    return {"links": by(["cpu", "ram"], [9, 18]), "hosted": True, "needs": needs}


def devices(by):
    limit = {"upper": 9, "coefficients": by(RING, [1, 2, 3, 4])}
    agents = {i: by(["device", "power"], ["load", k / 4]) for k, i in enumerate(RING)}
    return {"periods": 1, "limits": {"line": limit}, "agents": agents}


def market(by):
    buyer = {"valuation": by(["form", "weight", "scale"], ["log", 4.0, 1.0])}
    seller = {"cost": by(["form", "factor", "exponent"], ["power", 1.0, 2.0]), "capacity": 5}
    return {"players": {"a": buyer, "b": buyer, "c": seller, "d": seller}}


def market_network(by):
    buyer, _, seller, _ = market(by)["players"].values()
    route = {"source": "x", "sink": "y"}
    return {
        "edges": {"c": ["x", "y"]},
        "players": {"a": buyer | route, "b": buyer | route} | dict.fromkeys("de", seller | {"edge": "c"}),
    }


LOGS = {i: {"family": "log", "w": 1.0} for i in RING}
CASES = [
    ("apex-voting", vote, None),
    ("apex-allocation", allocation, None),
    ("apex-matching", matching, None),
    ("consensus", consensus, None),
    ("clearing", devices, None),
    *(("dynamic-game", game, None) for game in (contribution, typed_game)),
    *((name, types, None) for name in ("fair", "fair-bayesian", "clarke", "peak-price")),
    *((name, private_goods, WANTS) for name in ("private-goods", "summary")),
    *((name, links, LOGS) for name in ("unicast", "multicast", "linear")),
    *((name, bandwidth, None) for name in ("maxmin", "trading-post")),
    *((name, market, None) for name in ("proportional", "proportional-gossip")),
    ("proportional-network", market_network, None),
]


def as_dict(names, values):
    return dict(zip(names, values, strict=True))


def as_series(names, values):
    return pd.Series(values, list(names))


def read(graph=RING, agent=None, **problem):
    loaded = scenario_from_arguments(graph, agent, **problem)
    return loaded.private, loaded.rules


def test_every_mechanism_has_a_case():
    without_names = {"protocol", "async", "public-goods"}  # features have a test of their own
    assert {name for name, _, _ in CASES} == set(mechanism_names()) - without_names


@pytest.mark.parametrize(("name", "environment", "utilities"), CASES, ids=[case[0] for case in CASES])
def test_a_dict_a_series_and_a_shuffled_series_give_one_problem(name, environment, utilities):
    rng = random.Random(name)

    def as_shuffled_series(names, values):
        series = as_series(names, values)
        return series.iloc[[*rng.sample(range(1, len(series)), len(series) - 1), 0]]

    graph = (
        {"topology": {"links": "hub"}}
        if name in ("proportional", "proportional-network")
        else nx.complete_graph(RING)
    )
    expected = read(graph, name, utilities=utilities, environment=environment(as_dict))
    for by in (as_series, as_shuffled_series):
        assert read(graph, name, utilities=utilities, environment=environment(by)) == expected
    overrides = {f"environment.{key}": x for key, x in environment(as_shuffled_series).items()}
    assert read(graph, name, utilities=utilities, overrides=overrides) == expected


@pytest.mark.parametrize("scores", [SCORES, dict(SCORES.iterrows()), SCORES.reset_index(names="agent")])
@pytest.mark.parametrize("names", [{}, {"alternatives": sorted(SCORES)}])
def test_everybodys_favourite_wins(scores, names):
    mechanism = {"name": "apex-voting", "rule": "total"}
    result = vicinal.run(RING, mechanism, environment={"scores": scores, **names}, **QUICK)
    assert result.drawn_names["a"] == "park"


def test_a_mechanisms_dict_and_a_scenarios_sections_keep_labels():
    budgets = pd.Series({"d": 4.0, "c": 3.0, "b": 2.0, "a": 1.0})
    mechanism = {"name": "apex-voting", "token_budgets": budgets}
    sections = {
        "topology": {"edges": [*RING.edges]},
        "environment": {"kind": "alternatives", "scores": SCORES},
    }
    for loaded in (
        scenario_from_arguments(RING, mechanism, utilities=SCORES),
        scenario_from_arguments(RING, "apex-voting", utilities=SCORES, rules={"token_budgets": budgets}),
        scenario_from_arguments(sections | {"mechanism": mechanism}),
    ):
        assert loaded.spec.mechanism.token_budgets == budgets.to_dict()


def test_the_overrides_of_a_scenarios_file_keep_labels():
    values = pd.Series({f"a0{k}": float(k) for k in reversed(range(6))})
    assert (
        load_scenario("gossip-pairwise-6", {"environment.values": values}).spec.environment.values["a01"] == 1
    )


def test_a_sweep_matches_a_series_in_its_grid_and_walks_along_one_that_is_an_axis():
    weights = [pd.Series({"d": 1, "c": 0, "b": 0, "a": 3})]
    grid = {"environment.weights": weights, "stopping.tolerance": pd.Series({"fine": 1e-8, "rough": 1e-6})}
    metrics = lambda result: {"mean": result.values["a"]}  # noqa: E731
    values = as_dict(RING, [4, 8, 0, 0])
    runs = vicinal.sweep(RING, "consensus", private=values, grid=grid, metrics=metrics, jobs=1)
    assert list(runs["mean"]) == pytest.approx([3, 3])


def test_integers_are_nodes_where_a_key_is_by_agent():
    graph, lists = nx.cycle_graph(4), {0: [1, 2], 1: [3, 4], 2: [5, 6], 3: [7, 8]}
    scores = {i: pd.Series(row, [2, 3] if i < 2 else [0, 1])[::-1] for i, row in lists.items()}
    alone = pd.Series([0.0, 0.5, 1.0, 1.5])
    expected = read(graph, "apex-matching", environment={"scores": lists, "alone": alone.to_dict()})
    assert read(graph, "apex-matching", environment={"scores": scores, "alone": alone[::-1]}) == expected


@pytest.mark.parametrize("index", [[0, 1], [7, 3], ["x", "y"]])
def test_the_columns_of_a_sorted_frame_stay_together(index):
    frame = pd.DataFrame({"name": GOODS, "stock": [20.0, 10.0], "most": [40.0, 8.0]}, index).sort_values(
        "stock"
    )
    columns = {"names": frame["name"], "capacities": frame.stock, "ceiling": frame.most}
    lists = {key: column.tolist() for key, column in columns.items()}
    assert read(utilities=WANTS, environment=columns) == read(utilities=WANTS, environment=lists)


def test_a_series_that_lists_names_stays_a_list():
    def read_needs(links):
        environment = {"links": {"cpu": 9, "ram": 18}, "hosted": True, "needs": dict.fromkeys(RING, links)}
        return read(nx.complete_graph(RING), "maxmin", environment=environment)

    assert read_needs(pd.Series({"first": "cpu", "second": "ram"})) == read_needs(["cpu", "ram"])


def test_row_numbers_in_a_utility_are_read_by_position():
    slopes = pd.Series([9.0, 5.0]).sort_values()
    private, _ = read(utilities={i: {"theta": -1, "sigma": slopes} for i in RING}, capacities=[4, 4])
    assert private["a"]["sigma"] == [5, 9]


def test_a_prior_from_counted_values_is_matched_with_the_types():
    values = pd.Series([2, 2, 2, 1], [*RING])
    environment = {
        "valuation": "grid",
        "types": [1, 2],
        "values": values,
        "prior": values.value_counts(normalize=True),
    }
    assert list(scenario_from_arguments(RING, "clarke", environment=environment).spec.environment.prior) == [
        0.25,
        0.75,
    ]


def test_utilities_are_matched_with_the_names_in_the_environment():
    hessian = pd.DataFrame([[-2.0, 0.1], [0.1, -1.0]], GOODS[::-1], GOODS[::-1])
    wants = {i: {"hessian": hessian, "sigma": pd.Series({"water": 5.0, "gas": 9.0})} for i in RING}
    private, _ = read(utilities=wants, environment={"names": GOODS, "capacities": [4, 4]})
    assert (private["a"]["sigma"], private["a"]["hessian"]) == ([9, 5], [[-1, 0.1], [0.1, -2]])


def test_goods_without_names_are_read_by_position_unless_two_inputs_differ_in_order():
    stock, most = as_series(GOODS, [10, 20]), as_series(GOODS, [8, 40])
    expected = read(utilities=WANTS, environment={"capacities": [10, 20], "ceiling": [8, 40]})
    assert read(utilities=WANTS, environment={"capacities": stock, "ceiling": most}) == expected
    with pytest.raises(
        ScenarioError, match=r"environment.ceiling: .*different orders.*environment.capacities"
    ):
        read(utilities=WANTS, environment={"capacities": stock, "ceiling": most[::-1]})
    private, _ = read(utilities=WANTS, capacities=stock, environment={"ceiling": most[::-1]})  # the advice
    assert private == expected[0]


def test_the_features_of_a_public_good_are_read_by_position_unless_two_inputs_differ_in_order():
    def read_lamps(floor, sigma):
        wants = {i: {"theta": -1, "sigma": sigma} for i in RING}
        return read(agent="public-goods", utilities=wants, environment={"features": 2, "floor": floor})

    floor, sigma = as_series(["west", "east"], [0, 3]), as_series(["west", "east"], [5, 2])
    assert read_lamps(floor, sigma) == read_lamps([0, 3], [5, 2]) != read_lamps([3, 0], [5, 2])
    with pytest.raises(ScenarioError, match=r"sigma: .*different orders.*environment.floor"):
        read_lamps(floor[::-1], sigma)


@pytest.mark.parametrize("first", [0, 1, 101])
@pytest.mark.parametrize("is_long_table", [False, True])
def test_row_numbers_in_a_matching_are_not_taken_for_integer_nodes(first, is_long_table):
    graph = nx.cycle_graph(range(first, first + 4))
    lists = {i: [k, 2.5] for k, i in enumerate(graph)}
    starts = {i: 2 * k * is_long_table for k, i in enumerate(graph)}
    scores = {i: pd.Series(row, [starts[i], starts[i] + 1]) for i, row in lists.items()}
    expected = read(graph, "apex-matching", environment={"scores": lists})
    assert read(graph, "apex-matching", environment={"scores": scores}) == expected


def test_text_that_begins_with_a_digit_names_no_type():
    environment = types(as_dict) | {"prior": pd.Series({"0-10 kW": 0.3, "10-20 kW": 0.7})}
    assert read(agent="clarke", environment=environment) == read(agent="clarke", environment=types(as_dict))


@pytest.mark.parametrize("mechanism", [FairSharing, "vicinal.mechanisms:FairSharing"])
def test_each_agents_prior_is_matched_with_its_own_types(mechanism):
    counted = pd.Series([2, 2, 2, 1]).value_counts(normalize=True)
    rules = {"types": {"a": [1, 2], "b": [1, 2]}, "priors": {"a": counted, "b": counted[::-1]}, "capacity": 1}
    rules["minimums"] = pd.Series({"b": 0.2, "a": 0.1})
    loaded = scenario_from_arguments([("a", "b")], mechanism, private={"a": 2, "b": 1}, rules=rules)
    assert loaded.spec.mechanism.priors == {"a": [0.25, 0.75], "b": [0.25, 0.75]}
    assert loaded.spec.mechanism.minimums == {"a": 0.1, "b": 0.2}


def test_a_users_environment_gets_a_table_for_a_series_by_agent(tmp_path):
    pool = shutil.copytree(Path(__file__).parents[2] / "docs/examples/pool", tmp_path / "pool") / "pool.toml"
    overrides = {"environment.claims": pd.Series({f"a0{k}": float(k) for k in reversed(range(10))})}
    assert load_scenario(pool, overrides).private["a01"] == {"claim": 1}
    assert scenario_from_arguments(pool, overrides=overrides).private["a01"] == {"claim": 1}


class Ballots(DirectMechanism[list[float]]):
    options: list[str] | None = None

    def protocol(self, agent, value, routes):
        yield vicinal.Say()

    def utility(self, value, allocation):
        return 0.0


def test_a_users_lists_are_read_by_position_unless_two_inputs_differ_in_order():
    ballots, options = dict(SCORES.iterrows()), sorted(SCORES)
    assert read(RING, Ballots, private=ballots)[0]["a"]["value"] == [9, 1, 0]
    with pytest.raises(ScenarioError, match=r"values.b: .*different orders.*values.a"):
        read(RING, Ballots, private=ballots | {"b": ballots["b"].sort_values()})
    with pytest.raises(ScenarioError, match=r"different orders.*mechanism.options.*series.loc"):
        read(RING, Ballots, environment={"values": ballots}, rules={"options": options})
    ordered = {i: row.loc[options] for i, row in ballots.items()}
    assert read(RING, Ballots, private=ordered, rules={"options": options})[0]["a"]["value"] == [0, 9, 1]


def test_a_dict_for_goods_without_names_is_refused_because_it_may_be_by_agent():
    with pytest.raises(ScenarioError, match=r"environment\.floor: got "):
        read(utilities=WANTS, environment={"capacities": [10, 20], "floor": {"a": 1, "b": 2}})


def test_an_unknown_label_is_refused_with_its_key():
    environment = {"names": GOODS, "capacities": as_series(["gas", "watter"], [1, 2])}
    with pytest.raises(ScenarioError, match=r"environment.capacities: unknown name 'watter'.*water"):
        read(utilities=WANTS, environment=environment)


def test_labelled_capacities_name_the_items_if_nothing_else_does():
    environment = {"scores": {i: [1, 2] for i in RING}, "capacities": pd.Series({"late": 1, "early": 3})}
    private, _ = read(agent="apex-allocation", environment=environment)
    assert (private["a"]["names"], private["a"]["capacities"]) == (["late", "early"], [1, 3])


@pytest.mark.parametrize("labels", [[23, 0, 1], [24, 25, 26], ["night", "day", "evening"]])
def test_values_by_period_are_read_by_position(labels):
    def read_day(column):
        environment = {
            "periods": 3,
            "tariff": column([0.3, 0.1, 0.2]),
            "limits": {"fuse": {"upper": column([20, 30, 25])}},
        }
        loads = {i: {"device": "load", "power": column([3.0, 1.0, 2.0])} for i in RING}
        return read(agent="clearing", utilities=loads, environment=environment)

    assert read_day(lambda values: pd.Series(values, labels)) == read_day(list)


def return_rule(config):
    yield vicinal.Say()
    return type(config.rules["weights"]).__name__


def test_a_users_function_still_gets_its_series():
    result = vicinal.run(RING, return_rule, rules={"weights": as_series(GOODS, [1, 2])}, **QUICK)
    assert result.values["a"] == "Series"
