"""Test the floor of a public good, against levels that follow from a formula."""

from math import exp, log, sqrt
from pathlib import Path

import pytest

import vicinal
from vicinal.node.utilities._bundles.newton import LevelSearch
from vicinal.node.utilities._bundles.unfloored_search import UnflooredLevelSearch
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import ScenarioError

PATH = [("a", "b"), ("b", "c")]
FREEZER = (-18, -22, -15)
MEAN = sum(FREEZER) / 3
# A stored run finds a closure only while it exists, so the check needs somebody to keep them.
KEPT_UTILITIES = []
each_mechanism = pytest.mark.parametrize("mechanism", ["public-goods", "summary"])
each_form = pytest.mark.parametrize("form", ["functions", "theta"])


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def wish_for(levels, form, unit=1.0):
    if form == "functions":
        return [lambda x, t=t: -((x / unit - t) ** 2) for t in levels]
    return [{"theta": -1 / unit**2, "sigma": 2 * t / unit} for t in levels]


def run(utilities, floor=None, mechanism="public-goods", features=1, out=False, **more):
    KEPT_UTILITIES.append(utilities)
    environment = {"kind": "public-goods", "features": features} | ({} if floor is None else {"floor": floor})
    problem = {"utilities": dict(zip("abc", utilities, strict=True)), "environment": environment}
    return vicinal.run(PATH, mechanism, **problem, **more, lockstep=True, plot=False, out=out)


def assert_checked(result):
    pytest.importorskip("cvxpy")
    assert not verify_run_directory(Path(result.run_dir)).failed


@pytest.mark.extended(but=["none--18.333333333333332-functions-public-goods", "-10--10-theta-summary"])
@each_mechanism
@each_form
@pytest.mark.parametrize(
    ("floor", "level"), [("none", MEAN), (0, 0), (-10, -10), (-30, MEAN), (-1e12, MEAN), (4, 4)]
)
def test_the_floor_decides_the_level_whatever_the_form_of_the_utilities(mechanism, form, floor, level):
    result = run(wish_for(FREEZER, form), floor, mechanism, out="run")
    assert result, result.verdict
    assert [x for (x,) in result.allocation.values()] == pytest.approx([level] * 3, rel=1e-5)
    prices = [price for (price,) in result.prices.values()]
    assert sum(prices) == pytest.approx(0, abs=1e-4)
    assert all(price >= 2 * (t - level) - 1e-4 for price, t in zip(prices, FREEZER, strict=True))
    assert list(result.taxes.values()) == pytest.approx([level * price for price in prices], abs=1e-3)
    assert (
        ("environment.floor" in result.report()) == ("environment.floor" in repr(result)) == (level == floor)
    )
    assert_checked(result)


@pytest.mark.extended("many runs")
@each_form
@pytest.mark.parametrize("unit", [1e-6, 1, 1e6])
@pytest.mark.parametrize(
    ("wishes", "floor", "level"),
    [
        (FREEZER, "none", MEAN),
        (FREEZER, -10, -10),
        ((18, 20, 25), "none", 21),
        ((18, 20, 25), 16, 21),
        ((18, 20, 25), 21, 21),
        ((18, 20, 25), 1e4, 1e4),
        ((-3, 1, 2), "none", 0),
        ((-3, 1, 2), -5, 0),
    ],
)
def test_a_floor_holds_in_any_unit(form, unit, wishes, floor, level):
    result = run(wish_for(wishes, form, unit), floor if floor == "none" else floor * unit)
    assert result, result.verdict
    assert result.allocation["a"][0] / unit == pytest.approx(level, abs=1e-4)


def test_functions_keep_the_floor_zero_and_the_report_says_so():
    result = run(wish_for(FREEZER, "functions"))
    assert (result.passed, result.allocation["a"]) == (True, [0.0])
    assert "the level is as low as environment.floor allows" in " ".join(result.report().split())


