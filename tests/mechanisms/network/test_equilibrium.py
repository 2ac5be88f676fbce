"""Test that no agent gains by deviating from the equilibrium of a network mechanism, except in the cases that
the errata to the thesis describe.
"""

import itertools

import numpy as np
import pytest

from tests.mechanisms.network import instances
from tests.mechanisms.network.central_run import run_centrally
from tests.mechanisms.network.profiles import (
    largest_deviation_gains,
    one_shot_regrets,
    play_best_responses,
    price_spread,
    scale_demands_to_fit,
    unicast_equilibrium_messages,
)
from tests.mechanisms.network.test_dynamics import error, optimum_of, run
from vicinal.mechanisms.network._evaluation import naive_prices, outcome_measures
from vicinal.mechanisms.network._evaluation.precheck import find_precheck_problem
from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT, group_quotes_by_link
from vicinal.mechanisms.network._protocol.contracts.multicast import ring_neighbours
from vicinal.mechanisms.network._protocol.prices.best_response import (
    best_quotes_for_demand,
    payoff_given_quotes,
    scaling_limit_of_other_links,
    scaling_limits_by_link,
)
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.mechanisms.network.eta import safe_eta
from vicinal.topologies import load_scenario


def shares_of(contracts, tables):
    factor = next(iter(contracts.values())).factor(min(scaling_limits_by_link(contracts, tables).values()))
    return {i: c.share(tables, factor) for i, c in contracts.items()}


@pytest.mark.parametrize("scale", [1.0, 3.7])
@pytest.mark.parametrize("strong", [False, True])
@pytest.mark.parametrize("kind", ["corn", "line"])
def test_unicast_equilibria(kind, strong, scale):
    contracts = getattr(instances, kind)(strong=strong)
    optimum = optimum_of(contracts)
    tables = group_quotes_by_link(unicast_equilibrium_messages(contracts, optimum, scale))
    found = shares_of(contracts, tables)
    for i, c in contracts.items():
        assert found[i].allocation == pytest.approx(optimum.allocation[i], abs=1e-11)
        if not strong:  # without refunds, tax = optimal amount * price of the agent's route
            x = optimum.allocation[i]
            paid = sum(link.coefficients[i] * optimum.prices[name] for name, link in c.links.items())
            assert found[i].tax == pytest.approx(x * paid, abs=1e-10)
    total, size = outcome_measures.tax_sums(found)
    assert abs(total) <= 1e-9 * size if strong else total == pytest.approx(size)
    assert min(outcome_measures.participation_gains(contracts, found).values()) >= 0.0
    assert max(largest_deviation_gains(contracts, tables).values()) <= 1e-9
    assert outcome_measures.worst_overload(contracts, {i: s.allocation for i, s in found.items()}) == 0.0


@pytest.mark.parametrize("rules", [{"strong": False}, {"strong": True}])
def test_multicast_play_ends_at_an_equilibrium(rules):
    contracts = instances.tree(**rules)
    _, steps = run(contracts, PriceDynamics("fast"), 120)
    total, size = outcome_measures.tax_sums(steps[-1].shares)
    assert abs(total) <= 1e-9 * size if rules["strong"] else total > 0
    assert max(largest_deviation_gains(contracts, steps[-1].tables).values()) <= 1e-9
    assert min(outcome_measures.participation_gains(contracts, steps[-1].shares).values()) >= 0.0


def test_the_printed_multicast_redistribution_can_be_gamed_and_the_corrected_one_cannot():
    """Test that agents can exploit the multicast tax refund as printed in the thesis (erratum E1).

    Each agent quotes a price for the next member of its multicast group, and can gain by inflating that
    price.
    """
    gains = {}
    for printed in (False, True):
        contracts = instances.tree(printed=printed)
        _, steps = run(contracts, PriceDynamics("fast"), 120)
        tables = steps[-1].tables
        every, best = scaling_limits_by_link(contracts, tables), 0.0
        for i, c in contracts.items():
            own = {name: tables[name] for name in c.channels}
            rest = scaling_limit_of_other_links(c, every)
            now = payoff_given_quotes(c, own, rest)
            for name, link in c.links.items():
                if ring_neighbours(c.groups[name], link, i)[0] == i:
                    # Each member of a multicast group announces a price for the next member. Skip an agent
                    # that is alone in its group, because it has no such price to falsify.
                    continue
                for factor in np.linspace(0.1, 3.0, 30):
                    quotes = {q: table[i] for q, table in own.items()}
                    y, q1, q2, rho, *rest_of_entry = quotes[name]
                    quotes[name] = (y, q1, q2 * factor + 0.0, rho, *rest_of_entry)
                    best = max(best, payoff_given_quotes(c, own, rest, quotes) - now)
        gains[printed] = best
    assert gains[False] <= 1e-9
    assert gains[True] > 1e-3


@pytest.mark.extended(but=["0.05-weak"])
@pytest.mark.parametrize("balance", ["weak", "equilibrium", "everywhere"])
@pytest.mark.parametrize("eta", [0.05, 10.0])
def test_linear_equilibria_exist_for_every_eta(balance, eta):
    contracts = instances.five(balance=balance, eta=eta)
    _, steps = run(contracts, PriceDynamics("padr"), 200)
    assert max(largest_deviation_gains(contracts, steps[-1].tables).values()) <= 1e-9
    total, size = outcome_measures.tax_sums(steps[-1].shares)
    assert balance == "weak" or abs(total) <= 1e-9 * size


def test_local_public_goods_end_balanced_and_nobody_deviates():
    contracts = instances.local_goods()
    _, steps = run(contracts, PriceDynamics("fast"), 200)
    total, size = outcome_measures.tax_sums(steps[-1].shares)
    assert abs(total) <= 1e-9 * size
    assert max(largest_deviation_gains(contracts, steps[-1].tables).values()) <= 1e-9


