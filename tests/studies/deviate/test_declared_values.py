"""The values that an input's type declares, and the doubtful changes, as ``search_false_inputs`` lists
them.
"""

import math
from dataclasses import dataclass
from typing import Any, Literal, NotRequired, TypedDict

import pytest

from tests.studies.deviate.declared import Ask, Bid, Order, Ticket
from tests.studies.deviate.formulas import describe, limited

Word = Literal["x", "y", "z"]


@dataclass
class Offer:
    size: Literal[1, 5]
    limit: float | None


@dataclass
class Switch:
    on: bool = False


class Lamp(TypedDict):
    on: bool
    dimmed: NotRequired[bool]


class Car(TypedDict):
    kind: Literal["car"]
    size: Literal[1, 2]


class Van(TypedDict):
    kind: Literal["van"]
    size: Literal[2, 7]


class CappedAsk(TypedDict):
    ask: limited(float, le=9)


def list_others(domain, entry):
    """Return the declared entries as text, which tells 0, 0.0 and False apart."""
    return {repr(other) for other in domain.list_declared_entries(entry)} - {repr(entry)}


@pytest.mark.parametrize(
    ("input_type", "entry", "others", "is_enumerable"),
    [
        (limited(int, gt=0, lt=4), 2, [1, 3], True),
        (limited(int, ge=-4, le=7, multiple_of=3), 3, [-3, 0, 6], True),
        (limited(float, ge=0, le=0.3, multiple_of=0.1), 0.1, [0.0, 0.2, 0.3], True),
        (limited(int, ge=1000, le=1255), 1000, range(1001, 1256), True),
        (limited(int, ge=1000, le=1256), 1001, [0, 1000, 1256], False),
        (limited(int, ge=-3), 2, [0, -3], False),
        (limited(int, le=3), 2, [0, 3], False),
        (limited(float, ge=-2, le=5), 1.0, [0.0, -2.0, 5.0], False),
        (limited(float, ge=-2, le=5), 1, [0, -2.0, 5.0], False),
        (limited(float, le=math.inf), 1.0, [0.0], False),
        (limited(float | None, le=5), 2.0, [None, 0.0, 5.0], False),
        (limited(int, ge=-4) | None, None, [0, 1, -4], False),
        (limited(int, le=9) | limited(float, le=5), 2.5, [0.0, 5.0, 0, 1, 9], False),
        (Literal["x"] | None, "x", [None], True),
        (bool | None, True, [False, None], True),
        (Literal[3, 4] | None, None, [3, 4], True),
        (Literal["out"] | float, "out", [0.0, 1.0], False),
        (Literal[7] | limited(int, le=5), 3, [7, 0, 5], False),
        (bool | int, 1, [False, True, 0], False),
        (str, "x", [], False),
        (Any, True, [False], True),
        (tuple[bool, Literal[0, 1]], [True, 0], [[False, 0], [True, 1], [False, 1]], True),
        (tuple[bool] | None, [True], [[False], None], False),
        (set[Literal["x", "y"]], ["x"], [[], ["y"], ["x", "y"]], True),
        (limited(set[Word], min_length=1, max_length=1), ["x"], [["y"], ["z"]], True),
        (set[str], ["x"], [], False),
        (list[Word], ["x"], [[], ["y"], ["z"], ["x", "y"], ["x", "z"]], False),
        (limited(list[Word], min_length=1, max_length=1), ["x"], [["y"], ["z"]], True),
        (list[Literal["x"] | None], ["x"], [[None]], False),
        (list[bool], [True], [[False]], False),
        (list[int], [1, 0, 2], [], False),
        (list, [2.0, 3, "x"], [[0.0, 3, "x"], [2.0, 0, "x"], [0.0, 0, "x"]], False),
        (dict, {"on": True, "name": "x"}, [{"on": False, "name": "x"}], False),
        (dict[str, Word], {"k": "x"}, [{"k": "y"}, {"k": "z"}], False),
        (Switch, {"on": False}, [{"on": True}], True),
        (dict, {"k": [{"on": True}, "x"]}, [{"k": [{"on": False}, "x"]}], False),
        (Switch, {}, [], False),
        (Ticket, {"student": False}, [{"student": True}], True),
        (Bid | CappedAsk, {"ask": 2.0}, [{"ask": 0.0}, {"ask": 9.0}], False),
        (Car | Van, {"kind": "van", "size": 2}, [{"kind": "van", "size": 7}], False),
        (
            limited(Car | Van, discriminator="kind"),
            {"kind": "car", "size": 2},
            [{"kind": "car", "size": 1}],
            False,
        ),
        (
            Offer,
            {"size": 1, "limit": 2.0},
            [{"size": 5, "limit": 2.0}, {"size": 1, "limit": None}, {"size": 1, "limit": 0.0}],
            False,
        ),
    ],
)
def test_the_candidates_follow_from_the_type(input_type, entry, others, is_enumerable):
    domain = describe(input_type, [entry])
    assert list_others(domain, entry) == set(map(repr, others))
    assert domain.is_enumerable(entry) == is_enumerable


