"""The search of the declared domain finds best reports that are known in closed form, and that no scaling of
one number reaches.
"""

import itertools
import math
from typing import Literal

import numpy as np
import pytest

from tests.studies.deviate.formulas import finish, limited, solitaire
from vicinal._studies.deviate.cpu_limit import CutOff
from vicinal._studies.deviate.domain_search import DomainSearch, list_pairs

both_signs = pytest.mark.parametrize("sign", [1, -1])


def start_search(*arguments, **options):
    game = solitaire(*arguments, **options)
    return DomainSearch(game, game.start_climb())


def find_best(*arguments, **options):
    search = start_search(*arguments, **options)
    finish(search.run())
    return search.climb.best_entry


def spend(weights, prices, budget):
    """Return a Cobb-Douglas utility. Its best bundle divides the budget in proportion to the weights."""

    def utility(amounts):
        costs = [price * x for price, x in zip(prices, amounts, strict=True)]
        if min(costs) < 0 or sum(costs) > budget:
            return None
        return math.prod(cost**weight for cost, weight in zip(costs, weights, strict=True))

    return utility


@pytest.mark.parametrize(
    ("weights", "prices", "truth"),
    [
        ([0.3, 0.7], [1, 3], [9.0, 1.0]),
        ([0.3, 0.7], [-1, -3], [-9.0, -1.0]),
        ([0.3, 0.7], [2, -1], [1.0, -2.0]),
        ([0.98, 0.02], [1, 1], [6.0, 6.0]),
    ],
    ids=["prices", "negative amounts", "from inside", "a small share"],
)
def test_amounts_follow_the_edge_of_a_budget(weights, prices, truth):
    best = find_best(spend(weights, prices, 12), truth)
    assert best == pytest.approx(12 * np.divide(weights, prices), rel=2e-3)
    assert np.dot(prices, best) == pytest.approx(12, rel=1e-7)


@pytest.mark.parametrize(
    ("truth", "peak"),
    [([9.0, 0.0], [3.3, 5.7]), ([40, 9], [12, 37]), ([1, 1, 4], [0, 3, 3]), ([-40, -9], [-12, -37])],
)
def test_amounts_are_exchanged_where_their_sum_must_stay(truth, peak):
    best = find_best(lambda x: -math.dist(x, peak) - 9 * abs(sum(x) - sum(truth)), truth)
    assert best == pytest.approx(peak, rel=1e-3)
    assert type(best[0]) is type(truth[0])


def test_a_whole_amount_moves_to_another_number():
    assert find_best(lambda x: x == [0, 8], [3.0, 5.0]) == [0, 8]


def test_a_whole_number_stays_whole_next_to_an_edge():
    assert find_best(lambda x: x if x < 1000.5 else None, 1000) == 1000


@pytest.mark.parametrize("peak", [0.7, 43.0])
def test_all_amounts_are_scaled_together_where_their_ratio_must_stay(peak):
    best = find_best(lambda r: -abs(r["x"] - peak) - 9 * abs(r["y"] - 2 * r["x"]), {"x": 1.0, "y": 2.0})
    assert best == pytest.approx({"x": peak, "y": 2 * peak}, rel=1e-3)


def test_up_to_four_amounts_exchange_in_pairs_and_more_only_with_the_largest():
    truth = [1.0, -9.0, 2.0, 3.0, 4.0, 11, 12, 13, 14]
    pairs = list_pairs(solitaire(sum, truth).domain.list_amounts(truth))
    expected = [pair for x in (1, 2, 3, 4) for pair in ((-9, x), (x, -9))]
    expected += itertools.permutations([11, 12, 13, 14], 2)
    assert sorted((source.value, target.value) for source, target in pairs) == sorted(expected)


@both_signs
@pytest.mark.parametrize("price", [0.01, 0.9, 1, 1.1, 40])
def test_a_transfer_fills_the_room_that_it_frees_and_remembers_the_price(price, sign):
    truth = [8.0 * sign, 0.0]
    search = start_search(spend([1, 1], [sign, sign * price], 8), truth)
    for fraction in (0.5, 0.25):
        runs = search.climb.runs
        moved = finish(search.transfer((0,), (1,), fraction, truth, to_edge=True))
        assert moved == pytest.approx([sign * 8 * (1 - fraction), sign * 8 * fraction / price], abs=1e-3)
    assert search.climb.runs - runs <= 8  # otherwise a few exchanges would use up the default runs


