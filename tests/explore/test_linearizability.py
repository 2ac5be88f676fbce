"""Test the states, the limits and the explanations of the checker of linearizability."""

import random
from collections import OrderedDict, UserDict
from dataclasses import dataclass, replace
from types import MappingProxyType, SimpleNamespace
from unittest import mock

import numpy as np
import pytest

from tests.explore.test_histories import Counter, Queue, draw_operation, fits_by_brute_force
from vicinal.agents import KeyValue, Operation, Register, Undecided, check_linearizable, linearizable


def list_shown(ops, model, **options):
    """Return the operations that the explanation of a violation lists, or none if there is no violation."""
    try:
        check_linearizable(ops, model, **options)
    except AssertionError as violation:
        return [op for op in ops if str(op) in str(violation)]
    return []


@pytest.mark.parametrize("model", [Register(), KeyValue(), Queue()], ids=lambda model: type(model).__name__)
def test_short_histories_get_the_verdict_of_brute_force(model):
    rng = random.Random(1)
    verdicts = []
    while len(verdicts) < 150:
        ops = [draw_operation(rng, model) for _ in range(4)]
        if any(op.returned is not None for op in ops):
            verdicts.append(fits_by_brute_force(ops, model))
            assert verdicts[-1] == (not list_shown(ops, model)), ops
    assert 30 < sum(verdicts) < 120


@dataclass
class Log:
    """A state that holds more than its iterator shows."""

    term: int
    entries: tuple = ()

    def __iter__(self):
        return iter(self.entries)


@dataclass
class Row(Log):
    def __eq__(self, other):
        return np.equal(self.term, other.term)


STATES = {
    "list": lambda x: [[x]],
    "set": lambda x: {x},
    "dict": lambda x: {"key": x},
    "UserDict": lambda x: UserDict(key=x),
    "MappingProxyType": lambda x: MappingProxyType({"key": x}),
    "array": lambda x: np.array([[0, x]]),
    "object": lambda x: SimpleNamespace(key=x),
    "iterable object": Log,
    "object that compares like an array": lambda x: Row([0, x]),
}


@pytest.mark.parametrize("create_state", STATES.values(), ids=STATES)
def test_the_search_tells_unhashable_states_apart_and_visits_each_once(create_state):
    class Model:
        initial = create_state(-1)

        def write(self, state, value):
            return create_state(value), None

        def holds(self, state, value):
            return state, repr(state) == repr(create_state(value))

    # The writes have 720 orders, but lead to only 192 configurations.
    writes = [Operation("a", "write", (value,), 0, 1) for value in range(6)]
    for value, is_possible in [(0, True), (5, True), (6, False)]:
        ops = [*writes, Operation("b", "holds", (value,), 2, 3, True)]
        assert is_possible == (not list_shown(ops, Model(), limit=600))


def test_a_state_whose_own_comparison_fails_still_gets_a_verdict():
    class Model:
        initial = Log(np.zeros(2))

        def write(self, state, value):
            return Log(np.full(2, value)), int(state.term[0])

        def reset(self, state, value):
            return Log(np.full(2, value)), None

    resets = [Operation("a", "reset", (value,), 0, 1) for value in (1, 2)]
    assert not list_shown([*resets, Operation("b", "write", (3,), 2, 3, 1)], Model())


@pytest.mark.parametrize("limit", [0, True, 1.0])
def test_the_limit_must_be_a_positive_integer(limit):
    with pytest.raises(ValueError, match="limit"):
        check_linearizable([], Register(), limit=limit)


def test_each_key_may_take_as_many_steps_as_the_limit():
    ops = [Operation("a", "write", (key, 1), k, k) for k, key in enumerate("xyyy")]
    check_linearizable(ops[:2], KeyValue(), limit=1)
    check_linearizable(ops, KeyValue(), limit=3)
    assert list_shown([Operation("a", "read", (), 0, 1, "wrong")], Register(), limit=1)
    with pytest.raises(Undecided):
        check_linearizable(ops, KeyValue(), limit=1)


def test_the_name_of_the_condition_reproduces_its_limit():
    assert linearizable(Counter(), limit=7).__name__ == "linearizable(Counter(), limit=7)"


def test_one_returned_operation_is_enough_to_count_as_checked(caplog):
    check_linearizable([Operation("a", "write", (1,), 0), Operation("b", "read", (), 1, 2, 1)], Register())
    assert not caplog.records


@pytest.mark.parametrize("length", [20, 21, 25])
def test_a_long_explanation_shows_the_twenty_operations_up_to_the_impossible_one(length):
    results = [*range(1, length), length - 1]
    ops = [Operation("a", "add", (), k, k + 0.5, result) for k, result in enumerate(results)]
    assert list_shown(ops, Counter()) == ops[-20:]


def test_a_stale_read_is_explained_by_its_source_and_one_later_write():
    writes = [Operation("a", "write", (k,), k, k + 0.5) for k in range(12)]
    stale = Operation("b", "read", (), 8.6, 8.7, 3)
    assert list_shown([*writes, stale], Register()) == [writes[3], writes[8], stale]


