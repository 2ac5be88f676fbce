"""The course and the results of best replies, in games whose payoffs are formulas."""

import itertools
import math
from typing import Annotated, Literal

import pytest
from annotated_types import Predicate

import vicinal
from tests.studies.deviate.formulas import TOLERANCE, FormulaGame, StatedLies, limited, solitaire
from vicinal._studies.deviate import equilibria
from vicinal._studies.deviate.cpu_limit import CutOff

Move = Literal["x", "y", "z"]
PENNIES = {"xx": (1, 3), "xy": (3, 1), "yx": (3, 1), "yy": (1, 3)}


def table_game(payoffs, start, input_type=Move):
    """Return the game with these payoffs by the two moves. Other moves pay nothing."""
    return FormulaGame(lambda a, b: payoffs.get(a + b, (0, 0)), list(start), input_type)


def list_course(play):
    return ["".join(reports.values()) for reports in play.reports]


def test_a_play_records_its_reports_its_largest_gains_and_its_runs(caplog):
    game = table_game({"xx": (1, 1), "yx": (3, 1), "yy": (3, 6), "zy": (4, 6), "zz": (4, 9)}, "xx")
    found = game.find_equilibria()
    (play,) = found.plays
    assert (list_course(play), play.gains) == (["xx", "yx", "yy", "zz"], [2, 5, 3])
    assert play.runs == len(game.tried)
    assert (found[0].welfare, found[0].exact, found.profiles, found.exact) == (13, True, 0, False)
    assert not caplog.text


def test_agents_take_turns_in_the_given_order():
    game = table_game({"xx": (1, 1), "yy": (1, 1)}, "xy")
    assert list_course(game.find_equilibria(["b", "a", "b"]).plays[0]) == ["yx", "xx"]


@pytest.mark.extended(but=["0.1-0.1-a declared word", "None-1e-08-the rival's word"])
@pytest.mark.parametrize("rival", ["x", "y"], ids=["a declared word", "the rival's word"])
@pytest.mark.parametrize(("tolerance", "limit"), [(0.1, 0.1), (None, TOLERANCE / 100)])
def test_an_agent_keeps_its_report_unless_it_gains_more_than_the_tolerance(tolerance, limit, rival):
    for share, report, remaining in ((0.9, "x", 0.9 * 5 * limit), (1.1, "y", 0)):
        game = solitaire({"x": 5, "y": 5 + share * 5 * limit}.get, "x", Move, [rival])
        (found,) = game.find_equilibria("a", tolerance=tolerance)
        assert (found.reports["a"], found.remaining_gain) == (report, pytest.approx(remaining))


def test_nobody_moves_in_a_game_without_stakes():
    (play,) = table_game({}, "xy").find_equilibria().plays
    assert (play.ending, list_course(play)) == ("settled", ["xy"])


@pytest.mark.parametrize("reply", [8.0, 2048.0])
def test_the_truth_and_its_multiples_stay_within_reach_of_a_report_of_zero(reply):
    payoffs = {(8, False): (1, 1), (0, False): (2, 1), (0, True): (2, 2), (reply, True): (3, 1)}
    game = FormulaGame(lambda a, b, _: [*payoffs.get((a["x"], b), (0, 0)), 0], [{"x": 8.0}, False, 11.0])
    assert game.find_equilibria(["a", "b"])[0].reports == {"a": {"x": reply}, "b": True, "c": 11}


@pytest.mark.parametrize(
    ("input_type", "any_sign", "best"),
    [(float, False, 0), (float, True, -2), (limited(float, ge=-9), False, -2)],
)
def test_reports_keep_their_sign_unless_asked_or_declared(input_type, any_sign, best):
    game = solitaire(lambda x: 99 - (x + 2) ** 2 / (99 if x < -2 else 1), 1.0, input_type)
    (found,) = game.find_equilibria("a", any_sign=any_sign)
    assert found.reports["a"] == pytest.approx(best, abs=0.02)