def test_a_transfer_keeps_the_sum_if_the_mechanism_accepts_no_other():
    search = start_search(lambda x: 1 if sum(x) == 5 else None, [8.0, -3.0])
    assert finish(search.transfer((0,), (1,), 0.25, [8.0, -3.0], to_edge=True)) == [6, -1]


@pytest.mark.parametrize(("truth", "moved"), [([3, 7], [2, 8]), ([0, 7], [0, 7]), ([99, 7], [89, 17])])
def test_a_transfer_takes_at_least_one_from_a_whole_number_other_than_zero(truth, moved):
    assert finish(start_search(sum, truth).transfer((0,), (1,), 0.1, truth, to_edge=False)) == moved


@pytest.mark.extended(but=["4.9937--1", "5.0063-1"])
@both_signs
@pytest.mark.parametrize("edge", [4.9937, 5.0063])
def test_a_number_moves_up_to_the_nearest_value_that_is_refused(edge, sign):
    def utility(x):
        way = (sign * x - 5) / (edge - 5)
        return way if way <= 1 else None

    assert find_best(utility, sign * 5.0) == pytest.approx(sign * edge, rel=1e-7)


def test_each_number_moves_to_its_own_edge_only_if_that_helps():
    def utility(x):
        is_accepted = all(abs(new - true) <= 1e-5 for new, true in zip(x, [2, 3, 4], strict=True))
        return x[0] - abs(x[1] - 3) - x[2] if is_accepted else None

    assert find_best(utility, [2.0, 3.0, 4.0]) == pytest.approx([2.00001, 3, 3.99999], abs=1e-7)


def test_declared_values_are_combined_while_they_help_and_then_climbed_from():
    payoffs = {(1, 2, 3): 1, (0, 2, 3): 2, (0, 50, 3): 3, (0, 50, 6): 4}
    assert find_best(lambda x: payoffs.get(tuple(x), 0), [1.0, 2.0, 3.0], list[limited(float, le=50)]) == [
        0,
        50,
        6,
    ]


@pytest.mark.parametrize(
    ("input_type", "rival", "peak"),
    [
        (float, 0.0, 2.9),
        (float, 1e4, 2.9e4),
        (limited(float, le=1), 1.0, 0.011),
        (limited(float, le=0), -1e4, -2.9e4),
        (int, 100, 290),
    ],
)
def test_an_agent_enters_although_a_fee_makes_all_but_a_narrow_range_worse(input_type, rival, peak):
    def utility(x):
        return 100 + (0.001 - min((x / peak - 1) ** 2, 0.5) if x else 0)

    assert find_best(utility, type(rival)(0), input_type, [rival]) == pytest.approx(peak, rel=1e-3)


def test_entry_starts_from_the_highest_hill_and_not_from_the_slope_next_to_zero():
    def utility(x):
        return 100 + max(-9 * x, 0.1 - 20 * (x - 0.7) ** 2, -2 - (x - 8) ** 2)

    assert find_best(utility, 0.0) == pytest.approx(0.7, rel=1e-3)


@pytest.mark.parametrize(
    ("truth", "peak", "largest_sum"),
    [
        ([8.0, 0.0], [0, 2.7], math.inf),
        ([8.0, 4.0], [0, 2.7], 3),
        ([0.0, 0.0], [1.3, 2.7], math.inf),
        ([-9e3, 8e3, 0.0], [3e3, 0, 11e3], math.inf),
        ([8.0, 0.0, 0.0, 0.0], [0, 1.3, 0, 2.7], math.inf),
        ([8, 0, 0], [0, 3, 5], math.inf),
    ],
)
def test_with_fixed_costs_each_set_of_amounts_gets_a_climb_of_its_own(truth, peak, largest_sum):
    def utility(x):
        if list(map(bool, x)) != list(map(bool, peak)):
            return 100 if x == truth else 90 - sum(map(bool, x))
        distance = math.dist(x, peak) / max(peak)
        return 100.001 - distance**2 if max(peak) / 9 < sum(x) <= largest_sum else None

    best = find_best(utility, truth, list[type(truth[0])], rivals=[[10**6 * x for x in truth]])
    assert best == pytest.approx(peak, rel=1e-3)


@pytest.mark.parametrize(("step", "jumps"), [(1, True), (-1, True), (1e-6, False), (-math.inf, False)])
def test_a_jump_at_zero_may_have_either_sign(step, jumps):
    search = start_search(lambda x: 100 - math.dist(x, [3, 7]) + (0 if x[0] else step), [3.0, 7.0])
    finish(search.run())
    assert search.jumps_at_zero == jumps


