"""Tests of the trading post's allocation rule, its optimum and the agents' convergence."""

import math
import re

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from scipy.optimize import minimize

from tests.mechanisms.trading.links import FIVE, GIVEN, SIX, first_within, play, scenario
from vicinal.mechanisms.trading._evaluation import optimum
from vicinal.mechanisms.trading._evaluation.central_post import CentralTradingPost
from vicinal.mechanisms.trading._protocol.bids import LinkOffer, best_response, max_attainable_bandwidth
from vicinal.topologies import ScenarioError, load_scenario

RHOS = (-10.0, -1.0, -0.5, 0.0, 0.5, 0.9)


def solve_optimal_bandwidths(links, needs, rho):
    """Compute the agents' optimal bandwidths with a general-purpose solver."""
    uses = np.array([[float(j in own) for own in needs.values()] for j in links])
    supplies = np.array([*links.values()], float)
    found = minimize(
        lambda u: -(np.log(u).sum() if rho == 0 else (u**rho).sum() / rho),
        np.full(len(needs), 0.05),
        jac=lambda u: -(u ** (rho - 1.0)),
        method="SLSQP",
        bounds=[(1e-3, None)] * len(needs),
        constraints=[{"type": "ineq", "fun": lambda u: supplies - uses @ u, "jac": lambda u: -uses}],
        options={"ftol": 1e-16, "maxiter": 1000},
    )
    return dict(zip(needs, found.x.tolist(), strict=True))


@pytest.mark.parametrize("rho", [-1.0, 0.0, 0.5])
@pytest.mark.parametrize("name", ["slack3", "plaut5x7", "private"])
def test_the_optimum_is_that_of_a_convex_program(name, rho):
    links, needs = GIVEN[name]
    ours, prices = optimum.solve_bandwidths_and_prices(needs, links, rho)
    theirs = solve_optimal_bandwidths(links, needs, rho)
    assert ours == pytest.approx(theirs, rel=1e-6)
    # The link prices are scaled so that every agent's optimal bandwidth costs exactly its budget of 1.
    for i, own in needs.items():
        assert math.fsum(prices[j] for j in own) * ours[i] ** (1.0 - rho) == pytest.approx(1.0, abs=1e-9)


@pytest.mark.parametrize("rho", RHOS)
def test_the_instance_of_the_paper_has_the_amounts_worked_out_by_hand(rho):
    amounts, _ = optimum.solve_bandwidths_and_prices(FIVE, {**SIX, "l7": 2}, rho)
    many = 1.0 / (1.0 + (2.0 / 3.0) ** (1.0 / (1.0 - rho))) if rho < 0.415 else 2.0 / 3.0
    assert amounts == pytest.approx({i: many if i in ("a1", "a2", "a3") else 1.0 - many for i in FIVE})


# -- the mechanism ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("supply", "expected"), [(3.5, {"a1": 1.0, "a2": 1.875}), (2.5, {"a1": 0.0, "a2": 0.0})]
)
def test_agent_that_claims_more_than_the_free_supply_gets_nothing(supply, expected):
    post = CentralTradingPost(
        {"l1": 1.0, "l2": 3.0, "l3": supply}, {"a1": ("l1", "l2", "l3"), "a2": ("l2", "l3")}, 0.0
    )
    bids = {"a1": {"l1": 0.4, "l2": 0.6, "l3": None}, "a2": {"l2": 1.0, "l3": None}}
    assert post.utilities(bids) == pytest.approx(expected)


@pytest.mark.parametrize("rho", [-1.0, 0.0, 0.5])
def test_two_conditions_of_the_paper_hold_where_there_is_no_equilibrium(rho):
    post = CentralTradingPost(
        {"l1": 1.0, "l2": 1.0, "l3": 1.0}, {"a1": ("l1", "l2"), "a2": ("l2", "l3")}, rho
    )
    bids = {"a1": {"l1": 1.0, "l2": None}, "a2": {"l2": None, "l3": 1.0}}
    assert post.utilities(bids) == {"a1": 0.0, "a2": 0.0}
    assert not post.is_equilibrium(bids)
    assert not post.is_certified(bids)


