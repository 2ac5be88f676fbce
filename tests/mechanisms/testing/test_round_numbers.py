"""Test that each case of ``round_number_case`` has its shape, and that its answer solves its scenario.

The problems are read from the scenarios, and solved by SciPy or by brute force.
"""

import itertools

import numpy as np
import pytest
from scipy.optimize import minimize

from vicinal.mechanisms.testing import SHAPES, round_number_case
from vicinal.topologies._python_api.from_python import scenario_from_arguments

every_shape = pytest.mark.parametrize("shape", SHAPES)


def draw(mechanism, shape, seed=0, amount=1.0, money=1.0):
    """Return a case's scenario, its environment, and its answer as an array over the agents."""
    case = round_number_case(mechanism, shape, seed)
    scenario = case.scenario(amount, money)
    return scenario, scenario["environment"], amount * np.array(list(case.answer.values()))


def read_columns(table, *keys):
    return [np.array([row[key] for row in table.values()]) for key in keys]


def maximiser(objective, bounds, **constraints):
    """Return the solution as ``pytest.approx``. An error of 1e-12 in the objective leaves about 1e-5."""
    conditions = [{"type": kind, "fun": function} for kind, function in constraints.items()]
    start = np.full(len(bounds), 0.1)
    found = minimize(
        lambda x: -objective(x), start, method="SLSQP", bounds=bounds, constraints=conditions, tol=1e-12
    )
    return pytest.approx(found.x, abs=1e-4)


@every_shape
def test_a_private_good_is_divided_efficiently(shape):
    scenario, environment, answer = draw("private-goods", shape, amount=2.0, money=3.0)
    theta, sigma = read_columns(scenario["utilities"]["agents"], "theta", "sigma")
    [capacity] = environment["capacities"]
    floor = None if environment["floor"] == "none" else environment["floor"]
    bounds = [(floor, environment.get("ceiling"))] * len(theta)
    assert answer == maximiser(lambda x: theta @ x**2 + sigma @ x, bounds, eq=lambda x: x.sum() - capacity)
    assert len(answer) == (2 if shape == "two agents" else 4)
    assert (answer == pytest.approx([capacity / 2, 0, capacity / 2, 0])) == (shape == "corner")
    assert (np.ptp(answer) == 0) == (shape == "ties")
    assert (sigma[1] == answer[1] == 0) == (shape == "zeros")


@every_shape
def test_a_public_good_has_the_efficient_level(shape):
    scenario, _, answer = draw("public-goods", shape)
    theta, sigma = read_columns(scenario["utilities"]["agents"], "theta", "sigma")
    assert np.unique(answer) == maximiser(lambda x: np.sum(theta * x**2 + sigma * x), [(None, None)])
    assert answer.any() == (shape not in ("corner", "zeros"))
    assert sigma.any() == (shape != "zeros")


@pytest.mark.parametrize("shape", ["random", "zeros"])
@pytest.mark.parametrize("mechanism", ["clarke", "fair"])
def test_two_types_get_the_amounts_that_maximise_the_planners_objective(mechanism, shape):
    scenario, environment, answer = draw(mechanism, shape)
    theta = np.array(list(environment["values"].values()))
    eps = scenario["mechanism"].get("eps", 0.0)

    def objective(x):
        values = theta * x - x**2 / 4
        return np.sum(values - eps * values**2) - environment["cost"] * x.sum() ** 2

    assert answer == maximiser(objective, [(0, 2 * t) for t in theta])
    assert (eps > 0) == (mechanism == "fair")


@pytest.mark.parametrize("shape", ["corner", "zeros"])
def test_the_high_types_share_everything(shape):
    for seed in range(4):
        _, environment, answer = draw("clarke", shape, seed)
        low, high = environment["types"]
        is_high = np.array(list(environment["values"].values())) == high
        assert low < high
        assert list(is_high[:2]) == [False, True]
        total = environment["capacity"] if shape == "corner" else answer.sum()
        assert answer == pytest.approx(total * is_high / is_high.sum())


@every_shape
def test_the_peak_price_maximises_the_expected_profit(shape):
    _, environment, answer = draw("peak-price", shape)
    prices = np.linspace(0, max(environment["types"]), 2001)
    profiles = np.array(list(itertools.product(environment["types"], repeat=len(answer))))
    sold = 2 * (profiles[..., None] - prices).clip(0).sum(axis=1)
    best = prices[np.argmax(np.mean(prices * sold - environment["cost"] * sold**2, axis=0))]
    demands = [2 * max(theta - best, 0) for theta in environment["values"].values()]
    assert answer == pytest.approx(demands, abs=2 * prices[1])


@every_shape
def test_generators_meet_the_demand_at_least_cost(shape):
    _, environment, answer = draw("clearing", shape, amount=2.0, money=3.0)
    linear, quadratic, high = read_columns(environment["agents"], "linear", "quadratic", "high")
    demand = -environment["limits"]["balance"]["equal"]
    bounds = [(0, limit) for limit in high]
    assert -answer == maximiser(
        lambda x: -linear @ x - quadratic @ x**2, bounds, eq=lambda x: x.sum() - demand
    )
    assert (-answer[0] == high[0]) == (shape in ("corner", "zeros"))


