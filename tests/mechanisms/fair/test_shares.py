"""Compare fair shares and dominant-strategy taxes with an independent solver and published figures."""

import itertools

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.optimize import minimize

from vicinal.mechanisms.fair._evaluation.inequality import (
    coefficient_of_variation,
    gini_index,
    sample_standard_deviation,
)
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.dominant_taxes import (
    HIGH,
    LOW,
    find_untruthful_case,
    largest_truthful_eps,
    report_options,
)
from vicinal.mechanisms.fair._protocol.valuations import VALUATION_NAMES, marginal_value, value

LAWS = settings(deadline=None, max_examples=60, derandomize=True)
GRID = SharingProblem("grid", (5.0, 15.0), cost=0.3, minimum=0.1)
LINEAR = SharingProblem("linear", (0.75, 1.0))
TWO_OR_THREE = st.integers(2, 3)


@st.composite
def drawn(draw, kinds=TWO_OR_THREE):
    form = draw(st.sampled_from(VALUATION_NAMES))
    steps = draw(st.lists(st.floats(0.2, 2.0), min_size=(n := draw(kinds)), max_size=n))
    types = tuple(np.cumsum(steps).tolist())
    eps = draw(st.just(0.0) | st.floats(0.01, 0.5)) / types[-1] ** 2
    if form == "grid":
        return SharingProblem(form, types, eps, draw(st.floats(0.05, 1.0)), draw(st.sampled_from((0.0, 0.1))))
    return SharingProblem(form, types, eps, capacity=draw(st.floats(0.5, 3.0)))


def welfare(setting, counts, shares):
    """Compute the fairness-adjusted welfare of ``shares`` independently of the code under test."""
    total = sum(n * x for n, x in zip(counts, shares, strict=True))
    worth = [value(setting.form, x, theta) for x, theta in zip(shares, setting.types, strict=True)]
    cost = setting.cost * total**2 if setting.form == "grid" else 0.0
    return sum(n * (v - setting.eps * v * v) for n, v in zip(counts, worth, strict=True)) - cost


@pytest.mark.extended("tries many random examples")
@LAWS
@given(setting=drawn(), data=st.data())
def test_no_solver_finds_a_fairer_allocation(setting, data):
    counts = tuple(data.draw(st.integers(1, 6)) for _ in setting.types)
    shares = fair_shares_by_type(setting, counts)
    limits = []
    if setting.form != "grid":
        limits = [{"type": "ineq", "fun": lambda x: setting.capacity - np.dot(counts, x)}]
        assert np.dot(counts, shares) <= setting.capacity + 1e-9
    top = 1.0 if setting.form == "corn" else 2.0 * max(setting.types) + setting.capacity
    for start in (np.array(shares), np.full(len(counts), setting.minimum + 0.05)):
        found = minimize(
            lambda x: -welfare(setting, counts, x),
            start,
            bounds=[(setting.minimum, top)] * len(counts),
            constraints=limits,
            options={"ftol": 1e-14, "maxiter": 500},
        )
        feasible = not limits or limits[0]["fun"](found.x) >= -1e-9
        if feasible:
            assert -found.fun <= welfare(setting, counts, shares) + 1e-7 * max(1.0, abs(found.fun))


@pytest.mark.extended("tries many random examples")
@LAWS
@given(setting=drawn(kinds=st.just(2)), agents=st.integers(1, 8), data=st.data())
def test_gain_from_truth_equals_the_planners_loss_from_a_misreport(setting, agents, data):
    """Test that a misreport never improves the planner's objective, and that the loss satisfies the identity
    below (thesis section 5.3). Delta is the slack in the incentive constraints of the high and low types, H
    and L.

    Delta = K(H, L) + K(L, H) + eps (f(A_HH) + f(A_LL) - f(A_HL) - f(A_LH)), where K is the loss in the
    objective from a misreport, A holds the valuations, and f(z) = z^2.
    """
    others = data.draw(st.integers(0, agents - 1))
    as_low, as_high = (agents - others, others), (agents - others - 1, others + 1)
    low, high = fair_shares_by_type(setting, as_low), fair_shares_by_type(setting, as_high)

    def k(true, mine, other, said):
        """Return how much the planner's objective falls when one agent of type ``true`` misreports. The
        objective is evaluated with the agents' true types.
        """
        counts = [agents - 1 - others, others]
        sizes = {LOW: mine, HIGH: other} if true == LOW else {LOW: other, HIGH: mine}

        def of(shares, report):
            total = sum(n * x for n, x in zip(counts, shares, strict=True)) + shares[report]
            cost = setting.cost * total**2 if setting.form == "grid" else 0.0
            worth = [setting.value(x, j) for j, x in enumerate(shares)]
            own = setting.value(shares[report], true)
            return (
                sum(n * (v - setting.eps * v * v) for n, v in zip(counts, worth, strict=True))
                + (own - setting.eps * own * own)
                - cost
            )

        return of(sizes[true], true) - of(sizes[1 - true], said)

    down, up = k(HIGH, high, low, LOW), k(LOW, low, high, HIGH)
    assert min(down, up) >= -1e-9 * max(1.0, max(setting.types) ** 2)
    (ll, lh), (hl, hh) = report_options(setting, agents, others).worth
    squares = setting.eps * (hh**2 + ll**2 - hl**2 - lh**2)
    assert report_options(setting, agents, others).surcharge_range_width == pytest.approx(
        down + up + squares, abs=1e-8
    )


