"""Test histories of operations, and the check that they are linearizable."""

import asyncio
import functools
import itertools
import operator
import random
import re
import runpy
from collections import OrderedDict

import pytest

from tests.explore.examples import FOLDER
from vicinal import Failure, Simulation, UserError, explore, run
from vicinal.agents import KeyValue, Operation, Register, Undecided, check_linearizable, linearizable
from vicinal.node._async.linearizability import _Search, _shorten

ALONE = {"a": []}
SERVERS = {"s1": ["s2", "s3"], "s2": ["s3"], "client_a": ["s1", "s2", "s3"], "client_b": ["s1", "s2", "s3"]}
raft = runpy.run_path(str(FOLDER / "raft.py"))


class Queue:
    initial = []  # noqa: RUF012 - a state that cannot be hashed

    def put(self, state, value):
        return [*state, value], None

    def get(self, state):
        return state[1:], state[0] if state else None


def fits_by_brute_force(ops, model):
    closed, opened = ([op for op in ops if (op.returned is None) is flag] for flag in (False, True))
    for size in range(len(opened) + 1):
        for taken in itertools.combinations(opened, size):
            for order in itertools.permutations([*closed, *taken]):
                states = {}
                for k, op in enumerate(order):
                    key, *args = op.args if isinstance(model, KeyValue) else (None, *op.args)
                    states[key], result = getattr(model, op.name)(states.get(key, model.initial), *args)
                    if op.returned is not None and (
                        result != op.result or any(op.returned < other.called for other in order[:k])
                    ):
                        break
                else:
                    return True
    return False


def check_history_that_fits(ops, model):
    """Expect a pass, unless no operation has returned, so that there is nothing to test."""
    if any(op.returned is not None for op in ops):
        check_linearizable(ops, model)
    else:
        with pytest.raises(AssertionError, match="nothing was tested: no operation returned"):
            check_linearizable(ops, model)


def draw_operation(rng, model):
    called, (x, y) = rng.randrange(8), rng.choices("01", k=2)
    calls = [
        ("read", (), rng.choice((None, x, x))),
        ("write", (x,), None),
        ("cas", (x, y), rng.random() < 0.5),
    ]
    if isinstance(model, Queue):
        calls = [("put", (x,), None), ("get", (), rng.choice((None, x)))]
    name, args, result = rng.choice(
        [*calls, ("append", (x,), None)] if isinstance(model, KeyValue) else calls
    )
    keys = (rng.choice("xxy"),) if isinstance(model, KeyValue) else ()
    return Operation("a", name, keys + args, called, rng.choice([None, *range(called, called + 4)]), result)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("model", [Register(), KeyValue(), Queue()], ids=lambda model: type(model).__name__)
def test_the_checker_agrees_with_brute_force(model):
    rng = random.Random(0)
    good = 0
    for _ in range(600):
        ops = [draw_operation(rng, model) for _ in range(rng.randint(1, 6))]
        if fits_by_brute_force(ops, model):
            good += 1
            check_history_that_fits(ops, model)
            continue
        with pytest.raises(AssertionError, match="<- impossible"):
            check_linearizable(ops, model)
        if not isinstance(model, KeyValue):
            culprit = _Search(model, 10**6).find_culprit(ops)
            assert not fits_by_brute_force(_shorten(_Search(model, 10**6), ops, culprit), model)
    assert 120 < good < 480


class OwnRegister(Register):
    """A subclass, for which the checker must try every open operation."""


def draw_write_or_append(rng, values):
    """Draw an operation without ``cas``. Half are open, and reads show up to three values in a row."""
    called = rng.randrange(6)
    first, *rest = rng.choices(values, k=rng.randint(1, 3))
    joined = functools.reduce(operator.add, rest, first)
    name, args, result = rng.choice(
        [("read", (), joined), ("read", (), first), ("write", (first,), None), ("append", (first,), None)]
    )
    return Operation("a", name, ("x", *args), called, rng.choice([None, called + rng.randrange(3)]), result)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("values", [["a", "b"], ["a", "ab", ""], [(1,), (2,)], [1, 2]], ids=str)
