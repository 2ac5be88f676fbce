"""Markets and networks give no wrong answer in other units, or beside capacities that nobody uses."""

import math
import random

import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from vicinal.mechanisms.proportional import mechanism as markets
from vicinal.mechanisms.proportional import network_mechanism as network_markets

HUB = {"topology": {"links": "hub"}}
GOSSIPING = {"name": "proportional-gossip", "sums": "gossip"}
PATH = [("c", "d"), ("d", "s1"), ("s1", "s2")]
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.extended("more units")) for seed in range(1, 5))]


def run(mechanism, graph=HUB, **problem):
    return vicinal.run(
        graph, mechanism, **problem, lockstep=True, out=False, plot=False, warn=lambda text: None
    )


def amounts(result):
    return {name: amount for name, (amount,) in result.allocation.items()}


def draw_units(seed, count):
    rng = random.Random(seed)
    return [10.0 ** rng.uniform(-6, 6) for _ in range(count)]


def players(capacity, money=1.0, unit=1.0):
    """Return a market whose price, without market power, is c's slope 1.91."""
    return {
        "c": {"valuation": {"form": "linear", "slope": 1.91 * money / unit}},
        "d": {"valuation": {"form": "log", "weight": 4.0 * money, "scale": unit}},
        "s1": {"cost": {"form": "quadratic", "slope": money / unit**2}, "capacity": capacity * unit},
        "s2": {"cost": {"form": "quadratic", "slope": 2.0 * money / unit**2}, "capacity": capacity * unit},
    }


# At that price, s1 = p, s2 = p / 2 and d = 4 / p - 1, and c buys the rest.
COMPETITIVE = {"c": 1.5 * 1.91 - 4 / 1.91 + 1, "d": 4 / 1.91 - 1, "s1": 1.91, "s2": 0.955}


def route(valuation, capacity, money=1.0, unit=1.0):
    """Return two edges in a row. Without market power, a flow d has the marginal cost d / 2 + d."""
    utilities = {"anna": {"source": "a", "sink": "c", "valuation": valuation}}
    for edge, slope in (("ab", 1.0), ("bc", 2.0)):
        cost = {"form": "quadratic", "slope": slope * money / unit**2}
        for k in (1, 2):
            utilities[f"{edge}-{k}"] = {"edge": edge, "capacity": capacity * unit, "cost": cost}
    return {"utilities": utilities, "environment": {"edges": {"ab": ["a", "b"], "bc": ["b", "c"]}}}


@pytest.mark.parametrize(
    ("mechanism", "graph"),
    [
        ("proportional", HUB),
        ({"name": "proportional", "answers": "price-taking"}, HUB),
        pytest.param("proportional-gossip", PATH, marks=pytest.mark.extended("slow")),
        pytest.param(GOSSIPING, PATH, marks=pytest.mark.extended("gossips for 3,000 rounds")),
    ],
)
def test_an_unused_capacity_does_not_spoil_a_market(mechanism, graph):
    result = run(mechanism, graph, utilities=players(1e8))
    assert result.passed
    assert not list_coarse_answers(result)
    # Gossip sums the bids to 1e-12 of the capacity of 2e8.
    assert amounts(result) == pytest.approx(COMPETITIVE, abs=4e-4 if mechanism == GOSSIPING else 1e-5)


@pytest.mark.extended("fits functions over a wide range")
def test_an_unused_capacity_does_not_hide_a_small_buyer_with_an_infinite_slope():
    # At the price 1, the suppliers sell 1 + 0.5, and the buyers want 0.1**2 and 1.49.
    utilities = {**players(1e8), "c": lambda d: 0.2 * d**0.5, "d": lambda d: 2.49 * math.log(1 + d)}
    result = run("proportional", utilities=utilities)
    assert result.passed
    assert amounts(result) == pytest.approx({"c": 0.01, "d": 1.49, "s1": 1.0, "s2": 0.5}, abs=1e-5)


@pytest.mark.extended("searches twice for two prices")
def test_an_unused_capacity_does_not_spoil_a_flow():
    result = run("proportional-network", **route({"form": "log", "weight": 3.0, "scale": 1.0}, 1e8))
    assert result.passed
    assert not list_coarse_answers(result)
    assert amounts(result)["anna"] == pytest.approx(1.0, abs=1e-5)  # 3 / (1 + d) = 1.5 d


