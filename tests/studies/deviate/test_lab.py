"""Test the measured gains of deviating agents against closed-form values and centrally computed optima. Also
test that no unilateral deviation from the equilibrium gains.
"""

import functools
import json

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal._studies.deviate import experiment as lab
from vicinal._studies.deviate.experiment import DeviateOptions, measure_deviation_gains
from vicinal._studies.deviate.trial import ExperimentSetup
from vicinal.interface.strategies import STRATEGIES, Strategy, build, strategy_class
from vicinal.mechanisms.goods._evaluation.optimum import PrivateGoodsProblem
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods as Contract
from vicinal.mechanisms.network._evaluation.judge import build_game_contracts
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.node.utilities import Quadratic
from vicinal.topologies import load_scenario

SMALL = ["topology.agents=7"]
# A small case for each mechanism, as (scenario, overrides, deviating agent).
PLACES = {
    "private": ("star-9", [], "a02"),
    "public": ("public-tree-31", SMALL, "a01"),
    "anchored": ("summary-tree-31", SMALL, "a01"),
    "plain": ("summary-tree-31", [*SMALL, 'mechanism.variant="plain"'], "a01"),
    "anchored public": ("public-tree-31", [*SMALL, 'mechanism={name="summary"}'], "a01"),
    "unicast": ("network-corn-5", [], "a3"),
    "unicast, weak": ("network-corn-5", ['mechanism.balance="weak"'], "a3"),
    "multicast": ("network-multicast-9", [], "film-1"),
    "linear": ("network-microgrid-7", [], "house-3"),
}


@functools.cache
def stage(place):
    source, overrides, _ = PLACES[place]
    return ExperimentSetup.of(load_scenario(source, overrides))


@functools.cache
def paid(payoff, strategy):
    return lab._expected_payoff(payoff, strategy)


@functools.cache
def run_honest_case(place):
    """Run the test case named ``place`` with all agents honest, and return the outcome and a payoff function.

    The function gives the deviating agent's payoff from a strategy while the other agents' messages stay
    fixed.
    """
    agent = PLACES[place][2]
    ended, found = lab.run_honest_baseline(stage(place), (agent,))
    return ended, found[agent]


def tried(place, strategy, *sizes, **more):
    return measure_deviation_gains(stage(place), DeviateOptions((PLACES[place][2],), strategy, sizes, **more))


@pytest.mark.extended("tries many random examples")
@given(data=st.data())
@settings(max_examples=60, deadline=None)
def test_no_unilateral_deviation_pays(data):
    place = data.draw(st.sampled_from(sorted(PLACES)))
    name = data.draw(st.sampled_from(sorted(set(STRATEGIES) - {"randomise"})))
    ranges = {"shift": (-6.0, 6.0), "free-ride": (0.0, 1.0), "price-take": (0.0, 1.0), "scale": (0.05, 5.0)}
    size = data.draw(st.floats(*ranges.get(name, (0.0, 4.0))))
    ended, of = run_honest_case(place)
    agent = PLACES[place][2]
    honest = paid(of, Strategy(0.0))
    assert honest == pytest.approx(ended.payoffs[agent], rel=1e-5, abs=1e-5)
    scale = max(1.0, abs(honest), abs(ended.taxes[agent]))
    assert paid(of, build({"name": name, "size": size, "seed": 0})) - honest <= 1e-9 * scale


@pytest.mark.parametrize("place", sorted(PLACES))
@pytest.mark.parametrize("name", [name for name, kind in STRATEGIES.items() if kind.honest is not None])
def test_at_the_honest_size_nothing_is_gained_or_lost(place, name):
    _, of = run_honest_case(place)
    strategy = build({"name": name, "size": strategy_class(name).honest, "seed": 0})
    assert paid(of, strategy) == paid(of, Strategy(0.0))


