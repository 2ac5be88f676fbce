"""Test the docstrings of the functions and classes that most users call: their parameters and examples."""

import inspect
import pkgutil
import re

import pytest

import vicinal
from vicinal import agents
from vicinal._base.annotations import read_signature
from vicinal._caller.request.keywords import OptionKeywords

EXPORTED = [
    *(f"vicinal.{name}" for name in vicinal.__all__),
    *(f"vicinal.agents.{name}" for name in agents.__all__),
]
FUNCTIONS = [
    *(name for name in EXPORTED if name.islower()),
    "vicinal.topologies.load_scenario",
]
WITH_EXAMPLES = [
    *FUNCTIONS,
    "vicinal",
    "vicinal.Result",
    "vicinal.mechanisms.Say",
    "vicinal.mechanisms.AgentConfig",
    "vicinal.mechanisms.DirectMechanism",
    "vicinal.agents",
    "vicinal.agents.Node",
    "vicinal.Simulation",
    "vicinal.runner.testing.assert_same_in_all_modes",
]
IN_PROCESSES = {
    "vicinal",
    "vicinal.run",
    "vicinal.runner.testing.assert_same_in_all_modes",
}


def list_entries(target, heading):
    """Return the names that a docstring describes under a heading. One entry may have several."""
    sections = re.findall(rf"(?m)^{heading}:\n((?: .*\n?)+)", inspect.getdoc(target))
    entries = re.findall(r"(?m)^    (\S[\w, *]*):", "".join(sections))
    return {name.lstrip("*") for entry in entries for name in entry.split(", ")}


def list_parameters(target):
    return {name for name in read_signature(target).parameters if not name.startswith("_")}


@pytest.mark.parametrize("name", [*FUNCTIONS, "vicinal.Simulation"])
def test_a_docstring_describes_exactly_the_parameters_of_the_signature(name):
    target = pkgutil.resolve_name(name)
    parameters = list_parameters(target)
    if name == "vicinal.run":
        parameters = (parameters - {"options"}) | OptionKeywords.__optional_keys__
    assert list_entries(target, "Args") == parameters


@pytest.mark.parametrize("name", ["Exploration", "Message", "Operation", "Snapshot"])
def test_a_docstring_describes_every_field(name):
    target = getattr(agents, name)
    assert list_entries(target, "Attributes") >= list_parameters(target)


@pytest.mark.extended(but=["vicinal.mechanisms.DirectMechanism"])
@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.broker, pytest.mark.processes] if name in IN_PROCESSES else [])
        for name in WITH_EXAMPLES
    ],
)
def test_the_example_of_a_docstring_prints_what_it_shows(name, reader, tmp_path):
    text = inspect.getdoc(pkgutil.resolve_name(name)).replace("``", "`")
    reader.follow(text, tmp_path, "run_docstring_example", name)
