"""The line "To reproduce" fails as its run did, or does not run. Each bare name below would pass."""

import functools
from functools import partial

import pytest

import vicinal
from vicinal.agents import Register, linearizable

graph = [(0, 1)]
always = []


async def agent(node, value=0):
    node.state["value"] = value
    with node.operation("read") as read:
        read.result = 0


def is_small(net, limit=0):
    return all(state["value"] <= limit and node < 2 for node, state in net.states.items())


async def run(node):
    await agent(node)


class Service:
    async def __call__(self, node):
        await agent(node, 1)

    async def agent(self, node):
        await agent(node, 1)

    @classmethod
    async def run(cls, node):
        await agent(node, 1)

    @staticmethod
    def is_small(net):
        return False


class Cell(Register):
    """A model that inherits its arguments and its ``repr``, as ``KeyValue`` does."""


class Constant:
    def __init__(self, initial=0):
        self.initial = initial

    def read(self, state):
        return state, state


def wrap(function, argument):
    return functools.wraps(function)(lambda first: function(first, argument))


def make_closure():
    async def run(node):
        await agent(node, 1)

    return run


service = Service()
closure = make_closure()
strict = wrap(is_small, -1)
larger = [(0, 1), (1, 2)]


def fail(arguments):
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(**{"graph": graph, "agent": agent, "always": [is_small], **arguments}).run()
    return caught.value, str(caught.value).partition("To reproduce: ")[2].splitlines()[0]


@pytest.mark.parametrize(
    "arguments",
    [
        {"agent": partial(agent, value=1)},
        {"agent": Service.run},
        {"agent": service},
        {"agent": service.agent},
        {"agent": closure},
        {"always": [partial(is_small, limit=-1)]},
        {"always": [is_small, strict]},
        {"graph": larger},
        {"always": [], "eventually": [linearizable(Cell())]},
        {"always": [], "eventually": [linearizable(Register(initial=3), limit=50)]},
    ],
)
def test_what_the_caller_can_name_is_reproduced(arguments):
    failure, line = fail(arguments)
    with pytest.raises(vicinal.Failure) as again:
        eval(line)
    assert (again.value.check, again.value.digest) == (failure.check, failure.digest)


@pytest.mark.parametrize(
    "arguments",
    [
        {"agent": lambda node: agent(node, 1)},
        {"agent": Service()},
        {"agent": Service().agent},
        {"agent": make_closure()},
        {"agent": wrap(agent, 1)},
        {"always": [lambda net: False]},
        {"always": [Service.is_small]},
        {"always": [wrap(is_small, -1)]},
        {"eventually": [linearizable(Constant(1))]},
        {"graph": [(1, 2)] * 200},
        {"always": [is_small, lambda net: False]},
    ],
)
def test_anything_else_gets_a_variable_that_is_yet_to_be_defined(arguments):
    failure, line = fail(arguments)
    with pytest.raises(NameError) as undefined:
        eval(line)
    with pytest.raises(vicinal.Failure) as again:
        eval(line, globals(), dict(zip([undefined.value.name], arguments.values(), strict=True)))
    assert (again.value.check, again.value.digest) == (failure.check, failure.digest)


@pytest.fixture
def path():
    return [(1, 2)]


def test_a_fixture_and_a_local_function_keep_their_names(path):
    async def mine(node):
        await agent(node)

    _, line = (lambda alias: fail({"graph": path, "agent": alias}))(mine)
    assert line.startswith("vicinal.Simulation(path, mine, ")
