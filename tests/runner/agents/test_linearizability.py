"""Test the states, the limits and the explanations of the checker of linearizability."""

import random
from collections import UserDict
from dataclasses import dataclass
from types import MappingProxyType, SimpleNamespace

import numpy as np
import pytest

from tests.runner.agents.test_histories import Counter, Queue, draw_operation, fits_by_brute_force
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


STATES = {
    "list": lambda x: [[x]],
    "set": lambda x: {x},
    "dict": lambda x: {"key": x},
    "UserDict": lambda x: UserDict(key=x),
    "MappingProxyType": lambda x: MappingProxyType({"key": x}),
    "array": lambda x: np.array([[0, x]]),
    "object": lambda x: SimpleNamespace(key=x),
    "iterable object": Log,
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