@each_mechanism
def test_a_negative_level_fails_unless_the_scenario_chooses(mechanism):
    result = run(wish_for(FREEZER, "theta"), mechanism=mechanism)
    assert not result.passed
    assert "negative level -18.333" in str(result.verdict)
    assert 'environment.floor = 0 to forbid this, or environment.floor = "none"' in str(result.verdict)
    assert run(wish_for((-3, 1, 2), "theta"), mechanism=mechanism).passed


@each_mechanism
@pytest.mark.parametrize("unit", [1e-6, 1e9])
def test_a_level_that_rounding_puts_below_zero_passes(mechanism, unit):
    assert run(wish_for((1, 2, -3), "theta", unit), mechanism=mechanism).passed


@pytest.mark.extended("fits several functions")
@pytest.mark.parametrize(
    ("utilities", "floor", "level"),
    [
        ([lambda x: log(x + 30), lambda x: 2 * log(x + 30), lambda x: -0.25 * x], "none", -18),
        ([lambda x: log(x + 30), lambda x: 2 * log(x + 30), lambda x: -0.25 * x], -30, -18),
        ([lambda x: -exp(x), lambda x: -exp(-x - 6), {"theta": 0, "sigma": 0}], "none", -3),
        ([log, lambda x: 2 * log(x), lambda x: -x], "none", 3),
        ([{"family": "log", "w": 3, "s": 0}, lambda x: -x, lambda x: -x], -5, 1.5),
        ([{"family": "log", "w": 3, "s": 0}, lambda x: -x, lambda x: -x], 2, 2),
        ([lambda x: log(x - 5), lambda x: 2 * log(x - 5), lambda x: -x], 5, 8),
        ([lambda x: sqrt(x - 5), lambda x: log(x - 5), lambda x: -x], 20, 20),
    ],
)
def test_a_function_need_only_be_defined_where_the_level_may_be(utilities, floor, level):
    result = run(utilities, floor, out="run")
    assert result, result.verdict
    assert result.allocation["a"] == pytest.approx([level])
    assert_checked(result)


@pytest.mark.parametrize(
    ("utilities", "floor", "message"),
    [
        (
            [lambda x: -x, lambda x: -2 * x, lambda x: x],
            "none",
            "keeps rising as the level falls; expected a number",
        ),
        ([lambda x: -x, lambda x: -(x**1.5), lambda x: -x], "none", "agent b begins at 0"),
        ([{"family": "log", "w": 1, "s": 1}, lambda x: -x, lambda x: -x], -0.5, "agent a begins at 0"),
        (
            [lambda x: 3 * x, lambda x: -(x**3), lambda x: x],
            "none",
            "agent b: at the level -x, is not concave",
        ),
        ([lambda x: -((x + 5) ** 2), lambda x: abs(x), lambda x: x], "none", "agent b: .*kink"),
        (wish_for(FREEZER, "theta"), [0, 0], "floor: .*one per feature"),
    ],
)
def test_a_floor_that_the_utilities_do_not_support_is_refused(utilities, floor, message):
    with pytest.raises(ScenarioError, match=message):
        run(utilities, floor)


def test_a_floor_needs_the_price_search():
    with pytest.raises(ScenarioError, match=r'environment\.floor: got 0.*mechanism\.solver = "auto"'):
        run(wish_for(FREEZER, "theta"), 0, overrides={"mechanism.solver": "best-response"})
    assert run(wish_for(FREEZER, "theta"), "none", overrides={"mechanism.solver": "best-response"}).passed


@pytest.mark.extended("searches again for the payments")
@each_form
@pytest.mark.parametrize("floor", ["none", -19, 0])
def test_vcg_payments_obey_the_floor(form, floor):
    def find_loss(wishes, level):
        return sum((level - t) ** 2 for t in wishes)

    wishes = (-18, -22, 55) if floor == 0 else FREEZER
    least = -1e9 if floor == "none" else floor
    result = run(wish_for(wishes, form), floor, {"name": "public-goods", "payments": "vcg"}, out="run")
    assert result, result.verdict
    for k, agent in enumerate("abc"):
        others = wishes[:k] + wishes[k + 1 :]
        tax = find_loss(others, sum(wishes) / 3) - find_loss(others, max(sum(others) / 2, least))
        assert result.taxes[agent] == pytest.approx(tax, rel=1e-4, abs=1e-4)
    assert_checked(result)