@pytest.mark.parametrize("rho", [-1.0, 0.0, 0.5])
def test_an_equilibrium_is_not_optimal_where_one_agent_wastes_money(rho):
    power = 1.0 - rho
    post = CentralTradingPost({"l1": 1.0, "l2": 10.0}, {"a1": ("l1", "l2"), "a2": ("l2",)}, rho)
    bids = {"a1": {"l1": 0.01, "l2": 0.99}, "a2": {"l2": 1.0}}
    assert post.is_equilibrium(bids)
    assert not post.is_certified(bids)
    got = post.utilities(bids)
    assert got["a1"] == 1.0
    assert got["a2"] == pytest.approx(10.0 / (1.0 + 0.99 ** (1.0 / power)))
    thrifty = post.best(bids, "a1")
    assert thrifty.amount == 1.0
    assert thrifty.costs["l2"] < 0.99


def test_beta_that_would_not_fit_is_replaced_by_a_token():
    post = CentralTradingPost(
        {"l1": 1.0, "l2": 3.0, "l3": 2.5}, {"a1": ("l1", "l2", "l3"), "a2": ("l2", "l3")}, 0.0
    )
    bids = {"a1": {"l1": 0.5, "l2": 0.5, "l3": None}, "a2": {"l2": 1.0, "l3": None}}
    assert post.utilities(bids)["a1"] == 0.0
    best = post.best(bids, "a1")
    assert best.costs["l3"] is not None
    assert post.utilities({**bids, "a1": best.costs})["a1"] == pytest.approx(1.0)


offers = st.builds(LinkOffer, st.floats(0.1, 10.0), st.floats(1e-6, 2.0) | st.just(0.0))


@pytest.mark.extended("tries many random examples")
@given(st.lists(offers, min_size=1, max_size=4), st.floats(0.05, 11.0))
def test_best_response_spends_the_budget_and_is_optimal(every, power):
    links = {f"l{k}": offer for k, offer in enumerate(every)}
    best = best_response(links, power)
    costs = [cost or 0.0 for cost in best.costs.values()]
    assert math.fsum(costs) == pytest.approx(1.0, abs=1e-9)
    contested = {j: offer for j, offer in links.items() if offer.others}
    for j, offer in contested.items():
        ratio = (offer.others / best.costs[j]) ** (1.0 / power)  # the others' bids divided by this agent's
        assert offer.supply / (1.0 + ratio) >= best.amount * (1.0 - 1e-9)
    more = best.amount * (1.0 + 1e-6)
    if all(more < offer.supply for offer in every):
        assert math.fsum(offer.cost(more, power) for offer in contested.values()) > 1.0


def test_largest_amount_is_the_supply_when_nobody_else_bids():
    assert max_attainable_bandwidth([LinkOffer(3.0, 0.0), LinkOffer(2.0, 0.0)], 1.0) == 2.0


# -- protocol runs ---------------------------------------------------------------------------------------

# Expected convergence times, as (problem, exponent rho of the welfare function, mechanism options, rounds). A
# run starts from random bids with seed 7, and has converged once all amounts are within 1e-6 of the optimum.
TABLE = [
    ("line3", -10.0, {}, 16),
    ("slack3", 0.5, {}, 22),
    ("wide3", 0.0, {}, 10),
    ("private", 0.9, {}, 72),
    ("plaut5x7", 0.0, {}, 108),
    ("rand10x8", 0.0, {}, 52),
    ("plaut5x7", 0.0, {"relaxation": 1.5}, 73),
    ("rand10x8", -10.0, {"relaxation": 1.9}, 25),
    ("slack3", 0.0, {"response": "best"}, 21),
    ("plaut5x7", -10.0, {"response": "best"}, 27),
]


