"""Test the values of VCG payments, their guarantees, and the cases in which they are easily got wrong."""

from dataclasses import asdict, replace

import numpy as np
import pytest

import vicinal
from tests.mechanisms.vcg import problems, reference
from tests.mechanisms.vcg.problems import play, with_payments
from vicinal.interface.registry import protocol_of
from vicinal.mechanisms.vcg._protocol.other_agents import combine_others
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol import lockstep
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def run(scenario):
    return vicinal.run(scenario, lockstep=True, plot=False)


def list_taxes(scenario):
    return [result.tax for result in play(scenario).results.values()]


def list_payoffs(result):
    return next(column for column in result.outcome_table.named if column.name == "payoff").entries[""]


def assert_matches_reference(scenario, amount=1.0, money=1.0):
    result, expected = run(problems.in_units(scenario, amount, money)), reference.solve_payoffs(scenario)
    assert result.verdict == "kept"
    allowed = 1e-5 * np.mean(np.abs([*expected.values()]))
    assert {i: x / money for i, x in list_payoffs(result).items()} == pytest.approx(expected, abs=allowed)
    return result


@pytest.mark.extended(but=["vcg-taxes0-private-goods"])
@pytest.mark.parametrize("name", ["private-goods", "summary"])
@pytest.mark.parametrize(
    ("rule", "taxes"), [("vcg", [6.75, 0, -11.25]), ("vcg-balanced", [8.25, 1.5, -9.75])]
)
def test_the_example_of_the_manual(name, rule, taxes):
    result = run(problems.three_agents(name=name, payments=rule))
    assert result.passed
    assert [x for (x,) in result.allocation.values()] == pytest.approx([6, 3, 0], abs=1e-9)
    assert list(result.market_taxes.values()) == pytest.approx([9, 0, -9], abs=1e-9)
    assert list(result.taxes.values()) == pytest.approx(taxes, abs=1e-4)
    assert result.imbalance == pytest.approx(-4.5, abs=1e-4)
    assert result.outcome_table.columns == ("allocation", "price", "market_tax", "tax")


@pytest.mark.extended(but=["2"])
@pytest.mark.parametrize("seed", [0, 2, 3, 5, 19])
def test_random_payoffs_match_cvxpy_in_any_units(seed):
    assert_matches_reference(*problems.sample(seed))


@pytest.mark.extended(but=["scenario0"])
@pytest.mark.parametrize("scenario", [problems.three_agents(), problems.two_links(), problems.generators()])
def test_the_market_keeps_its_rules_and_its_outcome(scenario):
    plain = scenario | {"mechanism": {k: x for k, x in scenario["mechanism"].items() if k != "payments"}}
    assert (
        scenario_from_arguments(with_payments(scenario, "market")).rules
        == scenario_from_arguments(plain).rules
    )
    assert "payments" not in scenario_from_arguments(plain).spec.mechanism.model_dump()
    market = play(plain).results
    for agent, result in play(scenario).results.items():
        fields = asdict(result)
        del fields["imbalance"]
        fields["tax"] = fields.pop("market_tax")
        assert fields == asdict(market[agent])


def test_a_false_slope_pays_in_the_market_but_not_with_vcg():
    def payoff(rule, sigma):
        scenario = with_payments(problems.three_agents(), rule)
        scenario["utilities"]["agents"]["a"]["sigma"] = sigma
        result = play(scenario).results["a"]
        (x,) = result.allocation
        return 9 * x - x * x / 2 - result.tax

    assert payoff("market", 8.0) > payoff("market", 9.0) + 0.4
    assert max(payoff("vcg", sigma) for sigma in (1.0, 8.0, 8.9, 9.1, 20.0)) < payoff("vcg", 9.0)


def test_two_owners_gain_by_lying_together():
    utilities = {"a": (-0.5, 10.0), "b": (-0.5, 6.0), "c": (-0.5, 2.0)}
    results = play(problems.goods(utilities, {"capacities": [9.0]}, solver="price-search")).results
    for agent, sigma, honest in (("a", 9, 29.25), ("c", 3, 11.25)):
        (x,) = results[agent].allocation
        assert sigma * x - x * x / 2 - results[agent].tax == pytest.approx(honest + 1.25, abs=1e-4)
    assert results["b"].imbalance == pytest.approx(-8, abs=1e-4)


