"""Test the notices on state that agents share only in one process, and on constants that a script changes."""

import itertools
import random
import sys
from unittest import mock

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal._caller.user_code.user_state import digest_agent_variables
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
    ("top", "step", "named"),
    [
        ("CALLS = []", "CALLS.append(config.agent)", "{}.CALLS,"),
        ("total = 0", "global total; total -= 1", "{}.total,"),
        ("", "global leader; leader = config.agent", "{}.leader,"),
        ("class Vertex:\n    count = 0", "Vertex.count += 1", "{}.Vertex.count,"),
        ("class Box:\n    items = {}\n    def put(self): self.items[1] = 2", "Box().put()", "{}.Box.items,"),
        ("class Box: pass\nBOX = Box()", "BOX.owner = config.agent", "{}.BOX,"),
        ("WEIGHTS = np.zeros(1_000_000)", "WEIGHTS[:] += 1", "{}.WEIGHTS,"),
        ("RNG = np.random.default_rng(0)", "RNG.normal()", "{}.RNG,"),
        ("import itertools\nIDS = itertools.count()", "next(IDS)", "{}.IDS,"),
        ("import itertools\nBATCHES = itertools.cycle([1, 2])", "next(BATCHES)", "{}.BATCHES,"),
        ("BATCHES = (k for k in range(9))", "next(BATCHES)", "{}.BATCHES,"),
        *(
            (
                f"import functools\n@functools.{decorator}\ndef start(): return np.zeros(2)",
                "x = start(); yield Say(); yield Say(); x += 1",
                "a cached result of {}.start,",
            )
            for decorator in ("cache", "lru_cache")
        ),
        ("import networkx\nG = networkx.path_graph(2)", "G.nodes[0]['x'] = 1", "{}.G,"),
        ("SEEN = set()\ndef note(x): SEEN.add(x)\nRULES = {'a': note}", "RULES['a'](1)", "{}.SEEN,"),
        ("def note(x, seen=[]): seen.append(x)", "note(1)", "the default of seen in {}.note,"),
        ("import random", "random.seed(1)", "the global generator of random,"),
        ("", "np.random.seed(1)", "the global generator of np.random,"),
    ],
)
def test_changed_state_is_named(write_protocol, notices_of, top, step, named):
    module = write_protocol(top, step)
    [notice] = notices_of(agent=module.protocol, lockstep=True)
    assert named.format(module.__name__) in notice


@pytest.mark.parametrize(
    ("top", "step"),
    [
        ("TABLE = {'a': [1.0, float('nan')]}\nTABLE['self'] = TABLE", "TABLE['a']"),
        ("import functools\n@functools.cache\ndef table(n): return np.arange(n)", "table(3)"),
        (
            "import functools\nclass Data:\n    x = functools.cached_property(lambda self: 1)\nD = Data()",
            "D.x",
        ),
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
        ("class Lazy(list):\n    def __iter__(self): raise SystemExit\nDATA = Lazy()", "len(DATA)"),
    ],
)
def test_a_sound_program_gets_no_notice(write_protocol, notices_of, top, step):
    assert notices_of(agent=write_protocol(top, step).protocol, lockstep=True) == []


def test_a_variable_that_only_the_script_changes_is_not_watched(write_protocol, notices_of):
    module = write_protocol("SHOWN = []\ndef show(agent, progress): SHOWN.append(agent)", "pass")
    assert notices_of(agent=module.protocol, lockstep=True, watch=module.show) == []
    assert module.SHOWN


@pytest.mark.extended(
    only=[
        "-np.random.seed(int(config.private))-np.random.normal()-virtual",
        "BIDS = {}-BIDS[config.agent] = config.private--virtual",
        "BIDS = {}-BIDS[config.agent] = config.private-yield Say(); BIDS.clear()-virtual",
    ]
)
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
@pytest.mark.parametrize(
    ("top", "step", "later"),
    [
        ("", "np.random.seed(int(config.private))", "np.random.normal()"),
        ("BIDS = {}", "BIDS[config.agent] = config.private", ""),
        ("BIDS = {}", "BIDS[config.agent] = config.private", "yield Say(); BIDS.clear()"),
    ],
)
def test_a_run_that_ends_in_its_initial_state_gets_the_notice(
    write_protocol, notices_of, mode, top, step, later
):
    module = write_protocol(top, step, later)
    first, repeated = (notices_of(agent=module.protocol, **{mode: True}) for _ in range(2))
    assert len(first) == 1
    assert repeated == first