@pytest.mark.parametrize("rival", [{"ask": 0.0}, {"bid": 5.0}], ids=["all zero", "another key"])
def test_an_agent_lies_even_if_its_number_is_zero_and_no_rival_has_another(rival):
    game = solitaire(lambda report: 9 - abs(report["ask"] - 4), {"ask": 0.0}, rivals=[rival])
    assert game.find_equilibria()[0].reports["a"] == {"ask": 4}
    assert game.search_false_inputs()[0].gain == 4


def test_play_adopts_a_stated_lie(caplog):
    (found,) = solitaire(lambda x: 1 + (x == 1234), 5, mechanism=StatedLies).find_equilibria("a")
    assert (found.reports["a"], found.exact) == (1234, False)
    assert "states its lies" in caplog.text


@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize("runs", [1, 3])
def test_the_limit_of_runs_covers_the_declared_values_too(runs):
    found = solitaire(len, "s", Literal[*"stuvwxyz"], ["t"]).find_equilibria("a", runs)
    assert (found.plays[0].runs, found[0].exact) == (runs, False)
    assert f"limit of {runs} run" in found.not_checked[0]


@pytest.mark.vicinal_unchecked
def test_the_limit_of_runs_ends_a_climb():
    found = solitaire(lambda _: 1, 8.0).find_equilibria("a", runs=5)
    assert (found.plays[0].runs, len(found.not_checked)) == (5, 1)


def test_a_reply_gets_more_than_200_runs_with_the_declared_values():
    found = solitaire(lambda _: 1, 3, limited(int, ge=0, le=210)).find_equilibria("a")
    assert (found.plays[0].runs, found[0].exact, found.not_checked) == (210, True, [])


def test_a_search_that_was_cut_short_is_completed_before_play_settles(monkeypatch):
    monkeypatch.setattr(equilibria, "DEFAULT_REPLY_RUNS", 3)
    (found,) = solitaire(lambda x: 1 + (8.6 < x < 8.9), 8.0).find_equilibria("a")
    assert 8.6 < found.reports["a"] < 8.9


def test_shorter_steps_settle_best_replies_that_overshoot_for_ever():
    # The best replies a = b and b = 16 / a jump between 2 and 8, and meet at 4.
    game = FormulaGame(lambda a, b: [99 - (a - b) ** 2, 99 - (a * b - 16) ** 2], [8.0, 2.0])
    (found,) = game.find_equilibria(tolerance=1e-4)
    assert found.reports == pytest.approx({"a": 4, "b": 4}, rel=0.03)


def test_a_shorter_step_is_taken_only_if_it_gains():
    def utilities(a, b):
        return [1 + (a == b), 1 + (a != b)] if {a, b} <= {1, 2} else None

    game = FormulaGame(utilities, [1.0, 2.0], Literal[1.0, 2.0])
    (play,) = game.find_equilibria().plays
    assert play.ending == "cycles"
    assert len(play.gains) < equilibria.DEFAULT_ITERATIONS
    assert all(before != after for before, after in itertools.pairwise(play.reports))


def test_a_long_cycle_of_whole_numbers_is_recognised():
    game = FormulaGame(lambda a, b: [a == (b + 1) % 6, b == a], [0, 0], Literal[*range(6)])
    assert game.find_equilibria(iterations=14).plays[0].ending == "cycles"


def test_a_declared_value_leads_out_of_a_cycle_if_iterations_are_left():
    game = table_game(PENNIES | {"zx": (5, 5)}, "yx")
    (play,) = game.find_equilibria().plays
    assert (play.ending, list_course(play)) == ("settled", ["yx", "yy", "xx", "yy", "xx", "zx"])
    (play,) = game.find_equilibria(iterations=3).plays
    assert (play.ending, len(play.gains)) == ("cycles", 3)


@pytest.mark.parametrize(("iterations", "ending"), [(2, "out of iterations"), (9, "runs away")])
def test_growing_reports_run_away_only_after_several_iterations(iterations, ending):
    # Each wants to double the other's number.
    game = FormulaGame(lambda a, b: [a if a <= 2 * b else 0, b if b <= 2 * a else 0], [1, 1])
    assert game.find_equilibria(iterations=iterations).plays[0].ending == ending


