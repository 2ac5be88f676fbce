"""Test which variables the agents' code reaches, and how other processes compare them."""

import sys
from types import ModuleType, SimpleNamespace

import pytest

from tests.runner.user_module import user_module as user_module
from vicinal.node._user_code.own_variables.variables import Variables
from vicinal.node._user_code.shared_state.comparison import describe_differences, digest_variables
from vicinal.node.protocol._rules.agent_code import list_agent_code


@pytest.fixture
def define(monkeypatch, request):
    """Return a function from source text to a module without a file, which also has the list ``X``."""

    def define(source, name=None):
        name = name or f"agents{id(request.node)}"
        module = ModuleType(name)
        monkeypatch.setitem(sys.modules, name, module)
        exec(compile(f"from functools import *\nX = []\n{source}", __file__, "exec"), vars(module))
        return module

    return define


def list_labels(module):
    """Return the labels of the variables that hold the module's list."""
    handles = Variables([f"{module.__name__}:entry"], agents=2).handles.values()
    return [
        handle.label.removeprefix(f"{module.__name__}.") for handle in handles if handle.read() is module.X
    ]


@pytest.mark.parametrize(
    ("source", "label"),
    [
        ("def entry(): return lambda: X", "X"),
        ("def entry(a=1, *, seen=X): pass", "entry.seen"),
        ("def entry(helper=lambda: X): pass", "X"),
        ("entry = (lambda seen: lambda: seen)(X)", "seen"),
        ("def entry(): entry.seen\nentry.seen = X", "entry.seen"),
        ("@cache\ndef entry(): X", "X"),
        ("def step(a, b): pass\nentry = partial(step, 0, X)", "step.b"),
        ("entry = partial(print, lambda: X)", "X"),
        ("class A:\n def f(self): pass\na = A(); a.seen = X; entry = a.f", "A.seen"),
        ("class A:\n def __call__(self): pass\nentry = A(); entry.seen = X", "A.seen"),
        ("import types\nentry = types.MethodType(lambda self: X, 1)", "X"),
        ("class entry:\n f = staticmethod(lambda: X)", "X"),
        ("class entry:\n f = property(lambda self: X)", "X"),
        ("class entry:\n f = cached_property(lambda self: X)", "X"),
        ("class entry:\n unused = [lambda: X]", None),
        ("class entry:\n def protocol(self): self.step()\n def step(self): X", "X"),
        ("class entry:\n def protocol(self): pass\n def judge(self): X", None),
        ("def entry(): X\nentry.protocol = lambda: 0", "X"),
        ("", None),  # the agents report that they cannot import it
    ],
)
def test_a_list_is_a_variable_if_the_entry_point_can_reach_it(define, source, label):
    assert list_labels(define(source)) == ([label] if label else [])


def test_an_import_inside_a_function_is_followed_into_the_users_files_only(define, user_module, monkeypatch):
    helper = user_module("")
    module = define(f"def entry():\n import json, {helper.__name__} as h\n h.SEEN, json.mark")
    helper.SEEN = module.X
    monkeypatch.setattr("json.mark", module.X, raising=False)
    assert list_labels(module) == [f"{helper.__name__}.SEEN"]


@pytest.mark.parametrize("seed", [7, 8])
def test_only_a_new_seed_of_torch_counts(monkeypatch, seed):
    torch = SimpleNamespace(initial_seed=lambda: 7)
    monkeypatch.setitem(sys.modules, "torch", torch)
    variables = Variables([], agents=2)
    torch.initial_seed = lambda: seed
    assert ["fork_rng" in notice for notice in variables.list_notices()] == [True] * (seed != 7)


def test_a_dataclasss_default_is_named_once(define):
    define("from dataclasses import *\n@dataclass\nclass A:\n step: int = 1\ndef entry(): A().step", "mine")
    assert [label for label in digest_variables(["mine:entry"]).digests if "step" in label] == ["mine.A.step"]


def test_the_entry_points_are_the_users_functions_dynamics_and_utilities():
    inputs = [1.0, {"family": "custom", "class": "my:Comfort"}, {"family": "car", "class": "size:small"}] * 2
    rules = {"function": "my:run", "life": "vicinal.agents:linearizable", "learning": {"dynamics": "my:Rule"}}
    assert list_agent_code(rules, inputs) == ["my:run", "my:Rule", "my:Comfort"]
    assert list_agent_code({"learning": "my:Rule", "class": "plain"}, []) == ["my:Rule"]


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ("del helper", []),
        ("del X", ["mine.X"]),
        ("helper = entry", ["mine.helper"]),
        ("__doc__ = 'another'", []),
        ("A.__init__ = helper", ["mine.A.__init__"]),
        ("entry.__defaults__ = (2,)", ["the default of step in mine.entry"]),
        ("del entry", None),
    ],
)
def test_another_process_may_lack_a_helper_but_not_a_value(define, change, named):
    source = (
        "class A:\n def __init__(self): pass\ndef helper(): pass\ndef entry(step=1): A, X, helper, __doc__"
    )
    module = define(source, "mine")
    digests = digest_variables(["mine:entry"])
    exec(change, vars(module))
    assert digests.list_differences() == named


def test_a_script_is_compared_with_its_import_in_a_worker(define):
    source = "def entry(step=1): X, helper\n"
    script = define(source + "def helper(): pass\nX.append(1)", "__main__")
    digests = digest_variables([], [script.entry])
    for text, named in ((source, ["X", "helper"]), (f"\n{source}", ["entry", "X", "helper"])):
        assert digests._replace(objects=[define(text, "__mp_main__").entry]).list_differences() == named
    assert list(digest_variables([], [script.entry], without_script=True).digests) == ["entry"]


def test_functions_and_classes_are_followed_without_a_path(define):
    function = define("def entry(): X", "mine").entry
    assert "mine.X" in digest_variables([], [function]).digests
    script = define("class A:\n def f(self): X", "__main__")
    assert list(digest_variables([], [script.A]).digests) == ["X"]
    assert list(digest_variables([], [pytest.approx]).digests) == [f"{pytest.approx.__module__}.approx"]


def test_only_a_few_variables_with_other_values_are_named():
    assert "v3, v4 and 295 more" in describe_differences([f"v{k}" for k in range(300)])
