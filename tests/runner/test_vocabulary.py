"""What users see when they print, complete and catch vicinal's objects."""

import copy
import pickle
from dataclasses import replace

import numpy as np
import pytest

import vicinal
from vicinal import agents, mechanisms, topologies
from vicinal.mechanisms import AgentConfig, Heard, Say
from vicinal.node.protocol.agent_config import remove_private_input

CONFIG = AgentConfig(1, "run", (0,), (2,), 5, {"step": 0.5})


def test_messages_show_only_what_is_set():
    assert repr(Say()) == "Say(body=None)"
    assert repr(Say(0, report=np.arange(2), takes=1.5)) == "Say(body=0, report=array([0, 1]), takes=1.5)"
    assert repr(Heard({0: 3}, {0: 4}, decision=0)) == "Heard(messages={0: 3}, direct={0: 4}, decision=0)"


def test_a_configuration_shows_the_names_of_the_manual():
    shown = "AgentConfig(agent=1, private=5, rules={'step': 0.5}, in_neighbours=(0,), out_neighbours=(2,))"
    assert repr(pickle.loads(pickle.dumps(CONFIG))) == shown
    assert repr(remove_private_input(CONFIG)) == shown.replace("(agent=1, private=5", "WithoutInput(agent=1")


def test_a_configuration_without_an_input_can_be_copied_and_given_one():
    config = remove_private_input(CONFIG)
    assert pickle.loads(pickle.dumps(config)) == copy.deepcopy(config) == config
    assert replace(config, private=5) == CONFIG
    changed = replace(config, rules={})
    assert changed.rules == {}
    with pytest.raises(ValueError, match="nothing for 1 in private="):
        _ = changed.private


@pytest.mark.parametrize("module", [vicinal, agents, mechanisms, topologies])
def test_exported_errors_have_one_base(module):
    exported = [getattr(module, name) for name in module.__all__]
    errors = [cls for cls in exported if isinstance(cls, type) and issubclass(cls, Exception)]
    assert errors
    assert [cls for cls in errors if not issubclass(cls, vicinal.VicinalError)] == []


def test_a_scenario_error_is_no_user_error():
    with pytest.raises(vicinal.ScenarioError) as caught:
        vicinal.run("nope", lockstep=True)
    assert not isinstance(caught.value, vicinal.UserError)
