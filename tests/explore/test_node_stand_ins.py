"""The mocks, subclasses and copies that users put in the place of a node."""

import asyncio
import copy
from unittest import mock

import pytest

from vicinal import Simulation
from vicinal.agents import ConnectedNode, Node


@pytest.mark.parametrize("kind", [Node, ConnectedNode])
def test_saved_of_a_mock_can_be_awaited(kind):
    node = mock.create_autospec(kind, instance=True)
    asyncio.run(node.saved())
    node.saved.assert_awaited_once()


def test_a_fake_may_set_its_own_attributes():
    class Fake(Node):
        def __init__(self):
            self.id = "a"
            self.state = {"count": 1}

    assert (Fake().state, repr(Fake())) == ({"count": 1}, "<Node 'a'>")


@pytest.mark.parametrize("channels", [[], ["mean"]])
def test_the_state_can_be_patched(channels):
    async def agent(node):
        node.state["real"] = True
        for name in channels:
            node.channel(name)
        with mock.patch.object(node, "state", {"real": False}):
            assert not node.state["real"]

    states = Simulation([(0, 1)], agent).run().states
    assert states[0] == {"real": True} | {name: {} for name in channels}


def test_a_copy_can_be_given_a_state_of_its_own():
    async def agent(node):
        view = copy.copy(node)
        view.state = {"of": "view"}
        node.state["of"] = "node"
        return view.state

    run = Simulation([(0, 1)], agent).run()
    assert (run.results[0], run.states[0]) == ({"of": "view"}, {"of": "node"})
