"""Test the search for an agent's best response in the network mechanisms.

Its vectorised payoffs must match the mechanisms' tax rules. Its result must be as good as the best demand on
a fine grid.
"""

from __future__ import annotations

import itertools

import numpy as np
import pytest

from tests.mechanisms.network import instances
from vicinal.mechanisms.network.judging.in_one_place import play
from vicinal.mechanisms.network.prices import best_response
from vicinal.mechanisms.network.prices.row_price import Dynamics
from vicinal.mechanisms.network.prices.scan import payoffs
from vicinal.mechanisms.network.prices.takers import taker

BALANCES = {
    "corn": ({"strong": True}, {"strong": False}),
    "line": ({"strong": True}, {"strong": False}),
    "tree": ({"strong": True}, {"strong": False}),
    "five": ({"balance": "equilibrium"}, {"balance": "weak"}, {"balance": "everywhere"}),
    "local_goods": ({"balance": "equilibrium"}, {"balance": "weak"}),
}
CASES = [(kind, rules) for kind, several in BALANCES.items() for rules in several]


@pytest.mark.parametrize(("kind", "rules"), CASES)
def test_the_quick_scan_gives_the_payoffs_of_the_contract(kind, rules):
    contracts = getattr(instances, kind)(**rules)
    takers = {i: taker(c, Dynamics("padr")) for i, c in contracts.items()}
    for step in itertools.islice(play(takers), 0, 20, 6):
        every = best_response.limits(contracts, step.tables)
        for c in contracts.values():
            own = {n: step.tables[n] for n in c.channels}
            for rest in (best_response.rest_of(c, every), 0.3):
                ys = np.geomspace(max(c.lowest, 1e-4), 20.0, 12)
                slow = [
                    best_response.payoff(c, own, rest, best_response.with_demand(c, own, rest, y))
                    for y in ys.tolist()
                ]
                quick = payoffs(c, own, rest)
                assert quick is not None
                assert quick(ys) == pytest.approx(slow, rel=1e-12, abs=1e-13)


def test_the_search_finds_the_best_of_a_fine_grid():
    contracts = instances.line()
    takers = {i: taker(c, Dynamics("fast")) for i, c in contracts.items()}
    step = next(itertools.islice(play(takers), 2, None))
    every = best_response.limits(contracts, step.tables)
    for c in contracts.values():
        own, rest = {n: step.tables[n] for n in c.channels}, best_response.rest_of(c, every)
        found = best_response.best_response(c, own, rest)
        at = payoffs(c, own, rest)
        assert at is not None
        assert found.payoff >= at(np.geomspace(1e-4, 1e3, 20001)).max() - 1e-9
        assert found.payoff == best_response.payoff(c, own, rest, found.quotes)


def test_a_contract_without_a_quick_form_is_searched_all_the_same():
    contracts = instances.tree(printed=True)
    takers = {i: taker(c, Dynamics("fast")) for i, c in contracts.items()}
    step = next(play(takers))
    assert payoffs(contracts["a1"], step.tables, 1.0) is None
    every = best_response.limits(contracts, step.tables)
    own = {n: step.tables[n] for n in contracts["a1"].channels}
    assert (
        best_response.best_response(contracts["a1"], own, best_response.rest_of(contracts["a1"], every)).gain
        > 0.0
    )
