"""Test that the usual mistakes in a protocol function or in its call are explained in the user's words."""

import math

import pytest

import vicinal
from vicinal.agents import Failure, Simulation
from vicinal.mechanisms import Say
from vicinal.runner._show.result_table import result_sections
from vicinal.topologies import ScenarioError

PATH = [(0, 1), (1, 2)]


def run(protocol, **arguments):
    mode = {} if "virtual" in arguments else {"lockstep": True}
    return vicinal.run(PATH, protocol=protocol, plot=False, **mode, **arguments)


def echo(config):
    yield Say()
    return config.private


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda config, heard: heard.values(), "Heard has the attributes messages, direct"),
        (lambda config, heard: len(heard), "Heard has the attributes messages, direct"),
        (lambda config, heard: config.neighbors, "agent, private, rules, in_neighbours, out_neighbours"),
        (lambda config, heard: Say(1).messages, "with `yield`"),
        (lambda config, heard: heard.messages[1], "has the keys '1', and agents' ids are strings"),
        (lambda config, heard: heard.messages["2"], "heard.messages has the keys '1'"),
        (lambda config, heard: config.rules["alpha"], "config.rules has the keys 'stopping', 'step'"),
        (lambda config, heard: config.private + 1, "no inputs are given"),
        (lambda config, heard: {}[config.rules["step"]], None),  # the rule exists
        (lambda config, heard: "a" + 1, None),
    ],
)
def test_an_error_of_the_function_ends_in_advice_if_its_cause_is_known(mistake, advice):
    def protocol(config):
        mistake(config, (yield Say(1)))

    with pytest.raises(vicinal.RunFailed) as raised:
        run(protocol, rules={"step": 0.1})
    rest = str(raised.value).partition(f"line {mistake.__code__.co_firstlineno})")[2]
    assert advice in rest if advice else not rest


def test_a_wrong_attribute_of_an_async_message_lists_the_right_ones():
    async def agent(node):
        node.broadcast(1)
        return (await node.receive()).payload

    with pytest.raises(Failure, match=r"Message has the attributes .*body, .*sender"):
        Simulation(PATH, agent).run()


@pytest.mark.parametrize("mode", [{}, {"overrides": "synchrony.exact=true"}, {"virtual": True}])
@pytest.mark.parametrize("body", [{1}, math.inf])
def test_a_message_that_cannot_be_sent_is_located(body, mode):
    def protocol(config):
        yield Say(body if config.agent == "1" else 0)

    with pytest.raises(vicinal.RunFailed, match=rf"agent 1.*, line {protocol.__code__.co_firstlineno + 1}\)"):
        run(protocol, **mode)


@pytest.mark.parametrize(
    ("arguments", "ending"),
    [
        ({"protocol": echo(None)}, "Pass echo itself, without calling it"),
        ({"protocol": echo, "private": {1: 1, 2: 2, 3: 3}}, "(environment.values is the argument private=)"),
        ({"protocol": echo, "tolerance": 1e-3}, "as rules="),
    ],
)
def test_a_wrong_argument_is_explained_without_private_names(arguments, ending):
    with pytest.raises((ScenarioError, TypeError)) as raised:
        run(**arguments)
    assert str(raised.value).endswith(ending)


@pytest.mark.parametrize(
    ("worst", "expected", "text"),
    [
        (3.7, 4, "agent 1 returned 3.7; expected 4"),
        (4.000001, 4, "agent 1 returned 4.000001; expected 4"),
        ([1, 5], [1, 2], "agent 1 returned 5 in entry 1; expected 2"),
    ],
)
def test_a_wrong_answer_is_shown_beside_the_expected_one(worst, expected, text):
    private = {0: expected, 1: worst, 2: expected}
    result = run(echo, private=private, expected=expected, overrides="stopping.tolerance=1e-9")
    assert text in repr(result)
    assert result._printed_verdict.endswith(text)
    assert dict(result_sections(result))["checks"][0].remark.endswith(text)
    assert text not in result.verdict, "programs parse it"