@pytest.mark.parametrize("shift", [-1.0, 0.25, 2.0])
def test_shifted_quadratic_loss_at_fixed_prices_matches_the_closed_form(shift):
    # The agent values x units of the good at theta x^2 + sigma x, but pretends that sigma is larger by
    # `shift`. At a fixed price it therefore buys shift / (2 |theta|) units too many.
    (theta,) = stage("private").loaded.private["a02"]["theta"]
    _, of = run_honest_case("private")
    lost = paid(of, build({"name": "shift", "size": shift, "seed": 0})) - paid(of, Strategy(0.0))
    assert lost == pytest.approx(-(shift**2) / (4.0 * abs(theta)), rel=1e-9)


@pytest.mark.extended(only=["shift-1.0-anchored", "shift--3.0-private", "scale-0.8-private"])
@pytest.mark.parametrize("place", ["private", "anchored"])
@pytest.mark.parametrize(("strategy", "size"), [("shift", 1.0), ("shift", -3.0), ("scale", 0.8)])
def test_learners_converge_to_the_market_of_the_claimed_utilities(place, strategy, size):
    loaded, agent = stage(place).loaded, PLACES[place][2]
    (point,) = [p for p in tried(place, strategy, size).points if p.size == size]
    assert point.learning.rest
    scale, shift = (1.0, size) if strategy == "shift" else (size, 0.0)
    true = {i: Quadratic(np.array(u["theta"]), np.array(u["sigma"])) for i, u in loaded.private.items()}
    claimed = {**true, agent: Quadratic(scale * true[agent].theta, scale * true[agent].sigma + shift)}
    capacity = loaded.rules["capacities"]
    market = PrivateGoodsProblem(capacity, claimed).optimum()
    for i, utility in true.items():
        x = market.allocation[i]
        payoff = utility.value(x) - float(market.multiplier @ (x - np.array(capacity) / len(true)))
        assert point.learning.payoffs[i] == pytest.approx(payoff, rel=1e-4, abs=1e-4)


def test_committed_deviation_pays_against_learners_but_not_fixed_messages():
    report = tried("private", "shift", 0.0, 0.5)
    honest, lie = report.points
    assert report.honesty_is_best_response
    assert (honest.held["a02"], honest.gains["a02"]) == (0.0, 0.0)
    assert lie.held["a02"] < -0.02
    assert lie.gains["a02"] > 0.02
    assert report.total_gain(lie.gains, deviators=False) < -0.04


def test_hiding_demand_on_corn_pays_without_a_mechanism_and_costs_at_its_equilibrium():
    report = tried("unicast", "exaggerate", 0.7, 1.0)
    lie, honest = report.points
    # Hiding demand gains 15.3 % without a mechanism,
    # and loses 1.1 % at the mechanism's equilibrium.
    assert lie.naive["a3"] / report.naive["a3"] == pytest.approx(0.153, abs=5e-4)
    assert lie.held["a3"] / report.honest.payoffs["a3"] == pytest.approx(-0.011, abs=5e-4)
    assert honest.naive["a3"] == honest.held["a3"] == 0.0


@pytest.mark.extended(but=["scale-0.9"])
@pytest.mark.parametrize(("strategy", "size"), [("exaggerate", 0.7), ("scale", 0.9), ("shift", -0.1)])
def test_price_takers_without_taxes_behave_as_without_a_mechanism(strategy, size):
    # Compare the unicast mechanism (with weak budget balance) with a plain market that only adjusts prices. A
    # liar must gain the same in both, because in both it pays only price times allocation, and the other
    # agents take prices as given.
    report = tried("unicast, weak", strategy, size)
    lie = next(p for p in report.points if p.size == size)
    assert lie.learning.rest
    assert lie.gains["a3"] == pytest.approx(lie.naive["a3"], rel=1e-5)
    assert lie.gains["a3"] > 0.0