@pytest.mark.parametrize(
    ("peak", "ridge"),
    [([1.3, 2.7], lambda x: 0), ([2.3, 5.7], lambda x: sum(x) - 8), ([4, 2.7], lambda x: x[0] - 4)],
    ids=["any move", "only exchanges", "only one amount"],
)
def test_a_detour_keeps_its_amounts_although_zero_is_better_at_first(peak, ridge):
    def utility(x):
        if not all(x):
            return 100 - math.dist(x, [8, 0]) / 100
        return 100.001 - math.dist(x, peak) ** 2 / 10 - 9 * (abs(ridge(x)) > 1e-9)

    assert find_best(utility, [8.0, 0.0]) == pytest.approx(peak, rel=1e-3)


def test_a_detour_ends_at_the_edge_of_what_is_accepted():
    def utility(x):
        return 100 if x == 0 else 97.10001 + x if x <= 2.9 else None

    assert find_best(utility, 0.0) == pytest.approx(2.9, rel=1e-7)


def choose_tariff(tariffs):
    """Return a utility of [tariff, amount]. Each tariff is worse than the one before at the amount 3, but the
    fourth is best of all at 7.3.
    """

    def utility(report):
        rank = tariffs.index(report[0])
        return 101.3 - abs(report[1] - 7.3) if rank == 3 else 100 - rank - abs(report[1] - 3) / 100

    return utility


def test_the_best_other_choices_get_amounts_of_their_own():
    input_type = tuple[Literal[*range(9)], limited(float, ge=0, le=9)]
    best = find_best(choose_tariff([8, 7, 6, 5, 4, 3, 2, 1, 0]), [8, 3.0], input_type)
    assert best == pytest.approx([5, 7.3], rel=1e-3)


def test_another_role_gets_amounts_of_its_own_but_stays_doubtful():
    search = start_search(choose_tariff("wxyz"), ["w", 3.0], tuple[Literal[*"wxyz"], float])
    finish(search.run())
    finish(search.try_doubtful_values())
    assert (search.climb.gain, search.climb.doubtful_gain) == (0, pytest.approx(1.3, abs=0.01))


@pytest.mark.parametrize("amount", [3.0, 0.0])
def test_another_role_is_tried_with_the_true_amount_and_with_the_best(amount):
    payoffs = {(False, 3): 1, (False, 0): 2, (True, amount): 5}
    search = start_search(lambda report: payoffs.get(tuple(report)), [False, 3.0])
    finish(search.run())
    finish(search.try_doubtful_values())
    assert (search.climb.doubtful_entry, search.climb.doubtful_gain) == ([True, amount], 4)


@pytest.mark.parametrize(
    ("utility", "truth", "best"),
    [
        (lambda x: -abs(x - 2.3) if x <= 5 else None, 5.0, 2.3),
        (lambda x: -abs(x[0] - 2.3) - 9 * abs(x[1] - 4), [5.0, 4.0], [2.3, 4]),
        (lambda x: -abs(x[0] - 23) - 9 * abs(x[1] - 40) if x[0] <= 50 else None, [50, 40], [23, 40]),
        (spend([0.4, 0.6], [1, 3], 10), [10.0, 0.0], [4, 2]),
    ],
    ids=["one amount", "no budget", "whole numbers", "full budget"],
)
def test_a_nearby_search_scales_or_exchanges_amounts(utility, truth, best):
    search = start_search(utility, truth)
    finish(search.adjust_amounts())
    assert search.climb.best_entry == pytest.approx(best, rel=1e-3)


@pytest.mark.parametrize(
    ("payoffs", "is_exact"),
    [
        ({(False, 2): 0}, True),
        ({(False, 2): 0, (True, 1): 0}, True),
        ({(False, 2): 0, (True, 1): 2}, False),
        ({(False, 2): 0, (True, 1): CutOff}, False),
        ({(True, 1): 0}, False),
    ],
    ids=["one usable lie", "doubtful loss", "doubtful gain", "cut off", "no usable lie"],
)
def test_a_finite_search_is_exact_once_it_has_measured_every_report(payoffs, is_exact):
    def utility(report):
        if payoffs.get(tuple(report)) is CutOff:
            raise CutOff
        return 1 if report == [False, 1] else payoffs.get(tuple(report))

    search = start_search(utility, [False, 1], tuple[bool, Literal[1, 2]])
    finish(search.run())
    assert not search.is_exact
    finish(search.try_doubtful_values())
    assert search.is_exact == is_exact
