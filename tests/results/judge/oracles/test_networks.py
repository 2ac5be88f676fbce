"""The numbers of the mechanisms that share links, from SciPy's optimum."""

from functools import cache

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
    assert_numbers,
    by_agent,
    each_seed,
    maximise,
)

# In each component, link l1 carries a1, a2 and a3, and link l2 carries a1 and a4.
LINKS = ["l1", "l2", "l1-twin", "l2-twin"]
ROUTES = np.kron(np.eye(2), [[1, 1, 1, 0], [1, 0, 0, 1]])
CAPACITIES = np.array([8.0, 4.0, 6.9, 5.0])
WEIGHTS = np.array([7.0, 5.0, 3.0, 4.0, 9.0, 2.5, 4.0, 3.0])


def value(x):
    return WEIGHTS * np.log1p(x)


def list_loads(mechanism, x):
    """Return the links' loads, in rows whose maximum counts. In multicast, a1 and a2 share one stream."""
    if mechanism != "multicast":
        return (ROUTES @ x)[None]
    without_a2 = np.kron(np.eye(2), [[1, 0, 1, 0], [1, 0, 0, 1]])
    without_a1 = np.kron(np.eye(2), [[0, 1, 1, 0], [0, 0, 0, 1]])
    return np.array([without_a2 @ x, without_a1 @ x])


@cache
def play_and_solve(mechanism, **settings):
    scenario = build_split_scenario(mechanism)
    scenario["mechanism"] |= settings
    environment = scenario["environment"]
    for link, capacity in zip(LINKS, CAPACITIES.tolist(), strict=True):
        environment["links"][link]["capacity"] = capacity
    for agent, weight in zip(EVERYBODY, WEIGHTS.tolist(), strict=True):
        environment["valuations"]["agents"][agent] = {"family": "log", "w": weight, "s": 1.0}
    best = maximise(lambda x: value(x).sum(), lambda x: (CAPACITIES - list_loads(mechanism, x)).ravel(), 8)
    return play_apart(scenario), best


def largest_relative_error(actual, expected):
    return (abs(actual - expected).reshape(2, 4).max(axis=1) / expected.reshape(2, 4).max(axis=1)).max()


@each_seed
@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_flows_with_taxes(mechanism, seed):
    run, best = play_and_solve(mechanism)
    run = run.scatter(seed, "allocation", "price", "tax").with_fields(AGENTS, gap=0.25)
    run = run.with_fields(TWINS, gap=0.5, proved=False).add("a2", "tax", 1.0).add("a3-twin", "tax", -2.0)
    x, price, tax = (run.read(field, EVERYBODY) for field in ("allocation", "price", "tax"))
    slopes = WEIGHTS / (1 + best)
    used = list_loads(mechanism, x).max(axis=0) / CAPACITIES
    result = run.judge()
    assert_numbers(
        result,
        allocation=by_agent(x),
        prices=by_agent(price),
        taxes=by_agent(tax),
        optimal_allocation=by_agent(best),
        link_prices=by_agent(slopes[[2, 3, 6, 7]], LINKS),  # these agents use one link each
        used=by_agent(used, LINKS),
        tax_sum=tax.sum(),
        tax_scale=abs(tax).sum(),
        optimal_welfare=value(best).sum(),
        welfare_scale=value(best).sum(),
        worst_payoff=(value(x) - tax).min(),
        gap=0.75,
        proved=False,
        regret_agents=8,
        lonely=[],
        steps=run.read("steps", EVERYBODY).max(),
    )
    expected = {
        "efficiency": largest_relative_error(x, best),
        "price": largest_relative_error(price, slopes),
        "welfare": value(x).sum(),
        "proved gap": (value(best) - value(x)).sum(),
        "feasibility": max(0.0, used.max() - 1),
        "taxes": max(abs(taxes.sum()) / abs(taxes).sum() for taxes in tax.reshape(2, 4)),
    }
    assert_check_numbers(result, expected)


@pytest.mark.parametrize("agent", ["a2", "a3-twin"])
def test_one_agent_that_overpays_or_misquotes_fails_the_incentives(agent):
    run, _ = play_and_solve("unicast")
    assert "individual-rationality" in run.add(agent, "tax", 100.0).list_failures()
    ((link, (demand, price, factor)),) = run.reports[agent]["result"]["quotes"].items()
    result = run.with_fields([agent], quotes={link: (demand, price + 0.5, factor)}).judge()
    assert run.judge().regret < 1e-9 < 1e-3 < result.regret


