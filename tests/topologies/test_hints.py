"""Test the suggestions for a missing kind of environment, and for other names of algorithms and arguments."""

import pytest

import vicinal
from vicinal.topologies import ScenarioError

RING = {"generator": "ring", "agents": 3}
VALUES = {"values": {"uniform": [0.0, 1.0]}}


def test_the_kind_that_the_mechanism_needs_is_suggested_first():
    scenario = {
        "topology": RING,
        "environment": VALUES,
        "mechanism": {"name": "consensus", "primitive": "ratio"},
    }
    with pytest.raises(ScenarioError) as caught:
        vicinal.run(scenario, lockstep=True)
    assert 'environment.kind: missing; expected kind = "consensus"' in str(caught.value).partition("\n")[0]


def test_no_kind_is_suggested_if_the_default_fits():
    with pytest.raises(ScenarioError) as caught:
        vicinal.run({"topology": RING, "environment": VALUES}, lockstep=True)
    assert "environment.kind" not in str(caught.value)


@pytest.mark.parametrize("typed", ["push-sum", "Push_Sum", "ration"])
def test_push_sum_is_suggested_by_its_key(typed):
    with pytest.raises(ScenarioError, match=r"\(did you mean ratio\?\)$"):
        vicinal.run("consensus-ratio-er-31", overrides={"mechanism.primitive": typed}, lockstep=True)


def test_the_arguments_for_the_agents_inputs_are_suggested():
    with pytest.raises(TypeError, match=r"no argument 'values'; .*private=.*utilities="):
        vicinal.run([("a", "b")], values={"a": 1, "b": 2}, agent="consensus")


def test_workers_point_to_the_command():
    with pytest.raises(TypeError, match="vicinal run --workers"):
        vicinal.run("star-9", workers="tcp://127.0.0.1:8786")
