"""Test that a function which breaks the contract of a protocol is named with its file and line."""

import inspect
import re

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal.mechanisms import Allocation, DirectMechanism, Say, together
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.errors import AgentError

PAIR = [("a", "b")]
INPUTS = {"private": {"a": 1.0, "b": 2.0}}


def forgets_say(config):
    yield 1.0  # mistake


def forgets_say_later(config):
    yield Say(kind="first")
    yield  # mistake


def forgets_from(config):
    yield forgets_say(config)  # mistake


def forgets_brackets(config):
    yield Say  # mistake


def names_one_receiver(config):
    yield Say(1.0, to="b")  # mistake


def records_a_number(config):
    yield Say(record=0.5)  # mistake


def has_no_yield(config):  # mistake
    return 3


def has_no_yield_but_resume(config, resume):  # mistake
    return 3


def wants_more(config, step, rounds):  # mistake
    yield Say()


async def is_async(config):  # mistake
    yield Say()


def returns_an_object(config):  # mistake
    yield Say()
    return object()


def delegates(config):
    yield from forgets_say(config)


def runs_together(config):
    return together(lambda resume: forgets_say_later(config), lambda resume: counters(1))


class Auction(DirectMechanism[float]):
    def protocol(self, agent, value, routes):
        yield value  # mistake
        return Allocation([1.0])

    def utility(self, value, allocation):
        return value * allocation[0]


class SilentAuction(Auction):
    def protocol(self, agent, value, routes):  # mistake
        return Allocation([1.0])


def place_of_mistake(function):
    lines, first = inspect.getsourcelines(function)
    line = first + next(k for k, text in enumerate(lines) if text.endswith("# mistake\n"))
    return f"({__file__}, line {line})"


def error_of_run(tmp_path, agent, **arguments):
    with pytest.raises(vicinal.RunFailed) as caught:
        vicinal.run(PAIR, agent, out=tmp_path / "run", **INPUTS, **arguments)
    return str(caught.value)


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
@pytest.mark.parametrize(
    ("protocol", "culprit", "text"),
    [
        (forgets_say, forgets_say, "round 0: TypeError: forgets_say yielded 1.0; expected Say(...)"),
        (forgets_say_later, forgets_say_later, "round 1 (first): TypeError: forgets_say_later yielded None"),
        (forgets_from, forgets_from, "run another protocol with `yield from`"),
        (forgets_brackets, forgets_brackets, "expected Say(...)"),
        (names_one_receiver, names_one_receiver, "Say(to='b'); expected to={neighbour: message}"),
        (records_a_number, records_a_number, "Say(record=0.5); expected record={name: number}"),
        (has_no_yield, has_no_yield, "has_no_yield has no `yield`, and returned 3"),
        (wants_more, wants_more, "wants_more() missing 2 required positional arguments"),
        (is_async, is_async, "is_async is an `async def` function"),
        (returns_an_object, returns_an_object, "it comes from returns_an_object"),
        (delegates, forgets_say, "forgets_say yielded 1.0"),
        (runs_together, forgets_say_later, "forgets_say_later yielded None"),
    ],
)
def test_a_protocol_functions_mistake_is_located(tmp_path, mode, protocol, culprit, text):
    error = error_of_run(tmp_path, protocol, **{mode: True})
    assert text in error
    assert error.endswith(place_of_mistake(culprit))


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_mistake_is_located_in_processes(tmp_path, user_module):
    module = user_module(inspect.getsource(forgets_say))
    error = error_of_run(tmp_path, module.forgets_say)
    assert f"forgets_say yielded 1.0; expected Say(...) ({module.__file__}, line 4)" in error


@pytest.mark.parametrize(
    ("mechanism", "text"),
    [(Auction, "Auction.protocol yielded 1.0"), (SilentAuction, "SilentAuction.protocol has no `yield`")],
)
def test_a_mechanisms_mistake_is_located(tmp_path, mechanism, text):
    error = error_of_run(tmp_path, mechanism, lockstep=True)
    assert text in error
    assert error.endswith(place_of_mistake(mechanism.protocol))


@pytest.mark.parametrize("protocol", [forgets_say, forgets_say_later, has_no_yield, has_no_yield_but_resume])
def test_a_mistake_is_located_on_a_test_network(virtual_network, protocol):
    place = re.escape(place_of_mistake(protocol))
    with pytest.raises(AgentError, match=f"{protocol.__name__} .*{place}"):
        virtual_network(PAIR, protocol).run()


def test_the_lockstep_loop_explains_what_it_cannot_step():
    with pytest.raises(TypeError, match=re.escape(place_of_mistake(forgets_say_later))):
        lockstep.run({"a": forgets_say_later(None)}, {"a": []})
    with pytest.raises(TypeError, match="the protocol is 3; expected a generator"):
        lockstep.run({"a": has_no_yield(None)}, {"a": []})


@pytest.mark.parametrize(
    "make",
    [
        lambda number: number,
        lambda number: Say([number], accepts=lambda body, sender: False),
        lambda number: Say([number] * 500),
    ],
    ids=["no Say", "rejected", "too large"],
)
def test_an_error_can_show_an_integer_that_python_refuses_to_print(make):
    def send(config):
        yield make(1 << 20_000)  # it has 6,021 digits, and Python prints at most 4,300

    with pytest.raises(vicinal.RunFailed, match=r"^agent a, round 0: .*<an integer of 20,001 bits>"):
        vicinal.run(PAIR, send, lockstep=True, out=False)
