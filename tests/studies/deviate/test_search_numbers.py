"""The numbers and verdicts of the searches for lies and equilibria, in games that can be solved by hand."""

import itertools
import math
from dataclasses import replace

import pytest

from tests.studies.deviate.formulas import finish, load, solitaire
from vicinal._studies.deviate import best_replies, equilibria, input_search
from vicinal._studies.deviate.climb import Climb
from vicinal._studies.deviate.coverage import find_rough_spot
from vicinal._studies.deviate.domain_search import DomainSearch
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, Say

TOLERANCE = 1e-3
VALUES = {"a": 2.0, "b": 5.0, "c": 3.0}
# The amount and the payment for each report. Other reports fail.
MENU = {
    2.0: (-3.0, -2.0),  # a's payoff is -4, and its stake 6 + 2
    5.0: (4.0, 15.0),  # b's payoff is 5, and its stake 20 + 15
    3.0: (0.0, 0.0),
    1.0: (1.0, 3.0),  # a would get -1, with the stake 5
    -1.0: (2.0, 2.0),  # 2, with the stake 6
    4.0: (-3.0, -2.01),  # -3.99, with the stake 8.01
}
SETTINGS = best_replies.PlaySettings("abc", 9, 9, iterations=8, tolerance=0.1, any_sign=False)


class Menu(DirectMechanism[float]):
    claims = Claims()

    def protocol(self, agent, report, routes):
        yield Say(report)
        amount, payment = MENU[report]
        return Allocation([amount], payment=payment)

    def utility(self, value, allocation):
        return value * allocation[0]


@pytest.fixture(scope="module")
def game():
    trials = InputTrials(load(Menu, VALUES.values(), **{"stopping.tolerance": TOLERANCE}))
    return trials, trials.run_honestly()


def try_reports(game, reports, agent="a", **options):
    trials, honest = game
    climb = Climb(trials, agent, honest, **options)
    list(climb.try_entries(reports))
    return climb


@pytest.mark.parametrize(("agent", "payoff", "stake", "scale"), [("a", -4, 8, 43 / 3), ("b", 5, 35, 35)])
def test_errors_and_tolerated_gains_follow_the_stake(game, agent, payoff, stake, scale):
    trials, honest = game
    result = replace(honest, numbers=honest.numbers | {"payment_scale": 7.0})
    assert (trials.payoff(result, agent), trials.measure_stake(result, agent)) == (payoff, stake)
    assert trials.estimate_error(result, agent) == pytest.approx(TOLERANCE * (stake + 7))
    tolerated = best_replies.measure_tolerated_gain(trials, result, SETTINGS, agent)
    assert tolerated == pytest.approx(0.1 * (scale + 7))


@pytest.mark.parametrize(
    ("reports", "options", "expected"),
    [
        ([5.0], {}, {"gain": 0, "pays": False, "noise": 0.008}),
        ([4.0], {}, {"gain": 0.01, "pays": False, "noise": 0.01601}),
        ([1.0, 4.0], {}, {"gain": 3, "pays": True, "noise": 0.013, "sign_keeping_gain": None}),
        ([-1.0, 1.0, 4.0], {}, {"gain": 6, "relative_gain": 1.5, "sign_keeping_gain": 3}),
        ([-1.0, 1.0], {"keep_signs": True}, {"gain": 3, "runs": 1}),
        ([1.0], {"negligible_gain": 3.0}, {"gain": 0}),
        ([1.0], {"negligible_gain": 2.9}, {"gain": 3}),
        ([2.0, 1.0, 9.0, 1.0, 5.0, 9.0], {}, {"runs": 3, "skipped": 1, "usable_runs": 2}),
        ([1.0, 5.0], {"agent": "b"}, {"gain": 0, "relative_gain": 0}),
        ([-1.0], {"agent": "c"}, {"gain": 4, "relative_gain": None, "sign_keeping_gain": 0}),
    ],
)
def test_the_finding_after_some_reports(game, reports, options, expected):
    finding = input_search._describe_climb(game[0], try_reports(game, reports, **options), None)
    assert {name: getattr(finding, name) for name in expected} == pytest.approx(expected)


