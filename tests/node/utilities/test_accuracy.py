"""Test that demands are as accurate as promised at every scale, and that only rounding errors are excused."""

import itertools
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest

from tests.node import user_utilities as users
from vicinal.node.utilities import CurvatureLeft, Custom, LogCosh, NotInverted, QuadraticForm, UtilityError
from vicinal.node.utilities.gradient_checker import GradientChecker
from vicinal.node.utilities.inversion import (
    finite_difference_hessian,
    solve_coupled_demand,
    solve_separable_demand,
)

EPS = np.finfo(float).eps
ONES = np.ones(2)
FIRST = np.array([1.0, 0.0])
SIGNS = (1, -1)


def log_cosh(sigma=0.0, centre=1.5, unit=1.0, peak=9.0):
    low = unit * np.array([0.3, 0.7])
    return LogCosh(low, peak * low, sigma * ONES, centre * FIRST, np.array([0.4, 2.0]))


def solved_by(solver, utility, **members):
    if solver == "own":
        return utility
    members |= {"value": utility.value, "gradient": utility.gradient, "curvature": utility.curvature}
    return Custom(SimpleNamespace(**members, separable=solver == "separable"), 2, "user")


@pytest.mark.parametrize("x", [[1.6, -0.5], [-4.0, 7.0]])
def test_log_cosh_has_its_documented_value_and_the_derivative_of_it(x):
    v = log_cosh(sigma=2.0)
    x = np.array(x)

    def formula(x):
        return (
            2 * x
            - v.low * x**2 / 2
            - (v.high - v.low) * v.width**2 * np.log(np.cosh((x - v.centre) / v.width))
        )

    assert v.value(x) == pytest.approx(formula(x).sum(), rel=1e-14)
    assert v.gradient(x) == pytest.approx(formula(x + 1e-20j).imag / 1e-20, rel=1e-14)  # a complex step


@pytest.mark.parametrize("solver", ["own", "separable", "coupled"])
@pytest.mark.parametrize(
    ("amount", "ridge", "shape"),
    [
        pytest.param(1.7, 0.0, {}, id="near the centre"),
        pytest.param(-3.0, 20.0, {}, id="a ridge"),
        pytest.param(2.3, 0.0, {"peak": 1e4}, id="a sharp peak"),
        pytest.param(1e9 / 7, 0.0, {}, id="a large amount"),
        pytest.param(1e9 / 7, 0.0, {"centre": 1e9 / 7, "peak": 1e3}, id="a large amount at the centre"),
        pytest.param(1.7, 0.0, {"centre": 1e9 / 7}, id="a distant centre"),
        pytest.param(1.7, 1e9 / 7, {}, id="a large ridge"),
        pytest.param(1.7, 0.0, {"unit": 1e-13}, id="a large unit of money"),
    ],
)
def test_the_demand_at_the_marginal_value_of_an_allocation_is_that_allocation(solver, amount, ridge, shape):
    for sign in SIGNS:
        x = sign * np.array([amount, 0.9])
        price = sign * shape.get("unit", 1.0) * np.array([0.3, -0.1])
        mirrored = shape | {"centre": sign * shape.get("centre", 1.5)}
        sigma = price + ridge * FIRST * x - log_cosh(**mirrored).gradient(x)
        demand = solved_by(solver, log_cosh(sigma, **mirrored)).demand(price, ridge * FIRST)
        assert demand == pytest.approx(x, rel=1e-10)


@pytest.mark.parametrize("sign", SIGNS)
@pytest.mark.parametrize(("price", "sigma", "start"), [(1, 0, 0), (0, 1, 0), (0, 1, 0.99)])
def test_any_small_term_of_the_first_order_condition_tightens_the_tolerance(price, sigma, start, sign):
    unit = 1e-14
    utility = QuadraticForm(-unit * np.eye(2), sign * sigma * unit * FIRST)
    custom = solved_by("separable", utility, demand=lambda *_: sign * start * FIRST)
    assert custom.demand(sign * price * unit * FIRST) == pytest.approx(sign * (sigma - price) * FIRST)