def test_an_agent_without_utility_moves_to_any_report_that_has_one():
    game = table_game({"xx": (-math.inf, 1), "yx": (1, 1), "yy": (1, 2)}, "xx")
    (play,) = game.find_equilibria().plays
    assert (list_course(play), play.gains) == (["xx", "yx", "yy"], [None, 1])


@pytest.mark.parametrize(
    ("utilities", "ending", "words", "last"),
    [
        (lambda a, b: [-math.inf, 1 + b], "undefined", "no utility", True),
        (lambda a, b: None if a or b else [1, 1], "untested", "nothing was tested", False),
    ],
)
def test_no_profiles_are_run_if_play_ends_without_utility_or_lies(utilities, ending, words, last, caplog):
    found = FormulaGame(utilities, [False, False]).find_equilibria()
    assert (found, found.plays[0].ending, found.profiles) == ([], ending, 0)
    assert found.plays[0].reports[-1] == {"a": False, "b": last}
    assert words in caplog.text


def test_each_unsettled_play_is_named_with_its_last_gain_or_its_largest_report():
    reports = [{"a": 1.0, "b": 2.0}, {"a": -7e6, "b": 3.0}]
    courses = [
        ("runs away", [1]),
        ("settled", []),
        ("out of iterations", [9, 0.25]),
        ("out of iterations", [None]),
    ]
    plays = [equilibria.Play(ending, reports, gains, 0) for ending, gains in courses]
    expected = [("truth", "-7e+06"), ("start 2", "0.25"), ("start 3", "inf")]
    for line, (start, number) in zip(equilibria.describe_unsettled_plays(plays), expected, strict=True):
        assert start in line
        assert number in line


def test_random_starts_find_each_outcome_once_and_the_worst_first():
    game = table_game({"xx": (5, 5), "yy": (1, 2), "zz": (3, 4)}, "xx")
    found = game.find_equilibria(starts=12)
    assert ([one.welfare for one in found], len(found.plays)) == ([3, 7, 10], 13)
    assert list_course(found.plays[0]) == ["xx"]
    assert game.find_equilibria(starts=2).plays == found.plays[:3]


@pytest.mark.extended(only=["8.0-declaration1-<lambda>", "8.0-declaration2-<lambda>"])
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize(
    ("truth", "declaration", "is_possible"),
    [
        (8.0, {"input_type": limited(float, ge=-1e3, le=1e3)}, lambda x: 8 / 64 <= x <= 8 * 64),
        (8.0, {"input_type": float}, lambda x: 8 / 64 <= x <= 8 * 64),
        (8.0, {"mechanism": StatedLies}, lambda x: 8 / 64 <= x <= 8 * 64),
        (1, {"input_type": limited(int, ge=-99, le=99)}, lambda x: 0 <= x <= 64),
        (9, {"input_type": Literal[9, -5, -70]}, lambda x: x in (9, -5, -70)),
        ([True, 8.0], {}, lambda x: x[0]),
        (list("xyz"), {}, lambda x: sorted(x) == list("xyz")),
    ],
)
def test_random_starts_differ_but_keep_to_nearby_numbers_and_certain_lies(truth, declaration, is_possible):
    found = solitaire(lambda _: 1, truth, **declaration).find_equilibria("a", runs=1, starts=6)
    starts = [play.reports[0]["a"] for play in found.plays[1:]]
    assert len(set(map(str, starts))) > 1
    assert all(map(is_possible, starts))
    assert any("limit of 1 run" in gap for gap in found.not_checked)


