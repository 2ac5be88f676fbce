"""Test that the strategies and prices in a result give its outcome by the formulas that the papers print."""

import itertools
import json
import shutil
import tomllib
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._show.declared_tables import format_table
from vicinal.mechanisms.testing import round_number_case
from vicinal.topologies._authoring.template import build_template

RELEASED_RUNS = Path(__file__).parents[1] / "released/1993e9b/runs"
PATH = {"edges": [["ann", "ben"], ["ben", "cem"], ["cem", "dot"]]}


def run(topology, environment, mechanism, **more):
    scenario = {"topology": topology, "environment": environment, "mechanism": mechanism, **more}
    return vicinal.run(scenario, lockstep=True, plot=False, warn=lambda text: None)


def buyer(weight, scale, **position):
    return {"valuation": {"form": "log", "weight": weight, "scale": scale}, **position}


def seller(slope, **more):
    return {"cost": {"form": "quadratic", "slope": slope}, "capacity": 1.0, **more}


def run_market(players, **more):
    environment = {"kind": "two-sided-market", "players": players}
    return run({"links": "hub"}, environment, {"name": "proportional"}, **more)


def test_the_bids_of_a_market_give_its_price_and_amounts():
    players = {"ann": buyer(62.0, 3.0), "cem": seller(1.7, capacity=6.0), "dot": seller(2.3, capacity=5.0)}
    result = run_market(players)
    bids = result.bids
    price = sum(bids.values()) / 11.0
    assert result.price == pytest.approx([price])
    amounts = {"ann": bids["ann"] / price, "cem": 6.0 - bids["cem"] / price, "dot": 5.0 - bids["dot"] / price}
    assert {i: x for i, (x,) in result.allocation.items()} == pytest.approx(amounts)
    assert result.to_csv().splitlines()[0] == "agent,role,allocation,tax,utility,payoff,bid,price"
    record = result.to_frame("pyarrow", of="record").to_pylist()
    assert {row["agent"]: row["value"] for row in record if row["name"] == "bid"} == bids
    assert result.notices == []


def test_the_payoffs_on_a_market_network_are_money():
    players = {
        "ann": buyer(62.0, 3.0, source="a", sink="b"),
        "cem": seller(1.7, capacity=6.0, edge="ab"),
        "dot": seller(2.3, capacity=5.0, edge="ab"),
    }
    environment = {"kind": "two-sided-network", "edges": {"ab": ["a", "b"]}, "players": players}
    result = run({"links": "hub"}, environment, {"name": "proportional-network"})
    bids = {i: by_edge["ab"] for i, by_edge in result.bids.items()}
    price = sum(bids.values()) / 11.0
    supply = 6.0 - bids["cem"] / price
    assert result.payoffs["ann"] == pytest.approx(62.0 * np.log1p(bids["ann"] / price / 3.0) - bids["ann"])
    assert result.payoffs["cem"] == pytest.approx(price * supply - 1.7 * supply**2 / 2)
    assert sum(result.payoffs.values()) == pytest.approx(result.welfare)

    # Only a run of an earlier version may have other payoffs.
    path = Path(result.run_dir, "result.json")
    stored = json.loads(path.read_text())
    stored["payoffs"]["ann"] /= 2
    path.write_text(json.dumps(stored))
    assert main(["check", result.run_dir]) == 1


@pytest.mark.parametrize("mechanism", ["proportional", "proportional-network"])
def test_a_run_of_an_earlier_version_has_its_bids(mechanism):
    result = vicinal.open_run(RELEASED_RUNS / mechanism)
    assert "bids" not in result.numbers
    buyers = {i: tax for i, tax in result.taxes.items() if tax > 0}
    assert buyers
    for i, tax in buyers.items():  # a consumer pays its bids
        bids = result.bids[i]
        assert tax == pytest.approx(sum(bids.values()) if isinstance(bids, dict) else bids)


@pytest.mark.parametrize("mechanism", ["proportional", "proportional-gossip", "proportional-network"])
def test_a_supplier_without_a_capacity_is_refused(mechanism):
    scenario = round_number_case(mechanism).scenario(1.0, 1.0)
    name, supplier = next(pair for pair in scenario["environment"]["players"].items() if "cost" in pair[1])
    del supplier["capacity"]
    with pytest.raises(vicinal.ScenarioError, match=f"{name}.capacity: missing"):
        vicinal.run(scenario, lockstep=True)