LARGE_ETA = 3.0  # the optimum is no equilibrium, so some agents are tempted


def measure_unicast_gains(agent, demands, prices, amount):
    """Return an agent's regret under weak balance, and the part that incomplete convergence explains.

    Each row of ``prices`` holds the quotes on one link.
    """
    own = ROUTES[:, agent] > 0
    component = np.arange(4) // 2 == agent // 4
    means = ((prices.sum(axis=1) - prices[:, agent]) / (ROUTES.sum(axis=1) - 1))[own]

    def surplus(x):
        return WEIGHTS[agent] * np.log1p(x) - means.sum() * x

    def payoff(demand, errors=None):
        loads = ROUTES @ np.where(np.arange(8) == agent, demand, demands)
        factor = (CAPACITIES / loads)[component].min()
        rebates = LARGE_ETA * means * (CAPACITIES - factor * loads)[own]
        if errors is None:
            errors = np.maximum(-rebates / 2, -means)  # the best prices that are not negative
        return surplus(factor * demand) - (errors * (errors + rebates)).sum()

    current = payoff(demands[agent], prices[own, agent] - means)
    # The payoff has a kink at the agent's own demand. It may rise for ever, so the search has a limit.
    sides = [(-20.0, np.log(demands[agent])), (np.log(demands[agent]), np.log(1e4 * CAPACITIES[own].min()))]
    best = max(
        -minimize_scalar(lambda y: -payoff(np.exp(y)), bounds=side, options={"xatol": 1e-9}).fun
        for side in sides
    )
    from_amount = surplus(WEIGHTS[agent] / means.sum() - 1) - surplus(amount)
    from_prices = payoff(demands[agent]) - current
    return best - current, from_amount + (np.sqrt(from_prices) + np.sqrt(0.9 * from_amount)) ** 2 / 0.1


@each_seed
def test_temptation_and_loss_discount_incomplete_convergence(seed):
    run, _ = play_and_solve("unicast", balance="weak", eta=LARGE_ETA)
    run = run.scatter(seed, "allocation", "tax", by=0.1).add(EVERYBODY[seed], "tax", 10.0)
    x, tax, demands = (run.read(field, EVERYBODY) for field in ("allocation", "tax", "demand"))
    prices = ROUTES * np.random.default_rng(seed).uniform(0.95, 1.05, ROUTES.shape)
    for k, agent in enumerate(EVERYBODY):
        quotes = {}
        for link, (demand, price, factor) in run.reports[agent]["result"]["quotes"].items():
            prices[LINKS.index(link), k] *= price
            quotes[link] = (demand, prices[LINKS.index(link), k], factor)
        run = run.with_fields([agent], quotes=quotes)
    regrets, explained = np.transpose([measure_unicast_gains(k, demands, prices, x[k]) for k in range(8)])
    stakes = np.maximum(value(x), abs(tax))
    assert_numbers(
        run.judge(),
        regret=regrets.max(),
        temptation=((regrets - explained) / stakes).max(),
        loss=((tax - value(x) - explained) / stakes).max(),
    )


@cache
def play_bandwidth(mechanism):
    scenario = build_split_scenario(mechanism)
    scenario["environment"]["links"] = dict(zip(LINKS, CAPACITIES.tolist(), strict=True))
    return play_apart(scenario)


@each_seed
def test_maxmin(seed):
    run = play_bandwidth("maxmin").scatter(seed, "allocation")
    x = run.read("allocation", EVERYBODY)
    best = np.repeat([(CAPACITIES / ROUTES.sum(axis=1))[k : k + 2].min() for k in (0, 2)], 4)
    result = run.judge()
    assert_numbers(
        result, allocation=by_agent(x), optimal_allocation=by_agent(best), optimal_welfare=best.min()
    )
    expected = {
        "least amount": x.min(),
        "efficiency": abs(x - best).max(),
        "feasibility": max(0.0, (ROUTES @ x / CAPACITIES).max() - 1),
        "best-deviation": 0.0,
    }
    assert_check_numbers(result, expected)


def geometric_mean(x):
    return np.exp(np.log(x).mean(axis=-1))


