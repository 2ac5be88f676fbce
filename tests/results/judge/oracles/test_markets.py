"""The numbers of the proportional markets, from their rules and SciPy's solvers."""

from functools import cache
from types import SimpleNamespace

import numpy as np
import pytest
from scipy.optimize import brentq, minimize_scalar

from tests.results.judge.altered_runs import (
    build_scenario,
    build_split_scenario,
    play,
    play_apart,
    play_whole,
)
from tests.results.judge.oracles.comparing import (
    AGENTS,
    EVERYBODY,
    TWINS,
    assert_check_numbers,
    assert_close,
    assert_numbers,
    by_agent,
    each_seed,
    maximise,
)
from vicinal.mechanisms.proportional._protocol import curves

SELLS = np.array([True, True, False, False])
SIGNS = np.where(SELLS, -1.0, 1.0)


class Market:
    """Two suppliers with quadratic costs, and two consumers with logarithmic valuations."""

    def __init__(self, agents, factors, capacities):
        self.agents = agents
        self.factors = np.array(factors)
        self.capacities = np.array([*capacities, 0.0, 0.0])
        self.supply = sum(capacities)
        self.smallest = min(capacities)
        self.optimum = maximise(
            lambda x: self.value(x).sum(), lambda x: [-SIGNS @ x, *(self.capacities - x)[SELLS]]
        )
        self.equilibrium_price = brentq(lambda price: SIGNS @ self.trade_strategically(price), 0.1, 10.0)
        self.equilibrium = self.trade_strategically(self.equilibrium_price)

    def write_into(self, players):
        for agent, factor, capacity in zip(self.agents, self.factors, self.capacities, strict=True):
            if capacity:
                players[agent] |= {"cost": {"form": "quadratic", "slope": factor}, "capacity": capacity}
            else:
                players[agent]["valuation"] = {"form": "log", "weight": factor, "scale": 1.0}

    def value(self, x):
        x = np.maximum(x, 0.0)
        return self.factors * np.where(SELLS, -(x**2) / 2, np.log1p(x))

    def slope(self, x):
        return self.factors * np.where(SELLS, x, 1 / (1 + x))

    def trade_strategically(self, price):
        """Solve each player's first-order condition, given that its bid moves the price."""
        rest = self.supply - self.capacities
        supplied = (np.sqrt(rest**2 + 4 * price * rest / self.factors) - rest) / 2
        bought = (self.factors - price) / (price + self.factors / self.supply)
        return np.where(SELLS, np.minimum(supplied, self.capacities), np.maximum(bought, 0.0))

    def settle(self, bids, total):
        """Return the amounts, the taxes and the payoffs."""
        price = total / self.supply
        x = self.capacities + SIGNS * bids / price
        return x, SIGNS * price * x, self.value(x) - SIGNS * price * x

    def find_best_payoff(self, player, others):
        def lose(bid):
            return -self.settle(np.full(4, bid), others + bid)[2][player]

        return -minimize_scalar(lose, bounds=(0.0, 30.0), options={"xatol": 1e-9}).fun

    def measure(self, bids, total):
        x, taxes, payoffs = self.settle(bids, total)
        return {
            "allocation": x,
            "taxes": taxes,
            "payoffs": payoffs,
            "regrets": [self.find_best_payoff(k, total - bid) - payoffs[k] for k, bid in enumerate(bids)],
            "price": [total / self.supply],
            "imbalance": abs(SIGNS @ x) / self.supply,
            "welfare": self.value(x).sum(),
            "optimal_welfare": self.value(self.optimum).sum(),
            "optimum": self.optimum,
            "equilibrium": self.equilibrium,
            "equilibrium_price": [self.equilibrium_price],
            "slope": self.slope(self.equilibrium),
            "steepest": self.slope(self.capacities),
            "smallest": [self.smallest],
            "supply": [self.supply],
        }


MARKETS = [Market(AGENTS, [3.0, 2.0, 4.0, 8.0], [1.5, 2.0]), Market(TWINS, [2.5, 5.0, 9.0, 6.0], [3.0, 2.5])]


