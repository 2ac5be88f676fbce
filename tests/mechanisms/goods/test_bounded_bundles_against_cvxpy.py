"""Hold drawn problems with limits on several goods against cvxpy, and follow the refusals' advice."""

import numpy as np
import pytest

import vicinal
from tests.mechanisms.goods.test_several_goods import run
from vicinal.topologies import ScenarioError

cvxpy = pytest.importorskip("cvxpy")
pytestmark = pytest.mark.extended("takes over a quarter of a second")

HESSIAN = [[-1.0, 0.4], [0.4, -1.0]]
FORMS = [{"family": "quadratic-form", "hessian": HESSIAN, "sigma": s} for s in ([9, 5], [7, 8], [1, 1])]


def draw_utility(kind, rng, goods):
    """Return a strictly concave utility whose peak is below 30, for vicinal and for cvxpy."""
    w, root = rng.uniform(1, 3, goods), rng.normal(size=(goods, goods))
    bend = 0.2 * root @ root.T / goods + 0.5 * np.eye(goods)
    if kind == "form":
        form = {"family": "quadratic-form", "hessian": -bend, "sigma": w}
        return form, lambda x: w @ x - cvxpy.quad_form(x, bend) / 2
    if kind == "substitutes":
        return (
            lambda x: 4 * np.log(1 + w @ x) - x @ bend @ x / 2,
            lambda x: 4 * cvxpy.log(1 + w @ x) - cvxpy.quad_form(x, bend) / 2,
        )
    return {"family": "log", "w": list(w)}, lambda x: w @ cvxpy.log1p(x)  # only a ceiling ends its demand


@pytest.mark.parametrize("seed", range(12))
def test_shares_prices_and_taxes_are_those_of_cvxpy(seed):
    rng = np.random.default_rng(seed)
    agents, goods = int(rng.integers(2, 5)), 2 + seed % 5
    kinds = [["form"], ["substitutes"], ["family", "form", "substitutes"]][seed % 3]
    utilities, models = zip(
        *(draw_utility(kinds[i % len(kinds)], rng, goods) for i in range(agents)), strict=True
    )
    # The first good is scarce, the second is left over, and chance decides on the others.
    capacities = agents * np.append([0.25, 30], rng.uniform(0.5, 4, goods - 2))
    floors, ceilings = rng.uniform(0, 0.1, (agents, goods)), rng.uniform(1, 5, (agents, goods))
    ceilings[0, -1] = floors[0, -1]
    x = cvxpy.Variable((agents, goods))
    limits = cvxpy.sum(x, axis=0) <= capacities
    welfare = sum(model(x[i]) for i, model in enumerate(models))
    problem = cvxpy.Problem(cvxpy.Maximize(welfare), [limits, x >= floors, x <= ceilings])
    problem.solve(solver="CLARABEL", tol_gap_abs=1e-10, tol_gap_rel=1e-10, tol_feas=1e-10)

    capacities[1] *= 1000.0 ** (seed % 4)  # this changes nothing, but would spoil cvxpy's accuracy
    bounds = {"floors": dict(enumerate(floors.tolist())), "ceilings": dict(enumerate(ceilings.tolist()))}
    mechanism = "summary" if seed % 2 else "private-goods"
    environment = {"at_most": True, **bounds}
    result = run(utilities, capacities=list(capacities), environment=environment, agent=mechanism)
    assert result.passed, result.verdict
    assert result.prices[0][0] > 0.1
    assert result.prices[0][1] == 0.0
    # cvxpy stops at a gap of 1e-10 in welfare, which leaves about its root in shares and prices.
    taxes = (x.value - x.value.mean(axis=0)) @ limits.dual_value
    for i in range(agents):
        assert result.allocation[i] == pytest.approx(x.value[i], abs=1e-4)
        assert result.prices[i] == pytest.approx(limits.dual_value, abs=1e-4)
        assert result.taxes[i] == pytest.approx(taxes[i], abs=1e-4)
    assert sum(result.taxes.values()) == pytest.approx(0, abs=1e-12)


