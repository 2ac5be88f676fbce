"""Test that the hooks of bundled classes take the documented keywords, and those of version 0.6.0."""

import inspect
import json
from pathlib import Path

import pytest

from vicinal.interface import plugins
from vicinal.mechanisms import Environment, Mechanism

# "mechanism NAME" or "environment KIND" -> hook -> its undocumented parameters in 0.6.0
RELEASED = json.loads((Path(__file__).parent / "10f8de35/hook_keywords.json").read_text())
PLUGINS = {f"mechanism {name}": (plugins.load_mechanism, Mechanism) for name in plugins.mechanism_names()}
PLUGINS |= {f"environment {kind}": (plugins.environment, Environment) for kind in plugins.environment_kinds()}


class Used(BaseException):
    """A hook has read an attribute of an argument."""


class Argument:
    def __init__(self, position):
        self._position = position

    def __getattr__(self, name):
        raise Used(self._position, name)


def observe_call(hook, *arguments, **keywords):
    """Return which argument the hook uses first, or else the type of its result, or its error."""
    try:
        result = hook(*arguments, **keywords)
        return type(list(result) if inspect.isgenerator(result) else result)
    except (Used, Exception) as error:
        return repr(error)


def assert_takes_keywords(hook, names):
    keywords = {name: Argument(position) for position, name in enumerate(names)}
    assert observe_call(hook, **keywords) == observe_call(hook, *keywords.values()), (hook, names)


def load_plugin(name):
    load, _ = PLUGINS[name]
    return load(name.split()[1])


@pytest.mark.parametrize("name", PLUGINS)
def test_every_hook_takes_its_documented_keywords(name):
    _, base = PLUGINS[name]
    plugin = load_plugin(name)
    for hook, documented in inspect.getmembers(base, inspect.isfunction):
        if not hook.startswith("_"):
            _, *parameters = inspect.signature(documented).parameters.values()
            names = [each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
            assert_takes_keywords(getattr(plugin, hook), names)


@pytest.mark.parametrize("name", RELEASED)
def test_every_hook_takes_the_keywords_of_version_0_6(name):
    for hook, names in RELEASED[name].items():
        assert_takes_keywords(getattr(load_plugin(name), hook), names)