def test_drawn_suppliers_have_the_papers_capacity_and_a_stored_run_lists_it(tmp_path):
    drawn = vicinal.run("two-sided-log-15", lockstep=True, out=tmp_path / "run")
    assert [1.0] in drawn.allocation.values()
    listed = vicinal.run(tmp_path / "run/resolved.json", lockstep=True)
    assert drawn.passed
    assert listed.passed
    assert listed.allocation == drawn.allocation


def test_plauts_bids_follow_from_the_costs_in_the_result():
    needs = {"ann": ["north", "south"], "ben": ["north"], "cem": ["south"]}
    environment = {"kind": "bandwidth", "links": {"north": 17.0, "south": 7.0}, "needs": needs}
    result = run({"links": "hub"}, environment, {"name": "trading-post", "rho": -1.5})
    ann, cem = (result.bids[i]["south"] ** (1 / 2.5) for i in ("ann", "cem"))
    assert result.allocation["cem"] == pytest.approx([7.0 * cem / (ann + cem)])


@pytest.mark.extended("a recorded run; the core has those of the markets")
def test_the_demands_in_the_final_messages_give_the_shares_of_private_goods():
    utilities = {i: {"theta": -0.4, "sigma": x} for i, x in {"ann": 31.0, "ben": 27.0, "cem": 19.0}.items()}
    triangle = {"edges": list(map(list, itertools.combinations(utilities, 2)))}
    result = run(triangle, {"capacities": [52.0]}, {"name": "private-goods"}, utilities={"agents": utilities})
    messages = np.array(list(result.final_messages.values()))[:, :, 0]
    y = messages[:, 0]
    # At the equilibrium, x_i = y_i - (the others' y) / (N - 1) + c / N, and each proxy is xi y_r.
    shares = [x for (x,) in result.allocation.values()]
    assert shares == pytest.approx(y - (y.sum() - y) / 2 + 52.0 / 3, rel=1e-4)
    assert messages[0, 1:] == pytest.approx(result.parameters["xi"] * y, rel=1e-4)

    shutil.rmtree(result.run_dir)
    assert "final_messages" not in dir(result)  # programs read every name in it
    with pytest.raises(AttributeError, match="final_messages is read from the run's directory"):
        _ = result.final_messages


@pytest.mark.extended("a recorded run; the core has those of the markets")
def test_the_taxes_of_a_network_rest_on_the_quoted_prices_and_not_on_the_planners():
    valuations = {"ann": {"family": "log", "w": 91.0, "s": 2.0}, "ben": {"family": "log", "w": 2.0, "s": 2.5}}
    links = {"uplink": {"capacity": 3.0, "agents": ["ann", "ben"]}}
    environment = {"kind": "network", "links": links, "valuations": {"agents": valuations}}
    result = run({"links": "complete"}, environment, {"name": "unicast", "balance": "weak"})
    _, price_of_ben, _ = result.final_messages["ben"]["uplink"]
    assert result.taxes["ann"] == pytest.approx(3.0 * price_of_ben)
    assert result.link_prices["uplink"] > 10 * price_of_ben
    assert {check.name: check.verdict for check in result.checks}["price"] == "does not apply"


@pytest.mark.extended("a recorded run; the core has those of the markets")
def test_the_peak_price_maximises_the_expected_profit():
    values = {"ann": 5.0, "ben": 15.0, "cem": 5.0, "dot": 15.0}
    environment = {"kind": "types", "valuation": "grid", "types": [5.0, 15.0], "prior": [0.7, 0.3]}
    result = run(PATH, environment | {"values": values, "cost": 0.1, "minimum": 0.2}, {"name": "peak-price"})
    prices, profits = np.linspace(0.0, 15.0, 15_001), 0.0
    for types in itertools.product((5.0, 15.0), repeat=4):
        demand = sum(2 * np.maximum(theta - prices, 0.0) for theta in types)
        profits += 0.7 ** types.count(5.0) * 0.3 ** types.count(15.0) * (prices * demand - 0.1 * demand**2)
    assert result.price == pytest.approx(prices[profits.argmax()], abs=1e-3)
    assert result.taxes["ben"] == pytest.approx(result.price * result.allocation["ben"][0])