@pytest.mark.extended("masks its sums")
@each_form
@pytest.mark.parametrize(("floor", "level"), [("none", MEAN), (-10, -10), (3, 3)])
def test_masked_sums_obey_the_floor(form, floor, level):
    result = run(wish_for(FREEZER, form), floor, "summary", overrides={"privacy.sums": "masked"})
    assert result, result.verdict
    assert result.allocation["a"] == pytest.approx([level])


@pytest.mark.extended("a joint search")
@each_mechanism
@pytest.mark.parametrize("form", ["functions", "quadratic-form"])
@pytest.mark.parametrize(
    ("floor", "levels"),
    [
        ("none", [-20, 4]),
        (-40, [-20, 4]),
        ([-10, 0], [-10, 0]),
        ([-10, -30], [-10, -1]),
        ([-40, 6], [-21, 6]),
    ],
)
def test_each_feature_has_its_own_floor(mechanism, form, floor, levels):
    # The sum is -3 (u^2 + uv + v^2) up to a constant, where u = x + 20 and v = y - 4.
    centres = [(-18, 3), (-22, 3), (-20, 6)]
    utilities = [
        lambda x, y, p=p, q=q: -((x - p) ** 2 + (x - p) * (y - q) + (y - q) ** 2) for p, q in centres
    ]
    if form == "quadratic-form":
        utilities = [{"hessian": [[-2, -1], [-1, -2]], "sigma": [2 * p + q, p + 2 * q]} for p, q in centres]
    result = run(utilities, floor, mechanism, features=2, out="run")
    assert result, result.verdict
    assert result.allocation["a"] == pytest.approx(levels, abs=1e-4)
    assert ("environment.floor" in result.report()) == isinstance(floor, list)
    assert_checked(result)


def test_separate_features_have_their_own_floors():
    utilities = [{"theta": [-1, -1], "sigma": [2 * t, 2 * t]} for t in FREEZER]
    result = run(utilities, [-30, 2], features=2)
    assert (result.passed, result.allocation["a"]) == (True, pytest.approx([MEAN, 2]))
    assert "feature 1 is as low as environment.floor allows" in " ".join(result.report().split())


def wish_for_pairs(centres, unit=1.0, coupling=1.0):
    def loss(u, v):
        return u**2 + coupling * u * v + v**2

    return [lambda x, y, p=p, q=q: -loss(x / unit - p, y / unit - q) for p, q in centres]


COLD = [(-18, 3), (-22, 3), (-20, 6)]


@pytest.mark.extended("joint searches")
@pytest.mark.parametrize(
    ("utilities", "levels", "unit"),
    [
        (wish_for_pairs(COLD, 1e-6), [-20, 4], 1e-6),
        (wish_for_pairs(COLD, 1e6), [-20, 4], 1e6),
        (wish_for_pairs([(-18, -300), (-22, -300), (-20, -600)], coupling=-1.9), [-20, -400], 1),
        (wish_for_pairs([(-3, 3), (1, 3), (2, 6)]), [0, 4], 1),
        (wish_for_pairs([(0, 3)] * 3, coupling=0), [0, 3], 1),
        (wish_for_pairs([(0, 0)] * 3), [0, 0], 1),
        ([lambda x, y: log(x + 30), lambda x, y: 2 * log(y), lambda x, y: -x - y], [-29, 2], 1),
        ([lambda x, y: 3 * log(x), lambda x, y: 2 * log(y), lambda x, y: -x - y], [3, 2], 1),
    ],
)
def test_functions_of_several_features_may_have_no_floor(utilities, levels, unit):
    result = run(utilities, "none", features=2, out="run")
    assert result, result.verdict
    assert [x / unit for x in result.allocation["a"]] == pytest.approx(levels, abs=1e-4)
    assert "environment.floor" not in result.report()
    assert_checked(result)