def find_affordable_amount(agent, bids):
    """Return the most that a budget of 1 buys on all of an agent's links. Each row of bids is a link."""
    needed = ROUTES[:, agent] > 0
    others = (bids.sum(axis=1) - bids[:, agent])[needed]
    capacities = CAPACITIES[needed]
    return brentq(lambda x: (others * x / (capacities - x)).sum() - 1, 0, capacities.min() - 1e-9)


@each_seed
def test_trading_post(seed):
    run = play_bandwidth("trading-post").scatter(seed, "allocation", "costs")
    x = run.read("allocation", EVERYBODY)
    bids = np.array([[run.reports[i]["result"]["costs"].get(link, 0.0) for i in EVERYBODY] for link in LINKS])
    shares = CAPACITIES[:, None] * bids / bids.sum(axis=1, keepdims=True)
    bought = np.where(ROUTES > 0, shares, np.inf).min(axis=0)
    best = maximise(lambda x: np.log(x).sum(), lambda x: CAPACITIES - ROUTES @ x, 8)
    used = ROUTES @ x / CAPACITIES
    result = run.judge()
    assert_numbers(
        result,
        allocation=by_agent(x),
        optimal_allocation=by_agent(best),
        prices=by_agent(1 / best[[2, 3, 6, 7]], LINKS),
        used=by_agent(used, LINKS),
        optimal_welfare=geometric_mean(best),
        misreport=abs(x / bought - 1).max(),
    )
    expected = {
        "welfare": geometric_mean(x),
        "efficiency": max(0.0, *(1 - geometric_mean((x / best).reshape(2, 4)))),
        "amounts": abs(x - best).max() / best.max(),
        "best-deviation": max(find_affordable_amount(k, bids) / bought[k] - 1 for k in range(8)),
        "feasibility": max(0.0, used.max() - 1),
        "budgets": abs(bids.sum(axis=0) - 1).max(),
        "free links": 0,
    }
    assert_check_numbers(result, expected)


def test_each_further_round_of_the_agents_counts_as_a_round_of_play():
    results = [
        play(build_scenario("unicast"), {"mechanism.moves": moves, "stopping.tolerance": tolerance}).judge()
        for moves, tolerance in [(1, 1e-2), (3, 1e-2), (3, 1e-5)]
    ]
    assert len({result.rounds for result in results}) == 3
    assert len({result.rounds - result.play_rounds for result in results}) == 1


def test_each_step_takes_the_largest_diameter_of_any_component():
    run, _ = play_and_solve("unicast")
    usual = run.judge()
    wider = run.with_fields(TWINS, diameter=usual.diameter + 3).measure()
    assert wider["play_rounds"] - usual.play_rounds == 3 * usual.steps


def test_a_stated_scale_widens_the_tolerance():
    run = play_whole("unicast")
    result = run.under(
        build_scenario("unicast"), {"stopping.scale": 100.0, "stopping.tolerance": 0.01}
    ).judge()
    assert_numbers(result, tolerance=1.0 / run.read("allocation", AGENTS).max())


def test_agents_at_a_bound_have_no_price_error():
    # Agent a4 fills l2, so a1 gets nothing. On l1, 5 / p - 1 and 3 / p - 1 add up to 8.
    run = play_whole("unicast").under(build_scenario("unicast"), {"environment.valuations.agents.a4.w": 99.0})
    assert_numbers(run.with_fields(AGENTS, price=0.8).judge(), price_error=0.0)


@pytest.mark.parametrize(
    ("mechanism", "overrides", "tax", "imbalance"),
    [
        ("multicast", {}, 1.0, 0.0),
        ("multicast", {}, -1.0, 1.0),
        ("linear", {}, -1.0, 1.0),
        ("linear", {"environment.groups": {"g": ["a2", "a3"]}}, -1.0, 0.0),
    ],
)
def test_weak_balance_forbids_a_deficit_except_with_a_public_good(mechanism, overrides, tax, imbalance):
    run = play(
        build_scenario(mechanism), {"mechanism.balance": "weak", "stopping.tolerance": 0.1, **overrides}
    )
    assert run.with_fields(AGENTS, tax=tax).measure()["imbalance"] == imbalance


def test_no_deviation_is_searched_in_a_component_that_lacks_a_report():
    assert play_and_solve("unicast")[0].without("a2").judge().regret_agents == 4