@pytest.mark.parametrize(
    ("report", "bound", "shown"), [(1.0, 5.0, 5.0), (1.0, 2.99, 2.99), (1.0, 2.98, None), (5.0, -0.001, 0.0)]
)
def test_a_bound_is_dropped_if_the_gain_exceeds_it_by_more_than_noise(game, report, bound, shown):
    assert input_search._describe_climb(game[0], try_reports(game, [report]), bound).bound == shown


@pytest.mark.parametrize(("doubtful", "gain", "runs"), [([-1.0, 3.0], 6, 3), ([4.0], 0, 2), ([9.0], 0, 1)])
def test_a_doubtful_gain_counts_from_the_truth_if_it_beats_the_best_lie(game, doubtful, gain, runs):
    climb = try_reports(game, [1.0])
    climb.is_in_doubt = True
    list(climb.try_entries(doubtful))
    assert (climb.gain, climb.doubtful_gain, climb.runs, climb.skipped) == (3, gain, runs, 0)


@pytest.mark.parametrize(("margins", "order"), [({}, "bac"), ({"a": 2.0, "b": 1.0, "c": -3.0}, "cab")])
def test_agents_with_most_at_stake_are_searched_first(game, margins, order):
    assert input_search._choose_agents(*game, "abc", margins) == (list(order), [])


@pytest.mark.parametrize(("optimum", "ratio"), [(56.0, 0.25), (0.0, None), (-7.0, None), (None, None)])
def test_an_equilibrium_has_the_true_welfare_and_the_largest_remaining_gain(game, optimum, ratio):
    replies = best_replies.BestReplies(*game, SETTINGS, print)
    replies.last_searches = [try_reports(game, [-1.0], agent) for agent in "bac"]
    found = equilibria._describe_settled_play(replies, optimum)
    assert (found.welfare, found.welfare_ratio, found.remaining_gain, found.exact) == (14, ratio, 6, False)
    assert found.payment == {"a": -2, "b": 15, "c": 0}


@pytest.mark.parametrize(
    ("amount", "payment", "is_same"), [(1.09, 0.019, True), (1.11, 0.0, False), (1.0, -0.021, False)]
)
def test_outcomes_are_the_same_within_a_hundredth(amount, payment, is_same):
    # Amounts are compared with the largest, 10, and these payments with a hundredth of the welfare.
    first = equilibria.Equilibrium({}, {"a": [1.0, -10.0]}, {"a": 0.0}, 0.0, -200.0, None)
    second = replace(first, allocation={"a": [amount, -10.0]}, payment={"a": payment})
    assert equilibria._have_same_outcome(first, second) == is_same


FALLING = [8, 7, 6, 5, 4, 3, 2, 1]


@pytest.mark.parametrize(
    ("reports", "gains", "ending", "step"),
    [
        # The largest true number is 5.
        ([-5e6, -5.1e6], [2, 1], "runs away", 1),
        ([9, 8, 7, 10, 20, 30, 40, -51], FALLING, "runs away", 1),
        ([9, 8, 7, 10, 20, 30, 40, 50], FALLING, "out of iterations", 1),
        ([9, 8, 7, 10, 30, 20, 40, 51], FALLING, "out of iterations", 1),
        ([9, 8, 7, 10, 20, -20, 40, 51], FALLING, "out of iterations", 1),
        ([9, 8, 11, 10, 20, 30, 40, 51], FALLING, "runs away", 1),
        ([6, 7, 6, 8, 9, 10, 11, 12], FALLING, "cycles", 1 / 2),
        ([6, 2, 6, 2, 6, 2, 6, 2], FALLING, "cycles", 1 / 8),
        ([6, 7, 6 + 1e-12], [3, 2, 1], None, 1 / 2),
        ([6, 7, 6 + 1e-6], [3, 2, 1], None, 1),
        ([6, 7, 8, 9, 10], [9, 2, 5, 2, 3], None, 1 / 2),
        ([6, 7, 8, 9, 10], [9, 2, 5, 1, 3], None, 1),
        ([6, 7, 8], [1, 2, 3], None, 1),
    ],
)
def test_the_course_of_play_decides_its_ending_and_its_step(game, reports, gains, ending, step):
    replies = best_replies.BestReplies(*game, SETTINGS, print)
    replies._history.append(VALUES)
    _, mover = replies.last_searches = [try_reports(game, [], agent) for agent in "ba"]
    endings = []
    for report, gain in zip(reports, gains, strict=True):
        replies.trials = replies.trials.with_entry("a", float(report))
        mover.best_payoff = mover.start_payoff + gain
        endings.append(replies._review_iteration())
    assert (endings, replies._step) == ([None] * (len(reports) - 1) + [ending], step)