@pytest.mark.parametrize("kind", [users.Coupled, users.CoupledWithHessian, users.WrongHessian])
def test_the_demand_does_not_depend_on_the_hessian_that_a_class_offers(kind):
    utility = Custom(kind([3.0, -4.0], rows=[[9.0, 4.0]]), 2, "user")
    x = np.array([0.5, -1.1])
    for ridge in (0.1, 2.0):
        assert utility.demand(utility.gradient(x) - ridge * x, ridge) == pytest.approx(x, rel=1e-10)


def test_a_log_cosh_demand_that_overflows_in_one_good_is_an_error():
    with np.errstate(all="ignore"), pytest.raises(NotInverted, match="good 1"):
        log_cosh().demand(np.array([1.0, -1.7e308]))


def solve_across_a_jump(solver, jump, price=0.0, root=0.0, ridge=0.0, noise=0.0):
    """Solve for two goods. The first one's residual jumps over zero, and never gets closer than ``jump``."""

    def gradient(x):
        gap = jump if (root - x[0]) * jump >= 0 else -100 * jump
        return (price + ridge * root + (root - x[0]) + gap) * FIRST - [0.0, x[1]]

    solve, bounds = (
        (solve_separable_demand, (ONES, ONES)) if solver == "separable" else (solve_coupled_demand, (1, 1))
    )
    return solve(gradient, price * FIRST, ridge * FIRST, bounds, root * FIRST, 0 * ONES, noise)


@pytest.mark.parametrize("solver", ["separable", "coupled"])
@pytest.mark.parametrize("sign", SIGNS)
def test_a_solver_excuses_only_the_rounding_of_the_largest_term_and_the_stated_noise(
    monkeypatch, solver, sign
):
    monkeypatch.setattr("vicinal.node.utilities.inversion.MAX_ITERATIONS", 6)
    jump = sign * 4 * EPS * 1e6
    for terms in [{"price": sign * 1e6}, {"root": sign * 1e6}, {"root": sign, "ridge": 1e6}, {"noise": 1e-9}]:
        assert solve_across_a_jump(solver, jump, **terms) == pytest.approx(
            terms.get("root", 0) * FIRST, abs=1e-8
        )
        with pytest.raises(NotInverted):
            solve_across_a_jump(solver, 100 * jump, **terms)


@pytest.mark.parametrize("error", [1e-9, -1e-9])
def test_the_solution_of_a_solver_is_checked_in_every_good(monkeypatch, error):
    utility = log_cosh()
    x = utility.demand(ONES) + np.array([0.0, error])
    monkeypatch.setattr("vicinal.node.utilities.custom.solve_separable_demand", lambda *_: x)
    monkeypatch.setattr("vicinal.node.utilities.log_cosh._solve_single_demand", lambda *_: next(amounts))
    amounts = iter(x)
    for solver in ("own", "separable"):
        with pytest.raises(NotInverted, match="good 1") as failure:
            solved_by(solver, utility).demand(ONES)
        assert failure.value.residual == pytest.approx(abs(utility.gradient(x)[1] - 1))


@pytest.mark.parametrize("x", [[0.0, 2.0], [-1e10, -3e10]])
def test_finite_differences_recover_the_hessian_of_a_quadratic(x):
    form = QuadraticForm(np.array([[-2.0, 0.5], [0.5, -1.0]]), ONES)
    x = np.array(x)
    assert finite_difference_hessian(form.gradient, x, form.gradient(x)) == pytest.approx(form.hessian)


def check_step(separable, x, g, step, error):
    """Move the first good, whose curvature is declared to be exactly 1, and falsify the second gradient."""
    gradients = iter([g * FIRST, (g - step + error) * FIRST])
    checker = GradientChecker(lambda x: next(gradients), (ONES, ONES), separable)
    checker.gradient(x * FIRST)
    checker.gradient((x + step) * FIRST)


@pytest.mark.parametrize("separable", [True, False])
@pytest.mark.parametrize(("x", "g"), [(0, 0), (0, 1e6), (0, -1e6), (1e9, 0), (-1e9, 0)])
def test_the_curvature_check_allows_a_quarter_of_the_tolerance_and_rounding_per_gradient(separable, x, g):
    allowed = 2 * (0.25e-12 * (1 + abs(g)) + 4 * EPS * (abs(g) + abs(x)))
    for step, sign in itertools.product(SIGNS, SIGNS):
        check_step(separable, x, g, step, sign * allowed)
        with pytest.raises(CurvatureLeft):
            check_step(separable, x, g, step, 10 * sign * allowed)


