"""A condition returns a truth value, or asserts. A dict of verdicts or an accidental None is refused."""

import asyncio
import contextlib
import functools
import inspect

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal import Failure, Simulation, explore

PAIR = [("a", "b")]


async def never_done(node):
    node.state["leader"] = None
    await asyncio.sleep(0.5)


def says_once(config):
    yield vicinal.Say(1)


def check(condition):
    return Simulation(PAIR, never_done, eventually=[condition]).run()


def reads(net, key="done"):
    return net.memory.get(key)


class Reads:
    def __call__(self, net):
        return net.states["a"].get("done")


def asserts_and_reads(net):
    assert net.states
    return net.states["a"].get("done")


def falls_off_the_end(net):
    if not net.states:
        return False
    for state in net.states.values():
        if state["leader"] is not None:
            return True


def lacks_return(net):
    any(state["leader"] for state in net.states.values())


def takes_notes(net):
    net.memory["done"] = net.states["a"].get("done")


def asserts(net):
    if net.now > 9:
        return
    assert net.states


def returns_false(net):
    for state in net.states.values():
        if state["leader"]:
            return False


def uses_numpy(net):
    np.testing.assert_allclose(len(net.states), 2)


def uses_pytest(net):
    if net.now > 9:
        pytest.fail("too late")


def follows_the_advice(net):
    takes_notes(net)
    asserts(net)
    return True


@pytest.mark.parametrize(
    "condition",
    [
        reads,
        functools.partial(reads, key="x"),
        Reads(),
        asserts_and_reads,
        falls_off_the_end,
        lacks_return,
        takes_notes,
        lambda net: asserts(net),
    ],
)
def test_an_accidental_none_is_refused(condition):
    with pytest.raises(TypeError, match=r"returned None.*`return True`"):
        check(condition)


@pytest.mark.parametrize(
    "condition",
    [asserts, functools.partial(asserts), returns_false, uses_numpy, uses_pytest, follows_the_advice],
)
def test_a_condition_that_can_only_pass_by_none_does(condition, caplog):
    assert check(condition).results == {"a": None, "b": None}
    assert not caplog.messages


@pytest.mark.parametrize("count", [2, 3])
def test_a_condition_may_return_true_early_and_leave_its_assert_to_a_function(count):
    def require_count(states):
        assert len(states) == count

    def mixed(net):
        if not net.states:
            return True
        require_count(net.states)

    with pytest.raises(Failure) if count == 3 else contextlib.nullcontext():
        check(mixed)


@pytest.mark.parametrize("result", [{"a": False}, {"a": None}, {"a": 0}, [True, np.False_], [None], all])
def test_what_counts_as_true_whatever_it_says_is_refused(result):
    with pytest.raises(TypeError, match="counts as true; expected one truth value"):
        check(lambda net: result)


@pytest.mark.parametrize("result", [np.True_, 1, "leader", [0], {"a": True}])
def test_other_true_values_pass(result):
    assert check(lambda net: result).results


def test_a_search_and_a_wait_refuse_none_too():
    with pytest.raises(TypeError, match="falls_off_the_end returned None"):
        explore(PAIR, never_done, eventually=[falls_off_the_end], duration=1, steps=600, progress=False)
    with pytest.raises(TypeError, match="reads returned None"):
        Simulation(PAIR, never_done).run_until(reads)


@pytest.mark.extended(but=["virtual", "rounds"])
@pytest.mark.parametrize("mode", ["virtual", "rounds", pytest.param("hosts", marks=pytest.mark.processes)])
def test_none_fails_the_run_of_a_scenario(mode, user_module):
    text = "".join(map(inspect.getsource, (never_done, says_once, reads)))
    module = user_module(f"import asyncio, vicinal\n{text}")
    agent = module.says_once if mode == "rounds" else module.never_done
    options = {"hosts": 1} if mode == "hosts" else {"virtual": True}
    overrides = {"mechanism.eventually": [f"{module.__name__}:reads"]}
    result = vicinal.run(PAIR, agent, overrides=overrides, **options)
    assert not result.passed
    assert "reads returned None" in result.verdict