def clear(utilities, capacities, floor, ceiling):
    """Return the taxes of the mechanism clearing. Each utility takes a cvxpy variable."""
    programs = []
    for utility, low, high in zip(utilities, floor, ceiling, strict=True):
        x = cvxpy.Variable(len(capacities))
        programs.append(vicinal.program(x, -utility(x), [x >= low, x <= high]))
    environment = {"periods": len(capacities), "tariff": 0, "limits": {"supply": {"equal": capacities}}}
    result = run(programs, capacities=None, agent="clearing", environment=environment)
    assert result.passed, result.verdict
    return list(result.taxes.values())


def test_a_seller_keeps_its_revenue_if_it_follows_the_advice():
    """The plant sells 6 units at the price 6, of which the buyers take 4 and 2."""
    functions = [lambda x, s=s: s * x - x**2 / 2 for s in (10, 0, 8)]
    problem = {"capacities": [0], "environment": {"floors": {1: -30}, "ceilings": {1: 0}}}
    with pytest.raises(ScenarioError, match=r"would change the taxes\. To keep them, .*clearing.*theta"):
        run(functions, **problem)
    models = [lambda x, f=f: cvxpy.sum(f(x)) for f in functions]
    assert clear(models, [0], [0, -30, 0], [30, 0, 30]) == pytest.approx([24, -36, 12], abs=1e-3)
    quadratics = [{"theta": -0.5, "sigma": s} for s in (10, 0, 8)]
    assert list(run(quadratics, **problem).taxes.values()) == pytest.approx([24, -36, 12])


def test_clearing_takes_block_bids():
    """Units beyond 3 are worth 0.3 w. The first agent gets 2, at its price of 1, and is paid for 1/2."""
    with pytest.raises(ScenarioError, match=r"kink.*clearing"):
        run([lambda x, w=w: w * min(x, 2.1 + 0.3 * x) for w in (1, 2)], capacities=[5])
    models = [lambda x, w=w: w * cvxpy.minimum(x[0], 2.1 + 0.3 * x[0]) for w in (1, 2)]
    assert clear(models, [5], [0, 0], [5, 5]) == pytest.approx([-0.5, 0.5], abs=1e-3)


def test_clearing_takes_leontief_utilities():
    """Both goods are used up at (45/11, 180/11) and (54/11, 18/11), and each agent spends 1 of the 2."""
    with pytest.raises(ScenarioError, match=r"kink.*clearing.*changes the shares and the taxes"):
        run([lambda x, y: np.log(min(x, y / 4)), lambda x, y: np.log(min(x / 3, y))], capacities=[9, 18])
    models = [lambda x, n=n: cvxpy.log(cvxpy.min(x / np.array(n))) for n in ([1, 4], [3, 1])]
    assert clear(models, [9, 18], [0, 0], [20, 20]) == pytest.approx([0, 0], abs=1e-3)


def test_clearing_and_summary_give_coupled_goods_the_same_taxes():
    for environment in ({"floor": -50}, {"at_most": True}, {"ceiling": 50}):
        with pytest.raises(ScenarioError, match=r"clearing.*functions.*may change the taxes"):
            run(FORMS, capacities=[8, 6], environment=environment)
    with pytest.raises(vicinal.UserError, match=r"no guarantee.*the mechanism summary"):
        run(FORMS, capacities=[8, 6])
    # All have one Hessian, so the price is the slope of the mean utility at an equal share.
    sigmas = np.array([form["sigma"] for form in FORMS])
    price = sigmas.mean(axis=0) + HESSIAN @ np.array([8, 6]) / 3
    taxes = (sigmas.mean(axis=0) - sigmas) @ np.linalg.inv(HESSIAN) @ price
    result = run(FORMS, capacities=[8, 6], agent="summary", environment={"floor": "none"})
    assert result.passed
    assert list(result.taxes.values()) == pytest.approx(taxes, rel=1e-4)
    models = [lambda x, s=s: s @ x - cvxpy.quad_form(x, -np.array(HESSIAN)) / 2 for s in sigmas]
    assert clear(models, [8, 6], [-50] * 3, [50] * 3) == pytest.approx(taxes, rel=1e-3)
