"""Each family of valuations means what it declares."""

import math

import pytest

from vicinal.node.utilities import _valuations
from vicinal.node.utilities._valuations import VALUATION_FAMILIES, build_valuation

PARAMETERS = {"w": 3.0, "s": 0.5, "alpha": 2.0, "theta": -1.0, "sigma": 4.0}


def build(family, **changes):
    parameters = {key: PARAMETERS[key] for key in VALUATION_FAMILIES[family][1]}
    return build_valuation({"family": family, **parameters, **changes})


@pytest.mark.parametrize("family", VALUATION_FAMILIES)
def test_slope_curvature_and_demand_follow_from_the_values(family):
    # Central differences with the step 1e-4 err by about its square.
    valuation, x, step = build(family), 1.5, 1e-4
    below, at, above = (valuation.value(x + k * step) for k in (-1, 0, 1))
    assert valuation.slope(x) == pytest.approx((above - below) / (2 * step), rel=1e-6)
    assert valuation.curvature(x) == pytest.approx((2 * at - above - below) / step**2, rel=1e-5)
    assert valuation.wanted(valuation.slope(x)) == pytest.approx(x)


@pytest.mark.parametrize(
    "family", [family for family, (kind, _) in VALUATION_FAMILIES.items() if hasattr(kind, "without_shift")]
)
def test_the_slope_without_a_shift_is_the_limit_of_small_shifts(family):
    assert build(family, s=0.0).slope(1.5) == pytest.approx(build(family, s=1e-9).slope(1.5))


def test_a_family_that_gives_no_meaning_to_a_shift_of_0_refuses_it(monkeypatch):
    monkeypatch.setitem(VALUATION_FAMILIES, "saturating", (_valuations.ExponentialValuation, ("w", "s")))
    assert build("saturating").value(0.5) == pytest.approx(3 * (1 - 1 / math.e))
    with pytest.raises(ValueError, match="expected s > 0"):
        build("saturating", s=0.0)