def test_a_record_with_an_optional_key_is_not_enumerable():
    entry = {"on": True, "dimmed": True}
    assert not describe(Lamp, [entry]).is_enumerable(entry)


@pytest.mark.parametrize(("low", "high"), [(-8, -2), (0, 4)])
def test_an_exclusive_bound_is_approached_from_inside(low, high):
    (part,) = describe(limited(float, gt=low, lt=high), []).list_parts((low + high) / 2)
    assert 0 < part.bounds[0] - low < 1e-8
    assert 0 < high - part.bounds[1] < 1e-8


def test_another_member_of_a_union_starts_from_the_values_of_other_agents():
    domain = describe(dict[str, float | str], [{"k": "x"}, {"k": 7.0}, {"k": "y"}, {"j": 8.0}])
    assert domain.list_single_changes({"k": "x"}) == [{"k": 7}, {"k": 0}, {"k": 1}]


@pytest.mark.parametrize(
    ("input_type", "entry", "count"),
    [
        (set[limited(int, ge=1, le=8)], [1], 256),
        (set[limited(int, ge=1, le=9)], [1], None),
        (tuple[bool, limited(int, ge=1, le=128)], [True, 1], 256),
        (tuple[bool, limited(int, ge=1, le=129)], [True, 1], None),
        (tuple[Literal[*range(300)]], [1], 300),
    ],
)
def test_up_to_256_combinations_and_every_member_are_enumerated(input_type, entry, count):
    domain = describe(input_type, [entry])
    assert domain.is_enumerable(entry) == (count is not None)
    assert count is None or len(list_others(domain, entry)) == count - 1


@pytest.mark.parametrize(
    ("input_type", "entry", "count"),
    [
        # The other orders, one item replaced, and one item left out.
        (list[Literal["w", "x", "y", "z"]], "wxyz", 23 + 4 * 3 + 4),
        (limited(list[Word], min_length=3, max_length=3), "xyz", 26),
        (list[Word], "xxy", 26 + 2 + 1),
    ],
    ids=["ranking", "declared length", "no ranking"],
)
def test_combinations_repeat_items_of_a_ranking_only_if_that_makes_them_complete(input_type, entry, count):
    assert len(list_others(describe(input_type, [list(entry)]), list(entry))) == count


def test_each_word_of_a_list_is_left_out_in_turn():
    changes = describe(list[Word], [list("xyz")]).list_single_changes(list("xyz"))
    assert sorted("".join(words) for words in changes if len(words) != 3) == ["xy", "xz", "yz"]


@pytest.mark.parametrize(
    ("input_type", "entries", "is_ranking"),
    [
        (list[int], [[1, 0, 2], [2, 1, 0]], True),
        (tuple[int, int, int], [[1, 0, 2], [2, 1, 0]], False),
        (list[int], [[3, 7], [4, 9]], False),
        (Any, [["x", "y"], ["x"], None], True),
        (Any, [["x", "y"], ["x", "z", "x"]], False),
        (Any, [["x", "y"], [2.0, 3.0]], False),
        (Any, [["x"], ["y"]], False),
    ],
)
def test_a_list_is_a_ranking_if_all_true_ones_order_several_items(input_type, entries, is_ranking):
    parts = describe(input_type, entries).list_parts(entries[0])
    assert {part.is_ranking for part in parts} == {is_ranking}


