"""In every mode, each agent starts with its own copy of the user's variables, as they are at the start."""

import ast
import decimal
import random
import re
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal._studies.deviate.experiment import DeviateOptions, measure_deviation_gains
from vicinal._studies.deviate.trial import ExperimentSetup
from vicinal.topologies._python_api.from_python import scenario_from_arguments

pytestmark = pytest.mark.shared_state

PATH = [(0, 1), (1, 2)]
PROTOCOL = """
import collections, functools, heapq, itertools, random
import numpy as np
from vicinal import Say
{top}
def protocol(config):
    i = config.agent + 1
    {write}
    yield Say(0)
    return str({read})
"""
PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]
MODES = [
    pytest.param({"lockstep": True}, id="lockstep"),
    pytest.param({"virtual": True}, id="virtual"),
    pytest.param({"hosts": 1}, id="one host", marks=PROCESSES),
    pytest.param({}, id="processes", marks=PROCESSES),
]


@pytest.fixture
def write_module(user_module):
    return lambda top, write, read="0": user_module(PROTOCOL.format(top=top, write=write, read=read))


@pytest.fixture(autouse=True)
def _keep_global_generators():
    states = random.getstate(), np.random.get_state()
    yield
    random.setstate(states[0])
    np.random.set_state(states[1])


def run(function, own=(), shared=(), **mode):
    overrides = {"notices.strict": True, "record.every": 0}
    variables = dict.fromkeys(own, "own") | dict.fromkeys(shared, "shared") or None
    return vicinal.run(
        PATH, function, overrides=overrides, variables=variables, out=False, **(mode or {"hosts": 3})
    )


def run_with_own_copies(function, **mode):
    """Run a function, and if vicinal asks about some variables, again with those declared."""
    result = run(function, **mode)
    if advice := re.search(r".*pass variables=(\{.*\})", "".join(result.notices)):
        return run(function, own=ast.literal_eval(advice[1]), **mode)
    return result


def run_alone(module, agent):
    protocol = module.protocol(SimpleNamespace(agent=agent))
    next(protocol)
    with pytest.raises(StopIteration) as stop:
        next(protocol)
    return stop.value.value


