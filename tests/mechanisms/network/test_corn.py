"""Pin the price moves and payoffs of five agents that share one link. The numbers are vicinal's own."""

import itertools

import pytest

from tests.mechanisms.network import instances
from tests.mechanisms.network.central_run import run_centrally
from tests.mechanisms.network.profiles import unicast_equilibrium_messages
from vicinal.mechanisms.network._evaluation import naive_prices
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT, group_quotes_by_link
from vicinal.mechanisms.network._protocol.prices.best_response import (
    best_quotes_for_demand,
    payoff_given_quotes,
)
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker


def planned(contracts):
    return solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )


def late(errors):
    return tuple(max((k + 1 for k, e in enumerate(errors) if e >= t), default=0) for t in (1e-2, 1e-4, 1e-6))


@pytest.mark.parametrize(
    ("dynamics", "moves"),
    [
        (PriceDynamics("padr"), (4, 5, 6)),
        (PriceDynamics("fast"), (5, 6, 8)),
        (PriceDynamics("fast", kappa=0.5), (4, 10, 15)),
        (PriceDynamics("padr", kappa=0.5), (10, 16, 23)),
        (PriceDynamics("padr", kappa=1.9), (23, 67, 111)),
        (PriceDynamics("constant", gamma=0.3), (14, 33, 52)),
    ],
)
def test_each_price_rule_keeps_its_number_of_moves(dynamics, moves):
    contracts = instances.unit_corn()
    optimum = planned(contracts)
    takers = {i: create_taker(c, dynamics) for i, c in contracts.items()}
    errors = [
        max(abs(step.shares[i].allocation - x) for i, x in optimum.allocation.items())
        for step in itertools.islice(run_centrally(takers), 150)
    ]
    assert late([e / max(optimum.allocation.values()) for e in errors]) == moves


def test_hiding_demand_pays_only_without_the_mechanism():
    contracts = instances.unit_corn()
    found = {}
    for report in (1.0, 0.7):
        rounds = naive_prices.iterate_dual_prices(contracts, 0.1, reports={"a1": report})
        prices, demands = next(itertools.islice(rounds, 400, None))
        found[report] = (prices["corn"], naive_prices.payoff_at_prices(contracts["a1"], prices, demands))
    assert found[1.0] == pytest.approx((2.933, 0.5220), abs=5e-4)
    assert found[0.7] == pytest.approx((2.768, 0.5534), abs=5e-4)
    assert 100.0 * (found[0.7][1] / found[1.0][1] - 1.0) == pytest.approx(6.0, abs=0.05)
    tables = group_quotes_by_link(unicast_equilibrium_messages(contracts, planned(contracts)))
    lie = best_quotes_for_demand(contracts["a1"], tables, NO_LIMIT, 0.7 * tables["corn"]["a1"][0])
    assert payoff_given_quotes(contracts["a1"], tables, NO_LIMIT, lie) < payoff_given_quotes(
        contracts["a1"], tables, NO_LIMIT
    )


def test_naive_iteration_keeps_its_rounds_and_fails_with_large_steps():
    contracts = instances.unit_corn()
    optimum = planned(contracts)

    def rounds(gamma):
        errors = [
            max(abs(demands[i] - x) for i, x in optimum.allocation.items())
            for _, demands in itertools.islice(
                naive_prices.iterate_dual_prices(contracts, gamma, start=2.0), 300
            )
        ]
        return late([e / max(optimum.allocation.values()) for e in errors])

    assert rounds(0.1) == (50, 111, 172)
    assert rounds(5.0)[0] == rounds(20.0)[0] == 300