def test_skipping_open_operations_changes_no_verdict(values):
    rng = random.Random(0)
    good = 0
    for _ in range(600):
        ops = [draw_write_or_append(rng, values) for _ in range(rng.randint(2, 6))]
        if rng.random() < 0.3:
            ops = [op for op in ops if op.name != "append"]
        if fits_by_brute_force(ops, KeyValue()):
            good += 1
            check_history_that_fits(ops, KeyValue())
        else:
            with pytest.raises(AssertionError, match="<- impossible"):
                check_linearizable(ops, KeyValue())
    assert 120 < good < 480


@pytest.mark.parametrize("name", ["write", "append"])
def test_a_history_with_many_open_operations_gets_a_verdict_and_a_short_explanation(name):
    ops = [Operation("a", name, ("x", f"{k} "), k / 100) for k in range(60)]
    ops.append(Operation("b", "read", ("x",), 1, 2, "7 "))
    check_linearizable(ops, KeyValue(""), limit=100_000)
    with pytest.raises(AssertionError, match="these 3 operations"):
        check_linearizable([*ops, Operation("b", "read", ("x",), 3, 4, "")], KeyValue(""), limit=100_000)


def test_a_subclass_may_need_an_open_write_that_no_read_shows():
    class Doubling(Register):
        def read(self, state):
            return state, 2 * state

    check_linearizable([Operation("a", "write", (1,), 0), Operation("b", "read", (), 1, 2, 2)], Doubling(0))


def test_a_list_that_comes_back_as_a_tuple_is_the_same_value():
    calls = [
        ("write", (["k"], [1, {"a": [2]}]), None),
        ("read", (("k",),), (1, {"a": (2,)})),
        ("cas", (["k"], (1, {"a": (2,)}), [3]), True),
        ("append", (["k"], (4,)), None),
        ("read", (["k"],), (3, 4)),
    ]
    ops = [Operation("c", name, args, k, k + 0.5, result) for k, (name, args, result) in enumerate(calls)]
    check_linearizable(ops, KeyValue())
    assert ops[0].args == (["k"], [1, {"a": [2]}])
    with pytest.raises(AssertionError, match="impossible"):
        check_linearizable([*ops, Operation("c", "read", (["k"],), 9, 10, (4, 3))], KeyValue())


def test_ordered_dicts_in_another_order_are_different_values():
    read = Operation("c", "read", (), 0, 1, OrderedDict(a=(1,), b=2))
    check_linearizable([read], Register(OrderedDict(a=[1], b=2)))
    with pytest.raises(AssertionError, match="impossible"):
        check_linearizable([read], Register(OrderedDict(b=2, a=(1,))))


def test_a_model_can_take_two_arguments_as_its_key():
    class Table(Register):
        per_key = 2

    write = Operation("c", "write", ("row", "left", 1), 0, 1, None)
    check_linearizable([write, Operation("c", "read", ("row", "right"), 2, 3, None)], Table())


class Counter:
    initial = 0

    def add(self, state):
        return state + 1, state + 1


@pytest.mark.parametrize(
    ("model", "calls", "shown"),
    [
        (
            Queue(),
            [("put", ("a",), None), ("get", (), "a"), ("put", ("b",), None), ("get", (), None)],
            "put('b')",
        ),
        (Queue(), [("put", ("a",), None), ("get", (), "a"), ("get", (), "a")], "these 3 operations"),
        (Counter(), [("add", (), number) for number in (1, 2, 3, 3)], "these 4 operations"),
    ],
)
def test_a_shortened_history_tells_the_same_story(model, calls, shown):
    ops = [Operation("c", name, args, k, k + 0.5, result) for k, (name, args, result) in enumerate(calls)]
    with pytest.raises(AssertionError) as caught:
        check_linearizable(ops, model)
    assert shown in str(caught.value)


def test_the_diagram_ends_at_the_impossible_operation():
    async def agent(node):
        for number in range(600):
            node.broadcast(number)
            await asyncio.sleep(0.1)
            with node.operation("read") as op:
                op.result = "wrong" if number == 5 else None

    with pytest.raises(Failure) as caught:
        Simulation([("a", "b")], agent, duration=59, eventually=[linearizable(Register())]).run()
    assert re.search(
        r" 5\n.* begins read\(\)\n.* b: 0.601 failure read\(\) ends with 'wrong'", caught.value.diagram
    )
    assert caught.value.diagram.endswith(" later events, until 59.000")