@pytest.mark.extended(but=["line3--10.0-how0-16"])
@pytest.mark.parametrize(("name", "rho", "how", "expected"), TABLE)
def test_round_counts_match_the_pinned_values(tmp_path, name, rho, how, expected):
    loaded = scenario(tmp_path, name, rho, environment={"opening": 7}, **{"response": "price", **how})
    best = optimum.optimal_bandwidths(loaded.game(), rho)
    ended, rounds = play(loaded)
    assert first_within(rounds, best, 1e-6) == expected
    assert all(result.satisfied for result in ended.results.values())


@pytest.mark.parametrize(("name", "rho", "most_rounds"), [("plaut5x7", 0.5, 50), ("rand10x8", 0.9, 20)])
def test_momentum_is_fast_where_price_responses_take_hundreds_of_rounds(tmp_path, name, rho, most_rounds):
    loaded = scenario(tmp_path, name, rho, response="momentum", environment={"opening": 7})
    _, rounds = play(loaded)
    assert first_within(rounds, optimum.optimal_bandwidths(loaded.game(), rho), 1e-6) <= most_rounds


@pytest.mark.extended(but=["slack3-price", "private-best"])
@pytest.mark.parametrize("response", ["price", "curvature", "momentum", "best"])
@pytest.mark.parametrize("name", ["slack3", "private", "rand10x8"])
def test_all_stop_at_an_exact_equilibrium_with_free_links(tmp_path, name, response):
    loaded = scenario(tmp_path, name, -0.5, response=response, tolerance=1e-10)
    ended, _ = play(loaded)
    game = loaded.game()
    post = CentralTradingPost(optimum.link_capacities(game.private), optimum.reachable_needs(game), -0.5)
    bids = {i: dict(ended.results[i].costs) for i in post.needs}
    assert post.is_equilibrium(bids, 1e-9)
    assert post.is_certified(bids, 1e-9)
    assert post.utilities(bids) == pytest.approx(optimum.optimal_bandwidths(game, -0.5), rel=1e-8)


def test_the_value_of_the_dual_program_never_rises_with_curvature(tmp_path):
    loaded = scenario(tmp_path, "rand10x8", 0.5, response="curvature", environment={"opening": 3})
    links, needs = optimum.link_capacities(loaded.private), optimum.reachable_needs(loaded.game())
    from vicinal.mechanisms.trading._protocol.bids import affordable_bandwidth, split_budget
    from vicinal.mechanisms.trading._protocol.price_rules import BidderDemand, PredictedDemandPriceRule

    rules = {j: PredictedDemandPriceRule(supply, 0.5, momentum=False) for j, supply in links.items()}
    prices, last = dict.fromkeys(links, 1.0), math.inf
    for _ in range(60):
        worth = {i: math.fsum(prices[j] for j in own) for i, own in needs.items()}
        value = math.fsum(prices[j] * s for j, s in links.items()) + math.fsum(
            1.0 / p for p in worth.values()
        )
        assert value <= last * (1.0 + 1e-14)
        last = value
        costs = {i: split_budget({j: prices[j] for j in own}) for i, own in needs.items()}
        wanted = {
            j: [
                BidderDemand(
                    affordable_bandwidth([prices[k] for k in own], 0.5),
                    0.5 * ((costs[i][j] or 0.0) + 1.0 / len(own)),
                    costs[i][j] or 0.0,
                )
                for i, own in needs.items()
                if j in own
            ]
            for j in links
        }
        prices = {j: rule.next_price(prices[j], 0.0, wanted[j]) for j, rule in rules.items() if wanted[j]}


@pytest.mark.extended(but=["-1.0-slack3"])
@pytest.mark.parametrize("name", ["slack3", "wide3", "private"])
@pytest.mark.parametrize("rho", [-1.0, 0.0, 0.5])
def test_prices_are_the_multipliers_of_the_convex_program(tmp_path, name, rho):
    ended, _ = play(scenario(tmp_path, name, rho, response="momentum", tolerance=1e-9))
    links, needs = GIVEN[name]
    _, multipliers = optimum.solve_bandwidths_and_prices(needs, links, rho)
    prices = {j: q for result in ended.results.values() for j, q in result.prices.items()}
    assert prices == pytest.approx(multipliers, rel=1e-6, abs=1e-9)


