"""Hold the agents' choice among prices, and the judge's verdict on it, against HiGHS on drawn problems."""

import numpy as np
import pytest

import vicinal
from tests.mechanisms.convex.drawn_ties import FAMILIES, draw_problem
from tests.mechanisms.convex.test_tied_prices import skip_choice
from vicinal.mechanisms.convex._protocol.smallest_prices import NEAREST_ZERO, UNDECIDED

SEARCHES = ("newton", "working-set", "admm")
FIRST_DRAWS = [(family, search, number) for family in FAMILIES for search in SEARCHES for number in range(2)]
# Version 0.19 called other prices nearest to zero.
FALSE_CLAIMS = [
    ("wind", "newton", 72),
    ("wind", "working-set", 87),
    ("merit", "newton", 18),
    ("merit", "working-set", 4),
    ("feeder", "newton", 10),
    ("feeder", "newton", 20),
    ("market", "working-set", 9),
]


def clear(family, search, number):
    """Return the result, and its largest error as a multiple of the one that the manual allows."""
    graph, devices, environment, smallest = draw_problem(family, search, number)
    mechanism = {"name": "clearing", "prices": search}
    result = vicinal.run(
        graph, mechanism, utilities=devices, environment=environment, lockstep=True, out=False
    )
    assert result.passed, result.verdict
    found = np.ravel([result.limit_prices[name] for name in environment["limits"]])
    # No plant's cost is between 0 and 10, which stands for the typical price.
    allowed = np.maximum(1e-2 * abs(smallest), 1e-3 * max(*abs(smallest), 10))
    return result, max(abs(found - smallest) / allowed)


@pytest.mark.parametrize(("family", "search", "number"), FIRST_DRAWS + FALSE_CLAIMS)
def test_the_agents_take_the_smallest_prices_and_the_run_says_so(family, search, number):
    result, error = clear(family, search, number)
    assert error <= 1, result.limit_prices
    assert result.price_choice == NEAREST_ZERO
    assert not any("nearer to zero" in notice for notice in result.notices)


@pytest.mark.parametrize("family", FAMILIES)
@pytest.mark.parametrize("number", range(4))
def test_the_judge_tells_if_agents_skip_their_choice(monkeypatch, family, number):
    skip_choice(monkeypatch, NEAREST_ZERO)
    result, error = clear(family, "newton", number)
    assert result.price_choice == (UNDECIDED if error > 1 else NEAREST_ZERO)
    assert any("nearer to zero" in notice for notice in result.notices) == (error > 1)