@cache
def play_markets(mechanism):
    is_single = mechanism == "proportional"
    scenario = build_scenario(mechanism) if is_single else build_split_scenario(mechanism)
    markets = MARKETS[:1] if is_single else MARKETS
    for market in markets:
        market.write_into(scenario["environment"]["players"])
    return play(scenario) if is_single else play_apart(scenario), markets


def stack(measures):
    """Turn the markets' measures into arrays with one row per market."""
    return SimpleNamespace(**{name: np.array([one[name] for one in measures]) for name in measures[0]})


def assert_outcome(result, true, agents, *, price_scale, payoff_scale, money_scale, tax_scale, amount_scale):
    error = abs(true.allocation - true.equilibrium).max()
    assert_numbers(
        result,
        allocation=by_agent(true.allocation, agents),
        optimal_allocation=by_agent(true.optimum, agents),
        allocation_error=error,
        taxes=by_agent(true.taxes, agents),
        tax_sum=true.taxes.sum(),
        tax_scale=tax_scale,
        regrets=by_agent(true.regrets / price_scale, agents),
        payoffs=by_agent(true.payoffs / payoff_scale, agents),
        optimal_welfare=true.optimal_welfare.sum(),
        least_ratio=None,  # the suppliers' capacities differ
    )
    expected = {
        "nash-message": error / amount_scale,
        "best-deviation": (true.regrets / money_scale).max(),
        "individual-rationality": max(0.0, (-true.payoffs / money_scale).max()),
        "feasibility": true.imbalance.max(),
        "taxes": abs(true.taxes.sum()) / tax_scale,
        "welfare": true.welfare.sum(),
        "welfare ratio": (true.welfare / true.optimal_welfare).min(),
    }
    assert_check_numbers(result, expected)


@each_seed
@pytest.mark.parametrize("mechanism", ["proportional", "proportional-gossip"])
def test_a_single_market(mechanism, seed):
    run, markets = play_markets(mechanism)
    run = run.scatter(seed, "bid", by=0.7)
    rng = np.random.default_rng(seed)
    measures = []
    for market in markets:
        total = market.equilibrium_price * market.supply * rng.uniform(0.8, 1.2)
        run = run.with_fields(market.agents if len(markets) > 1 else run.reports, total=total)
        measures.append(market.measure(run.read("bid", market.agents), total))
    true = stack(measures)
    agents = EVERYBODY[: 4 * len(markets)]
    result = run.judge()
    assert_numbers(
        result,
        target=by_agent(true.equilibrium, agents),
        price=true.price,
        target_price=true.equilibrium_price,
        price_error=abs(true.price / true.equilibrium_price - 1).max(),
        buyers=[agent for agent, x in by_agent(true.allocation, agents).items() if x < 0],
        suppliers=2,
    )
    assert_outcome(
        result,
        true,
        agents,
        price_scale=true.price,
        payoff_scale=true.price,
        money_scale=true.smallest * np.maximum(true.equilibrium_price, true.slope),
        tax_scale=(true.supply * np.maximum(true.price, true.equilibrium_price)).sum(),
        amount_scale=true.smallest.max(),
    )


@each_seed
def test_a_network_market(seed):
    run, markets = play_markets("proportional-network")
    run = run.scatter(seed, "bids", by=0.7).scatter(seed, "totals", by=0.2)
    roads = ["road", "road-twin"]
    measures = []
    for market, road in zip(markets, roads, strict=True):
        bids = np.array([run.reports[agent]["result"]["bids"][road] for agent in market.agents])
        measures.append(market.measure(bids, run.reports[road]["result"]["totals"][road]))
    true = stack(measures)
    result = run.judge()
    assert_numbers(
        result, equilibrium=by_agent(true.equilibrium), prices=by_agent(true.price, roads), closed=[]
    )
    assert_outcome(
        result,
        true,
        EVERYBODY,
        price_scale=np.maximum(true.price, true.steepest),
        payoff_scale=1.0,
        money_scale=true.smallest * np.maximum(true.price, np.where(SELLS, true.steepest, true.slope)),
        tax_scale=(true.supply * true.price).sum(),
        amount_scale=true.smallest.min(),
    )