def test_operations_of_one_instant_keep_their_order_and_the_line_names_the_model():
    async def stale(node):
        with node.operation("write", 1):
            pass
        with node.operation("read"):
            pass

    with pytest.raises(
        Failure, match=r"these 2 operations:\n.*write\(1\).*\n.*read\(\) -> None  <-"
    ) as caught:
        Simulation(ALONE, stale, eventually=[linearizable(Register())]).run()
    assert "eventually=[linearizable(Register(initial=None))]" in str(caught.value)


def test_a_timeout_or_a_crash_leaves_an_operation_open():
    async def agent(node):
        try:
            with node.operation("write", 1):
                await asyncio.wait_for(node.receive(), 0.1)
        except TimeoutError:
            with node.operation("write", 2):
                try:
                    await asyncio.sleep(1)
                except asyncio.CancelledError:
                    return

    history = (
        Simulation(ALONE, agent, faults={"event": [{"kind": "amnesia", "at": 0.5, "agents": ["a"]}]})
        .run()
        .history
    )
    assert [op.returned is None for op in history] == [True, True, True, False]


def test_a_hard_history_is_undecided_and_never_passes():
    async def writer(node):
        for value in range(3):
            with node.operation("write", value):
                pass

    ops = [Operation("a", "write", (k,), 0) for k in range(40)] + [Operation("b", "read", (), 1, 2, -1)]
    with pytest.raises(Undecided, match="41 operations, 40 of them open, within 10,000 steps"):
        check_linearizable(ops, OwnRegister(), limit=10_000)
    with pytest.raises(Failure) as caught:
        explore(ALONE, writer, steps=100, eventually=[linearizable(Register(), limit=1)])
    assert caught.value.check == "undecided"


def test_a_run_without_operations_fails():
    async def idle(node):
        pass

    with pytest.raises(Failure, match=r"no agent has used node\.operation"):
        Simulation(ALONE, idle, eventually=[linearizable(Register())]).run()


@pytest.mark.parametrize(
    ("op", "model", "text"),
    [
        (
            Operation("a", "get", ("x",), 0),
            KeyValue(),
            "no operation 'get', .* one of append, cas, read, write",
        ),
        (Operation("a", "read", (), 0), KeyValue(), r"expected the arguments \(key\) for KeyValue.read"),
        (Operation("a", "write", ("x", 1), 0), Register(), r"expected the arguments \(value\)"),
        (Operation("a", "read", (), 2, 1), Register(), "not before the call"),
        (None, Register, r"got a class; expected an instance, such as Register\(\)"),
        (None, {}, "expected an object with `initial`"),
    ],
)
def test_what_does_not_fit_the_model_is_refused(op, model, text):
    with pytest.raises((ValueError, TypeError), match=text):
        check_linearizable([op], model)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("shortcut", ["local_reads", "no_sessions"])
def test_explore_refutes_the_shortcuts_of_the_raft_example(shortcut):
    options = {"duration": 4, "eventually": [raft["consistent"]]}
    with pytest.raises(Failure, match="no order explains") as caught:
        explore(SERVERS, raft["raft"], rules={shortcut: True}, shrink=False, **options)
    options["duration"] = 8  # so that each kind of operation returns despite the faults
    assert (
        Simulation(SERVERS, raft["raft"], seed=caught.value.seed, faults=caught.value.faults, **options)
        .run()
        .history
    )


def test_processes_refuse_drift():
    with pytest.raises(UserError, match=r"faults\.drift: .*expected virtual=True"):
        run(SERVERS, raft["raft"], faults={"drift": 0.1})


@pytest.mark.extended("starts real processes")
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize(
    ("virtual", "history", "verdict"),
    [
        (True, False, "pass"),
        pytest.param(False, None, "pass", marks=pytest.mark.processes),
        pytest.param(False, False, "fail", marks=pytest.mark.processes),  # its only check cannot be made
    ],
)
def test_the_raft_example_serves_its_clients_in_a_simulation_and_in_processes(
    virtual, history, verdict, tmp_path
):
    overrides = {"mechanism.duration": 3, "record.plot": False}
    if history is not None:
        overrides["mechanism.history"] = history
    result = run(FOLDER / "raft.toml", overrides=overrides, virtual=virtual, out=tmp_path / "run")
    assert [check.verdict for check in result.checks] == [verdict]
    assert result.states["client_a"]["completed"] > 0