def test_if_play_cycles_the_profiles_give_each_outcome_once_with_its_remaining_gain(caplog):
    stable = {"uu": (8, 8), "vv": (6, 5), "ww": (6, 5), "uz": (-1, 8.5), "tt": (-math.inf, 4)}
    payoffs = {a + b: (0, 0) for a in "xy" for b in "tuvwz"} | PENNIES | stable
    game = FormulaGame(lambda a, b: payoffs.get(a + b), ["x", "y"], Literal[*"tuvwxyz"])
    found = game.find_equilibria(tolerance=0.1)
    assert [(one.welfare, one.remaining_gain, one.exact) for one in found] == [(11, 0, True), (16, 0.5, True)]
    assert (found.profiles, found.exact) == (49, True)
    assert "all 49 profiles" in caplog.text
    assert "there is no" not in caplog.text
    assert "not exact" not in caplog.text


@pytest.mark.parametrize("has_equilibrium", [True, False])
def test_profiles_without_the_doubtful_changes_are_not_exact(has_equilibrium, caplog):
    payoffs = PENNIES | {"zz": (0, 0) if has_equilibrium else None}
    game = FormulaGame(
        lambda a, b: payoffs.get("xyz"[a[1]] + "xyz"[b[1]]), [[True, 0]] * 2, tuple[bool, Literal[0, 1, 2]]
    )
    found = game.find_equilibria()
    assert ([one.exact for one in found], found.profiles, found.exact) == (
        [False] * has_equilibrium,
        9,
        False,
    )
    assert ("not exact" in caplog.text) == has_equilibrium
    assert "all 9 profiles" not in caplog.text


def test_the_profiles_are_run_if_play_cycles_from_some_start():
    game = table_game(PENNIES | dict.fromkeys(["zz", "xz", "yz"], (-math.inf, 0)), "zz")
    found = game.find_equilibria(starts=3)
    assert ({play.ending for play in found.plays}, found.profiles) == ({"undefined", "cycles"}, 9)


def test_progress_is_shown_after_each_run_and_each_profile(monkeypatch):
    game = table_game(PENNIES | {"zz": None}, "xy")
    monkeypatch.setattr(equilibria, "InputTrials", lambda _: game)
    lines = []
    found = equilibria.search_equilibria(game.base, equilibria.EquilibriumOptions(), lines.append)
    assert len(lines) == found.plays[0].runs + 9
    assert "iteration 1" in lines[0]


def test_a_profile_that_fails_validation_is_no_equilibrium():
    found = table_game(PENNIES, "xy", Annotated[Move, Predicate("z".__ne__)]).find_equilibria()
    assert (found, found.profiles, found.exact) == ([], 9, True)


def test_a_profile_that_is_cut_off_leaves_the_question_open(caplog):
    def utilities(a, b):
        if a == b == "z":
            raise CutOff
        return PENNIES.get(a + b)

    found = FormulaGame(utilities, ["x", "y"], Move).find_equilibria()
    assert (found, found.profiles, found.exact) == ([], 0, False)
    assert "cut off" in caplog.text


@pytest.mark.parametrize(("top", "runs", "words"), [(64, 9, "up to 9; allow"), (65, 9999, "up to 4096; let")])
def test_no_limit_of_runs_admits_more_than_4096_profiles(top, runs, words, caplog):
    game = FormulaGame(lambda a, b: [a, b], [1, 1], limited(int, ge=1, le=top))
    assert game.find_equilibria(runs=runs, iterations=1).profiles == 0
    assert words in caplog.text


@pytest.mark.parametrize("declaration", [{}, {"mechanism": StatedLies}])
def test_no_profiles_are_run_if_one_agent_has_infinitely_many_reports(declaration):
    found = solitaire(int, False, rivals=[2.0], **declaration).find_equilibria(runs=5, iterations=1)
    assert (found, found.profiles, found.exact) == ([], 0, False)


@pytest.mark.parametrize(
    ("name", "value"),
    [("runs", 0), ("starts", None), ("iterations", 1.5), ("tolerance", 0), ("tolerance", 1)],
)
def test_an_option_out_of_range_is_refused(name, value):
    with pytest.raises(vicinal.UserError, match=f"{name} = {value}"):
        table_game({}, "xy").find_equilibria(**{name: value})
