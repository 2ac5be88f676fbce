"""Test that an agent may edit the messages that it receives, in every mode."""

import numpy as np
import pytest

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism
from vicinal.node.protocol import Say

STAR = [("hub", "a"), ("hub", "b"), ("hub", "c")]
INPUTS = dict.fromkeys(["a", "b", "c", "hub"], 0.0)


def take_one(agent, direct):
    """The hub offers a stock of 10. Each listener, which sends nothing mutable, takes 1 from its copy."""
    if agent == "hub":
        offer = {"left": 10.0}
        yield Say(to=dict.fromkeys("abc", offer)) if direct else Say(offer)
        return offer["left"]
    heard = yield Say()
    offer = (heard.direct if direct else heard.messages)["hub"]
    offer["left"] -= 1.0
    return offer["left"]


def take_one_as_function(config):
    return (yield from take_one(config.agent, config.rules["direct"]))


class TakeOne(DirectMechanism[float]):
    def protocol(self, agent, private, routes):
        return Allocation([(yield from take_one(agent, direct=False))])

    def utility(self, private, allocation):
        return 0.0


@pytest.mark.extended(but=["direct-lockstep"])
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
@pytest.mark.parametrize("direct", [False, True], ids=["broadcast", "direct"])
def test_each_listener_of_a_protocol_function_edits_its_own_copy(mode, direct, tmp_path):
    options = {"private": INPUTS, "rules": {"direct": direct}, mode: True}
    result = vicinal.run(STAR, take_one_as_function, out=tmp_path / "run", plot=False, **options)
    assert result.numbers["values"] == {"a": 9.0, "b": 9.0, "c": 9.0, "hub": 10.0}


def take_one_of_each(config):
    """Each listener takes 1 from every stock in a nested offer."""
    offer = {"list": [10.0], "nested": [{"left": 10.0}], "tuple": ([10.0],), "array": np.array([10.0])}
    heard = yield Say(offer if config.agent == "hub" else None)
    offer = heard.messages.get("hub", offer)
    stocks = [(offer["list"], 0), (offer["nested"][0], "left"), (offer["tuple"][0], 0), (offer["array"], 0)]
    for stock, key in stocks:
        stock[key] -= 1.0
    return [float(stock[key]) for stock, key in stocks]


def test_the_parts_of_a_message_are_copied_too(tmp_path):
    options = {"private": INPUTS, "lockstep": True, "out": tmp_path / "run", "plot": False}
    result = vicinal.run(STAR, take_one_of_each, **options)
    assert result.numbers["values"] == {agent: [9.0] * 4 for agent in INPUTS}


class ReadOnlyDict(dict):
    def __setitem__(self, key, value):
        raise TypeError("read-only")

    def __reduce__(self):
        return ReadOnlyDict, (dict(self),)


def read_bids(config):
    heard = yield Say(ReadOnlyDict(bids=[1.0, 2.0]))
    return sum(sum(message["bids"]) for message in heard.messages.values())


def test_a_message_may_be_a_dict_that_cannot_be_changed(tmp_path):
    options = {"private": INPUTS, "lockstep": True, "out": tmp_path / "run", "plot": False}
    assert vicinal.run(STAR, read_bids, **options).numbers["values"]["hub"] == 9.0


def test_each_listener_of_a_one_class_mechanism_edits_its_own_copy(tmp_path):
    options = {"private": INPUTS, "lockstep": True, "out": tmp_path / "run", "plot": False}
    result = vicinal.run(STAR, agent=TakeOne, **options)
    stocks = {row["agent"]: row["allocation"] for row in result.to_frame("pyarrow").to_pylist()}
    assert stocks == {"a": 9.0, "b": 9.0, "c": 9.0, "hub": 10.0}
