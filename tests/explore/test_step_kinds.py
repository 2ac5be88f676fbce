"""Test how ``explore`` tells steps and messages apart without knowing the protocol."""

import enum
import itertools
from types import SimpleNamespace

import pytest

from vicinal._explore.interception.segments import SEGMENT, Segment
from vicinal._explore.searching.step_kinds import StepClassifier, StepKind
from vicinal._explore.simulating.holds import list_words
from vicinal.broker import codec

Role = enum.Enum("Role", "FOLLOWER LEADER")


def encode(body, kind="async"):
    return codec.encode(codec.Prefix("sim", "a", 0), 0, 0, kind, body)


def create_incarnation():
    port = SimpleNamespace(stored={}, incarnation=0)
    node = SimpleNamespace(state={})
    node._flatten_state = lambda: node.state  # it has no channels
    return SimpleNamespace(id="a", port=port, node=node)


def count_kinds(bodies):
    return len(StepClassifier(["a", "b"]).classify(create_incarnation(), None, map(encode, bodies)).sent)


def test_numbers_ids_and_nested_data_do_not_change_the_kind_of_a_message():
    assert count_kinds([("vote", 1, "a", ("x",)), ("vote", 2, "b", ("y",))]) == 1
    assert count_kinds([{"a": 1, "slot1": 5}, {"b": 2, "slot2": 6}]) == 1


def test_words_keys_truth_values_and_none_change_the_kind_of_a_message():
    bodies = ["ask", "vote", *(("vote", value) for value in (True, False, None, 7))]
    bodies += [{"ask": 1}, {"vote": 1}, {"type": "ask"}, {"type": "vote"}]
    assert count_kinds(bodies) == len(bodies)


def test_strings_that_keep_changing_count_as_data():
    names = list(map("".join, itertools.permutations("vwxyz")))
    for bodies in ([("put", name) for name in names], [{name: 1} for name in names]):
        assert count_kinds(bodies) == count_kinds(bodies[:100])


def test_the_word_of_a_message_is_its_first_telling_value_or_else_a_key():
    bodies = ["vote", (3, True, "a", "vote", "x"), {"term": 3, "type": "vote"}, {"vote": 3}, {"slot1": 3}, 3]
    words = [StepClassifier(["a"]).find_word(encode(body)) for body in bodies]
    assert words == ["vote"] * 4 + [None] * 2
    assert list_words({"term": 3, "type": "vote", "log": ("x",)}) == ["vote", "term", "type", "log"]


def test_the_words_of_tcp_stay_known_when_those_of_the_user_have_become_data():
    classifier = StepClassifier(["a"])
    segments = [Segment(f"put {k}", 1, 2, b"x", "data", 1, k) for k in range(50)]
    segments.append(Segment("close", 1, 2, b"", "close", 1, 50))
    words = [classifier.find_word(encode(tuple(segment), SEGMENT)) for segment in segments]
    assert (words[0], words[-2], words[-1]) == ("put 0", None, "close")


@pytest.mark.parametrize(
    ("before", "after", "is_change", "is_turning_point"),
    [
        (1, 2, True, False),
        ("follower", "leader", True, True),
        (Role.FOLLOWER, Role.LEADER, True, True),
        ([1, 2], [1, 3], True, False),
        ({"x": 1}, {"x": 2}, True, False),
        ({1}, {1, 2}, True, False),
        ([0] * 50, [0] * 51, True, False),
        ([1, 2], [1, 2], False, False),
        (object(), object(), False, False),
    ],
)
def test_a_step_changes_the_keys_whose_values_differ(before, after, is_change, is_turning_point):
    classifier = StepClassifier(["a"])
    incarnation = create_incarnation()
    incarnation.node.state = {7: 0, "key": before}
    assert not classifier.classify(incarnation, None, []).is_turning_point
    incarnation.node.state = {7: 1, "key": after}
    kind = classifier.classify(incarnation, None, [])
    assert [key for _, key, _ in kind.changed] == [""] + ["key"] * is_change
    assert kind.is_turning_point == is_turning_point


def test_the_frequency_of_a_kind_is_its_mean_over_the_runs_that_had_it():
    common, rare, new = (StepKind((word,), (), ()) for word in "xyz")
    classifier = StepClassifier(["a"])
    classifier.count_run({common: 4, rare: 3})
    classifier.count_run({common: 10})
    assert list(map(classifier.measure_frequency, (common, rare, new))) == [7, 3, 1]