def test_an_eta_that_is_too_large_leaves_no_equilibrium():
    """Test that an agent gains by leaving capacity unused if eta is too large (erratum E2). Eta weights the
    tax term for unused capacity, which is not concave.
    """
    for eta, gains in ((0.02, False), (3.0, True)):
        contracts = instances.line(eta=eta)
        optimum = optimum_of(contracts)
        tables = group_quotes_by_link(unicast_equilibrium_messages(contracts, optimum))
        assert (max(largest_deviation_gains(contracts, tables).values()) > 1e-3) is gains
    assert outcome_measures.safe_eta_limit(instances.line(), optimum) < 3.0


def test_the_safe_eta_of_a_scenario_passes_the_search_for_deviations():
    eta = safe_eta("network-abilene-18")
    assert 0 < eta < 1
    assert find_precheck_problem(load_scenario("network-abilene-18", {"mechanism.eta": eta}).game()) is None
    with pytest.raises(ValueError, match='only for "unicast"'):
        safe_eta("network-multicast-9")


def test_an_equilibrium_outside_the_feasible_demands_has_a_deficit():
    contracts = instances.five(balance="equilibrium")
    _, steps = run(contracts, PriceDynamics("padr"), 200)
    row = next(iter(contracts["a1"].rows.values()))
    theta, table = 0.0005, steps[-1].tables["row"]
    outside = {"row": {i: (theta + 1.5 * (q[0] - theta), q[1]) for i, q in table.items()}}
    found = shares_of(contracts, outside)
    assert max(largest_deviation_gains(contracts, outside).values()) <= 1e-9
    total, _ = outcome_measures.tax_sums(found)
    assert total == pytest.approx(
        table["a1"][1]
        * (
            row.load({i: s.allocation for i, s in found.items()})
            - row.load({i: q[0] for i, q in outside["row"].items()})
        ),
        rel=1e-6,
    )
    assert total < 0.0


def test_regret_falls_over_the_iterations():
    contracts = instances.line(eta=0.05)
    _, steps = run(contracts, PriceDynamics("fast"), 41)
    worst = [max(one_shot_regrets(contracts, steps[k].tables).values()) for k in (0, 10, 40)]
    assert worst[0] > worst[1] > worst[2]
    assert worst[2] <= 1e-6


@pytest.mark.extended(but=["1.5-1.0"])
@pytest.mark.parametrize("damping", [1.0, 0.3])
@pytest.mark.parametrize("scale", [0.5, 1.5])
def test_strategic_best_responses_do_not_converge(scale, damping):
    contracts = instances.corn(strong=False)
    optimum = optimum_of(contracts)
    rng = np.random.default_rng(0)
    start = {
        i: {
            "corn": (
                float(rng.uniform(0.1, 1.1)),
                scale * optimum.prices["corn"] * float(rng.uniform(0.5, 1.5)),
                1.0,
            )
        }
        for i in contracts
    }
    tables = next(itertools.islice(play_best_responses(contracts, start, damping), 60, None))
    found = shares_of(contracts, tables)
    off = max(abs(found[i].allocation - x) for i, x in optimum.allocation.items())
    assert off / max(optimum.allocation.values()) > 0.05


def test_the_naive_iteration_pays_an_agent_that_hides_demand_and_the_mechanism_does_not():
    contracts = instances.corn()
    optimum = optimum_of(contracts)
    payoffs = {}
    for report in (1.0, 0.7):
        rounds = naive_prices.iterate_dual_prices(contracts, 0.1, reports={"a3": report})
        prices, demands = next(itertools.islice(rounds, 400, None))
        payoffs[report] = naive_prices.payoff_at_prices(contracts["a3"], prices, demands)
        if report == 1.0:
            assert prices["corn"] == pytest.approx(optimum.prices["corn"], rel=1e-6)
    assert payoffs[0.7] > 1.1 * payoffs[1.0]
    # At the mechanism's equilibrium, understating the demand by the same factor lowers the payoff.
    tables = group_quotes_by_link(unicast_equilibrium_messages(contracts, optimum))
    c, rest = contracts["a3"], NO_LIMIT
    y = tables["corn"]["a3"][0]
    lie = best_quotes_for_demand(c, tables, rest, 0.7 * y)
    assert payoff_given_quotes(c, tables, rest, lie) < payoff_given_quotes(c, tables, rest)


def test_naive_transients_exceed_the_capacity_until_projected():
    contracts = instances.corn()
    _, demands = next(naive_prices.iterate_dual_prices(contracts, 0.1, start=0.1))
    assert outcome_measures.worst_overload(contracts, demands) > 0.1
    assert outcome_measures.worst_overload(contracts, scale_demands_to_fit(contracts, demands)) <= 4.5e-16


def test_every_round_of_play_is_feasible_for_all_mechanisms():
    for kind in ("corn", "line", "tree", "five", "local_goods"):
        contracts = getattr(instances, kind)()
        takers = {i: create_taker(c, PriceDynamics("fast")) for i, c in contracts.items()}
        for step in itertools.islice(run_centrally(takers), 60):
            assert (
                outcome_measures.worst_overload(contracts, {i: s.allocation for i, s in step.shares.items()})
                == 0.0
            )


def test_prices_on_a_link_are_equal_in_every_round():
    contracts = instances.line()
    _, steps = run(contracts, PriceDynamics("fast"), 30)
    assert all(price_spread(step.tables) == 0.0 for step in steps)
    assert error(steps[-1], optimum_of(contracts)) < 1e-3
