"""Test the grid on which the search for false inputs spends the rest of a stated number of runs."""

import pytest

from tests.studies.deviate.formulas import solitaire


def search(utility, truth=6.0, rivals=(4.0, 10.0), **options):
    game = solitaire(utility, truth, rivals=rivals)
    (finding,) = game.search_false_inputs(["a"], **options)
    return finding, game.tried


@pytest.mark.extended(but=["None-0--1", "400-0.5-1"])
@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize(("runs", "gain"), [(None, 0), (400, 0.5)])
def test_only_stated_runs_find_a_narrow_peak(runs, gain, sign):
    def utility(report):
        return 1.5 if 7.7 < sign * report < 7.8 else 1.0

    finding, _ = search(utility, sign * 6.0, [sign * 4.0, sign * 10.0], runs=runs)
    assert finding.gain == gain
    assert finding.not_checked == []


def test_the_grid_takes_400_runs_and_refines_twice_the_range():
    _, tried = search(lambda _: 1.0, runs=1000)
    # The inputs range from 4 to 10, so the grid goes from 1 to 13. The runs end amid its 512 steps.
    assert tried[-400] == 7.0
    assert (min(tried[-400:]), max(tried[-400:])) == (1 + 12 / 512, 13 - 12 / 256)


def test_the_grid_keeps_to_the_stated_limit():
    finding, _ = search(lambda _: 1.0, runs=100)
    assert finding.runs == 100


def test_whole_numbers_stay_whole_and_are_tried_once():
    _, tried = search(lambda _: 1.0, 6, [4, 10], runs=400)
    assert set(tried) >= set(range(1, 14)) - {6}
    assert len(tried) == len(set(tried))
    assert {type(report) for report in tried} == {int}


def test_a_search_that_has_found_a_gain_tries_no_grid():
    finding, tried = search(lambda report: 2.0 if report == 3.0 else 1.0, runs=400)
    assert finding.gain == 1
    assert 7.0 not in tried