TWO_SUPPLIERS = 0.588727  # the least welfare ratio, from Corollary 1 of Kuleshov and Vetta


@pytest.mark.parametrize("mechanism", ["proportional-gossip", "proportional-network"])
@pytest.mark.parametrize(("form", "least_ratio"), [("quadratic", TWO_SUPPLIERS), ("linear", None)])
def test_the_component_with_the_weakest_welfare_guarantee_counts(mechanism, form, least_ratio):
    scenario = build_split_scenario(mechanism)
    players = scenario["environment"]["players"]
    players["a4-twin"] = players["a1-twin"] | {"cost": {"form": form, "slope": 1.0}}  # a third supplier
    run = play_markets(mechanism)[0].under(scenario)
    result = run.judge()
    assert_numbers(result, least_ratio=least_ratio)
    if mechanism == "proportional-gossip":
        assert (result.suppliers, "a4-twin" in str(result.unproved)) == (2, form == "linear")
    else:
        assert_numbers(run.without("a2-twin").judge(), least_ratio=TWO_SUPPLIERS)


def test_the_worst_edge_of_a_network_counts():
    scenario = build_scenario("proportional-network")
    environment = scenario["environment"]
    environment["edges"] = {"road": ["here", "between"], "lane": ["between", "there"]}
    environment["players"] |= dict.fromkeys(
        ("s1", "s2", "s3"), environment["players"]["a1"] | {"edge": "lane"}
    )
    run = play(scenario, {"stopping.tolerance": 0.01})
    total = run.reports["lane"]["result"]["totals"]["lane"]
    assert_numbers(run.add("lane", "totals", total).judge(), imbalance=0.5, least_ratio=TWO_SUPPLIERS)


def test_a_consumer_s_gain_is_relative_to_its_marginal_value_at_the_equilibrium():
    run, (market, _) = play_markets("proportional-network")
    run = run.add("a4", "bids", -1.0)
    bids = np.array([run.reports[agent]["result"]["bids"]["road"] for agent in AGENTS])
    true = market.measure(bids, bids.sum() + 1.0)
    assert_numbers(run.judge(), gain=true["regrets"][3] / (market.smallest * true["slope"][3]))


@pytest.mark.parametrize("mechanism", ["proportional", "proportional-network"])
def test_a_market_without_a_player_s_report_has_no_balance_or_ratio(mechanism):
    assert_numbers(play_whole(mechanism).without("a2").judge(), imbalance=None, ratio=None)


def test_the_players_copies_replace_the_total_of_an_edge_without_a_report():
    run = play_whole("proportional-network")
    assert_numbers(run.without("road").judge(), prices=run.judge().prices, imbalance=0.0)


def test_any_amount_is_optimal_for_a_price_taker_whose_marginal_cost_is_the_price():
    overrides = {
        f"environment.players.{agent}.cost": {"form": "linear", "slope": 4.0} for agent in ("a1", "a2")
    }
    run = play_whole("proportional").under(build_scenario("proportional"), overrides)
    target = run.measure(answers="price-taking")["target"]
    assert_close(target, by_agent([*run.read("allocation", AGENTS[:2]), 0.0, 8 / 4 - 1], AGENTS))


@pytest.mark.parametrize("mechanism", ["proportional", "proportional-network"])
def test_what_a_consumer_has_without_trade_is_no_payoff(mechanism, monkeypatch):
    run = play_whole(mechanism)
    usual = run.judge()
    value = curves.LogCurve.value
    monkeypatch.setattr(curves.LogCurve, "value", lambda curve, x: value(curve, x) + 50.0)
    assert_numbers(run.judge(), payoffs=usual.payoffs, welfare=usual.welfare + 100.0)
    if mechanism == "proportional-network":
        dear = {f"environment.players.{i}.cost": {"form": "linear", "slope": 9.0} for i in ("a1", "a2")}
        assert run.under(build_scenario(mechanism), dear).measure()["ratio"] is None