@pytest.mark.parametrize(
    ("top", "write", "read"),
    [
        ("X = []", "X.append(i)", "len(X)"),
        ("X = 0", "global X; X += i", "X"),
        ("", "global X; X = i", "X"),
        ("X = []", "heapq.heappush(X, i)", "X"),
        ("X = []\nadd = X.append", "add(i)", "X"),
        ("X = []\nTABLE = {'x': X}", "X.append(i)", "TABLE['x']"),
        ("X = collections.defaultdict(int)", "X[i]", "len(X)"),
        ("X = itertools.count(5, 2)", "next(X)", "next(X)"),
        ("class V:\n  n = 0", "V.n += i", "V.n"),
        ("class B: pass\nX = B()", "y = X; y.owner = i", "X.owner"),
        ("class B:\n  __slots__ = ('q',)\nX = B()", "X.q = i", "X.q"),
        ("def f(x, seen=[]):\n  seen.append(x); return len(seen)", "f(i)", "f(0)"),
        ("def f(): pass\nf.n = 0", "f.n += i", "f.n"),
        ("@functools.cache\ndef f(): return np.zeros(2)", "x = f(); x += i", "f()"),
        ("@functools.cache\ndef f(): return ME", "global ME; ME = i", "f()"),
        ("@functools.cache\ndef f(n): return n and f(n - 1) + 1", "pass", "f(350 + i)"),
        ("X = [1, 2, 3]", "y = collections.defaultdict(lambda: X.pop(0))[0]", "y"),
        ("X = {}", "y = (lambda: X.setdefault(0, i))()", "y"),
        ("X = [0]", "X.remove(0)", "i"),
        ("X = {0: 0}", "X.pop(0)", "i"),
        ("X = [0]", "y = X or []; y.append(i)", "len(X)"),
        ("X = {}", "y = X[0] = X.get(0, 0) + i", "y"),
        ("X = []\ndef f(a, b): a.append(1); return len(b)", "y = f([], X); f(X, [])", "y"),
        ("X = []\nclass A:\n  def __init__(self, x): self.x = x", "A(X).x.append(i)", "A(X).x"),
        ("X = [[k] for k in range(30_000)]", "row = X[20_000]; row.append(i)", "len(row)"),
        ("X = {0: []}", "mine = []; X[0].append(mine); X[0][0].append(i)", "mine"),
        ("X = {}", "mine = []; X.setdefault(0, mine).append(i)", "mine"),
        ("X = {0: []}", "(mine := X[0]).append(i)", "mine"),
        ("X = [set(range(99))]\nfor k in X[0] - {7, 8, 33, 64}: X[0].remove(k)", "pass", "list(X[0])"),
        ("X = None", "global X; X = X or random.Random(i)", "X.random()"),
        ("X = None", "global X; X = random.Random(0)", "X.random()"),
        ("X = []", "X.append(i); n = len(X); assert n", "n"),
        ("X, Y = [], []", "X.append(i)\n    if len(X) > 1: Y.append(i)", "Y"),
        ("X = []", "X.append(i); mine = {}; mine[0] = len(X)", "mine"),
        ("X = np.zeros(100_000)", "X[i] = 1", "X.sum()"),
        ("import networkx\nX = networkx.path_graph(3)", "X.add_edge(0, 9 + i)", "X.degree[0]"),
        (
            "import sqlite3\nX = sqlite3.connect(':memory:', check_same_thread=False)",
            "X.execute('create table t (x)')",
            "i",
        ),
        ("", "random.seed(i); np.random.seed(i)", "(random.random(), np.random.rand())"),
        ("X = random.Random()", "X.seed(i)", "X.random()"),
        ("X = [np.random.default_rng(k) for k in range(4)]", "X[i].random()", "X[i].random()"),
    ],
)
@pytest.mark.vicinal_unchecked
def test_each_agent_computes_what_it_would_with_a_module_of_its_own(write_module, top, write, read):
    modules = [write_module(top, write, read) for _ in range(4)]
    expected = {agent: run_alone(modules[agent], agent) for agent in range(3)}
    for _ in range(2):
        result = run_with_own_copies(modules[3].protocol, lockstep=True)
        assert (dict(result.values), result.passed, result.notices) == (expected, True, [])
    for module in modules:
        getattr(getattr(module, "X", None), "close", int)()


@pytest.mark.parametrize("mode", MODES)
def test_agents_start_from_the_current_values_and_keep_their_changes(write_module, mode):
    top = "import decimal, time\nSTART = time.time()\nSCALE = 1\nSEEN = []\n"
    top += "def f(k, memo={}): return memo.setdefault(0, k)"
    module = write_module(top, "SEEN.append(i * SCALE), START", "(SEEN, f(i), 1 / decimal.Decimal(3))")
    module.SCALE = 10
    module.SEEN.append(0)
    module.f(7)
    with decimal.localcontext(prec=2):
        result = run(module.protocol, own=["SEEN", "f.memo"], **mode)
    assert dict(result.values) == {k: f"([0, {10 * k + 10}], 7, Decimal('0.33'))" for k in range(3)}
    assert (result.passed, result.notices, module.SEEN) == (True, [], [0])


@pytest.mark.parametrize("mode", MODES[1:])
def test_async_agents_have_their_own_variables(user_module, mode):
    module = user_module("""
        import asyncio
        SEEN = []
        async def agent(node):
            SEEN.append(node.id)
            await asyncio.sleep(0.05)
            return SEEN
    """)
    assert dict(run(module.agent, own=["SEEN"], duration=20, **mode).values) == {0: [0], 1: [1], 2: [2]}


@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=PROCESSES)])
def test_a_sweep_uses_the_current_values(write_module, jobs):
    module = write_module("SCALE = 1\nMEMO = {}", "MEMO[i] = SCALE", "sum(MEMO.values())")
    module.SCALE = 2
    options = {"seeds": 2, "jobs": jobs, "lockstep": True, "variables": {"MEMO": "own"}}
    frame = vicinal.sweep(PATH, module.protocol, metrics=read_value, **options)
    assert (list(frame["value"]), list(frame["kept"])) == ([2, 2], [True, True])


def read_value(result):
    return {"value": int(result.values[2])}