def test_a_failed_run_gets_the_notice(write_protocol, notices_of):
    module = write_protocol("CALLS = []", "CALLS.append(1); assert len(CALLS) == 1")
    notices = []
    with pytest.raises(vicinal.RunFailed):
        notices_of(agent=module.protocol, lockstep=True, warn=notices.append)
    assert "CALLS" in notices[0]


def test_a_mechanisms_class_attribute_is_named(user_module, notices_of):
    module = user_module("""
        from vicinal.mechanisms import Allocation, DirectMechanism

        class Auction(DirectMechanism[float]):
            bids = {}

            def protocol(self, agent, value, routes):
                self.bids[agent] = value
                yield Say()
                return Allocation([1.0])

            def utility(self, value, allocation):
                return value
    """)
    assert f"{module.__name__}.Auction.bids" in notices_of(agent=module.Auction, lockstep=True)[0]


def test_async_agents_get_the_notice(user_module, notices_of):
    module = user_module("CALLS = []\nasync def agent(node): CALLS.append(node.id)")
    mechanism = {"name": "async", "agent": f"{module.__name__}:agent", "duration": 1}
    assert any("CALLS" in notice for notice in notices_of(agent=mechanism, virtual=True))


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_host_names_shared_state_and_the_launch_a_changed_constant(write_protocol, notices_of):
    module = write_protocol("CALLS = []\nSTEP = 0.1", "CALLS.append(STEP)")
    module.STEP = 0.5
    constant, shared = notices_of(agent=module.protocol, hosts=1)
    assert constant.startswith(f"{module.__name__}.STEP has another value here than in other processes")
    assert shared.startswith(f"the agents changed {module.__name__}.CALLS,")


def test_a_sweep_gives_the_notice_once_and_stores_it_with_its_rows(write_protocol, tmp_path, caplog):
    module = write_protocol("CALLS = []", "CALLS.append(1)")
    frame = vicinal.sweep(TRIANGLE, module.protocol, seeds=2, jobs=1, lockstep=True, out=tmp_path / "s")
    [notice] = [text for text in caplog.messages if "CALLS" in text and "runs failed" not in text]
    assert notice.startswith("in 2 of 2 runs: the agents changed")
    assert not any(frame["kept"])
    assert ["CALLS" in line for line in (tmp_path / "s/cells.jsonl").read_text().splitlines()] == [True, True]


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


TABLES = """
import pandas as pd
CELLS = pd.DataFrame({"name": ["x", "y"], "charge": [5.0, 5.0], "count": pd.array([1, None], "Int64")})
CELLS["age"] = pd.to_timedelta([1, 2], "s")
PLANT = {"level": pd.Series([1.0, 2.0]), "names": pd.Series(["x"])}
"""


@pytest.mark.parametrize(
    ("step", "named"),
    [
        ("CELLS['charge'] -= 1", "CELLS"),
        ("PLANT['level'].iloc[0] += 1", "PLANT"),
        ("CELLS.values, CELLS['charge'].sum(), PLANT['level'].loc[0]", None),
    ],
)
def test_a_changed_table_of_pandas_is_named_and_fails_a_strict_run(write_protocol, step, named):
    module = write_protocol(TABLES, step)
    overrides = {"notices.strict": True, "record.every": 0}
    result = vicinal.run(TRIANGLE, module.protocol, overrides=overrides, lockstep=True)
    assert result.passed == (named is None)
    assert [notice.split()[3] for notice in result.notices] == (
        [f"{module.__name__}.{named},"] if named else []
    )
