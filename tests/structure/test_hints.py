"""Test that other tools can read the hints of what vicinal exports, and that vicinal reads those of users."""

import functools
import importlib
import inspect
import subprocess
import sys
from typing import ClassVar, TypedDict

import cloudpickle
import pytest

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism

PUBLIC_MODULES = [
    "vicinal",
    "vicinal.agents",
    "vicinal.averages",
    "vicinal.mechanisms",
    "vicinal.mechanisms.environments",
    "vicinal.mechanisms.testing",
    "vicinal.topologies",
]


@pytest.mark.extended("imports every mechanism")
@pytest.mark.parametrize("name", PUBLIC_MODULES)
def test_the_signature_and_hints_of_each_export_and_method_can_be_read(name):
    module = importlib.import_module(name)
    for exported in (getattr(module, each) for each in module.__all__):
        definitions = [exported]
        if isinstance(exported, type):
            definitions += [getattr(exported, each, None) for each in dir(exported)]
        for definition in definitions:
            if str(getattr(definition, "__module__", "")).startswith("vicinal"):
                getattr(definition, "__annotations__", None)
                if inspect.isfunction(definition) or inspect.ismethod(definition):
                    inspect.signature(definition)


def test_only_hints_that_cannot_be_evaluated_are_text():
    assert inspect.signature(vicinal.join).parameters["on_schedule"].annotation.startswith("Callable[")
    assert inspect.signature(vicinal.open_run).return_annotation is vicinal.Result


def test_a_wrapper_of_a_public_function_can_go_to_a_worker():
    wrapper = functools.wraps(vicinal.run)(lambda: 3)
    assert cloudpickle.loads(cloudpickle.dumps(wrapper))() == 3


@pytest.mark.extended("starts another program")
def test_reading_the_signatures_of_an_agent_imports_nothing():
    code = """
import inspect, sys
from vicinal.agents import Node
from vicinal.averages import ratio
before = {name for name in sys.modules if name.startswith(("vicinal", "numpy"))}
print(*inspect.signature(ratio).parameters, "self" in inspect.signature(Node.record).parameters)
print({name for name in sys.modules if name.startswith(("vicinal", "numpy"))} - before)
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    assert done.stdout == "config True\nset()\n", done.stderr


type Pair[T] = tuple[T, T]
type Corners = list[Pair[int]]
type Nested = int | list[Nested]


class Gift(DirectMechanism["Bid"]):
    only_in_stubs: "ClassVar[functools._lru_cache_wrapper[int]]"  # noqa: UP037
    not_imported: ClassVar[sys.monitoring.missing]
    corners: Corners = [(0, 0)]  # noqa: RUF012
    nested: Nested = 0

    def protocol(self, agent, bid, routes):
        yield vicinal.Say(0)
        return Allocation([float(self.corners == [(1, 2)])])

    def utility(self, bid, allocation):
        return bid["value"] * allocation[0]


class Bid(TypedDict):
    value: float


def run_gift(value):
    bids = {0: {"value": value}, 1: {"value": 1.0}}
    settings = {"mechanism.corners": [[1, 2]], "mechanism.nested": [1, [2]]}
    return vicinal.run([(0, 1)], Gift, private=bids, overrides=settings, lockstep=True, out=False)


def test_settings_may_have_aliases_of_tuples_and_stand_beside_any_class_variable():
    assert list(run_gift(2.0).allocation[0]) == [1]


def test_an_input_type_that_is_given_as_text_is_validated():
    with pytest.raises(vicinal.ScenarioError, match="much"):
        run_gift("much")
