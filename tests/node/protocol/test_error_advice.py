"""Test that the usual mistakes in a protocol function or in its call are explained in the user's words."""

import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal._show.result_table import result_sections
from vicinal.mechanisms import Say
from vicinal.topologies import ScenarioError

PATH = [(0, 1), (1, 2)]


def run(agent, **arguments):
    mode = {} if "virtual" in arguments else {"lockstep": True}
    return vicinal.run(PATH, agent, plot=False, **mode, **arguments)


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
        (lambda config, heard: heard.direct[1], "is empty"),
        (lambda config, heard: [1].T, None),  # no input is a list
        (lambda config, heard: heard.messages[2], "heard.messages has the keys 1"),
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


def test_a_condition_is_told_that_an_agent_which_is_not_up_has_no_state():
    async def agent(node):
        node.state["up"] = True

    down = {"event": [{"kind": "crash", "at": 0, "agents": [2], "down": 1}]}
    with pytest.raises(KeyError, match="2 has not started or is down"):
        Simulation(PATH, agent, faults=down, always=[lambda net: net.states[2]["up"]]).run()


def test_a_wrong_attribute_of_an_async_message_lists_the_right_ones():
    async def agent(node):
        node.broadcast(1)
        return (await node.receive()).payload

    with pytest.raises(Failure, match=r"Message has the attributes .*body, .*sender"):
        Simulation(PATH, agent).run()


@pytest.mark.parametrize("mode", [{}, {"virtual": True}])
def test_a_message_that_cannot_be_sent_is_located(mode):
    def protocol(config):
        yield Say(object() if config.agent == 1 else 0)

    with pytest.raises(vicinal.RunFailed, match=rf"agent 1.*, line {protocol.__code__.co_firstlineno + 1}\)"):
        run(protocol, **mode)


@pytest.mark.parametrize(
    ("arguments", "ending"),
    [
        ({"agent": echo(None)}, "expected a function without its call, or a mechanism's name or class"),
        ({"agent": echo, "private": {1: 1, 2: 2, 3: 3}}, "(environment.values is the argument private=)"),
        ({"agent": echo, "eagerness": 1e-3}, "as rules="),
    ],
)
def test_a_wrong_argument_is_explained_without_private_names(arguments, ending):
    with pytest.raises((ScenarioError, vicinal.UserError, TypeError)) as raised:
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
    assert result.verdict.startswith(text)