@pytest.mark.extended(but=["price"])
@pytest.mark.parametrize("response", ["price", "curvature", "momentum", "best"])
def test_prices_may_span_forty_decades(tmp_path, response):
    loaded = scenario(tmp_path, "rand10x8", -50.0, response=response, tolerance=1e-4, rounds=200)
    ended, _ = play(loaded)
    best = optimum.optimal_bandwidths(loaded.game(), -50.0)
    assert {i: ended.results[i].allocation[0] for i in best} == pytest.approx(best, rel=1e-3)
    assert all(result.satisfied for result in ended.results.values())


def test_links_held_by_agents_give_the_same_game(tmp_path):
    apart, _ = play(scenario(tmp_path, "rand10x8", 0.0))
    hosted, _ = play(scenario(tmp_path, "rand10x8", 0.0, environment={"hosted": True}))
    for i, result in hosted.results.items():
        assert result.allocation == pytest.approx(apart.results[i].allocation, rel=1e-5)
    assert len(hosted.results) == 10


# -- bad input -------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("override", "said"),
    [
        ("mechanism.rho=1", "mechanism.rho: got 1; expected a finite number < 1"),
        ("mechanism.rho=nan", "mechanism.rho: got nan; expected a finite number < 1"),
        ("mechanism.rho=-inf", "mechanism.rho: got -inf; expected a finite number < 1"),
        ("mechanism.rho=-1000", "mechanism.rho: got -1000"),
        ("environment.links.l1=0", "environment.links.l1: got 0; expected a number > 0"),
        ("environment.links.l1=-1", "environment.links.l1: got -1; expected a number > 0"),
        ("environment.links.l1=inf", "environment.links.l1: got inf"),
        ("environment.needs={a1=[]}", "environment.needs: names no link"),
        ("environment.needs.a2={l1=-1}", "environment.needs.a2.l1: got -1; expected a number >= 0"),
        ('environment.needs.a2={l1="x"}', 'environment.needs.a2.l1: got "x"'),
        ("environment.needs.a2={l9=0}", 'environment.needs.a2: got "l9"; expected one of l1, l2, l3'),
        ('environment.needs.a2="l1"', 'environment.needs.a2: got "l1"'),
        ('environment.needs.a2=["l9"]', 'environment.needs.a2: got "l9"; expected one of l1, l2, l3'),
        (
            'environment.needs.a2=["l1","l1"]',
            'environment.needs.a2: got "l1" twice; expected every link once',
        ),
        ('environment.needs.l1=["l1"]', "environment.links.l1: is the name of an agent, too"),
        ('topology.links="ring"', 'topology.links: got "ring"'),
        ('stopping.rule="windows"', 'stopping.rule: got "windows"; expected "counters"'),
        ("stopping.scale=2.0", "stopping.scale: got 2.0; expected no such key"),
        ("environment.draw={agents=4,links=2}", "environment.draw"),
        ('mechanism.response="bset"', "mechanism.response"),
        ('mechanism={name="trading-post",response="best",relaxation=1.5}', "mechanism.relaxation: got 1.5"),
    ],
)
def test_invalid_input_is_named(tmp_path, override, said):
    path = scenario(tmp_path, "line3").path
    with pytest.raises(ScenarioError) as caught:
        load_scenario(path, [override])
    assert said in re.sub(r" \(from [^)]*\)", "", str(caught.value))


def test_unused_link_gets_no_agent(tmp_path):
    loaded = scenario(tmp_path, "line3", environment={"links": {"l1": 1, "l2": 1, "l3": 1, "l4": 1}})
    assert "l4" not in loaded.agents
    ended, _ = play(loaded)
    assert all(result.satisfied for result in ended.results.values())


def test_a_resolved_scenario_means_the_same_run(tmp_path):
    import json

    loaded = scenario(tmp_path, "rand10x8", environment={"opening": 5})
    again = tmp_path / "resolved.json"
    again.write_text(json.dumps(loaded.resolved()), "utf-8")
    assert load_scenario(again).hash == loaded.hash
    assert load_scenario(again).private == loaded.private
