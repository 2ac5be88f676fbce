"""Test that the call of each of the five papers becomes a sweep over drawn instances."""

import math
import random
from functools import partial

import networkx as nx
import pytest

import vicinal

sweep = partial(vicinal.sweep, lockstep=True, out=False, library="pyarrow")
HUB = {"topology": {"links": "hub"}}
PATH = nx.path_graph(3)


def draw_goods(n, generator):
    utilities = {k: {"theta": -1, "sigma": generator.uniform(8, 12)} for k in range(n)}
    return {"utilities": utilities, "capacities": [generator.uniform(2, 4)]}


def draw_flows(n, generator):
    flows = [f"flow-{k}" for k in range(n)]
    links = {"x": {"capacity": generator.uniform(2, 4), "agents": generator.sample(flows, 2)}}
    links["y"] = {"capacity": generator.uniform(4, 6), "agents": flows}
    utilities = {flow: {"family": "log", "w": generator.uniform(1, 2)} for flow in flows}
    return {"utilities": utilities, "environment": {"links": links}}


def draw_market(n, generator):
    weights = [generator.uniform(1, 2) for _ in range(n)]
    buyers = {f"buyer-{k}": lambda d, a=a: a * math.log1p(d) for k, a in enumerate(weights)}
    return {"utilities": buyers | {f"mill-{k}": {"capacity": 1.0, "cost": lambda s: s**2} for k in range(2)}}


def draw_routes(n, generator):
    needs = {f"flow-{k}": generator.choice([["x"], ["y"], ["x", "y"]]) for k in range(n)}
    links = {name: generator.uniform(2, 6) for name in "xy"}
    return {"environment": {"links": links, "needs": needs | {"long": ["x", "y"]}}}


def draw_votes(n, generator):
    scores = {k: [generator.random() for _ in range(3)] for k in range(n)}
    return {"environment": {"alternatives": ["park", "school", "bridge"], "scores": scores}}


PAPERS = {
    "Sinha": (nx.path_graph, "private-goods", draw_goods),
    "Anastasopoulos": (HUB, {"name": "unicast", "balance": "weak"}, draw_flows),
    "Kuleshov and Vetta": (HUB, {"name": "proportional"}, draw_market),
    "Plaut": (HUB, {"name": "trading-post", "rho": -1}, draw_routes),
    "Braverman": (nx.path_graph, {"name": "apex-voting", "rounds": 20}, draw_votes),
}


def measure(result):
    return {f"amount of {agent}": amounts[0] for agent, amounts in result.allocation.items()}


@pytest.mark.extended(but=["Plaut"])
@pytest.mark.parametrize("paper", PAPERS)
def test_a_sweep_over_drawn_instances_equals_a_loop_over_run(paper):
    source, mechanism, draw = PAPERS[paper]

    def draw_argument(name, n, seed):
        return draw(n, random.Random(seed))[name]

    functions = {name: partial(draw_argument, name) for name in draw(2, random.Random(0))}
    table = sweep(source, mechanism, grid={"n": [2, 3]}, seeds=[4, 7], metrics=measure, **functions)
    amounts = set()
    for row in table.to_pylist():
        n, seed = row["n"], row["seed"]
        graph = source(n) if callable(source) else source
        problem = draw(n, random.Random(seed))
        result = vicinal.run(graph, mechanism, **problem, seed=seed, lockstep=True, out=False)
        assert (row["error"], row["kept"], row["rounds"]) == (None, True, result.rounds)
        assert measure(result).items() <= row.items()
        amounts.add(tuple(measure(result).values()))
    assert len(amounts) == 4


def share_link(capacity):
    return {"links": {"x": capacity}, "needs": {"a": ["x"], "b": ["x"]}}


@pytest.mark.parametrize("key", ["environment", "environment.links"])
def test_keys_of_the_environment_need_no_placeholder(key, tmp_path, capsys):
    """Two agents with equal budgets halve the link."""

    def study(capacities):
        values = [share_link(x) if key == "environment" else {"x": x} for x in capacities]
        grid = {key: values} if key == "environment" else {key: values, "environment.needs": [needs]}
        return sweep(HUB, "trading-post", grid, metrics=measure, out=tmp_path, resume=True)[
            "amount of a"
        ].to_pylist()

    needs = share_link(0)["needs"]
    assert study([4, 6]) == pytest.approx([2, 3])
    assert study([8, 4]) == pytest.approx([4, 2])
    assert "1 of 2 runs are already done" in capsys.readouterr().err


def test_one_run_refuses_a_function_as_the_environment():
    with pytest.raises(vicinal.ScenarioError, match=r"environment: got a function.*vicinal\.sweep"):
        vicinal.run(HUB, "trading-post", environment=share_link, lockstep=True)


@pytest.mark.parametrize("mechanism", [{"name": "summary"}, {"name": "summary", "payments": "vcg"}])
def test_a_column_names_the_method_for_goods(mechanism, caplog):
    forms = {"numbers": {"theta": -1, "sigma": 5}, "function": lambda x: 5 * x - x**2}
    problem = {"utilities": lambda form: dict.fromkeys(PATH, form), "capacities": [3]}
    table = sweep(PATH, mechanism, {"form": forms}, **problem)
    assert table["play.method"].to_pylist() == ["best-response", "price-search"]
    assert not caplog.messages


def test_a_mechanisms_dict_needs_no_name_and_no_grid():
    problem = {"utilities": {k: {"theta": -1, "sigma": 5} for k in PATH}, "capacities": [3]}
    assert sweep(PATH, {"solver": "price-search"}, **problem)["play.method"].to_pylist() == ["price-search"]
    with pytest.raises(vicinal.UserError, match="expected a list of values"):
        sweep(nx.path_graph, {"n": 3}, **problem)


@pytest.mark.parametrize("curves", [True, False])
def test_an_error_about_a_missing_curve_says_what_exists(curves):
    utilities = {k: {"theta": -1, "sigma": 5 + k} for k in PATH}
    table = sweep(PATH, "summary", utilities=utilities, capacities=[3], curves=curves)
    with pytest.raises(vicinal.UserError) as raised:
        vicinal.plot_sweep(table, "tax_sum", x="rounds")
    assert ("has curves of the error" in str(raised.value)) == curves
    assert ("curves=True" in str(raised.value)) != curves