@every_shape
@pytest.mark.parametrize("mechanism", ["unicast", "multicast"])
def test_flows_share_two_links_efficiently(mechanism, shape):
    _, environment, answer = draw(mechanism, shape)
    agents = environment["valuations"]["agents"]
    [weights] = read_columns(agents, "w")
    groups = list(environment.get("groups", {}).values()) or [[i] for i in agents]
    # A group loads a link with its highest rate, so the capacity bounds each choice of one member per group.
    choices = list(itertools.product(environment["links"].values(), itertools.product(*groups)))
    loads = np.array([[i in link["agents"] and i in chosen for i in agents] for link, chosen in choices])
    capacities = np.array([link["capacity"] for link, _ in choices])
    bounds = [(0, None)] * len(agents)
    assert answer == maximiser(lambda x: weights @ np.log1p(x), bounds, ineq=lambda x: capacities - loads @ x)
    assert (["a1", "a2"] in groups) == (mechanism == "multicast" and shape != "two agents")
    if shape == "corner":  # the marginal value of a3 at 0 is the price that a2 pays
        assert (answer[2], weights[2]) == pytest.approx((0, weights[1] / (1 + answer[1])))
    assert answer[:2].any() == (shape != "zeros")
    assert (environment["links"]["l1"] == environment["links"]["l2"]) == (shape == "ties")


@every_shape
def test_bandwidth_is_shared_in_proportional_fairness(shape):
    _, environment, answer = draw("trading-post", shape, seed=1)
    capacities = np.array(list(environment["links"].values()))
    loads = np.array([[link in route for route in environment["needs"].values()] for link in ("l1", "l2")])
    bounds = [(1e-3, None)] * len(answer)
    assert answer == maximiser(lambda x: np.log(x).sum(), bounds, ineq=lambda x: capacities - loads @ x)
    if shape in ("corner", "zeros"):  # l2 has no price
        assert answer == pytest.approx(capacities[0] / 4)
        assert (loads[1] @ answer == pytest.approx(capacities[1])) == (shape == "corner")


@every_shape
def test_no_trader_of_a_market_gains_by_another_amount(shape):
    _, environment, answer = draw("proportional", shape)
    players = list(environment["players"].values())
    sold, bought = answer[:2], answer[2:]
    assert sold.sum() == pytest.approx(bought.sum())
    assert list(sold > 1e-9) == [shape not in ("corner", "zeros"), shape != "zeros"]
    assert len(bought) == (1 if shape == "two agents" else 2)
    # With two capacities of 1, a trader's effect on the price scales its marginal value by 1 - x / 2, and its
    # marginal cost by 1 + x. Nobody who could give up a unit values it less than somebody who could take it.
    values = np.array([p["valuation"]["weight"] for p in players[:-2]]) / (1 + bought) * (1 - bought / 2)
    slopes, forms = read_columns({k: p["cost"] for k, p in enumerate(players[-2:])}, "slope", "form")
    costs = slopes * np.where(forms == "linear", 1.0, sold) * (1 + sold)
    assert max(*values, *costs[sold > 1e-9]) <= min(*values[bought > 1e-9], *costs[sold < 1]) + 1e-9


@pytest.mark.parametrize("mechanism", ["proportional", "proportional-gossip", "proportional-network"])
def test_a_market_has_a_hub_unless_its_traders_gossip(mechanism):
    loaded = scenario_from_arguments(draw(mechanism, "random")[0])
    assert (len(loaded.agents) == 4) == (mechanism == "proportional-gossip")


@every_shape
def test_a_vote_is_unanimous_or_evenly_split(shape):
    _, environment, answer = draw("apex-voting", shape)
    votes = [np.argmax(scores) for scores in environment["scores"].values() if any(scores)]
    assert (answer == np.bincount(votes) / len(votes)).all()
    assert answer.max() == (1.0 if shape in ("corner", "zeros") else 0.5)
    assert len(answer) - len(votes) == (shape == "zeros")


@every_shape
@pytest.mark.parametrize("mechanism", ["apex-allocation", "apex-matching"])
def test_each_agent_is_assigned_its_favourite_unless_all_are_alike(mechanism, shape):
    _, environment, answer = draw(mechanism, shape)
    scores = np.array(list(environment["scores"].values()))
    size = answer.shape[1]
    assert [*answer[:size].sum(axis=0), *answer.sum(axis=1)] == pytest.approx(np.ones(size + len(answer)))
    if mechanism == "apex-matching":
        assert environment["kind"] == "partners"
        assert np.array_equal(answer[:size], answer[size:].T)
    if shape == "ties":
        assert np.ptp(answer) == np.ptp(scores, axis=0).max() == 0
    else:
        cares = scores.any(axis=1)
        assert np.array_equal(answer[cares], (scores == scores.max())[cares])
        assert (~cares).sum() == (shape == "zeros")
        assert scores[answer == 0].any() == (shape != "corner" and size > 1)


@every_shape
def test_the_actions_of_a_dynamic_game_are_dominant(shape):
    _, environment, answer = draw("dynamic-game", shape)
    spillovers = []
    for index, player in enumerate(environment["players"].values()):
        own_type = player["types"].index(player["type"])
        # The axes become (own action, the other's type, the other's action).
        rewards = np.moveaxis(np.take(player["rewards"], own_type, axis=index), 1 + index, 0)
        assert all((rewards[action] > rewards[1 - action]).all() for action in answer[index].astype(int))
        assert (player["prior"][own_type] == 1) == (shape == "corner")
        spillovers.append(np.ptp(rewards, axis=2).any())
    assert any(spillovers) == (shape != "zeros")


@every_shape
def test_the_answer_to_averaging_is_the_mean(shape):
    _, environment, answer = draw("consensus", shape)
    values = list(environment["values"].values())
    assert answer == pytest.approx(np.mean(values))
    assert answer.any() == (shape not in ("corner", "zeros"))
    assert any(values) == (shape != "zeros")
