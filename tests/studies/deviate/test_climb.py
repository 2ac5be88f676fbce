"""Which reports one agent's climb tries, in which order, and which of them it keeps."""

import itertools
import math

import pytest

from tests.studies.deviate.formulas import StatedLies, finish, limited, solitaire
from vicinal._studies.deviate.cpu_limit import CutOff


def test_without_a_gain_the_steps_shrink_from_a_factor_of_two_to_a_thousandth():
    game = solitaire(lambda _: 1, {"x": 8.0, "y": -3.0})
    finish(game.start_climb().adjust_numbers())
    expected = []
    for factor in (2 ** (0.5**k) for k in range(10)):
        expected += [(8 / factor, -3), (8 * factor, -3), (8, -3 / factor), (8, -3 * factor)]
    assert [tuple(report.values()) for report in game.tried] == list(map(pytest.approx, expected))


def test_a_change_that_helps_is_repeated_and_all_others_are_tried_before_a_smaller_one():
    payoffs = {(8, 3): 1, (8, 6): 2, (8, 12): 3, (16, 12): 4}
    game = solitaire(lambda report: payoffs.get(tuple(report.values()), 0), {"x": 8.0, "y": 3.0})
    finish(itertools.islice(game.start_climb().adjust_numbers(), 11))
    assert [tuple(report.values()) for report in game.tried] == [
        *((4, 3), (16, 3), (8, 1.5), (8, 6), (8, 12), (8, 24)),
        *((4, 12), (16, 12), (32, 12), (16, 6), (16, 24)),
    ]


def test_reports_next_to_the_rivals_come_first():
    game = solitaire(lambda _: 1, 80, rivals=[60, 95])
    finish(game.start_climb().change_numbers())
    assert game.tried[:6] == [61, 59, 94, 96, 40, 160]


def test_an_endless_climb_towards_zero_leaves_every_other_run_to_distant_reports():
    game = solitaire(lambda x: -math.log(x) if 0 < x < 9 else None, 8.0, rivals=[100.0])
    finish(itertools.islice(game.start_climb().change_numbers(), 40))
    distant = game.list_distant_candidates("a")
    runs = [run for run, report in enumerate(game.tried) if report in distant]
    assert 10 <= runs[0] <= 30
    assert runs == list(range(runs[0], 40, 2))


@pytest.mark.parametrize("truth", [8, 8.0])
def test_a_distant_report_that_helps_starts_a_new_climb(truth):
    # Only the last distant report, that of the other sign, is one of these.
    game = solitaire({8: 1, -8: 2, -16: 3, -32: 4}.get, truth, rivals=[truth + 3])
    climb = game.start_climb()
    finish(climb.change_numbers())
    assert (climb.best_entry, climb.gain) == (-32, 3)


def test_the_climb_from_a_distant_report_is_not_interrupted_at_once():
    game = solitaire(lambda report: -min(report[0], 0), [8.0], rivals=[[108.0]])
    finish(itertools.islice(game.start_climb().change_numbers(), 40))
    after = game.tried[game.tried.index([-17]) :]
    assert {x for (x,) in after[:7]} <= {-17 * 2.0**power for power in range(-1, 7)}


def test_a_ranking_is_reordered_for_as_long_as_that_helps():
    game = solitaire(lambda ranking: sum(a < b for a, b in itertools.combinations(ranking, 2)), list("zyxwv"))
    climb = game.start_climb()
    finish(climb.reshape())
    assert climb.best_entry == list("vwxyz")


@pytest.mark.parametrize(("reduced", "best"), [(3, [16, 0]), (1, [5, 5])])
def test_the_true_list_is_reduced_after_another_has_helped_and_climbed_from_if_it_is_better(reduced, best):
    payoffs = {(8, 6): 1, (5, 5): 2, (8, 0): reduced, (16, 0): 4, (10, 5): 4}
    climb = solitaire(lambda bids: payoffs.get(tuple(bids)), [8.0, 6.0]).start_climb()
    finish(climb.try_entries([[5.0, 5.0]]))
    finish(climb.reshape())
    assert climb.best_entry == best