@pytest.mark.extended(but=["scenario0"])
@pytest.mark.parametrize("scenario", [problems.households(6), problems.garage(3)])
def test_nobody_pays_more_than_in_the_market(scenario):
    results = play(scenario).results.values()
    assert all(result.tax <= result.market_tax + 1e-4 for result in results)
    assert all(result.imbalance < -0.01 for result in results)


def test_a_relay_that_inflates_its_sums_keeps_its_own_tax():
    configs = scenario_from_arguments(problems.two_links()).game().parts("run")

    def inflate(protocol):
        say = next(protocol)
        while True:
            if say.kind == "claims":
                say = replace(say, to={j: total + 10 for j, total in say.to.items()})
            try:
                say = protocol.send((yield say))
            except StopIteration as stop:
                return stop.value

    protocols = {
        i: inflate(protocol_of(config)) if i == "b" else protocol_of(config) for i, config in configs.items()
    }
    altered = lockstep.run(protocols, {i: config.in_neighbours for i, config in configs.items()}).results
    honest = play(problems.two_links()).results
    assert altered["b"].tax == honest["b"].tax
    assert altered["a"].tax == pytest.approx(honest["a"].tax + 10)


def test_a_huge_own_part_does_not_round_the_others_sum_away():
    in_neighbours = {"a": "bcd", "b": "ae", "c": "a", "d": "a", "e": "b"}
    own = {"a": 1.0, "b": 1e30, "c": 2.0, "d": 4.0, "e": 8.0}

    def protocol(me):
        return (yield from combine_others((yield from convergecast(me)), np.array([own[me]])))

    sums = lockstep.run({i: protocol(i) for i in in_neighbours}, in_neighbours).results
    assert {i: x for i, (x,) in sums.items()} == dict.fromkeys("acde", 1e30) | {"b": 15.0}


def test_a_huge_input_does_not_loosen_the_accuracy_of_its_own_tax():
    def tax(sigma):
        scenario = problems.three_agents({"floor": 0.0, "ceilings": {"a": 4.0}})
        scenario["utilities"]["agents"]["a"]["sigma"] = sigma
        return play(scenario).results["a"].tax

    # Their own 6 units are worth 20.25 to the others. They are left with 5, which are worth 18.5.
    assert [tax(9.0), tax(1e9)] == pytest.approx([1.75] * 2, abs=1e-4)


def test_a_grid_point_next_to_a_bound_hides_no_minimum():
    # The price 3 minus a quarter of the typical price 12 is 0, up to rounding.
    utilities = {"a": (-0.5, 12.0), "b": (-0.5, 3.1 + 0.2), "c": (-0.5, 3.0)}
    assert_matches_reference(problems.goods(utilities, {"capacities": [9.3 - 4e-15], "at_most": True}))


def test_a_provider_of_a_public_good_is_not_repaid():
    utilities = {"a": (-0.5, 10.0), "b": (-0.5, 10.0), "provider": (-0.5, -5.0)}
    result = assert_matches_reference(
        problems.goods(utilities, {"kind": "public-goods"}, solver="price-search")
    )
    assert result.taxes["provider"] == pytest.approx(25, abs=1e-3)
    assert list_payoffs(result)["provider"] == pytest.approx(-62.5, abs=1e-3)
    assert min(result.taxes.values()) >= 0
    assert result.payment_summary[0].startswith("a surplus of 37.5")


def test_unused_endowment_is_paid_for_at_a_price_of_zero():
    utilities = {"a": (-0.5, 5.0), "b": (-0.5, 3.0), "c": (-0.5, 0.0)}
    result = assert_matches_reference(problems.goods(utilities, {"capacities": [9.0], "at_most": True}))
    assert result.prices["c"] == pytest.approx([0], abs=1e-12)
    assert result.taxes["c"] == pytest.approx(-1, abs=1e-4)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_relay_that_is_a_member_of_a_limit_is_paid():
    scenario = problems.garage(3)
    scenario["environment"]["agents"]["a0000"] = {"device": "load", "power": 0.0}
    assert assert_matches_reference(scenario).taxes["a0000"] < -0.01


@pytest.mark.extended(but=["100.0-newton"])
@pytest.mark.parametrize("rule", ["newton", "admm"])
@pytest.mark.parametrize("cap", [100.0, 1e6])
def test_the_cap_enters_the_payment_of_an_indispensable_device(rule, cap):
    result = run(problems.generators(cap, high=6.0, prices=rule))
    assert result.verdict == "kept"
    # Without g1, the other generator makes 6 instead of 5, and 4 units are missing.
    assert result.taxes["g1"] == pytest.approx(-(36 + 4 * cap - 25), rel=1e-5)
    assert result.bills["g1"]["total"] == result.taxes["g1"]
    assert result.bills["g1"]["market_tax"] == pytest.approx(-50, rel=1e-4)