@pytest.mark.parametrize(
    ("stored", "read", "fits"),
    [
        ([1, 2], (1,), False),
        ([1, 2], (1, 3), False),
        ({"x": [1], "y": 2}, {"x": (1,), "y": 3}, False),
        ({"x": [1], "y": 2}, {"x": (1,)}, False),
        ({"x": [1], "y": 2}, OrderedDict(y=2, x=(1,)), True),
    ],
)
def test_every_part_of_a_result_must_agree(stored, read, fits):
    assert fits == (not list_shown([Operation("a", "read", (), 0, 1, read)], Register(stored)))


@pytest.mark.parametrize(
    ("initial", "suffixes", "reads"),
    [
        ((1,), [[2]], [(1, 2)]),
        ([1], [[2], (3,)], [(1, 2, 3)]),
        ((1,), [(2,)], [(1, 2)]),
        (1, [2, 4], [7]),
        ("", ["x"], ["", "x"]),
        ("", ["x"], [mock.ANY, "x"]),
        (bytearray(), [b"x"], [bytearray(b"x")]),
        (b"", [b"x"], [bytearray(b"x")]),
    ],
)
def test_open_appends_explain_the_concurrent_reads_that_show_them(initial, suffixes, reads):
    ops = [Operation("a", "append", ("key", suffix), 0) for suffix in suffixes]
    ops += [Operation("b", "read", ("key",), 1, 2, result) for result in reads]
    assert not list_shown(ops, KeyValue(initial))


def test_two_open_writes_explain_two_concurrent_reads():
    ops = [Operation("a", "write", (value,), 0) for value in (1, 2)]
    ops += [Operation("b", "read", (), 1, 2, value) for value in (1, 2)]
    assert not list_shown(ops, Register())


def test_an_open_write_that_nobody_reads_explains_a_failed_cas():
    ops = [Operation("a", "write", (1,), 0), Operation("b", "cas", (0, 2), 1, 2, False)]
    assert not list_shown(ops, Register(0))


def test_an_open_write_of_none_lets_an_append_begin_anew():
    ops = [Operation("a", "write", ("key", None), 0), Operation("a", "append", ("key", "x"), 0, 1)]
    assert not list_shown([*ops, Operation("b", "read", ("key",), 2, 3, "x")], KeyValue("old"))


def test_a_method_that_is_added_to_an_instance_can_show_an_open_write():
    model = KeyValue()
    model.exists = lambda state: (state, state is not None)
    ops = [Operation("a", "write", ("key", 1), 0), Operation("b", "exists", ("key",), 1, 2, True)]
    assert not list_shown(ops, model)


def test_an_explanation_shows_the_history_as_it_was_when_the_impossible_operation_returned():
    write = Operation("a", "write", (1,), 0, 9)
    reads = [Operation("b", "read", (), 1, 2, 1), Operation("b", "read", (), 3, 4, None)]
    with pytest.raises(AssertionError) as caught:
        check_linearizable([write, *reads], Register())
    assert str(replace(write, returned=None)) in str(caught.value)


def test_an_open_operation_takes_effect_at_most_once():
    ops = [Operation("a", "add", (), 0), Operation("b", "add", (), 1, 2, 3)]
    assert list_shown(ops, Counter())


def test_a_single_name_in_read_only_does_not_cover_its_parts():
    class Model(Counter):
        read_only = "added"

    assert not list_shown([Operation("a", "add", (), 0), Operation("b", "add", (), 1, 2, 2)], Model())


@pytest.mark.parametrize(
    "others",
    [
        [Operation("a", "write", (1,), 0), Operation("a", "write", (2,), 0)] * 5,
        [Operation("a", "cas", (k, 0), 0) for k in range(1, 12)],
        [Operation("a", "read", (), 0, 1, 0)] * 12,
    ],
    ids=["equal open calls", "open calls without an effect", "concurrent reads"],
)
def test_interchangeable_operations_do_not_use_up_the_limit(others):
    assert list_shown([*others, Operation("b", "cas", (-1, 0), 2, 3, True)], Register(0), limit=500)


def test_a_wrong_result_is_found_beside_an_open_write_when_no_read_is_left():
    wrong = Operation("b", "write", (2,), 1, 2, "ok")
    assert list_shown([Operation("a", "write", (1,), 0), wrong], Register()) == [wrong]


@pytest.mark.parametrize("model", [Register(), Queue()], ids=lambda model: type(model).__name__)
def test_no_order_explains_the_operations_that_an_explanation_lists(model):
    rng = random.Random(2)
    for _ in range(60):
        ops = [replace(draw_operation(rng, model), agent=name) for name in "abcde"]
        versions = [*ops, *(replace(op, returned=None) for op in ops if op.returned is not None)]
        if not fits_by_brute_force(ops, model):
            with pytest.raises(AssertionError) as caught:
                check_linearizable(ops, model)
            assert not fits_by_brute_force([op for op in versions if str(op) in str(caught.value)], model)
