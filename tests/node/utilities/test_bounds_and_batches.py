"""Test utilities with a floor or a ceiling, and the evaluation of many utilities at once."""

import numpy as np
import pytest

from tests.node import user_utilities as users
from vicinal.node.utilities import BoundedUtility, CurvatureLeft, Custom, NotFinite, build
from vicinal.node.utilities.batch import UtilityBatch, join_quadratics

QUADRATIC = {"family": "quadratic", "theta": [-0.5, -2.0], "sigma": [4.0, -8.0]}
COUPLED = {"family": "quadratic-form", "hessian": [[-2.0, 1.0], [1.0, -3.0]], "sigma": [1.0, 2.0]}


@pytest.mark.parametrize(
    ("bounds", "demand", "at_a_bound"),
    [
        ({"floor": [0, 0]}, [4, 0], [False, True]),
        ({"ceiling": [3, 3]}, [3, -2], [True, False]),
        ({"floor": [5, -9], "ceiling": [5, 9]}, [5, -2], [True, False]),
    ],
)
def test_the_demand_is_cut_off_at_its_bounds(bounds, demand, at_a_bound):
    utility = build(QUADRATIC | bounds)
    x = utility.demand(np.zeros(2))
    assert (x.tolist(), utility.bound(x).tolist()) == (demand, at_a_bound)
    assert utility.allows(x)


@pytest.mark.parametrize(
    ("spec", "cause"),
    [
        (COUPLED | {"floor": [0, 0]}, "separable"),
        (QUADRATIC | {"floor": [0]}, "floor of 1"),
        (QUADRATIC | {"ceiling": [0]}, "ceiling of 1"),
        (QUADRATIC | {"floor": [0, 2], "ceiling": [1, 1]}, "not below"),
    ],
)
def test_invalid_bounds_are_refused(spec, cause):
    with pytest.raises(ValueError, match=cause):
        build(spec)


@pytest.mark.parametrize(("low", "high"), [(-1e6, 0.0), (0.0, 1e6)])
def test_a_bound_may_be_exceeded_by_the_rounding_of_the_larger_bound(low, high):
    utility = build(QUADRATIC | {"floor": [low, 0], "ceiling": [high, 0]})
    for excess, allowed in [(1e-7, True), (1e-5, False)]:
        assert utility.allows(np.array([low - excess, 0])) == allowed
        assert utility.allows(np.array([high + excess, 0])) == allowed


@pytest.mark.parametrize(("ceiling", "is_beyond"), [(2.0, True), (99.0, False)])
def test_a_wrong_curvature_beyond_the_bounds_is_explained(ceiling, is_beyond):
    utility = BoundedUtility(Custom(users.Broken(), 1, "Broken"), np.zeros(1), np.array([ceiling]))
    with pytest.raises(CurvatureLeft) as failure:
        utility.demand(np.zeros(1))
    assert ("ceiling" in str(failure.value)) == is_beyond


def test_a_mixed_batch_gives_the_bits_of_its_single_utilities():
    utilities = [build(spec) for spec in (QUADRATIC, COUPLED, QUADRATIC | {"theta": [-3.0, -0.1]})]
    batch = UtilityBatch(dict(zip("abc", utilities, strict=True)))
    x, price, ridge = np.random.default_rng(0).random((3, 3, 2))
    gradients = batch.gradient(x)
    demands = batch.demand(price, ridge)
    for k, utility in enumerate(utilities):
        assert gradients[k].tolist() == utility.gradient(x[k]).tolist()
        assert demands[k].tolist() == utility.demand(price[k], ridge[k]).tolist()


def test_a_batch_names_the_agent_whose_utility_fails():
    batch = UtilityBatch(dict.fromkeys(["ann", "bob"], Custom(users.NotANumber(), 1, "user")))
    with pytest.raises(NotFinite, match="agent bob"):
        batch.gradient(np.array([[0.0], [9.0]]))


def test_only_plain_quadratics_are_joined():
    assert join_quadratics([QUADRATIC, QUADRATIC | {"sigma": [1, 2]}]).sigma.tolist() == [4, -8, 1, 2]
    for change in [{"floor": [0, 0]}, {"family": "cubic"}, {"theta": [0, -1]}]:
        assert join_quadratics([QUADRATIC, QUADRATIC | change]) is None