@pytest.mark.parametrize(("keep_rankings", "tried"), [(True, [[1, 0]]), (False, [[1, 1], [1, 0]])])
def test_a_broken_ranking_is_skipped_only_on_request(keep_rankings, tried):
    game = solitaire(sum, [0, 1])
    finish(game.start_climb(keep_rankings=keep_rankings).try_entries([[1, 1], [1, 0]]))
    assert game.tried == tried


def test_invalid_reports_cost_no_run_and_unusable_ones_are_counted():
    climb = solitaire({1: 1, 2: -math.inf, 4: 0}.get, 1, limited(int, le=5)).start_climb()
    finish(climb.try_entries([6]))
    assert (climb.runs, climb.has_only_failed) == (0, False)
    finish(climb.try_entries([2, 3]))
    assert (climb.runs, climb.skipped, climb.has_only_failed, climb.last_usable_result) == (2, 2, True, None)
    assert [x for x in range(-1, 8) if climb.has_dealt_with(x)] == [1, 2, 3, 6]
    finish(climb.try_entries([4]))
    assert (climb.usable_runs, climb.has_only_failed) == (1, False)


@pytest.mark.parametrize(
    ("declaration", "uses_domain", "tried"),
    [
        ({"input_type": limited(float, ge=-5)}, True, [-2, 2]),
        ({"input_type": limited(float, ge=-5)}, False, [2]),
        ({"input_type": float}, True, [2]),
        ({"mechanism": StatedLies}, True, [2]),
    ],
)
def test_only_the_declared_domain_admits_a_foreign_sign(declaration, uses_domain, tried):
    game = solitaire(abs, 1.0, **declaration)
    climb = game.start_climb(keep_signs=True)
    climb.uses_domain = uses_domain
    finish(climb.try_entries([-2.0, 2.0]))
    assert game.tried == tried
    assert (climb.has_dealt_with(-2.0), climb.has_dealt_with(3.0)) == (True, False)


def test_a_run_that_is_cut_off_is_named_and_rules_out_a_foreign_sign(caplog):
    def utility(report):
        if abs(report) == 7:
            raise CutOff
        return 1

    game = solitaire(utility, 1.0)
    climb = game.start_climb()
    finish(climb.try_entries([7.0, -2.0, -7.0, -3.0, 3.0]))
    assert (game.tried, climb.cut_off, climb.skipped) == ([7, -2, -7, 3], 2, 2)
    assert "value = -7" in caplog.text


@pytest.mark.parametrize("is_in_doubt", [False, True])
@pytest.mark.parametrize(("report", "counts"), [([-1e12, 2.0], False), ([-1e6, 2.0], True)])
def test_a_gain_within_the_rounding_of_a_declared_bound_is_ignored(report, counts, is_in_doubt):
    climb = solitaire(lambda bids: 1e-4 * (bids == report), [-1.0, 1.0]).start_climb()
    climb.uses_domain = True
    climb.is_in_doubt = is_in_doubt
    finish(climb.try_entries([report]))
    assert climb.gain + climb.doubtful_gain == 1e-4 * counts
    assert climb.sign_keeping_payoff == climb.gain


@pytest.mark.parametrize("payoff", [0, -math.inf])
def test_an_equal_payoff_is_no_gain_even_without_a_stake(payoff):
    climb = solitaire(lambda _: payoff, 1.0).start_climb()
    finish(climb.try_entries([2.0]))
    assert (climb.gain, climb.pays, climb.best_entry, climb.sign_keeping_entry) == (0, False, 1, 1)


def test_any_usable_report_beats_a_start_without_utility():
    climb = solitaire({1: -math.inf, 2: -5}.get, 1).start_climb()
    finish(climb.try_entries([2]))
    assert (climb.best_entry, climb.pays) == (2, True)


@pytest.mark.parametrize(("payoffs", "gain"), [([100.00001], 0), ([103, 102.5, 103.5], 3)])
def test_a_doubtful_gain_must_exceed_the_noise_and_be_worth_a_step(payoffs, gain):
    climb = solitaire(lambda report: report, 100.0).start_climb(negligible_gain=1.0)
    climb.is_in_doubt = True
    finish(climb.try_entries(payoffs))
    assert climb.doubtful_gain == gain
