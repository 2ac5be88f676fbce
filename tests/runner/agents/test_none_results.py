"""Test the notice on conditions whose None, which counts as true, is probably a missing value."""

import asyncio
import functools
import inspect

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal.agents import Simulation, explore
from vicinal.node._async.none_results import describe_none_from_value

PAIR = [("a", "b")]


async def never_done(node):
    node.broadcast(1)
    await asyncio.sleep(0.5)


def is_done(net):
    return net.states["a"].get("done")


def has_leader(net, key="leader"):
    return net.states["a"][key]


def is_done_late(net):
    if net.now < 1:
        return None
    return state_of(net).get("done")


class IsDone:
    def __call__(self, net):
        return net.states["a"].get("done")


def state_of(net):
    return net.states["a"]


def asserts(net):
    assert net.states
    return net.states["a"].get("done")


def delegates(net):
    return asserts(net.memory.get("net"))


def takes_notes(net):
    net.memory["done"] = net.states["a"].get("done")


def compares_late(net):
    if net.now < 1:
        return None
    return net.states["a"].get("done") == 1


@pytest.mark.parametrize(
    "condition", [is_done, has_leader, functools.partial(has_leader, key="x"), is_done_late, IsDone()]
)
def test_a_none_that_was_read_is_doubtful(condition):
    assert describe_none_from_value(condition).name == "none-as-true"


@pytest.mark.parametrize("condition", [asserts, delegates, takes_notes, compares_late, print])
def test_a_none_that_is_meant_is_not_doubtful(condition):
    assert describe_none_from_value(condition) is None


def test_a_simulation_passes_with_a_notice_that_names_the_line(caplog):
    Simulation(PAIR, never_done, eventually=[is_done]).run()
    [notice] = caplog.messages
    assert notice.startswith(
        f"is_done ({__file__}, line {is_done.__code__.co_firstlineno + 1}) returned None"
    )


def test_a_search_says_so_once_and_below_its_first_line(caplog):
    def is_done_or_down(net):
        return net.states.get("a", {}).get("done")

    tried = explore(PAIR, never_done, eventually=[is_done_or_down], duration=2, steps=3000, progress=False)
    [notice] = caplog.messages
    assert "returned None, which counts as true" in notice
    assert str(tried).splitlines()[1] == f"But {notice}."


@pytest.mark.further_cases(core=["virtual"])
@pytest.mark.parametrize("mode", ["virtual", pytest.param("hosts", marks=pytest.mark.processes)])
def test_a_scenario_passes_with_the_notice(mode, user_module):
    name = user_module(
        "import asyncio\n" + inspect.getsource(never_done) + inspect.getsource(is_done)
    ).__name__
    mechanism = {"function": f"{name}:never_done", "eventually": [f"{name}:is_done"], "duration": 60}
    options = {"virtual": True} if mode == "virtual" else {"hosts": 1}
    result = vicinal.run(PAIR, mechanism={"name": "async", **mechanism}, plot=False, **options)
    assert result.passed
    assert [notice.name for notice in result.notices] == ["none-as-true"]
