"""Test the demand of a utility that is linear in some goods."""

import numpy as np
import pytest

from vicinal.node.utilities._linear import PartlyLinearUtility


def test_demand_with_a_ridge_meets_the_first_order_condition():
    utility = PartlyLinearUtility(np.array([0.0, -1.5]), np.array([4.0, 2.0]))
    price = np.array([1.0, 3.0])
    x = utility.demand(price, 0.5)
    assert utility.gradient(x) - 0.5 * x == pytest.approx(price)
