"""Test that sound programs get no notice on shared state, and how processes compare their constants."""

import itertools
import random
import sys
from unittest import mock

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal._caller.scenario_code import digest_agent_variables
from vicinal.topologies._python_api.from_python import scenario_from_arguments

pytestmark = pytest.mark.shared_state

TRIANGLE = [("a", "b"), ("b", "c"), ("c", "a")]
PRIVATE = {"a": 1.0, "b": 2.0, "c": 3.0}
PROTOCOL = """
def protocol(config):
    {step}
    yield Say()
    {later}
    return 1
"""


@pytest.fixture
def write_protocol(user_module):
    return lambda top, step, later="": user_module(top + PROTOCOL.format(step=step, later=later))


@pytest.fixture
def notices_of(tmp_path):
    numbers = itertools.count()

    def run(**arguments):
        arguments.setdefault("private", PRIVATE)
        arguments["overrides"] = {"record.every": 0}
        return vicinal.run(TRIANGLE, out=tmp_path / f"run{next(numbers)}", **arguments).notices

    return run


@pytest.fixture(autouse=True)
def _keep_global_generators():
    states = random.getstate(), np.random.get_state()
    yield
    random.setstate(states[0])
    np.random.set_state(states[1])


@pytest.mark.parametrize(
    ("top", "step"),
    [
        ("TABLE = {'a': [1.0, float('nan')]}\nTABLE['self'] = TABLE", "TABLE['a']"),
        ("import functools\n@functools.cache\ndef table(n): return np.arange(n)", "table(3)"),
        ("import functools\n@functools.singledispatch\ndef show(x): return x", "show(config.agent)"),
        (
            "import functools\nclass Box: pass\n@functools.lru_cache\ndef size(box): return [1]",
            "box = Box(); size(box); yield Say(); yield Say(); box.x = 1; size(Box())",
        ),
        ("from random import gauss", "gauss(0, 1), np.random.normal()"),
        ("import io\nLOG = io.StringIO()", "LOG.write('step')"),
        ("import enum\nclass Mode(enum.Flag):\n    A = 1\n    B = 2", "~Mode.A"),
        ("import logging\nlog = logging.getLogger('mine')", "log.debug('step')"),
        ("import networkx\nG = networkx.path_graph(3)", "G.degree[0], G.edges, G.nodes"),
        ("import collections\nCOSTS = collections.defaultdict(float)", "COSTS[config.agent]"),
        ("import random", "random.Random(1).random(), np.random.default_rng(1).normal()"),
        ("class Vertex:\n    count = 0", "v = Vertex(); v.count += 1"),
        ("class Lazy(list):\n    def __iter__(self): raise OSError\nDATA = Lazy()", "len(DATA)"),
    ],
)
def test_a_sound_program_gets_no_notice(write_protocol, notices_of, top, step):
    assert notices_of(agent=write_protocol(top, step).protocol, lockstep=True) == []


@pytest.mark.vicinal_unchecked
def test_a_cached_property_needs_only_its_declaration(write_protocol, notices_of):
    top = "import functools\nclass Data:\n    x = functools.cached_property(lambda self: 1)\nD = Data()"
    protocol = write_protocol(top, "D.x").protocol
    asked = vicinal.run(TRIANGLE, protocol, lockstep=True, out=False)
    assert (asked.passed, [notice.name for notice in asked.notices]) == (False, ["undeclared-variable"])
    assert notices_of(agent=protocol, lockstep=True, variables={"Data.x": "own"}) == []


def test_a_variable_that_only_the_script_changes_is_not_watched(write_protocol, notices_of):
    module = write_protocol("SHOWN = []\ndef show(agent, progress): SHOWN.append(agent)", "pass")
    assert notices_of(agent=module.protocol, lockstep=True, watch=module.show) == []
    assert module.SHOWN


def list_differences(module):
    """Compare with a new import of the user's modules."""
    variables = digest_agent_variables(scenario_from_arguments(TRIANGLE, agent=module.protocol))
    with mock.patch.dict(sys.modules):
        for name in [name for name in sys.modules if name.startswith("algs")]:
            del sys.modules[name]
        return variables.list_differences()