@pytest.mark.extended("up to 500 rounds")
@pytest.mark.parametrize(
    ("mechanism", "problem", "rounds"),
    [
        ("proportional", {"utilities": players(1e5)}, 110),
        ({"name": "proportional-gossip", "sums": "tree"}, {"graph": PATH, "utilities": players(1e5)}, 497),
        ("proportional-network", route({"form": "log", "weight": 3.0, "scale": 1.0}, 1e5), 48),
    ],
)
def test_agents_that_version_0_15_launched_do_not_bid_again(monkeypatch, mechanism, problem, rounds):
    """Their stores must replay as they were written. The rounds are those of that version."""
    for module in (markets, network_markets):
        monkeypatch.setattr(module, "safeguard_rules", lambda spec: {"safeguarded": True})
    assert run(mechanism, **problem).rounds == rounds


@pytest.mark.extended("two runs each")
@pytest.mark.parametrize("capacity", [1e4, 1e8])
@pytest.mark.parametrize("mechanism", ["proportional", "proportional-gossip", "proportional-network"])
def test_a_round_limit_that_suffices_for_one_search_keeps_its_result(monkeypatch, mechanism, capacity):
    problem = {"mechanism": mechanism, "utilities": players(capacity)}
    if mechanism == "proportional-gossip":
        problem |= {"mechanism": {"name": mechanism, "sums": "tree"}, "graph": PATH}
    elif mechanism == "proportional-network":
        problem |= route({"form": "log", "weight": 3.0, "scale": 1.0}, capacity)
    with monkeypatch.context() as patch:
        for module in (markets, network_markets):
            patch.setattr(module, "safeguard_rules", lambda spec: {"safeguarded": True})
        once = run(**problem)
    limited = run(**problem, overrides={"stopping.max_rounds": once.play_rounds + 3})
    assert limited.allocation == once.allocation
    assert len(list_coarse_answers(limited)) == len(list_coarse_answers(once))
    assert limited.passed or "stopping.max_rounds" in limited.verdict
    assert list_coarse_answers(limited) or capacity < 1e8


def test_a_trade_that_is_lost_in_rounding_fails_with_advice_that_works():
    result = run("proportional", utilities=players(1e18))
    (sentence,) = list_coarse_answers(result)
    assert "is off by 1.91" in sentence
    cured = run("proportional", utilities=players(float(sentence.split()[-1])))
    assert cured.passed
    assert not list_coarse_answers(cured)


def test_a_market_without_gains_from_trade_passes():
    cost = {"cost": {"form": "linear", "slope": 4.0}, "capacity": 1e8}  # as much as d's first unit is worth
    result = run("proportional", utilities={**players(1e8), "s1": cost, "s2": cost})
    assert result.passed
    assert not list_coarse_answers(result)


@pytest.mark.extended("the judge solves a tie, which is slow")
def test_a_network_without_gains_from_trade_does_not_bid_again():
    problem = route({"form": "linear", "slope": 8.0}, 1.0)
    for k in (1, 2):
        problem["utilities"][f"ab-{k}"]["cost"] = {"form": "linear", "slope": 8.0}
    result = run("proportional-network", **problem)
    assert result.passed
    assert not list_coarse_answers(result)
    assert result.play_rounds < 100  # a second search would take as many again


@pytest.mark.extended("a linear valuation converges slowly")
def test_a_flow_is_found_although_the_first_search_ends_without_trade():
    problem = route({"form": "linear", "slope": 3.0}, 1e8)
    problem["environment"]["edges"] = {"ab": ["a", "c"], "bc": ["a", "c"]}
    result = run("proportional-network", **problem)
    assert result.passed
    assert amounts(result)["anna"] == pytest.approx(9.0, rel=1e-4)  # at the price 3: 2 * 3 + 2 * 1.5


@pytest.mark.extended("runs to the limit of 1,000 rounds")
def test_a_route_that_stalls_passes_with_the_capacities_that_it_advises():
    linear = {"form": "linear", "slope": 3.0}
    assert "about ten times the flows" in run("proportional-network", **route(linear, 1000)).stalled
    cured = run("proportional-network", **route(linear, 20))
    assert cured.passed
    # With s = d / 2, the conditions give s (1 + s / 20) = 1 - s / 20.
    assert amounts(cured)["anna"] == pytest.approx(math.sqrt(21**2 + 80) - 21, abs=1e-4)


@pytest.mark.extended("two runs of 253 rounds")
def test_a_generous_round_limit_changes_nothing():
    root = {"family": "square-root", "w": 1}
    links = {"row": {"capacity": 1e6, "coefficients": {"a": 0.5, "b": 0.5, "c": 1}}}
    problem = {
        "graph": {"topology": {"links": "complete"}},
        "utilities": {"a": {"family": "log", "w": 1}, "b": root, "c": root},
        "environment": {"links": links, "groups": {"g": ["a", "b"]}},
    }
    free, limited = (
        run("linear", **problem),
        run("linear", **problem, overrides={"stopping.max_rounds": 10**5}),
    )
    assert limited.passed
    assert (limited.rounds, limited.allocation) == (free.rounds, free.allocation)


