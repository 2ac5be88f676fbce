"""Test the demand of a utility that is linear in some goods."""

import numpy as np
import pytest

from vicinal.node.utilities import build
from vicinal.node.utilities._linear import PartlyLinearUtility


def test_demand_with_a_ridge_meets_the_first_order_condition():
    utility = PartlyLinearUtility(np.array([0.0, -1.5]), np.array([4.0, 2.0]))
    price = np.array([1.0, 3.0])
    x = utility.demand(price, 0.5)
    assert utility.gradient(x) - 0.5 * x == pytest.approx(price)


def test_a_linear_good_is_demanded_without_limit_only_below_its_marginal_value():
    utility = build({"family": "quadratic", "theta": [0, 0, 0, -1], "sigma": [3, 2, 1, 8]})
    assert utility.demand(np.full(4, 2.0)).tolist() == [np.inf, -np.inf, -np.inf, 3]