def test_a_huge_cap_that_does_not_bind_costs_no_accuracy():
    assert list_taxes(problems.generators(1e12)) == pytest.approx([-75, -75, 50], rel=1e-6)


@pytest.mark.extended("takes over a quarter of a second")
def test_the_cap_enters_the_payment_of_an_indispensable_agent():
    bounds = {"floors": {"a": 4.0, "b": 4.0, "c": 0.0}}
    low, high = (
        assert_matches_reference(problems.three_agents(bounds | {"price_cap": c})) for c in (10.0, 1e4)
    )
    assert high.imbalance - low.imbalance == pytest.approx(-2 * (1e4 - 10))


def test_a_market_price_above_the_cap_gives_a_warning():
    assert not run(problems.three_agents({"price_cap": 4.0})).payment_summary[1:]
    result = assert_matches_reference(problems.three_agents({"price_cap": 2.0}))
    assert "warning: a market price of 3 exceeds environment.price_cap = 2" in result.payment_summary[1]


def test_infinite_demands_of_linear_utilities_are_clipped():
    utilities = {"a": (0.0, 9.0), "b": (0.0, 6.0), "c": (0.0, 3.0)}
    result = assert_matches_reference(problems.goods(utilities, {"capacities": [9.0], "floor": 0.0}))
    assert list(result.taxes.values()) == pytest.approx([36, -27, -27], abs=1e-3)


def custom(**more):
    agents = {"a": {"sigma": 9.0}, "b": {"sigma": 6.0, **more}, "c": {"sigma": 3.0}}
    section = {"family": "custom", "class": "tests.mechanisms.vcg.utilities:Parabola", "agents": agents}
    return problems.three_agents() | {"utilities": section}


@pytest.mark.extended("takes over a quarter of a second")
def test_a_custom_utility_gets_the_same_taxes():
    assert list_taxes(custom()) == pytest.approx([6.75, 0, -11.25], abs=1e-4)


@pytest.mark.extended("takes over a quarter of a second")
def test_nobody_pays_if_a_utility_is_not_finite_on_the_grid():
    result = run(custom(reach=1000.0))
    assert "no VCG payments for agent b: its utility must be finite" in result.stalled
    assert (result.passed, set(result.taxes.values()), result.imbalance) == (False, {0.0}, 0.0)


def test_the_run_stalls_if_only_the_agents_find_an_indispensable_one():
    results = play(problems.three_agents({"floors": {"a": 4.0, "b": 4.0, "c": 0.0}})).results
    assert "agent c: the others cannot live on their endowments" in results["c"].stalled
    assert "price_cap" in results["c"].stalled
    assert [(result.tax, result.satisfied) for result in results.values()] == [(0.0, False)] * 3


@pytest.mark.parametrize(
    "scenario",
    [problems.three_agents(), problems.two_links(), problems.generators()],
    ids=["goods", "links", "devices"],
)
def test_nobody_pays_if_the_market_does_not_converge(scenario):
    result = run(scenario | {"stopping": {"max_rounds": 2}})
    assert (result.passed, set(result.taxes.values())) == (False, {0.0})
    assert result.payment_summary[0].startswith("nobody pays")


def test_an_infeasible_market_is_reported_as_such():
    result = run(problems.generators(high=4.0))
    assert result.verdict.startswith("infeasible")
    assert set(result.taxes.values()) == {0.0}


def test_a_flow_that_fills_a_shrunken_link_and_a_link_with_one_user():
    # Without a, flow b alone fills what is left of "east". The link "own" has only one user.
    result = assert_matches_reference(problems.two_links())
    assert result.imbalance < 0


@pytest.mark.extended("takes over a quarter of a second")
def test_limits_with_unequal_endowments_a_lower_bound_or_one_member():
    scenario = problems.generators(20.0)
    scenario["environment"]["limits"] |= {
        "line": {"agents": ["g1", "g2"], "lower": -11.0, "endowments": {"g1": 3, "g2": 0}},
        "must-run": {"agents": ["g2"], "upper": -6.0},
    }
    assert_matches_reference(scenario)