@pytest.mark.parametrize("part", [0.05, 0.5])
def test_withheld_prices_cost_their_square(part):
    # On a link at full capacity, the price that an agent quotes affects its tax only through a penalty: the
    # squared difference between its quote and the other agents' mean quote.
    contracts = build_game_contracts(stage("unicast").loaded.game())
    price = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    ).prices["corn"]
    (lie,) = tried("unicast", "free-ride", part).points
    weight = contracts["a3"].links["corn"].capacity ** 2 / contracts["a3"].money
    assert lie.held["a3"] == pytest.approx(-weight * (part * price) ** 2, rel=1e-6)
    assert lie.gains["a3"] == pytest.approx(lie.held["a3"], rel=1e-6)


@pytest.mark.extended(but=["anchored public"])
@pytest.mark.parametrize("place", ["multicast", "linear", "public", "anchored public", "plain"])
def test_every_mechanism_supports_deviators(place):
    agent = PLACES[place][2]
    report = tried(place, "exaggerate", 0.8, 1.0)
    lie, honest = report.points
    assert report.honesty_is_best_response
    assert lie.held[agent] < 0.0
    assert abs(honest.gains[agent]) <= 1e-9 * report.scale


def test_other_agents_adapt_to_a_constant_allocation():
    (point,) = tried("public", "constant", 0.8).points
    assert point.learning.rest
    # All agents get the same amount of a public good. An agent that never changes its demand therefore
    # determines that amount.
    for x in point.learning.allocation.values():
        assert x[0] == pytest.approx(0.8, rel=1e-5)


@pytest.mark.extended("takes over a quarter of a second")
def test_random_deviator_prevents_convergence_and_the_mean_is_evaluated():
    def play(draw):
        return tried("unicast", "randomise", 0.2, seed=draw).points[0].learning

    first = play(1)
    assert not first.rest
    assert "the mean of the last" in first.how
    assert first.payoffs == play(1).payoffs
    assert first.payoffs != play(2).payoffs


@pytest.mark.extended("takes over a quarter of a second")
def test_price_taker_of_a_public_good_causes_reported_divergence():
    report = tried("public", "price-take", 0.0, 1.0)
    learning = report.points[1].learning
    assert learning.how.startswith("diverges")
    assert (report.points[1].gains, learning.welfare) == ({}, None)
    assert json.loads(json.dumps(report.as_dict(), allow_nan=False))["points"][1]["learning"]["payoffs"] == {}


def test_several_deviators_are_evaluated_jointly_and_unilaterally():
    agents = ("a02", "a05")
    together = measure_deviation_gains(stage("private"), DeviateOptions(agents, "shift", (1.0,)))
    alone = tried("private", "shift", 1.0)
    (point,) = together.points
    assert point.held["a02"] == alone.points[0].held["a02"]
    assert together.total_gain(point.gains) == pytest.approx(sum(point.gains[i] for i in agents))
    assert point.gains["a02"] != alone.points[0].gains["a02"]


def test_contract_that_charges_no_tax_is_detected(monkeypatch):
    charged = Contract.outcome

    def free(self, message, view):
        outcome = charged(self, message, view)
        return type(outcome)(outcome.allocation, outcome.price, 0.0)

    monkeypatch.setattr(Contract, "outcome", free)
    report = tried("private", "shift", 0.0, 1.0)
    assert not report.honesty_is_best_response
    assert report.best_unilateral_deviation[2] == 1.0


@pytest.mark.extended("repeats a deviation in lockstep, on the virtual network")
def test_the_virtual_network_gives_the_same_bits():
    sizes = (0.8,)
    loaded = stage("public").loaded
    runs = [
        measure_deviation_gains(ExperimentSetup.of(loaded, over), DeviateOptions(("a01",), "scale", sizes))
        .points[0]
        .learning
        for over in ("lockstep", "virtual")
    ]
    assert runs[0].payoffs == runs[1].payoffs
    assert runs[0].rounds == runs[1].rounds


def test_naive_iteration_is_compared_only_for_demand_misreports():
    assert not tried("unicast", "free-ride", 0.1).naive
    assert tried("unicast", "shift", 0.0).points[0].naive == {"a3": 0.0}
