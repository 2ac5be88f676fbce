"""Test which variables the agents' code is found to reach, and when the watch looks at them."""

import sys
from types import ModuleType, SimpleNamespace

import pytest

from tests.runner.user_module import user_module as user_module
from vicinal.node._shared_state.comparison import describe_differences, digest_variables
from vicinal.node._shared_state.entry_points import list_agent_code
from vicinal.node._shared_state.generators import SeedWatch
from vicinal.node._shared_state.watch import EARLY_POLLS, MAX_NAMED_VARIABLES, SharedStateWatch


@pytest.fixture
def define(monkeypatch, request):
    """Return a function from source text to a module without a file, which also has the list ``X``."""

    def define(source, name=None):
        name = name or f"agents{id(request.node)}"  # the watch remembers earlier runs by their entry points
        module = ModuleType(name)
        monkeypatch.setitem(sys.modules, name, module)
        exec(compile(f"from functools import *\nX = []\n{source}", __file__, "exec"), vars(module))
        return module

    return define


def start_watch(module):
    return SharedStateWatch([f"{module.__name__}:entry"])


@pytest.mark.parametrize(
    ("source", "named"),
    [
        ("def entry(): return lambda: X", ".X,"),
        ("def entry(a=1, *, seen=X): pass", "default of seen"),
        ("def entry(helper=lambda: X): pass", ".X,"),
        ("entry = (lambda seen: lambda: seen)(X)", "seen in the closure"),
        ("def entry(): entry.seen\nentry.seen = X", "entry.seen"),
        ("@cache\ndef entry(): X", ".X,"),
        ("def step(a, b): pass\nentry = partial(step, 0, X)", "argument 2 of step"),
        ("entry = partial(print, lambda: X)", ".X,"),
        ("class A:\n def f(self): pass\na = A(); a.seen = X; entry = a.f", "self in f"),
        ("class A:\n def __call__(self): pass\nentry = A(); entry.seen = X", "the A object"),
        ("import types\nentry = types.MethodType(lambda self: X, 1)", ".X,"),
        ("class entry:\n f = staticmethod(lambda: X)", ".X,"),
        ("class entry:\n f = property(lambda self: X)", ".X,"),
        ("class entry:\n f = cached_property(lambda self: X)", ".X,"),
        ("class entry:\n unused = [lambda: X]", None),
        ("class entry:\n def protocol(self): self.step()\n def step(self): X", ".X,"),
        ("class entry:\n def protocol(self): pass\n def judge(self): X", None),
        ("def entry(): X\nentry.protocol = lambda: 0", ".X,"),
    ],
)
def test_a_list_is_watched_if_the_entry_point_can_reach_it(define, source, named):
    module = define(source)
    watch = start_watch(module)
    module.X.append(1)
    assert [named in notice for notice in watch.finish().values()] == ([True] if named else [])


def test_an_import_inside_a_function_is_followed_into_the_users_files_only(define, user_module, monkeypatch):
    helper = user_module("SEEN = []")
    watch = start_watch(
        define(f"def entry():\n import json, {helper.__name__} as h\n h.SEEN, h.sub, json.mark")
    )
    helper.sub = ModuleType("sub")
    monkeypatch.setattr("json.mark", 1, raising=False)
    assert watch.finish() == {}
    helper.SEEN.append(1)
    assert "SEEN" in watch.finish()["shared variables"]


def test_an_entry_point_that_cannot_be_imported_is_left_to_the_agents(define):
    assert start_watch(define("")).finish() == {}


def test_a_dataclasss_default_is_named_once(define):
    define("from dataclasses import *\n@dataclass\nclass A:\n step: int = 1\ndef entry(): A().step", "mine")
    assert [label for label in digest_variables(["mine:entry"]).digests if "step" in label] == ["mine.A.step"]


def test_an_undone_change_is_seen_at_the_first_polls_and_then_ever_more_rarely(define):
    module = define("def entry(): X")

    def is_seen(poll):
        watch = start_watch(module)
        for number in range(1, poll + 1):
            module.X[:] = [1] if number == poll else []
            watch.poll()
        module.X.clear()
        return watch.finish()

    assert list(filter(is_seen, range(1, 18))) == [*range(1, EARLY_POLLS + 1), 16]


@pytest.mark.parametrize("more", [0, 2])
def test_a_notice_counts_the_variables_that_it_does_not_name(define, more):
    names = [f"v{k}" for k in range(MAX_NAMED_VARIABLES + more)]
    module = define(f"def entry(): {', '.join(names)}")
    watch = start_watch(module)
    vars(module).update(dict.fromkeys(names))
    assert (f" {more} more" in watch.finish()["shared variables"]) == bool(more)


@pytest.mark.parametrize("seed", [7, 8])
def test_only_a_new_seed_of_torch_counts(monkeypatch, seed):
    torch = SimpleNamespace(initial_seed=lambda: 7)
    monkeypatch.setitem(sys.modules, "torch", torch)
    watch = SeedWatch({})
    torch.initial_seed = lambda: seed
    assert ["fork_rng" in notice for notice in watch.finish().values()] == [True] * (seed != 7)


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
