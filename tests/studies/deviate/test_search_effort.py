"""Which agents the search for false inputs tries, how many runs each gets, and how it ranks the findings."""

import itertools
import math
from typing import Literal

import pytest

import vicinal
from tests.studies.deviate.formulas import FormulaGame, Prize, StatedLies, limited, load, solitaire
from vicinal._studies.deviate.input_search import search_scenario


def count_runs(findings):
    return {finding.agent: finding.runs for finding in findings}


def test_three_agents_with_most_at_stake_get_all_runs_and_nine_a_short_try():
    # The stakes fall from a to m, and l and m barely gain. The last three lose, and n bids least of them.
    utilities = [*range(40, 27, -1), 0, 0, 0]
    payments = [*range(20, 9, -1), 10.5, 10.5]
    utilities[10] = -1  # k has a small stake and a large loss
    payments[10] = 30
    game = FormulaGame(lambda *_: utilities, [5.0] * 13 + [1.0, -3.0, 2.0], payments=payments)
    runs = count_runs(game.search_false_inputs(runs=12))
    assert [i for i in sorted(runs) if runs[i] == 12] == list("abc")
    assert [i for i in sorted(runs) if 1 < runs[i] < 12] == list("defghlmop")


@pytest.mark.parametrize(
    ("payments", "margins", "agents"),
    [([], {}, "abc"), ([0, 0, 1], {}, "bcd"), ([], {"a": 7, "b": 1, "c": -5, "d": 6}, "acd")],
    ids=["no money", "stakes", "taxes above VCG"],
)
def test_other_mechanisms_than_one_class_ones_try_only_three_agents(payments, margins, agents):
    game = FormulaGame(lambda *_: [-1, 2, 3, 4], [5.0] * 4, payments=payments)
    game.is_direct = False
    game.compare_with_vcg = lambda: margins
    assert count_runs(game.search_false_inputs(runs=1)) == dict.fromkeys(agents, 1)


def test_a_one_class_mechanism_without_money_still_goes_by_the_stakes():
    runs = count_runs(FormulaGame(lambda *_: [-1, 2, 3, 4], [5.0] * 4).search_false_inputs(runs=12))
    assert runs["a"] < runs["b"] == runs["c"] == runs["d"]


def test_an_agent_without_a_valid_lie_does_not_stop_the_search():
    game = solitaire(lambda _: 1, 2, Literal[2] | list[int], rivals=[[1]], mechanism=StatedLies)
    game.domain = None
    assert count_runs(game.search_false_inputs(runs=1)) == {"b": 1, "a": 0}


def test_every_named_agent_gets_all_runs():
    findings = FormulaGame(lambda *_: range(5), [5.0] * 5).search_false_inputs(list("abde"), runs=12)
    assert count_runs(findings) == dict.fromkeys("abde", 12)


def test_the_three_most_successful_agents_of_the_short_try_continue():
    gains = [0, 0, 0, 4, 2, 1, 3, 0]

    game = FormulaGame(
        lambda *reports: [90 - k + gains[k] * (x != 8) for k, x in enumerate(reports)],
        [8.0] * 8,
        mechanism=StatedLies,
    )
    runs = count_runs(game.search_false_inputs(runs=14))
    assert list(runs)[:4] == list("dgef")
    assert {i for i in runs if runs[i] == 14} == set("abcdeg")
    assert max(runs.values()) == 14
    assert set(count_runs(game.search_false_inputs(runs=1)).values()) == {1}


def test_after_a_short_try_amounts_are_moved_only_for_an_agent_that_gains():
    game = FormulaGame(
        lambda *reports: [
            90 - k + (k == 4 and r["y"] != 8) + 5 * (r["x"] > 0 == r["y"]) for k, r in enumerate(reports)
        ],
        [{"x": 0.0, "y": 8.0}] * 5,
    )
    gains = {finding.agent: finding.gain for finding in game.search_false_inputs()}
    assert gains == {"a": 5, "b": 5, "c": 5, "d": 0, "e": 6}


@pytest.mark.extended(but=["kinds0"])
@pytest.mark.parametrize("kinds", list(itertools.permutations([2.0, ["x", "y"], {"on": True}]))[::2])
def test_agents_with_numbers_rankings_and_choices_do_not_compete_for_places(kinds):
    inputs = [kinds[0]] * 12 + [*kinds, None]
    findings = FormulaGame(lambda *_: range(20, 4, -1), inputs).search_false_inputs(runs=1)
    assert len(findings) == 14
    assert {"n", "o"} <= count_runs(findings).keys()