def test_what_agents_only_add_to_stays_the_callers(write_module):
    top = "calls = 0\nCURVES = collections.defaultdict(list)"
    module = write_module(top, "global calls; calls += 1; CURVES[i].append(0.5)")
    assert run(module.protocol, lockstep=True).passed
    assert (module.calls, module.CURVES) == (3, {1: [0.5], 2: [0.5], 3: [0.5]})


RECORDERS = """
class Recorder:
    def __init__(self): self.events = []
    def record(self, event): self.events.append(event)
    def show(self): return sorted(self.events)
X = [Recorder() for _ in range(1200)]
"""


@pytest.mark.parametrize(
    ("top", "write", "read"),
    [
        ("X = {0: []}", "mine = X[0]; mine.append(i)", "X[0]"),
        ("X = {}", "mine = X.setdefault(0, []); mine.append(i)", "X[0]"),
        ("X = {0: []}\ndef note(log, x): log.append(x)", "note(X[0], i)", "X[0]"),
        ("X = []", "if X is not None: X.append(i)", "X"),
        ("X = {}", "X.setdefault(i, 0)", "list(X)"),
        ("X = set()", "X.discard(i); X.add(i)", "sorted(X)"),
        ("X = [0]", "if i == 1: X.clear()\n    (lambda: X.append(i))()", "X"),
        (RECORDERS, "X[-1].record(i)", "X[-1].show()"),
    ],
)
def test_a_spy_stays_the_callers_under_another_name(write_module, top, write, read):
    module = write_module(top, write)
    assert run(module.protocol, lockstep=True).passed
    assert eval(read, vars(module)) == [1, 2, 3]


@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize(
    ("top", "write", "shared"),
    [
        ("X = []", "X.append(len(X) + 1)", ["X"]),
        ("X, SEEN = [], {0}", "if len(SEEN) == i: X.append(i)\n    SEEN.add(i)", ["SEEN"]),
    ],
)
def test_a_spy_that_agents_read_must_be_declared(write_module, top, write, shared):
    module = write_module(top, write)
    assert not run(module.protocol, lockstep=True).passed
    module.X.clear()
    assert run(module.protocol, shared=shared, lockstep=True).passed
    assert module.X == [1, 2, 3]


@pytest.mark.parametrize("mode", MODES[:2])
@pytest.mark.vicinal_unchecked
def test_an_assert_sees_all_agents_once_its_variable_is_shared(write_module, mode):
    protocol = write_module("X = set()", "X.add(i); others = X - {i}\n    assert not others").protocol
    [notice] = run(protocol, **mode).notices
    assert (notice.name, notice.case) == ("undeclared-variable", "fault")
    assert run(protocol, own=["X"], **mode).passed
    with pytest.raises(vicinal.RunFailed, match="AssertionError"):
        run(protocol, shared=["X"], **mode)


@pytest.mark.parametrize("mode", [MODES[0], MODES[-1]])
@pytest.mark.parametrize(
    ("top", "write"),
    [
        ("X = None", "global X\n    if X is None: X = random.Random(1)\n    X.random()"),
        ("X = {}", "X.setdefault(0, np.random.default_rng(1)).random(i)"),
        ("@functools.cache\ndef X(): return np.random.RandomState(1)", "X().rand()"),
    ],
)
def test_a_generator_that_is_seeded_at_its_first_use_fails_the_run(write_module, mode, top, write):
    result = run(write_module(top, write).protocol, own=["X"], **mode)
    assert (result.passed, ".X," in result.verdict) == (False, True)


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_processes_get_a_large_value_that_the_program_has_changed(write_module):
    module = write_module("X = np.zeros(2_000_001)", "pass", "X[1]")
    module.X[1] = 5  # which a digest of every third entry misses
    result = run(module.protocol)
    assert (set(result.values.values()), result.passed) == ({"5.0"}, True)


def test_a_spy_gets_each_agents_own_value(write_module):
    module = write_module("COUNT, X = 0, []", "global COUNT; COUNT += i; X.append(COUNT)")
    assert (run(module.protocol, own=["COUNT"], lockstep=True).passed, module.X) == (True, [1, 2, 3])


