"""What the searches say that they have left out."""

import math
from typing import Any, Literal

import pytest

from tests.studies.deviate.declared import Order
from tests.studies.deviate.formulas import FormulaGame, StatedLies, finish, limited, solitaire
from vicinal._studies.deviate import coverage
from vicinal._studies.deviate.domain_search import DomainSearch


def assert_names(sentences, subject):
    """Assert that one sentence names the subject, or that there is none if the subject is None."""
    if subject is None:
        assert not sentences
    else:
        (sentence,) = sentences
        assert subject in sentence


@pytest.mark.parametrize(
    ("input_type", "truth", "gap", "notice"),
    [
        (str, "x", "Literal", None),
        (dict, {"name": "x"}, "Literal", None),
        (Literal["x", "y"], "x", None, None),
        (float, 2.0, None, None),
        (list[float], [2.0], None, None),
        (list[str], ["x", "y"], None, None),
        (list[Literal["x", "y"]], ["x", "y"], None, None),
        (Order, {"side": "buy", "price": 2.0, "owner": "x"}, None, " owner;"),
        (dict, {"on": True, "name": "x"}, None, " name;"),
        (dict, {"order": ["x", "y"], "name": "x"}, None, " name;"),
        (dict, {"bid": 2.0, "trip": {"route": ["x", "y"]}}, None, " trip.route;"),
        (list, ["x", 2.0], None, "the word"),
        (list[bool], [True], None, "not exact"),
        (dict, {}, None, "not exact"),
    ],
)
def test_undeclared_words_and_open_lengths_are_named(input_type, truth, gap, notice):
    game = solitaire(lambda _: 1, truth, input_type)
    assert_names(coverage.list_search_gaps(game, game.start_climb()), gap)
    assert_names(coverage.list_search_notices(game, "a"), notice)


@pytest.mark.parametrize("truth", ["x", ["x", 2.0]])
def test_a_mechanism_without_an_input_type_is_not_asked_to_declare_words(truth):
    game = solitaire(len, truth)
    game.is_direct = False
    assert (
        coverage.list_search_gaps(game, game.start_climb()) == coverage.list_search_notices(game, "a") == []
    )


@pytest.mark.parametrize(
    ("truth", "declaration", "gap"),
    [
        ([2.0], {"mechanism": StatedLies}, None),
        ([2.0, 3.0], {"mechanism": StatedLies}, "several numbers"),
        ([True] * 8, {}, None),
        ([True] * 9, {}, "256"),
        (["north", "east", "south", "west"], {}, None),
        ({"short": list("xy"), "long": list("vwxyz")}, {}, "5 items"),
    ],
)
def test_a_report_with_too_many_replies_is_named(truth, declaration, gap):
    assert_names(coverage.list_reply_gaps(solitaire(len, truth, **declaration), "a"), gap)


def list_rough_spots(utility, truth, input_type=Any, jumps_at_zero=False):
    game = solitaire(
        lambda report: utility(*report.values()), dict(zip("pqrst", truth, strict=False)), input_type
    )
    search = DomainSearch(game, game.start_climb())
    search.jumps_at_zero = jumps_at_zero
    reason = finish(coverage.find_rough_spot(search, game.domain.list_amounts(game.entry_of("a"))))
    return [] if reason is None else [reason]


# The utility, the report, and what makes a joint change of its numbers uncertain.
SPOTS = {
    "one number": (lambda p: 9 - abs(p - 2), [2.0], None),
    "a whole number": (lambda p, q: p + q, [2.0, 3], "whole"),
    "kink": (lambda p, q: 9 + p - abs(q + 3), [2.0, -3.0], "kink or a jump in q"),
    "valley": (lambda p, q: 9 + p + abs(q + 3), [2.0, -3.0], None),
    "all zero": (lambda p, q: 9 - max(p, 0) - max(q, 0), [0.0, 0.0], None),
    "flat above zero": (lambda p, q: 9 + p + min(q, 0), [-2.0, 0.0], "q has no effect"),
    "nearly zero": (lambda p, q: 9 + p - (q > 1e-9), [-2.0, 1e-9], None),
    "small units": (lambda p, q: 9 + p + q - (q > 1e-9), [2e-9, 1e-9], "jump in q"),
    "zero cannot grow": (lambda p, q, r: None if r else p + q, [2.0, 3.0, 0.0], None),
    "limit on the only amount": (lambda p, q: p - q if p <= 2 else None, [2.0, 0.0], None),
    "limit on one of two": (lambda p, q: p + q if q <= 3 else None, [2.0, 3.0], "change of q"),
    "unequal shares": (
        lambda p, q: 9 + math.log(-p) + 99 * math.log(q / -99) if p + q >= -100 else None,
        [-1.0, -99.0],
        None,
    ),
    "kink on a budget": (
        lambda p, q: -p - q - abs(p + 3) / 2 if p + q >= -5 else None,
        [-3.0, -2.0],
        "p and q",
    ),
}