def test_by_default_an_endless_search_gets_the_documented_runs():
    count = itertools.count(1)
    game = solitaire(lambda _: next(count), [3.0, 2.0])
    (finding,) = game.search_false_inputs("a")
    assert finding.runs == 40 + 12 + len(game.domain.list_declared_entries([3.0, 2.0])) + 100


@pytest.mark.vicinal_unchecked
def test_a_doubtful_gain_is_named_beside_the_certain_one(caplog):
    (finding,) = solitaire(
        lambda r: 1 + 4 * r["seller"] + (r["bid"] == 4), {"seller": False, "bid": 8}
    ).search_false_inputs("a")
    assert (finding.gain, finding.input) == (1, {"bid": 4})
    assert (finding.doubtful_gain, finding.doubtful_input) == (5, {"seller": True, "bid": 4})
    assert "not checked: a gains 5" in caplog.text


def test_by_default_every_declared_value_is_tried():
    (finding,) = solitaire(lambda x: x == 199, 3, limited(int, ge=0, le=200)).search_false_inputs("a")
    assert (finding.input, finding.runs, finding.exact) == ({"value": 199}, 200, True)
    assert (finding.not_checked, finding.doubtful_gain, finding.doubtful_input) == ([], None, None)


@pytest.mark.parametrize("runs", [1, 3, 5])
def test_a_stated_limit_covers_all_kinds_of_lies_together(runs):
    game = solitaire("stuvwxyz".index, "s", Literal[*"stuvwxyz"], rivals=["t", "u"])
    assert count_runs(game.search_false_inputs("a", runs)) == {"a": runs}


def test_stated_lies_replace_the_declared_values():
    game = solitaire(lambda x: x == 1234, "x", mechanism=StatedLies)
    (finding,) = game.search_false_inputs("a")
    assert (game.tried, finding.gain, finding.exact, len(finding.notices)) == ([0, 1234], 1, False, 1)


@pytest.mark.vicinal_unchecked
def test_a_gain_ranks_before_larger_noise_and_an_untested_agent_comes_last(caplog):
    game = FormulaGame(lambda a, b, c, d: None if a else [1, 0, 1e9 + 5 * c, 1 + d], [False] * 4)
    ranking = [(finding.agent, finding.pays) for finding in game.search_false_inputs()]
    assert ranking == [("d", True), ("c", False), ("b", False), ("a", False)]
    assert "not checked: the gain of a" in caplog.text


@pytest.mark.parametrize(
    ("payoffs", "words"),
    [
        ({-8: 15, 4: 12}, "gains 2 with value = 4"),
        ({-8: 15, 4: 10 + 1e-6}, "gains nothing"),
        ({-8: 10 + 1e-6}, None),
        ({4: 12}, None),
    ],
)
def test_a_profitable_foreign_sign_is_logged_with_the_best_lie_without(payoffs, words, caplog):
    solitaire(lambda x: payoffs.get(x, 10), 8.0).search_false_inputs("a")
    assert words in caplog.text if words else not caplog.text


def test_progress_is_shown_after_each_run():
    lines = []
    (finding,) = search_scenario(load(Prize, [[2, 2, 2], [2, 2, 2]]), ["a"], progress=lines.append)
    assert len(lines) == finding.runs > 0


@pytest.mark.parametrize(
    ("arguments", "options", "message"),
    [
        ((abs, 2.0), {"runs": 0}, "runs = 0"),
        ((abs, 2.0), {"agents": "ab"}, "ab is no agent"),
        ((abs, 2.0, float | str, ["x"]), {"agents": ["a", 7]}, "7 is no agent"),
        ((len, "x"), {}, "no agent has .*Literal"),
        ((len, {}), {}, "no agent has .*the strategies of"),
        ((abs, 2.0, object, ["x", None]), {"agents": ["a", "b", "c"]}, "agent b has no .*Literal"),
        ((abs, 2, Literal[2]), {}, "no other private input is valid"),
        ((lambda _: -math.inf, 2.0), {}, "agent a is not defined"),
    ],
)
def test_a_search_that_cannot_start_names_the_cause(arguments, options, message):
    with pytest.raises(vicinal.UserError, match=message):
        solitaire(*arguments).search_false_inputs(**options)


def test_an_argument_that_does_not_describe_the_problem_is_refused():
    with pytest.raises(TypeError, match=r"search_false_inputs\(\) has no argument 'lockstep'"):
        vicinal.search_false_inputs("star-9", lockstep=True)
