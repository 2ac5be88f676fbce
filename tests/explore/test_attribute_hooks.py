"""Looking at a user's object must not ask its ``__getattr__``, which may raise or return anything."""

from dataclasses import dataclass
from functools import partial

import pytest

import vicinal


class Settings:
    __slots__ = ("_values",)

    def __init__(self, **values):
        self._values = values

    def __getattr__(self, name):
        return self._values[name]

    async def run(self, node):
        return self.gain


class LenientSettings(dict):
    __slots__ = ()
    __getattr__ = dict.get

    async def run(self, node):
        return self.gain


@vicinal.message
@dataclass(slots=True)
class Reading:
    values: dict

    def __getattr__(self, name):
        return self.values[name]


async def read_gain(node, settings):
    return settings.gain


def read_gain_in_rounds(config, settings):
    yield vicinal.Say()
    return settings.gain


@pytest.mark.parametrize("cls", [Settings, LenientSettings])
def test_an_object_with_slots_and_getattr_may_be_an_argument_or_the_self_of_an_agent(cls):
    for agent in (partial(read_gain, settings=cls(gain=3)), cls(gain=3).run):
        assert vicinal.Simulation([(0, 1)], agent).run().results == {0: 3, 1: 3}


@pytest.mark.extended("two whole runs")
@pytest.mark.parametrize("cls", [Settings, LenientSettings])
def test_run_takes_such_an_argument_too(cls):
    agent = partial(read_gain, settings=cls(gain=3))
    assert vicinal.run([(0, 1)], agent, virtual=True).values == {0: 3, 1: 3}
    agent = partial(read_gain_in_rounds, settings=cls(gain=3))
    assert vicinal.run([(0, 1)], agent, lockstep=True).values == {0: 3, 1: 3}


def test_a_message_may_have_slots_and_getattr():
    async def agent(node):
        node.broadcast(Reading({"volts": 230 + node.id}))
        return (await node.receive()).body.volts

    assert vicinal.Simulation([(0, 1)], agent).run().results == {0: 231, 1: 230}