@pytest.mark.parametrize(("utility", "truth", "reason"), SPOTS.values(), ids=SPOTS)
def test_the_reason_to_doubt_a_report_of_several_numbers_is_named(utility, truth, reason):
    assert_names(list_rough_spots(utility, truth), reason)


@pytest.mark.parametrize("bounds", [{"le": 3}, {"ge": 0, "le": 3}])
def test_a_declared_bound_is_no_reason_for_doubt(bounds):
    assert not list_rough_spots(lambda p, q: p + q, [2.0, 3.0], dict[str, limited(float, **bounds)])


@pytest.mark.parametrize(("count", "jumps", "reason"), [(4, True, None), (5, False, None), (5, True, "at 0")])
def test_fixed_costs_are_covered_for_up_to_four_numbers(count, jumps, reason):
    assert_names(list_rough_spots(lambda *x: sum(x), [2.0] * count, jumps_at_zero=jumps), reason)


@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize(
    ("input_type", "utility", "gap", "notice"),
    [
        (limited(float, le=9), lambda _: 1, "limit of runs", None),
        (float, lambda _: 1, None, "reports of 0"),
        (limited(float, le=9), abs, None, None),
        (limited(float, le=9), {2: 1}.get, "3 runs", None),
    ],
    ids=["a bound", "only zero", "a lie pays anyway", "all failed"],
)
def test_a_finding_says_what_its_limit_of_runs_left_out(input_type, utility, gap, notice, caplog):
    (finding,) = solitaire(utility, 2.0, input_type).search_false_inputs("a", runs=3)
    assert_names(finding.not_checked, gap)
    assert_names(finding.notices, notice)
    assert all(sentence in caplog.text for sentence in finding.not_checked + finding.notices)
    assert "reorder" not in caplog.text


@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize(
    ("utility", "runs", "is_named"), [(len, 4, True), (sum, 4, False), (len, None, False)]
)
def test_a_list_that_was_never_reshaped_is_named_unless_somebody_gains(utility, runs, is_named, caplog):
    solitaire(utility, [3.0, 2.0]).search_false_inputs(runs=runs)
    assert ("reorder" in caplog.text) == is_named


@pytest.mark.extended(only=["<lambda>-truth0-None", "<lambda>-truth3-no effect"])
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize(
    ("utility", "truth", "gap"),
    [
        (lambda x: 9 - (x[0] - 2) ** 2 - (x[1] - 3) ** 2, [2.0, 3.0], None),
        (lambda x: 9 - (x[0] - 2) ** 2 - abs(x[1] - 3), [2.0, 3.0], "kink"),
        (lambda x: 9 + 4 * x[0], [False, 3.0], "a gains 4"),
        (lambda _: 0, [0.0, 1.0], "no effect"),
        (len, list("vwxyz"), "5 items"),
    ],
)
def test_an_equilibrium_lists_and_logs_the_reasons_to_doubt_it(utility, truth, gap, caplog):
    found = solitaire(utility, truth).find_equilibria("a")
    assert (found[0].reports["a"], found[0].exact) == (truth, False)
    assert_names(found.not_checked, gap)
    assert caplog.messages == [f"not checked: {sentence}" for sentence in found.not_checked]


@pytest.mark.vicinal_unchecked
def test_an_equilibrium_is_not_exact_if_one_agent_had_no_usable_report():
    found = solitaire({True: 1}.get, True).find_equilibria()
    assert not found[0].exact
    assert_names(found.not_checked, "a had no")


def test_a_kink_is_forgotten_once_play_has_left_it():
    def utilities(a, b):
        if isinstance(a, str):
            return None
        power = 1 if b == "x" else 2
        return [9 - abs(a[0] - 2) ** power - (a[1] - 3) ** 2, 1 + (b == "y")]

    found = FormulaGame(utilities, [[2.0, 3.0], "x"], list[float] | Literal["x", "y"]).find_equilibria()
    assert (found[0].reports["b"], found.not_checked) == ("y", [])