def test_large_constants_are_neither_copied_nor_computed_again(write_module):
    top = "LOADS = []\nMEMO = {}\n"
    top += "@functools.cache\ndef load():\n  LOADS.append(1)\n  return [[k] for k in range(30_000)]"
    module = write_module(top, "MEMO[i] = len(MEMO)", "id(load())")
    assert set(run(module.protocol, own=["MEMO"], lockstep=True).values.values()) == {str(id(module.load()))}
    assert module.LOADS == [1]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("draw", "passes"), [("RNG.normal()", False), ("i == 1 and RNG.normal()", True)])
def test_a_generator_fails_the_run_if_several_agents_draw_from_it(write_module, mode, draw, passes):
    protocol = write_module("RNG = np.random.default_rng(0)", draw).protocol
    result = run(protocol, own=["RNG"] if passes else [], **mode)
    assert result.passed == passes
    assert [".RNG," in notice for notice in result.notices] == [True] * (not passes)


@pytest.mark.parametrize(
    ("top", "write", "named"),
    [
        ("class V:\n  n = 0", "setattr(V, 'n', V.n + i)", "V.n"),
        ("X = [[k] for k in range(30_000)]", "heapq.heappush(X[5], i)", ".X"),
        ("X = [(k for k in [])]", "X.append(1); print(X)", ".X"),
        ("X = np.zeros(9, object)\nY = X[:3]", "X[i] = Y[0] + 1", ".X"),
        ("import threading\nX = [0]", "X[0] += 1; print(X); threading.Thread(target=int).start()", "threads"),
    ],
)
def test_what_the_copies_cannot_follow_fails_the_run(write_module, top, write, named):
    result = run(write_module(top, write).protocol, own=["X"] if named == "threads" else [], lockstep=True)
    [notice] = result.notices
    assert (result.passed, notice.name, named in notice) == (False, "shared-state", True)


CLOSURE = """
X, TABLE, STEP = 0, {}, 1
def read():
    return X, len(TABLE)
def add():
    global X
    X += STEP
def make():
    def protocol(config):
        global X
        X += STEP
        TABLE[config.agent] = 1
        add()
        yield Say(0)
        return str((X, *read()))
    return protocol
"""


@pytest.mark.parametrize("mode", MODES)
def test_a_closure_shares_its_globals_with_the_other_functions_of_its_module(user_module, mode):
    module = user_module(CLOSURE)
    module.STEP = 5
    result = run(module.make(), own=["X", "TABLE"], **mode)
    assert (result.passed, set(result.values.values())) == (True, {"(10, 10, 1)"})
    assert (module.X, module.TABLE) == (0, {})


def make_viewer(whole, part):
    def protocol(config):
        whole[...] += config.agent + 1
        yield vicinal.Say(0)
        return part.tolist()

    return protocol


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(
    "cut", [lambda x: (x, x[1, 1:]), lambda x: (x, x.T[::-2]), lambda x: (x[1:], x[:, 2])]
)
def test_a_view_follows_its_base_in_processes_and_in_one(cut):
    result = run(make_viewer(*cut(np.arange(12.0).reshape(3, 4))), own=["whole"])
    assert result.passed
    for agent in range(3):
        whole, part = cut(np.arange(12.0).reshape(3, 4))
        whole += agent + 1
        assert result.values[agent] == part.tolist()
    together = run(make_viewer(*cut(np.arange(12.0).reshape(3, 4))), own=["whole", "part"], lockstep=True)
    assert (together.passed, together.values) == (True, result.values)


def test_runs_in_several_threads_keep_their_variables_apart(write_module):
    module = write_module("X = []", "X.append(i); __import__('time').sleep(0.002)", "X")
    with ThreadPoolExecutor(3) as pool:
        results = list(pool.map(lambda _: run(module.protocol, own=["X"], lockstep=True), range(3)))
    assert [dict(result.values) for result in results] == [{0: "[1]", 1: "[2]", 2: "[3]"}] * 3
    assert module.X == []


def test_a_mechanisms_class_attribute_is_each_agents_own(user_module):
    module = user_module("""
        from vicinal.mechanisms import Allocation, DirectMechanism

        class Auction(DirectMechanism[float]):
            bids = {}

            def protocol(self, agent, value, routes):
                self.bids[agent] = value
                yield Say()
                return Allocation([float(len(self.bids))])

            def utility(self, value, allocation):
                return value
    """)
    options = {"private": {0: 1.0, 1: 2.0, 2: 3.0}, "variables": {"bids": "own"}}
    result = vicinal.run(PATH, module.Auction, lockstep=True, out=False, **options)
    assert np.ravel(list(result.allocation.values())).tolist() == [1, 1, 1]