@pytest.mark.extended(
    only=[
        "P = {'data': None}-P['data']-import polars; P['data'] = polars.Series([1, 2])-P",
        "P = [None]-P[0]-import polars; P[0] = polars.DataFrame({'x': [1, 2]})-P",
    ]
)
@pytest.mark.parametrize(
    ("top", "step", "script", "named"),
    [
        ("STEP: float = -1 / 4", "STEP", "STEP = 0.5", "STEP"),
        ("DATA = None", "DATA", "DATA = np.ones(2)", "DATA"),
        ("PARAMS = {'step': 1}", "PARAMS['step']", "PARAMS['step'] = 2", "PARAMS"),
        ("class Settings:\n    step = 1", "Settings.step", "Settings.step = 2", "Settings.step"),
        (
            "STEP = 1\ndef set_step(x):\n    global STEP\n    STEP = x",
            "STEP",
            "set_step(2)",
            "STEP",
        ),
        ("STEP = 1\nif __name__ == '__main__':\n    STEP = 3", "STEP", "STEP = 2", "STEP"),
        (
            "import sys\nSTEP = 1\ndef tune():\n    sys.modules[__name__].STEP = 2\nSETUPS = [tune]",
            "STEP",
            "SETUPS[0]()",
            "STEP",
        ),
        ("class S: n = 1\ndef tune(): S.n = 2", "S.n", "tune()", "S.n"),
        ("P = {'data': None}", "P['data']", "import polars; P['data'] = polars.Series([1, 2])", "P"),
        ("P = [None]", "P[0]", "import polars; P[0] = polars.DataFrame({'x': [1, 2]})", "P"),
        ("P = (0, 1)", "P[0]", "P = (np.zeros(2), 1)", "P"),
        ("W = np.ones((200, 200))", "W", "W[3, 7] = 2", "W"),
        ("import networkx\nG = networkx.path_graph(3)", "G", "G.add_edge(0, 2)", "G"),
        ("import argparse\nA = argparse.Namespace(x=1)", "A.x", "A.x = 2", "A"),
        ("import threading\nP = [1, threading.Lock()]\nP.append(P)", "P", "P[0] = 2", "P"),
        ("P = [list(range(10**6)), 1]", "P", "P[1] = 2", "P"),
        ("RULES = [lambda: 1, lambda: 2]\nRULE = RULES[0]", "RULE()", "RULE = RULES[1]", "RULE"),
        ("", "LATER", "LATER = 1", "LATER"),
    ],
)
def test_a_changed_constant_is_named(write_protocol, top, step, script, named):
    module = write_protocol(top, step)
    assert list_differences(module) == []
    exec(script, vars(module))
    assert list_differences(module) == [f"{module.__name__}.{named}"]


@pytest.mark.parametrize(
    "top",
    [
        "X = 1\nX += 1",
        pytest.param("X = " + " + ".join(["1"] * 1500), id="a long sum"),
        "X = []\nfor _ in range(5000): X = [X, X]",
        "X = 10**5000",
        "class S:\n    def __reduce_ex__(self, protocol): raise SystemExit\nX = S()",
        "X = 1\nif True:\n    X = 2",
        "X = 1\nfor X in range(3): pass",
        "X = {}\nX['a'] = 1",
        "X = {'a': []}\nX['a'].append(1)",
        "X = []\ndef register(f):\n    X.append(f)\n@register\ndef rule(): pass",
        "X = None\ndef load():\n    global X\n    X = 1\ndef setup(): load()\nsetup()",
        "X = None\ndef load():\n    global X\n    X = 1\nfor setup in [load]: setup()",
        "X = 1\nglobals().update(X=2)",
        "X = 1\nimport sys\nsys.modules[__name__].X = 2",
        "X = 1\nimport sys\ndef tune():\n    sys.modules[__name__].X = 2\ntune()",
        "class S: n = 1\ndef X(): return S.n\ndef tune(): S.n = 2\nfor setup in [tune]: setup()",
        "class S: n = 1\ndef X(): return S.n\ndef tune(): S.n = 2\nPRESETS = {'a': tune}\nPRESETS['a']()",
        "class S: n = 1\ndef X(): return S.n\ndef tune(): S.n = 2\n{}.get('a', tune)()",
        "class S: n = 1\ndef X(): return S.n\ndef tune(): S.n = 2\ndef apply(a): {1: tune}[a]()\napply(1)",
        "pi = 3\nfrom math import *\ndef X(): return pi",
        "import enum\nclass Phase(enum.Enum):\n    VOTE = 1\ndef X(): return Phase.VOTE",
        "import typing\nclass Point(typing.NamedTuple):\n    x: int = 0\ndef X(): return Point().x",
        "import dataclasses as d\n@d.dataclass(slots=True)\nclass P:\n    x: int = 0\ndef X(): return P().x",
    ],
)
def test_a_value_that_the_import_gives_is_not_named(write_protocol, top):
    assert list_differences(write_protocol(top, "X")) == []


def test_a_value_that_a_plugin_sets_is_not_named(write_protocol, user_module):
    import_settings = f"import {user_module('STEP = 1').__name__} as settings\n"
    plugin = user_module(import_settings + "settings.STEP = 2")
    load_plugin = f"import importlib\nfor name in [{plugin.__name__!r}]: importlib.import_module(name)"
    assert list_differences(write_protocol(import_settings + load_plugin, "settings.STEP")) == []


def test_a_mechanisms_parameter_reaches_the_agents_without_a_notice(user_module):
    module = user_module("""
        from vicinal.mechanisms import DirectMechanism

        class Auction(DirectMechanism[float]):
            reserve: float = 0.0

            def protocol(self, agent, value, routes):
                yield Say(self.reserve)

            def utility(self, value, allocation):
                return value
    """)
    module.Auction.reserve = 5.0
    loaded = scenario_from_arguments(TRIANGLE, agent=module.Auction, private=PRIVATE)
    assert loaded.rules["parameters"] == {"reserve": 5.0}
    variables = digest_agent_variables(loaded)
    module.Auction.reserve = 0.0
    assert variables.list_differences() == []


def test_only_the_constants_that_agents_read_are_compared(user_module, write_protocol):
    settings = user_module("STEP = 1\nRATE = 1\nSIZE = 1\nCOLOUR = 'red'")
    name = settings.__name__
    module = write_protocol(
        f"import {name} as s\nfrom {name} import STEP\ns.SIZE = 2", "STEP, s.RATE, s.SIZE"
    )
    module.STEP = settings.RATE = settings.COLOUR = 2
    named = set(list_differences(module))
    assert named == {f"{module.__name__}.STEP", f"{name}.RATE"}