@pytest.mark.parametrize("rho", [-20, -30])
def test_the_trading_posts_optimum_is_found_although_prices_differ_by_eighty_orders(rho):
    problem = {"links": {"a": 1, "b": 10_000}, "needs": {"long": ["a", "b"], "x": ["a"], "y": ["b"]}}
    result = run({"name": "trading-post", "rho": rho}, environment=problem)
    assert result.passed
    best = {name: amount for name, (amount,) in result.optimal_allocation.items()}
    assert best == pytest.approx({"long": 0.5, "x": 0.5, "y": 9999.5}, rel=1e-9)


def assert_follows(result, plain, units):
    """Assert that a run in other units gives the plain run's amounts."""
    assert plain.passed
    assert result.passed
    assert not list_coarse_answers(result)
    expected = {name: amount * units[name] for name, amount in amounts(plain).items()}
    assert amounts(result) == pytest.approx(expected, rel=1e-3, abs=0.0)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("mechanism", "graph"), [("proportional", HUB), ({"name": "proportional-gossip", "sums": "tree"}, PATH)]
)
def test_a_market_follows_its_units(seed, mechanism, graph):
    money, unit = draw_units(seed, 2)
    plain, result = (run(mechanism, graph, utilities=players(3.0, *units)) for units in ((), (money, unit)))
    assert_follows(result, plain, dict.fromkeys(COMPETITIVE, unit))
    assert result.price[0] == pytest.approx(plain.price[0] * money / unit, rel=1e-5, abs=0.0)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_network_market_follows_its_units(seed):
    def run_in(money, unit):
        valuation = {"form": "log", "weight": 3.0 * money, "scale": unit}
        return run("proportional-network", **route(valuation, 1.0, money, unit))

    money, unit = draw_units(seed, 2)
    result = run_in(money, unit)
    assert_follows(result, run_in(1.0, 1.0), dict.fromkeys(result.allocation, unit))


@pytest.mark.extended("links in very different units take thousands of rounds")
@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_a_network_follows_the_units_of_money_links_and_flows(seed, mechanism):
    def run_in(money, up, down, *flows):
        units = dict(zip("abc", flows, strict=True))
        links = {
            name: {"capacity": capacity * unit, "coefficients": {i: unit / units[i] for i in users}}
            for name, capacity, unit, users in (("up", 9, up, "ab"), ("down", 7, down, "ac"))
        }
        utilities = {
            i: {"family": "log", "w": w * money, "s": units[i]}
            for i, w in zip("abc", (18, 10, 13), strict=True)
        }
        groups = {"groups": {i: [i] for i in "abc"}} if mechanism == "multicast" else {}
        return run(mechanism, utilities=utilities, environment={"links": links, **groups})

    money, up, down, *flows = draw_units(seed, 6)
    result = run_in(money, up, down, *flows)
    if result.stalled:  # a stated limit, which only these draws reach
        assert seed == 2 or (seed, mechanism) == (0, "multicast")
        assert not result.passed
        result = run_in(money, up, up, *flows)  # the manual's remedy: one unit for all links
    assert_follows(result, run_in(*[1.0] * 6), dict(zip("abc", flows, strict=True)))


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("mechanism", [{"name": "trading-post", "rho": -1}, "maxmin"])
def test_jobs_do_not_depend_on_the_units_of_resources(seed, mechanism):
    def run_in(cpu, ram):
        needs = {"x": {"cpu": cpu, "ram": 4 * ram}, "y": {"cpu": 3 * cpu, "ram": ram}}
        return run(mechanism, environment={"links": {"cpu": 9 * cpu, "ram": 18 * ram}, "needs": needs})

    result = run_in(*draw_units(seed, 2))
    assert_follows(result, run_in(1.0, 1.0), {"x": 1.0, "y": 1.0})


def test_a_small_flow_beside_large_ones_fails_with_advice_that_works():
    # At the price 1, a and b want 1 each, and c wants 2e-5.
    weights = {"a": 2.0, "b": 2.0, "c": 1.00002}
    problem = {
        "utilities": {i: {"family": "log", "w": w} for i, w in weights.items()},
        "environment": {"links": {"up": {"capacity": 2.00002, "agents": [*weights]}}},
    }
    mechanism = {"name": "unicast", "prices": "proved"}
    result = run(mechanism, **problem)
    (sentence,) = list_coarse_answers(result)
    assert sentence.startswith("the amount of c is off")
    advice = {"stopping.rule": "observed", "stopping.tolerance": float(sentence.split()[-1])}
    cured = run(mechanism, **problem, overrides=advice)
    assert cured.passed
    assert amounts(cured)["c"] == pytest.approx(2e-5, rel=1e-3)