def test_a_shortened_step_moves_only_floats_part_of_the_way():
    first = {"bids": [2.0, -1.0], "count": 1, "tail": [1.0]}
    last = {"bids": [10.0, -5.0], "count": 5, "tail": [3.0, 4.0]}
    assert best_replies._interpolate(first, last, 0.25) == last | {"bids": [4.0, -2.0]}


FORMS = [None, 1.0, [2.0], [2.0, 3.0], {"bid": 2.0}, {"ask": 3.0}]


def test_a_shortened_step_goes_all_the_way_to_a_report_of_another_form():
    for first, last in itertools.permutations(FORMS, 2):
        assert best_replies._interpolate(first, last, 0.25) == last


def test_reports_repeat_only_if_all_their_parts_agree_up_to_rounding():
    for first, second in itertools.product([*FORMS, [2.0, 4.0], {"bid": 2.0, "ask": 3.0}], repeat=2):
        assert best_replies._are_close(first, second) == (first is second)
    assert best_replies._are_close({"bids": [0.1 + 0.2]}, {"bids": [0.3]})


def require(is_allowed):
    return 0.0 if is_allowed else -math.inf


# Payoffs by the distances from the true report, each with whether it is smooth there.
SURFACES = {
    "peak": (lambda x, y: -(x**2) - 2 * y**2, True),
    "slope": (lambda x, y: 3 * x - 2 * y, True),
    "kink in the first": (lambda x, y: -abs(x) - y**2, False),
    "kink in the second": (lambda x, y: -(x**2) - abs(y), False),
    "flat on one side": (lambda x, y: -(x**2) - max(y, 0) ** 2, False),
    "limit on one": (lambda x, y: require(x <= 0) + x - y**2, False),
    "budget": (lambda x, y: require(x - 2 * y <= 0) + x - 2 * y - x**2, True),
    "two budgets": (lambda x, y: require(x - 2 * y <= 0 and 3 * x - y <= 0) + x - y, False),
}


def start_on(surface, truth):
    def utility(report):
        return 10 + SURFACES[surface][0](report[0] - 2, report[1] + 3)

    trials = solitaire(utility, truth)
    return trials, trials.run_honestly()


@pytest.mark.parametrize("surface", SURFACES)
def test_joint_changes_count_as_covered_only_where_the_payoff_is_smooth(surface):
    trials, honest = start_on(surface, [2.0, -3.0])
    search = DomainSearch(trials, Climb(trials, "a", honest))
    reason = finish(find_rough_spot(search, trials.domain.list_amounts([2.0, -3.0])))
    assert (reason is None) == SURFACES[surface][1]


@pytest.mark.parametrize(
    ("source", "to_edge", "expected"),
    [(0, False, [1.5, -2.5]), (0, True, [1.5, -3.25]), (1, True, [3.5, -2.25])],
)
def test_a_transfer_keeps_the_sum_or_follows_the_prices_of_a_budget(source, to_edge, expected):
    trials, honest = start_on("budget", [2.0, -3.0])
    search = DomainSearch(trials, Climb(trials, "a", honest))
    moved = finish(search.transfer((source,), (1 - source,), 0.25, [2.0, -3.0], to_edge=to_edge))
    assert moved == pytest.approx(expected, abs=0.01)


def test_an_amount_moves_up_to_a_nearby_limit():
    trials, honest = start_on("limit on one", [1.998, -3.0])
    search = DomainSearch(trials, Climb(trials, "a", honest))
    assert finish(search._approach_edges([1.998, -3.0])) == pytest.approx([2, -3])