@pytest.mark.extended("a joint search")
@pytest.mark.parametrize("centres", [[(0, 0)] * 3, [(-3, 3), (1, -1), (2, -2)]])
def test_levels_of_zero_above_a_negative_floor_pass_the_check(centres):
    result = run(wish_for_pairs(centres), -5, features=2, out="run")
    assert (result.passed, result.allocation["a"]) == (True, pytest.approx([0, 0], abs=1e-9))
    assert_checked(result)


@pytest.mark.extended("a joint search")
def test_a_search_that_stops_at_zero_fails_if_there_is_no_floor(monkeypatch):
    monkeypatch.setattr(UnflooredLevelSearch, "run", LevelSearch.run)
    result = run(wish_for_pairs(COLD), "none", features=2)
    assert (result.passed, result.allocation["a"][0]) == (False, pytest.approx(0))


@pytest.mark.extended("joint searches")
@pytest.mark.parametrize(
    ("utility", "message"),
    [
        (lambda x, y: -x - (y - 2) ** 2, "keeps rising as feature 0 falls; expected a number"),
        (lambda x, y: -x - x**1.5 - (y - 2) ** 2, "feature 0 falls to 0, below which a utility is undefined"),
        ({"family": "log", "w": [0.1, 9], "s": [1, 1]}, "agent a has the family log, which holds from 0"),
    ],
)
def test_features_that_nothing_stops_from_falling_need_a_floor(utility, message):
    utilities = [utility, lambda x, y: -x - y, lambda x, y: -x - y]
    with pytest.raises(ScenarioError, match=message):
        run(utilities, "none", features=2)
    assert run(utilities, 0, features=2).passed


@pytest.mark.parametrize("total_slope", [0.0, -1e-4])
def test_a_feature_that_is_only_just_not_worth_providing_has_its_slopes_as_prices(total_slope):
    slopes = (3.0, -1.0, total_slope - 2.0)
    utilities = [
        lambda x, y, slope=slope, w=w: w * log(1 + x) - (w - slope) * x - (y - w) ** 2
        for slope, w in zip(slopes, (1, 2, 6), strict=True)
    ]
    result = run(utilities, features=2)
    assert result.passed, result.verdict
    assert result.allocation["a"] == pytest.approx([0, 3], abs=1e-6)
    # The prices add up to 0, so together they may exceed the slopes by what those lack.
    assert [result.prices[i][0] for i in "abc"] == pytest.approx(slopes, abs=1e-5 - total_slope)


@pytest.mark.extended(but=["1-0.6-0.75"])
@pytest.mark.parametrize(("floor", "level"), [(0.4, 0.75), (0.6, 0.75), (0.9, 0.9), (0.999, 0.999)])
@pytest.mark.parametrize("end", [1, 90_000])
def test_a_function_may_end_just_above_the_floor(floor, level, end):
    result = run([lambda x, w=w: w * log(x) + log(end - x) for w in (2, 3, 4)], floor * end)
    assert result.passed
    assert result.allocation["a"] == pytest.approx([level * end], rel=1e-7)


def test_a_function_that_ends_below_the_floor_is_refused_until_the_floor_is_lowered():
    utilities = [lambda x, w=w: w * log(x) + log(1 - x) for w in (2, 3, 4)]
    with pytest.raises(ScenarioError, match=r"agent a: .* at x = 1\.2.*beyond the best level"):
        run(utilities, 1.2)
    assert run(utilities, 0.8).passed


def test_prices_at_a_floor_share_the_shortfall_by_the_size_of_the_marginal_values():
    slopes = [-2, 2, -18]  # at 19, of the peaks 18, 20 and 10
    expected = [slope + 18 * abs(slope) / 22 for slope in slopes]
    result = run(wish_for((18, 20, 10), "theta"), 19)
    assert [price for (price,) in result.prices.values()] == pytest.approx(expected)