@pytest.mark.extended("a recorded run; the core has those of the markets")
def test_the_prices_of_apex_are_the_vcg_prices_for_the_late_bids_and_give_delta():
    items = ["attic", "garden", "street"]
    scores = {"ann": [19, 16, 10], "ben": [8, 7, 1], "cem": [70, 90, 10]}
    mechanism = {"name": "apex-allocation", "rounds": 20, "budget": 3.0}
    result = run({"edges": PATH["edges"][:2]}, {"kind": "items", "items": items, "scores": scores}, mechanism)
    u = np.array(list(scores.values()), float)
    u = (u - u.min(axis=1, keepdims=True)) / np.ptp(u, axis=1, keepdims=True)
    weights = np.array(list(result.late_bids.values()))[:, None] * u / 3.0
    orders = list(itertools.permutations(range(3)))
    best = max(orders, key=lambda order: weights[range(3), order].sum())
    for i, item in enumerate(best):  # an item costs what its owner takes from the others
        others = [k for k in range(3) if k != i]
        totals = {order: sum(weights[k, order[k]] for k in others) for order in orders}
        # The agents round utilities to 2^-20.
        assert result.prices[items[item]] == pytest.approx(max(totals.values()) - totals[best], abs=1e-4)

    prices = result.price_scale * np.array([result.prices[item] for item in items])
    assert prices.max() > 1.0
    grid = np.linspace(0.0, 1.0, 401)
    lotteries = np.array([(a, b, 1.0 - a - b) for a in grid for b in grid[grid <= 1.0 - a + 1e-9]])
    affordable = (lotteries[lotteries @ prices <= 1.0] @ u.T).max(axis=0)
    reached = (np.array(list(result.late_allocation.values())) * u).sum(axis=1)
    assert result.delta == pytest.approx((affordable - reached).max(), abs=1 / 400)


@pytest.mark.extended("a recorded run; the core has those of the markets")
def test_the_printed_equilibrium_has_each_types_value_once():
    types = {"ann": 0.2, "ben": 1.2}
    environment = {"kind": "contribution", "costs": [1.2, 0.2], "prior": [0.4, 0.6], "types": types}
    result = run(
        {"edges": [["ann", "ben"]]}, environment | {"stages": 2, "delta": 0.9}, {"name": "dynamic-game"}
    )
    columns = {title: cells[:2] for title, _, cells in format_table(result, "equilibrium")}
    assert columns["type"] == ["cost 1.2", "cost 0.2"]
    assert columns["strategy"] == ["abstain", "contribute"]
    assert columns["expected payoff"] == ["1.14", "1.52"]
    assert result.to_frame("pyarrow", of="equilibrium").num_rows == 2 * 2 * 2 * 2


@pytest.mark.extended("a recorded run; the core has those of the markets")
def test_a_sweep_of_consensus_has_the_rounds_to_the_tolerance_only_on_request():
    scenario = {
        "topology": PATH,
        "environment": {"kind": "consensus", "values": {"ann": 26.0, "ben": 19.0, "cem": 22.0, "dot": 13.0}},
        "mechanism": {"name": "consensus", "primitive": "ratio"},
    }
    table = vicinal.sweep(scenario, lockstep=True, curves=True, library="pyarrow", progress=False)
    assert 0 < table["rounds_to_tolerance"][0].as_py() < table["rounds"][0].as_py()

    Path("mean.json").write_text(json.dumps(scenario | {"record": {"plot": False}}))
    command = ["sweep", "mean.json", "--seeds=0-0", "--lockstep", "--jobs=1", "--out=mean"]
    assert main(command) == 0
    assert pq.read_schema("mean/sweep.parquet").names[-1] == "hash"  # as in version 0.10
    assert main([*command, "--metric=rounds_to_tolerance"]) == 0
    assert pq.read_table("mean/sweep.parquet")["rounds_to_tolerance"] == table["rounds_to_tolerance"]


@pytest.mark.extended("a template loads every bundled scenario")
@pytest.mark.parametrize(
    ("mechanism", "formula"),
    [("unicast", "w log(1 + x/s)"), ("proportional", "slope x^2/2"), ("proportional-network", "slope x^2/2")],
)
def test_a_template_and_show_give_the_formula_of_a_family(mechanism, formula, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["new", "mine.toml", "--mechanism", mechanism]) == 0
    assert formula in Path("mine.toml").read_text()
    assert "capacity = " in Path("mine.toml").read_text()
    assert main(["show", "mine.toml"]) == 0
    assert formula in capsys.readouterr().out


@pytest.mark.extended("a template loads every bundled scenario")
@pytest.mark.parametrize("mechanism", ["proportional", "proportional-gossip"])
def test_the_template_of_a_market_states_its_capacities_and_runs_in_silence(mechanism):
    result = vicinal.run(tomllib.loads(build_template(mechanism)), lockstep=True, plot=False)
    assert (result.mechanism, result.passed, result.notices) == (mechanism, True, [])
