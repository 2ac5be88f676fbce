"""Test the notice on conditions whose None, which counts as true, is probably a mistake."""

import asyncio
import functools
import inspect
import textwrap

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal import Simulation, explore
from vicinal.node._async.none_results import describe_none

PAIR = [("a", "b")]
GRAPH = nx.Graph(PAIR)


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
    notice = describe_none(condition)
    assert notice.name == "none-as-true"
    assert notice.endswith("return bool(...)")


def falls_off_the_end(net):
    for state in net.states.values():
        if state.get("role") == "leader":
            return True


def lacks_return(net):
    any(state["role"] == "leader" for state in net.states.values())


def names_a_library(net):
    if nx.is_connected(GRAPH) and state_of(net):  # `is_connected` has a `raise`
        return True


def reads_by_the_graph(net):
    return net.states[min(GRAPH)]["leader"]


def recurses(net):
    return recurses(net) if net.now < 0 else None


class Checks:
    def verify(self, net):
        assert net.states

    def delegates(self, net):
        self.verify(net)

    def forgets(self, net):
        self.seen = net.now


CHECKS = Checks()


@pytest.mark.parametrize(
    "condition",
    [
        falls_off_the_end,
        lacks_return,
        takes_notes,
        names_a_library,
        reads_by_the_graph,
        recurses,
        CHECKS.forgets,
        lambda net: state_of(net)["leader"],
    ],
)
def test_a_condition_without_a_way_to_fail_gets_a_notice(condition):
    notice = describe_none(condition)
    assert notice.name == "none-as-true"
    assert notice.endswith("or use assert")


def returns_false(net):
    for state in net.states.values():
        if state["bad"]:
            return False


def compares_in_a_loop(net):
    for state in net.states.values():
        return 0 <= state["x"] <= 1


def returns_all(net):
    if net.states:
        return all(state["ok"] for state in net.states.values())


def delegates_in_a_comprehension(net):
    [CHECKS.verify(net) for _ in net.states]


class Audit:
    def __init__(self, net):
        assert net.states


class Rules:
    @classmethod
    def verify(cls, net):
        assert net.states


def uses_numpy(net):
    np.testing.assert_allclose(net.now, 1)


def uses_pytest(net):
    if net.now:
        pytest.fail("too late")


@pytest.mark.parametrize(
    "condition",
    [
        asserts,
        delegates,
        compares_late,
        print,
        returns_false,
        compares_in_a_loop,
        returns_all,
        delegates_in_a_comprehension,
        uses_numpy,
        uses_pytest,
        lambda net: Audit(net) and None,
        lambda net: Rules.verify(net),
        CHECKS.delegates,
        lambda net: len(state_of(net)) == 1 if net.now else None,
    ],
)
def test_a_none_that_is_meant_is_not_doubtful(condition):
    assert describe_none(condition) is None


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


def test_the_notice_is_no_gap(caplog):
    Simulation(PAIR, never_done, eventually=[falls_off_the_end]).run()
    [notice] = caplog.messages
    assert notice.startswith("falls_off_the_end (")


def says_once(config):
    yield vicinal.mechanisms.Say(1)


@pytest.mark.extended(but=["virtual", "rounds"])
@pytest.mark.parametrize("mode", ["virtual", "rounds", pytest.param("hosts", marks=pytest.mark.processes)])
def test_the_notice_fails_a_strict_run(mode, user_module):
    def reads(net):
        return net.memory.get("done")

    def never_fails(net):
        if net.memory:
            return True

    sources = (never_done, says_once, never_fails, reads)
    text = "".join(textwrap.dedent(inspect.getsource(source)) for source in sources)
    module = user_module(f"import asyncio, vicinal.mechanisms\n{text}")
    agent = module.says_once if mode == "rounds" else module.never_done
    options = {"hosts": 1} if mode == "hosts" else {"virtual": True}
    for condition in ("never_fails", "reads"):
        overrides = {"mechanism.eventually": [f"{module.__name__}:{condition}"], "notices.strict": True}
        result = vicinal.run(PAIR, agent, overrides=overrides, **options)
        assert [notice.name for notice in result.notices] == ["none-as-true"]
        assert not result.passed


@pytest.mark.extended(but=["virtual"])
@pytest.mark.parametrize("mode", ["virtual", pytest.param("hosts", marks=pytest.mark.processes)])
def test_a_scenario_passes_with_the_notice(mode, user_module):
    name = user_module(
        "import asyncio\n" + inspect.getsource(never_done) + inspect.getsource(is_done)
    ).__name__
    mechanism = {"agent": f"{name}:never_done", "eventually": [f"{name}:is_done"], "duration": 60}
    options = {"virtual": True} if mode == "virtual" else {"hosts": 1}
    result = vicinal.run(PAIR, mechanism, plot=False, **options)
    assert result.passed
    assert [notice.name for notice in result.notices] == ["none-as-true"]
