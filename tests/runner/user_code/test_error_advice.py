"""Test that the usual mistakes in a protocol function or in its call are explained in the user's words."""

import math

import numpy as np
import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal.mechanisms import Say
from vicinal.runner._show.result_table import result_sections
from vicinal.topologies import ScenarioError

PATH = [(0, 1), (1, 2)]


def run(protocol, **arguments):
    mode = {} if "virtual" in arguments else {"lockstep": True}
    return vicinal.run(PATH, agent=protocol, plot=False, **mode, **arguments)


def echo(config):
    yield Say()
    return config.private


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda config, heard: heard.values(), "Heard has the attributes messages, direct"),
        (lambda config, heard: len(heard), "Heard has the attributes messages, direct"),
        (
            lambda config, heard: config.neighbors,
            "agent, private, rules, neighbours, in_neighbours, out_neighbours",
        ),
        (lambda config, heard: Say(1).messages, "with `yield`"),
        (lambda config, heard: heard.messages[1], "has the keys '1'; agents' ids and the keys of data are"),
        (lambda config, heard: heard.direct[1], "is empty; agents' ids"),
        (lambda config, heard: np.eye(3)[config.agent, 1], "are strings, unless you use vicinal.run"),
        (lambda config, heard: [7, 8, 9][config.agent], "are strings, unless you use vicinal.run"),
        (lambda config, heard: {0: 7, 1: 8}[config.agent], "are strings, unless you use vicinal.run"),
        (lambda config, heard: [1].T, None),  # no input is a list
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


@pytest.mark.parametrize("mistake", [lambda x: x.T, lambda x: x @ x, lambda x: 0.5 * x, lambda x: x[0, 0]])
def test_an_array_that_became_a_list_is_named_as_the_cause(mistake):
    def protocol(config):
        yield Say(1)
        mistake(config.private["A"])

    private = {node: {"A": np.eye(2)} for node in range(3)}
    with pytest.raises(vicinal.RunFailed, match=r"become lists, unless you use vicinal\.run"):
        run(protocol, private=private)
    assert run(
        protocol,
        private=private,
    ).passed


def test_an_async_agent_is_told_that_its_id_is_no_index():
    async def agent(node):
        return np.ones(3)[node.id]

    with pytest.raises(Failure, match=r"are strings, unless you use vicinal\.run"):
        Simulation(PATH, agent).run()


@pytest.mark.parametrize(("native", "last"), [(True, 2), (False, "2")])
def test_a_condition_is_told_that_an_agent_which_is_not_up_has_no_state(native, last):
    async def agent(node):
        node.state["up"] = True

    down = {"event": [{"kind": "crash", "at": 0, "agents": [2], "down": 1}]}
    with pytest.raises(KeyError, match=f"{last!r} has not started or is down"):
        Simulation(PATH, agent, faults=down, always=[lambda net: net.states[last]["up"]]).run()


def test_native_code_is_not_advised_to_pass_native():
    def protocol(config):
        heard = yield Say(1)
        heard.messages[7]

    with pytest.raises(vicinal.RunFailed, match=r"has the keys 1$"):
        run(
            protocol,
        )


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
        ({"protocol": echo, "eagerness": 1e-3}, "as rules="),
    ],
)
def test_a_wrong_argument_is_explained_without_private_names(arguments, ending):
    with pytest.raises((ScenarioError, TypeError)) as raised:
        run(**arguments)
    assert str(raised.value).endswith(ending)


@pytest.mark.parametrize(
    ("worst", "expected", "text"),
    [
        (3.7, 4, "agent 1 returned 3.7 instead of 4"),
        (4.000001, 4, "agent 1 returned 4.000001 instead of 4"),
        ([1, 5], [1, 2], "agent 1 returned 5 in entry 1 instead of 2"),
    ],
)
def test_a_wrong_answer_is_shown_beside_the_expected_one(worst, expected, text):
    private = {0: expected, 1: worst, 2: expected}
    result = run(echo, private=private, expected=expected, overrides="stopping.tolerance=1e-9")
    assert text in repr(result)
    assert result.verdict.startswith(text)
    assert dict(result_sections(result))["checks"][0].remark.startswith(text)
    assert text not in result.verdict, "programs parse it"