def test_each_agent_makes_its_own_cached_generator(write_module):
    module = write_module("@functools.cache\ndef rng(): return np.random.default_rng()", "", "rng().random()")
    assert len(set(run(module.protocol, lockstep=True).values.values())) == 3


ITEMS = "class Item:\n  def __init__(self, k): self.k = k\nITEMS = [Item(k) for k in range(4)]\n"


@pytest.mark.parametrize(
    ("top", "read"),
    [
        (ITEMS + "PRICE = {x: [float(k) for k in range(3000)] for x in ITEMS}", "PRICE[ITEMS[i]][1] == 1"),
        (ITEMS + "@functools.cache\ndef pick(k): return ITEMS[k]", "pick(i) in ITEMS"),
        ("class M:\n  def __getstate__(self): return {}\nX = [M()]\nX[0].w = [[3]]", "X[0].w == [[3]]"),
        (
            "class T(collections.defaultdict):\n  def __init__(self): super().__init__(int)\nX = T()",
            "X[i] == 0",
        ),
        (
            "from concurrent.futures import ThreadPoolExecutor as Pool\n@functools.cache\ndef f(k): return k",
            "Pool(1).submit(f, i).result(timeout=20) == i",
        ),
        ("import tempfile\nX = tempfile.NamedTemporaryFile()", "X.write(b'x') == 1"),
    ],
)
@pytest.mark.vicinal_unchecked
def test_a_value_that_agents_only_read_is_not_damaged_by_its_copy(write_module, top, read):
    module = write_module(top, "", read)
    for _ in range(2):
        result = run_with_own_copies(module.protocol, lockstep=True)
        assert (set(result.values.values()), result.passed) == ({"True"}, True)
    getattr(getattr(module, "X", None), "close", int)()


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_no_process_or_project_gets_the_inputs_that_no_agent_reads(user_module, tmp_path):
    data = user_module("SCALE = 1\nprivate = None")
    module = user_module(f"""
        import {data.__name__} as data
        from vicinal import Say
        LOG = []
        def protocol(config):
            LOG.append(config.private * data.SCALE)
            yield Say(0)
            return eval("str((LOG, data.private))")
    """)
    private = {k: 70.25 + k for k in range(3)}
    data.private = list(private.values())
    run(module.protocol, private=private, lockstep=True)
    assert len(module.LOG) == 3
    result = run(module.protocol, private=private, hosts=3)
    assert (result.values[0], result.passed) == ("([70.25], None)", True)
    vicinal.compose(PATH, module.protocol, private=private, out=tmp_path / "project")
    assert not any("71.25" in file.read_text() for file in (tmp_path / "project").glob("*.py"))


@pytest.mark.parametrize("deviates", [False, True])
def test_a_utility_has_a_memo_for_each_agent(user_module, deviates):
    module = user_module("""
        import functools, math
        MEMO, USERS = {}, []
        def root(x, w):
            USERS.append((MEMO, w))
            return MEMO.setdefault((x, w), w * math.sqrt(x))
        UTILITIES = {k: functools.partial(root, w=k + 1) for k in range(3)}
    """)
    market = {
        "agent": "private-goods",
        "utilities": module.UTILITIES,
        "capacities": [14],
        "variables": {"MEMO": "own"},
    }
    if deviates:
        setup = ExperimentSetup.of(scenario_from_arguments(PATH, **market))
        report = measure_deviation_gains(setup, DeviateOptions(("0",), "scale", (1.5,)))
        allocation = report.honest.allocation
    else:
        result = vicinal.run(PATH, **market, lockstep=True, out=False, overrides={"notices.strict": True})
        assert result.passed
        allocation = result.allocation
    assert np.ravel(list(allocation.values())) == pytest.approx([1, 4, 9], rel=1e-4)
    users = {(id(memo), w) for memo, w in module.USERS if memo is not module.MEMO}
    assert len(users) == len(dict(users)) >= (6 if deviates else 3)
