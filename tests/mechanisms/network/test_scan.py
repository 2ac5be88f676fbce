"""Test the search for an agent's best response in the network mechanisms.

Its vectorised payoffs must match the mechanisms' tax rules. Its result must be as good as the best demand on
a fine grid.
"""

import itertools

import numpy as np
import pytest

from tests.mechanisms.network import instances
from tests.mechanisms.network.central_run import run_centrally
from tests.mechanisms.network.profiles import vectorised_payoff_function
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker

BALANCES = {
    "corn": ({"strong": True}, {"strong": False}),
    "line": ({"strong": True}, {"strong": False}),
    "tree": ({"strong": True}, {"strong": False}),
    "five": ({"balance": "equilibrium"}, {"balance": "weak"}, {"balance": "everywhere"}),
    "local_goods": ({"balance": "equilibrium"}, {"balance": "weak"}),
}
CASES = [(kind, rules) for kind, several in BALANCES.items() for rules in several]


@pytest.mark.extended(but=["tree-rules5"])
@pytest.mark.parametrize(("kind", "rules"), CASES)
def test_the_quick_scan_gives_the_payoffs_of_the_contract(kind, rules):
    contracts = getattr(instances, kind)(**rules)
    takers = {i: create_taker(c, PriceDynamics("padr")) for i, c in contracts.items()}
    for step in itertools.islice(run_centrally(takers), 0, 20, 6):
        every = best_response.scaling_limits_by_link(contracts, step.tables)
        for c in contracts.values():
            own = {n: step.tables[n] for n in c.channels}
            for rest in (best_response.scaling_limit_of_other_links(c, every), 0.3):
                ys = np.geomspace(max(c.lowest, 1e-4), 20.0, 12)
                slow = [
                    best_response.payoff_given_quotes(
                        c, own, rest, best_response.best_quotes_for_demand(c, own, rest, y)
                    )
                    for y in ys.tolist()
                ]
                quick = vectorised_payoff_function(c, own, rest)
                assert quick is not None
                assert quick(ys) == pytest.approx(slow, rel=1e-12, abs=1e-13)


def test_the_search_finds_the_best_of_a_fine_grid():
    contracts = instances.line()
    takers = {i: create_taker(c, PriceDynamics("fast")) for i, c in contracts.items()}
    step = next(itertools.islice(run_centrally(takers), 2, None))
    every = best_response.scaling_limits_by_link(contracts, step.tables)
    for c in contracts.values():
        own, rest = (
            {n: step.tables[n] for n in c.channels},
            best_response.scaling_limit_of_other_links(c, every),
        )
        found = best_response.search_best_response(c, own, rest)
        at = vectorised_payoff_function(c, own, rest)
        assert at is not None
        assert found.payoff >= at(np.geomspace(1e-4, 1e3, 20001)).max() - 1e-9
        assert found.payoff == best_response.payoff_given_quotes(c, own, rest, found.quotes)