@pytest.mark.parametrize("separable", [True, False])
def test_a_convex_utility_is_reported_with_its_negative_curvature(separable):
    with pytest.raises(CurvatureLeft) as failure:
        check_step(separable, 0, 0, 1, 4)
    assert failure.value.seen == -3


@pytest.mark.parametrize("separable", [True, False])
def test_a_slightly_wrong_curvature_is_found_far_from_zero(separable):
    # Without separability, the curvature is too high only along the diagonal.
    matrix = 2.01 * np.eye(2) if separable else np.array([[1.6, 0.41], [0.41, 1.6]])
    checker = GradientChecker(lambda x: -matrix @ x, (ONES, 2 * ONES), separable)
    with pytest.raises(CurvatureLeft):
        checker.probe_around(np.array([-1e9, -0.5]))


@pytest.mark.parametrize(("offset", "slope"), [(1e13, 0.3), (-1e13, 0.3), (0.0, 1e15 / 7)])
def test_a_value_may_disagree_with_its_gradient_by_rounding_only(offset, slope):
    def probe(error):
        user = SimpleNamespace(
            value=lambda x: (offset + slope * x - x**2 / 2) * (1 + error * (x != 0)),
            gradient=lambda x: slope - x,
            curvature=(1, 1),
        )
        Custom(user, 1, "user").probe()

    for sign in SIGNS:
        probe(sign * 4 * EPS)
        with pytest.raises(UtilityError, match="disagree"):
            probe(sign * 400 * EPS)


def test_each_of_many_unlike_goods_gets_the_demand_that_it_would_get_alone():
    rng = np.random.default_rng(0)
    low, peak, width = 10 ** rng.uniform((-4, 0, -3), (0, 6, 0), (300, 3)).T
    centre, x = rng.normal(0, 3 * width, (2, 300))
    parameters = np.array([low, low * peak, 0 * low, centre, width])

    def solve(goods):
        utility = LogCosh(*parameters[:, goods])
        price = utility.gradient(x[goods])
        zero = 0 * price
        demand = solve_separable_demand(
            utility.gradient, price, zero, utility.curvature, zero, 1e-12 * (1 + abs(price))
        )
        assert utility.gradient(demand) == pytest.approx(price, rel=2e-12, abs=2e-12)
        return demand.tolist()

    assert solve(slice(None))[:20] == [solve([k])[0] for k in range(20)]


def test_a_correct_hessian_saves_evaluations_of_the_gradient():
    def count_evaluations(kind):
        user = kind([3.0, -4.0])
        user.gradient = Mock(wraps=user.gradient)
        Custom(user, 2, "user").demand(np.array([2.8, -4.1]))
        return user.gradient.call_count

    assert count_evaluations(users.CoupledWithHessian) < 0.7 * count_evaluations(users.Coupled)


def test_an_overflow_in_one_of_several_interacting_goods_is_a_failed_inversion():
    huge = np.array([0.0, 1e308, 0.0])
    with pytest.raises(NotInverted):
        solve_coupled_demand(lambda x: huge - x, -huge, 0 * huge, (1.0, 2.0), 0 * huge, np.ones(3))


def test_an_ill_conditioned_form_meets_its_first_order_condition_up_to_rounding():
    form = QuadraticForm(-np.array([[1.0, 1 - 1e-7], [1 - 1e-7, 1.0]]), np.array([0.3, 0.3]))
    assert form.gradient(form.demand(-0.41 * ONES)) == pytest.approx(-0.41, rel=0, abs=8 * EPS)


def test_interacting_goods_may_use_the_widest_of_their_curvature_bounds():
    curvature = np.array([1.0, 5.0])
    checker = GradientChecker(lambda x: -curvature * x, (curvature, curvature), separable=False)
    assert checker.probe_around(ONES).tolist() == [-1, -5]
