"""A fault in code that the agents share with the judge fails the run, and ``vicinal check`` too.

No blind spot is known in an allocation, a price or a tax. Only the tax on the gap between a demand and its
echo (``anchor``) stays shared: it vanishes in a converged run, so a fault in it leaves the outcome valid.
"""

from math import log

import numpy as np
import pytest

import vicinal
from vicinal.mechanisms.goods._evaluation.conditions import OptimalityConditions
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods
from vicinal.mechanisms.goods._protocol.scales import compute_scales_centrally
from vicinal.mechanisms.summary._protocol.contracts import AnchoredContract, AnchoredPublicContract
from vicinal.node.utilities._one_good import OneGoodUtility
from vicinal.runner._check.run_checks import verify_run_directory

QUADRATICS = {i: {"theta": -1 - i / 2, "sigma": sigma} for i, sigma in enumerate((8, 14, 25))}
PEAKS = {i: lambda x, w=w: w * log(x) - x for i, w in enumerate((2, 3, 7))}
PRIVATE, PUBLIC = {"capacities": [5]}, {"environment": {"kind": "public-goods"}}
FAULTS = {
    "private-bill": (PrivateGoods, "bill", "private-goods", QUADRATICS, PRIVATE),
    "public-bill": (PublicGoods, "bill", "public-goods", QUADRATICS, PUBLIC),
    "summary-price": (AnchoredContract, "price", "summary", QUADRATICS, PRIVATE),
    "summary-personal-price": (AnchoredPublicContract, "price", "summary", QUADRATICS, PUBLIC),
    "public-slope": (OneGoodUtility, "_slope", "public-goods", PEAKS, PUBLIC),
}


def run_with_fault(fault, patch, out=False):
    owner, name, mechanism, utilities, problem = FAULTS[fault]
    right = getattr(owner, name)
    patch.setattr(owner, name, lambda *arguments: 1.02 * right(*arguments))
    edges = [(0, 1), (1, 2)]
    return vicinal.run(edges, mechanism, utilities=utilities, **problem, lockstep=True, out=out, plot=False)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_shared_function_that_is_two_percent_off_fails_the_run(fault, monkeypatch):
    result = run_with_fault(fault, monkeypatch)
    (flaw,) = (check.flaw for check in result.checks if check.verdict == "fail")
    assert f"reports {'tax' if 'bill' in fault else 'price'} =" in flaw


@pytest.mark.extended("records and checks a run")
@pytest.mark.parametrize("fault", FAULTS)
def test_the_check_of_a_stored_run_applies_the_same_conditions(fault, monkeypatch, tmp_path):
    run_with_fault(fault, monkeypatch, tmp_path / "run")
    flaws = [check.flaw or "" for check in verify_run_directory(tmp_path / "run").lines]
    assert any(f"reports {'tax' if 'bill' in fault else 'price'} =" in flaw for flaw in flaws)


def test_a_wrong_level_fails_although_the_central_search_finds_it_too(monkeypatch):
    right = OneGoodUtility._slope
    monkeypatch.setattr(OneGoodUtility, "_slope", lambda self, x: right(self, 1.02 * x))
    result = vicinal.run([(0, 1), (1, 2)], "public-goods", utilities=PEAKS, lockstep=True, out=False)
    (failed,) = (check for check in result.checks if check.verdict == "fail")
    assert result.allocation_error < 1e-9
    assert failed.name == "efficiency"
    assert "3.92157 is not the best level" in failed.flaw  # 4 / 1.02


def find_flaws(rules, amounts, prices, **bounds):
    """Judge two agents whose slopes are 4 - x and 8 - x."""
    private = {
        i: {"family": "quadratic", "theta": [-0.5], "sigma": [s], **bounds} for i, s in enumerate((4, 8))
    }
    rules = {"solver": "auto", "stopping": {"tolerance": 1e-6}, **rules}
    outcomes = enumerate(zip(amounts, np.broadcast_to(prices, 2), strict=True))
    results = {i: {"allocation": [x], "price": [p], "parameters": {}} for i, (x, p) in outcomes}
    conditions = OptimalityConditions(
        rules, private, results, compute_scales_centrally(rules, private.values())
    )
    return conditions.find_allocation_flaw() or conditions.find_price_flaw()


@pytest.mark.parametrize(
    ("rules", "amounts", "prices", "bounds", "flaw"),
    [
        ({"capacities": [6]}, (1, 5), 3, {}, None),
        ({"capacities": [6]}, (1.004, 4.996), 3, {}, None),  # within a thousandth of 5
        ({"capacities": [6]}, (1.01, 4.99), 3, {}, "no price of good 0"),
        ({"capacities": [6]}, (1.01, 5.01), 2.99, {}, "add up to 6.02"),
        ({"capacities": [6]}, (1, 5), 3.02, {}, "reports price"),
        ({"capacities": [6]}, (2, 4), 4, {"floor": [2]}, None),
        ({"capacities": [6]}, (2, 4), 4, {"floor": [1]}, "no price of good 0"),
        ({"capacities": [6]}, (3, 3), (1, 0.5), {"ceiling": [3]}, "prices of good 0 differ"),
        ({"capacities": [14]}, (5, 9), -1, {}, None),
        ({"capacities": [14], "at_most": True}, (5, 9), -1, {}, "no price of good 0"),
        ({"capacities": [14], "at_most": True}, (4, 8), 0, {}, None),
        ({"capacities": [14], "at_most": True}, (3, 7), 1, {}, "no price of good 0"),
        ({"features": 1}, (6, 6), (-2, 2), {}, None),
        ({"features": 1}, (6.1, 5.9), (-2.1, 2.1), {}, "different levels"),
        ({"features": 1}, (6.1, 6.1), (-2.1, 1.9), {}, "not the best level"),
        ({"features": 1}, (6, 6), (-1.995, 2.005), {}, "add up to 0.01"),
    ],
)
def test_the_conditions_accept_only_the_optimum_and_its_prices(rules, amounts, prices, bounds, flaw):
    found = find_flaws(rules, amounts, prices, **bounds)
    assert found is None if flaw is None else flaw in found