@pytest.mark.extended("tries many random examples")
@LAWS
@given(setting=drawn(kinds=st.just(2)), agents=st.integers(1, 12), strict=st.booleans())
def test_no_report_pays_better_than_the_truth(setting, agents, strict):
    if find_untruthful_case(setting, agents) is not None:
        return
    for others in range(agents):
        found = report_options(setting, agents, others)
        taxes = found.highest_truthful_taxes(strict=strict)
        for true, lie in ((LOW, HIGH), (HIGH, LOW)):
            honest = found.worth[true][true] - taxes[true]
            assert honest >= found.worth[lie][true] - taxes[lie] - 1e-9
            assert honest >= -1e-9


def test_maximum_fairness_matches_the_closed_form_for_linear_valuations():
    assert f"{largest_truthful_eps(LINEAR, 50):.4f}" == "14.2857"
    for agents, low, high in itertools.product((2, 7, 50), (0.3, 0.75), (1.0, 4.0)):
        found = largest_truthful_eps(SharingProblem("linear", (low, high)), agents)
        assert found == pytest.approx(agents / (2 * (low + high)), rel=1e-7)
    assert find_untruthful_case(LINEAR.with_fairness(14.28), 50) is None
    assert find_untruthful_case(LINEAR.with_fairness(14.29), 50) is not None


@pytest.mark.extended("takes over a quarter of a second")
def test_fairness_is_unbounded_with_a_minimum():
    assert largest_truthful_eps(GRID, 100) is None
    assert fair_shares_by_type(GRID.with_fairness(0.1999), (90, 10)) == (0.1, 0.1)
    assert fair_shares_by_type(GRID.with_fairness(0.1998), (90, 10))[HIGH] > 0.1


def worth_of(setting, counts):
    shares = fair_shares_by_type(setting, counts)
    return [setting.value(shares[k], k) for k in (HIGH, LOW) for _ in range(counts[k])]


def test_shares_of_the_grid_agree_with_table_2_of_the_thesis():
    low, high = fair_shares_by_type(GRID, (90, 10))
    assert (f"{high:.6f}", f"{low:.1f}") == ("1.476923", "0.1")
    worth, shares = worth_of(GRID, (90, 10)), [high] * 10 + [low] * 90
    assert (f"{worth[0]:.6f}", f"{worth[-1]:.4f}") == ("21.608521", "0.4975")
    assert (f"{sample_standard_deviation(shares):.5f}", f"{sample_standard_deviation(worth):.5f}") == (
        "0.41516",
        "6.36521",
    )
    assert (
        f"{100 * coefficient_of_variation(shares):.2f}",
        f"{100 * coefficient_of_variation(worth):.2f}",
    ) == ("174.66", "244.01")
    corrected = [100 * gini_index(values, corrected=True) for values in (shares, worth)]
    assert [f"{x:.2f}" for x in corrected] == ["52.66", "73.57"]
    for eps, expected in ((0.0, "0.7284"), (0.025, "0.5463"), (0.2, "0.1506")):
        assert f"{gini_index(worth_of(GRID.with_fairness(eps), (90, 10))):.4f}" == expected


PINNED_GINI = {
    0: (".82", ".52", ".22"),
    2: (".4964", ".52", ".22"),
    4: (".2488", ".3913", ".22"),
    8: (".1107", ".1761", ".1189"),
    12: (".0622", ".0976", ".0635"),
    14: (".0481", ".0745", ".0473"),
}


@pytest.mark.parametrize("eps", PINNED_GINI)
def test_gini_indices_of_linear_valuations_keep_their_values(eps):
    for high, expected in zip((9, 24, 39), PINNED_GINI[eps], strict=True):
        index = gini_index(worth_of(LINEAR.with_fairness(float(eps)), (50 - high, high)))
        assert f"{index:.{len(expected) - 1}f}"[1:] == expected


def test_corn_is_truthful_and_fairer_over_its_whole_range():
    corn = SharingProblem("corn", (0.5, 1.0))
    for agents, least, indices in (
        (10, 0.095, (".80", ".7109", ".586", ".4275")),
        (20, 0.04875, (".90", ".8035", ".6653", ".4915")),
    ):
        for eps, expected in zip((0.0, 0.1, 0.25, 0.5), indices, strict=True):
            setting = corn.with_fairness(eps)
            rooms = [report_options(setting, agents, k).surcharge_range_width for k in range(agents)]
            assert min(rooms) == pytest.approx(least, abs=1e-9)
            index = gini_index(worth_of(setting, (agents - 2, 2)))
            assert f"{index:.{len(expected) - 1}f}"[1:] == expected


def test_surplus_supply_is_shared_by_demand():
    plenty = SharingProblem("linear", (0.5, 1.0), eps=2.0, capacity=10.0)
    assert fair_shares_by_type(plenty, (2, 2)) == (0.5, 0.25)
    assert marginal_value("corn", 1.0, 2.0) == 0.0


def test_disparity_of_empty_input_is_an_error():
    assert gini_index([0.0, 0.0, 3.0], corrected=True) == pytest.approx(1.0)
    with pytest.raises(ValueError, match="positive"):
        gini_index([1.0, -1.0])