BUYER = {"side": "buy", "price": 2.0, "owner": "x"}
OFFER = {"size": 1, "limit": 2.0}
# The type, the true inputs, and the doubtful and the certain changes of the first.
CHANGES = {
    "word in a record": (Order, [BUYER], [BUYER | {"side": "sell"}], [BUYER | {"price": 0.0}]),
    "None in a record": (Offer, [OFFER], [OFFER | {"limit": None}], [{"size": 5, "limit": 0.0}]),
    "word for a number": (tuple[Literal[1, 2, "x"], float], [[1, 2.0]], [["x", 2.0]], [[2, 2.0]]),
    "number for a word": (tuple[Literal[1, 2, "x"], float], [["x", 2.0]], [[1, 2.0]], [["x", 0.0]]),
    "mixed list": (list, [[True, 7.0]], [[False, 7.0]], [[True, 0.0]]),
    "list and word": (list, [[True, [7.0]]], [[False, [7.0]]], [[True, [0.0]]]),
    "uniform list": (list, [[True, True]], [], [[False, True]]),
    "deep in a record": (dict, [{"on": [True], "bid": 1.0}], [{"on": [False], "bid": 1.0}], []),
    "nothing else to change": (Ticket, [{"student": False}], [], [{"student": True}]),
    "a rival has a number": (dict, [{"on": False}, {"on": False, "bid": 1.0}], [{"on": True}], []),
    "beside a ranking": (dict, [{"on": False, "k": ["x", "y"]}], [{"on": True, "k": ["x", "y"]}], []),
    "union": (float | int | list[float] | None, [2.0], [None, [2.0]], [3]),
    "list or None": (list[float] | None, [[2.0], None], [None, [2.0, 1.0]], [[0.0]]),
    "union of words": (str | None, ["x"], [], [None]),
    "finite union": (Literal[1, 2] | None, [1], [], [None]),
    "other keys": (Bid | Ask, [{"bid": 2.0}], [{"ask": 2.0}], [{"bid": 0.0}]),
    "ranking": (list[Word], [["x", "y"], ["y", "x"]], [["x", "x"], ["x"]], [["z", "y"]]),
    "numbered ranking": (list[int], [[0, 1], [1, 0]], [[1, 1]], [[1, 0]]),
    "unequal lengths": (list[Word], [["x", "y"], ["y"]], [["y", "y"]], [[], ["x", "y", "z"]]),
    "true repeats": (list[Word], [["x", "y"], ["y", "y"]], [["x"]], [["x", "x"]]),
    "large set": (set[str], [["x"], ["y"]], [["x", "y"]], [["z"]]),
    "finite set": (set[Word], [["x"], ["y"]], [], [["x", "y"], []]),
}


@pytest.mark.parametrize(("input_type", "entries", "doubtful", "certain"), CHANGES.values(), ids=CHANGES)
def test_changes_of_role_form_or_length_are_doubtful(input_type, entries, doubtful, certain):
    domain = describe(input_type, entries)
    assert [other for other in doubtful + certain if domain.is_doubtful(entries[0], other)] == doubtful


@pytest.mark.parametrize(
    ("input_type", "truth", "report", "is_undeclared"),
    [
        (limited(float, ge=-5), 1.0, -0.5, False),
        (limited(float, le=5), 1.0, -0.5, True),
        (limited(float, le=5), -1.0, 0.5, False),
        (limited(float, ge=-5), -1.0, 0.5, True),
        (tuple[Literal[-1, 1], str], [1, "x"], [-1, "x"], False),
        (tuple[Literal[-1, 1], float], [1, 2.0], [-1, -2.0], True),
    ],
)
def test_only_a_member_or_a_bound_on_its_side_admits_a_foreign_sign(input_type, truth, report, is_undeclared):
    assert describe(input_type, [truth]).has_undeclared_sign(report) == is_undeclared


def test_zero_and_the_present_value_are_no_choices():
    assert not describe(limited(float, ge=0, le=2), [2.0]).has_choices(2.0)
    assert describe(limited(float, ge=2, le=3), [2.0]).has_choices(2.0)
