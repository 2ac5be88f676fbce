"""Test that ``vicinal.compose`` writes a project that gives the values of the call, or refuses."""

import decimal
import json
import os
import subprocess
import sys
import textwrap
import tomllib
from importlib import metadata
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._deploy.compose import hand_out
from vicinal.node._user_code.classes import FOREIGN

CALL = "import networkx as nx\nnumbers = {0: 3, 1: 1, 2: 8}\n"
# It returns what a case's function `f` makes of its own and its neighbours' inputs.
AGENT = """
def agent(config):
    heard = yield Say(config.private)
    return f(config.private + 10 * sum(heard.broadcasts.values()))
"""
OUT = Path("lesson")


@pytest.fixture(autouse=True)
def forget_modules(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    foreign = FOREIGN.copy()
    FOREIGN.clear()  # those of other tests would join the project
    yield
    FOREIGN[:] = foreign
    for name, module in list(sys.modules.items()):
        if name != "__main__" and str(tmp_path) in str(vars(module).get("__file__")):
            del sys.modules[name]


@pytest.fixture
def compose(monkeypatch):
    """Return a function that writes only the code and the scenario, and returns the notices."""
    monkeypatch.setattr(hand_out, "_generate_project", lambda scenario, flags: [])

    def write(*arguments, **keywords):
        notices = []
        vicinal.compose(*arguments, out=OUT, warn=notices.append, **keywords)
        return "\n".join(notices)

    return write


@pytest.fixture
def case(script, compose):
    """Return a function that composes ``AGENT`` after some text, and returns the script and the notices."""

    def write(source, **keywords):
        study = script(CALL + textwrap.dedent(source) + AGENT)
        return study, compose(nx.path_graph(3), study.agent, private=study.numbers, **keywords)

    return write


def run_project():
    (scenario,) = OUT.glob("scenario.*")
    return vicinal.run(scenario, virtual=True)


def read_code():
    return (OUT / "agent.py").read_text("utf-8")


def assert_same_values(study):
    live = vicinal.run(nx.path_graph(3), study.agent, private=study.numbers, virtual=True)
    assert repr(run_project().values) == repr(live.values)


RIGHT = {
    "constants": """
        import math
        from fractions import Fraction
        A, B = 2, math.pi
        ROUNDS = 3
        ROUNDS += 1
        TABLE = {k: Fraction(k, 3) for k in range(3)}
        TABLE[0] = -math.inf
        W = (np.arange(6).reshape(2, 3) / 7).T
        def f(x):
            return A * x + B + ROUNDS + float(TABLE[1]) + max(TABLE[0], W[2, 0])
        """,
    "closures": """
        STEP = 2
        def scale(x, by=STEP, *, shift=STEP + 1):
            return by * x + shift
        STEP = 100
        def make(weights, then):
            import math
            def inner(x, depth=1):
                return inner(x, depth - 1) if depth else then(math.floor(x * weights[1]))
            return inner
        f = make([0.5, 1.5], functools.partial(scale, shift=7))
        """,
    "lambdas": """
        step = 5
        steps = [lambda x, step=step: x + step for step in range(3)]
        one, twice = (lambda: 1), (lambda x: lambda y: 2 * x + y)
        inner = twice(4)
        f = lambda x: steps[1](x) + one() + inner(
            x)
        """,
    "classes": """
        import abc, dataclasses, enum, types
        from typing import NamedTuple
        class Kind(enum.Flag):
            A = 1
            B = 2
        class Base(abc.ABC):
            offset = 4
            @property
            def double(self):
                return 2 * self.rate
            @staticmethod
            @functools.cache
            def square(x):
                return x * x
        class Rule(Base):
            def __init__(self, rate):
                super().__init__()
                self.rate = rate + 1
            def __call__(self, x):
                return self.square(x) * self.double + self.offset
        @dataclasses.dataclass(frozen=True, slots=True)
        class Settings:
            kind: Kind
            extra: list = dataclasses.field(default_factory=list)
        class Pair(NamedTuple):
            a: int
        rule = Rule(2)
        rule.rate = 9
        rule(3)
        args = types.SimpleNamespace(settings=Settings(Kind.B), pair=Pair(5))
        def f(x):
            return rule(x) + args.settings.kind.value + args.pair.a + len(args.settings.extra)
        """,
    "indented": '''
        if __name__ == "__main__":
            def f(x):
                text = """a
          b"""
        # a comment at the margin
                return x + len(text) + len("größe")
        else:
            def f(x):
                return 0
        ''',
    "decorators": """
        def twice(function):
            @functools.wraps(function)
            def wrapper(x):
                return function(function(x))
            return wrapper
        @twice
        def g(x):
            return 3 * x + 1
        h = np.vectorize(g)
        alias = g
        def f(x):
            return int(h(x)) + alias(1) + (alias is g)
        """,
    "graphs": """
        G = nx.Graph(name="roads")
        G.add_node((0, 1), size=2)
        G.add_weighted_edges_from([("c", "a", 1.5), ("a", "b", 2), ("b", (0, 1), 3), ("a", (0, 1), 4)])
        G.add_edge("c", "b")
        D = nx.DiGraph([(0, 1), (2, 3), (0, 3), (3, 3)])
        def f(x):
            return x, repr((G.graph, G.nodes(data=True), dict(G.adjacency()), list(D.pred[3])))
        """,
    "frames": """
        import pandas as pd
        df = pd.DataFrame({"town": ["A", "B"], "load": [1, 2], "cost": [0.5, np.nan]}).set_index("town")
        df["load"] *= 2
        shares = df["load"] / 7
        def f(x):
            return x * float(df.loc["B", "load"] + shares["A"]), df.index.name
        """,
    "registry": """
        HANDLERS = {}
        def on(kind):
            def register(handler):
                HANDLERS[kind] = handler
                return handler
            return register
        @on(int)
        def _(x): return x + 1
        @on(str)
        def _(x): return len(x)
        @on(float)
        def half(x): return x / 2
        def f(x):
            return HANDLERS[int](x), HANDLERS[str]("ab"), half(x)
        """,
    "untidy": """
        from math import *
        eps = 0.5
        def step(x): return x
        def f(x):
            return step(x) * T + floor(Cfg.rounds * eps) + START[1]
        class Cfg:
            rounds = 1
        eps = 1 / (1 + len(numbers))
        Cfg.rounds = 3 * len(numbers)
        def step(x):
            return x + eps
        def set_up():
            global START
            START = [3, 1]
        set_up()
        for T in (3, 12):
            pass
        """,
    "aliases": """
        seen = []
        tables = {"seen": seen}
        def f(x):
            return x + (tables["seen"] is seen)
        """,
    "hints": """
        from typing import TYPE_CHECKING, Generic, TypeVar
        import pydantic
        if TYPE_CHECKING:
            from pandas import DataFrame
        T = TypeVar("T")
        class Inner(pydantic.BaseModel):
            size: int = 2
        class Outer(pydantic.BaseModel):
            inner: "Inner"
        class Box(Generic[T]):
            item: T
        DEFAULT = Inner(size=5)
        def f(x: int, frame: "DataFrame" = None, box: Box[int] | None = None) -> int:
            return x + Outer(inner={}).inner.size + DEFAULT.size
        """,
    "type-parameters": """
        type Number = int | float
        def f[T: Number](x: T) -> Number:
            return x + len(Number.__name__)
        """,
}


@pytest.mark.parametrize("name", RIGHT)
def test_the_project_gives_the_values_of_the_call(case, name):
    if name == "frames":
        pytest.importorskip("pandas")
    study, _ = case(RIGHT[name])
    assert_same_values(study)


def test_the_module_holds_what_the_agent_uses_with_its_comments_and_nothing_else(case, capsys):
    _, notices = case("""
        UNUSED = "answer key"
        # how far it goes
        REACH = 2 * 3  # in hops
        COUNT = len(numbers)
        def f(x):
            return x + REACH + COUNT
        """)
    assert (
        read_code().partition("\n")[2]
        == textwrap.dedent("""
        from vicinal.mechanisms import Say

        # how far it goes
        REACH = 2 * 3  # in hops
        COUNT = 3  # its value when this file was written


        def f(x):
            return x + REACH + COUNT

        """)
        + AGENT
    )
    assert notices == "agent.py states the present value of COUNT"
    assert "README.md, agent.py, scenario.toml" in capsys.readouterr().out
    assert "edits of `agent.py`, `scenario.toml`" in (OUT / "README.md").read_text()
    scenario = tomllib.loads((OUT / "scenario.toml").read_text())
    assert scenario["mechanism"] == {"agent": "agent:agent"}
    assert scenario["topology"] == {"nodes": [0, 1, 2], "edges": [[0, 1], [1, 2]], "directed": False}
    assert scenario["record"] == {"trace": True}


REFUSED = {
    "environment": ("import os\nf = lambda x: os.getenv('API_KEY')", "reads the .* variable API_KEY"),
    "file": ("NAME = 'data.csv'\ndef f(x):\n    return open(NAME).read()", "f opens data.csv.*rules="),
    "file-in-folder": (
        "import os\ndef f(x):\n    return np.loadtxt(os.path.join('.', 'data.csv'))",
        "f opens data.csv",
    ),
    "all-inputs": ("f = lambda x: len(numbers)", "numbers holds the private inputs of all"),
    "used-generator": (
        "import random\nrng = random.Random(1)\nrng.random()\nf = lambda x: rng.random()",
        "rng holds a Random.*config.random",
    ),
    "changed-class": (
        "class P:\n    rates = [1]\nP.rates[0] = 2\nf = lambda x: P.rates",
        r"P\.rates is no longer",
    ),
    "class-registry": (
        "ALL = []\ndef add(c):\n    return ALL.append(c) or c\n@add\nclass A: pass\nf = lambda x: len(ALL)",
        "needs `A.*` before it has a value.*move",
    ),
    "large": ("DATA = np.random.rand(10**6)\nf = lambda x: DATA[0]", "DATA is too large"),
    "stale-base": (
        "class B:\n    k = 1\nclass C(B): pass\nclass B:\n    k = 2\nf = lambda x: C.k",
        "C is no longer|B means two things",
    ),
    "singledispatch": (
        "import functools\n@functools.singledispatch\ndef f(x): pass\n@f.register\ndef _(x: int): return 1",
        "f is a singledispatch function.*move it to a module",
    ),
    "globals": ("K = 1\nf = lambda x: globals()['K']", "f uses globals"),
    "subclasses": (
        "class B: pass\nclass C(B): pass\nf = lambda x: len(B.__subclasses__())",
        "__subclasses__",
    ),
    "local-class": (
        "def make():\n    class Local: pass\n    return lambda x: Local\nf = make()",
        "Local is not defined at the top level",
    ),
    "no-source": ("f = eval('lambda x: x')", "source text of f cannot be found"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_what_cannot_be_written_is_refused_by_name(case, monkeypatch, name):
    monkeypatch.setenv("API_KEY", "sk-0123456789")
    Path("data.csv").write_text("1\n")
    source, error = REFUSED[name]
    with pytest.raises(vicinal.UserError, match=error) as caught:
        case(source)
    assert "sk-0123456789" not in str(caught.value)
    assert not OUT.exists()


@pytest.mark.extended("imports the code in a new process")
def test_a_submodule_that_another_import_has_loaded_is_imported(case):
    case("""
        import xml
        from xml.dom import minidom
        def f(x):
            return (lambda: xml.dom.minidom.parseString("<a/>"))(), np.random.rand(), np.pi
        """)
    imports = {line for line in read_code().splitlines() if line.startswith("import ")}
    assert imports == {"import numpy as np", "import xml", "import xml.dom", "import xml.dom.minidom"}


@pytest.mark.extended("imports the code in a new process")
def test_the_notices_name_a_callable_object_and_only_inputs_that_exist(script, compose, capsys):
    study = script("""
class Count:
    def __init__(self, rounds):
        self.rounds = rounds
    def __call__(self, config):
        yield Say(self.rounds)
""")
    notices = compose([(0, 1)], study.Count(3), requirements=["tabulate>=0.9"])
    assert notices.startswith("agent.py states the present value of your Count object (as agent)\n")
    assert "private" not in capsys.readouterr().out + (OUT / "README.md").read_text()
    assert (OUT / "requirements.txt").read_text() == "tabulate>=0.9\n"
    compose([(0, 1)], study.Count(3), private={0: 0, 1: 0})
    assert "reveals all their private inputs" in capsys.readouterr().out


@pytest.mark.extended("imports the code in a new process")
def test_a_singledispatch_function_of_a_module_may_have_been_called(case):
    definitions = "@functools.singledispatch\ndef f(x): pass\n@f.register\ndef _(x: int): return -x\n"
    Path("dispatching.py").write_text(f"import functools\n{definitions}")
    study, _ = case("from dispatching import f\nf(1)\n")
    assert_same_values(study)


def test_a_script_that_was_edited_since_it_ran_is_refused(script, compose):
    study = script(CALL + "def f(x):\n    return x - 1\n" + AGENT)
    Path("study.py").write_text(Path("study.py").read_text().replace("x - 1", "1  - x"))
    with pytest.raises(vicinal.UserError, match="f is no longer"):
        compose(nx.path_graph(3), study.agent, private=study.numbers)


def test_notices_name_what_the_containers_may_lack(case, monkeypatch):
    monkeypatch.setenv("API_KEY", "sk-0123456789")
    source = """
        import random, sys
        random.seed(1)
        np.random.seed(2)
        def make(rate):
            return lambda x: np.abs(x * rate) + random.random() + len(sys.argv) + len(open(f"{x}.txt").read())
        f = make(3)
        """
    _, notices = case(source, rules={"key": "sk-0123456789"})
    for text in ("value of rate", "`random.seed(1)`", "uses argv", "calls open(f'{x}.txt')", "rules.key"):
        assert text in notices
    assert "np.random.seed" not in notices  # the agent draws nothing from NumPy


@pytest.mark.extended("imports the code in a new process")
def test_a_project_repeats_the_scripts_settings_of_numbers(case):
    source = """
        import decimal
        decimal.getcontext().prec = 3
        decimal.getcontext().rounding = decimal.ROUND_CEILING
        np.seterr(divide="raise")
        def f(x):
            return f"{1 / decimal.Decimal(3)} {np.geterr()['divide']}"
        """
    with decimal.localcontext(), np.errstate():
        _, notices = case(source)
    assert "do not run" not in notices
    with decimal.localcontext(), np.errstate():
        assert set(run_project().values.values()) == {"0.334 raise"}


HELPERS = """
import os
TABLE = {"rate": [2]}
SHIFT = int(os.environ.get("LESSON_SHIFT", 1))
UNUSED = []
def f(x):
    return x * TABLE["rate"][0] + SHIFT
"""


def test_a_users_module_is_copied_whole(case, capsys):
    Path("helpers.py").write_text(HELPERS)
    study, notices = case("import helpers\nhelpers.UNUSED.append(1)\nfrom helpers import f")
    assert (OUT / "helpers.py").read_text() == HELPERS
    assert "helpers.py" in capsys.readouterr().out
    assert notices == ""
    assert_same_values(study)


@pytest.mark.parametrize(
    ("module", "change", "error"),
    [
        (HELPERS, "helpers.f = lambda x: 3", r"helpers\.f differs"),
        (HELPERS + "DATA = open('data.csv').read()", "", r"open\('data.csv'\).* opens a file on import"),
        (HELPERS + "with open({!r}) as file: pass", "", "helpers.py opens a file on import"),
    ],
    ids=["function", "file", "absolute-file"],
)
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # the file stays open
def test_a_module_must_equal_a_new_import(case, monkeypatch, module, change, error):
    monkeypatch.setenv("SET_HERE", "5")
    Path("data.csv").write_text("1\n")
    Path("helpers.py").write_text(module.replace("{!r}", repr(os.path.abspath("data.csv"))))
    with pytest.raises(vicinal.UserError, match=error):
        case(f"import helpers\n{change}\nf = lambda x: helpers.f(x)")


def test_a_project_sets_the_current_values_of_a_module_and_keeps_its_secret(case):
    Path("settings.py").write_text("SCALE = 1\nKEY = ''\nclass Rule:\n    rate = 1\n")
    study, notices = case("""
        import os, settings
        settings.SCALE, settings.Rule.rate, settings.KEY = 2, 3, os.urandom(8).hex()
        f = lambda x: x * settings.SCALE * settings.Rule.rate + len(settings.KEY)
    """)
    assert "present value of settings.KEY, settings.Rule.rate, settings.SCALE" in notices
    assert "settings.SCALE = 2" in read_code()
    assert study.settings.KEY not in read_code()


def test_nested_partials_bring_a_package_with_its_relative_imports(case):
    Path("optim").mkdir()
    Path("optim/__init__.py").write_text("")
    Path("optim/linalg.py").write_text("def residual(A, x):\n    return A @ x - 1\n")
    Path("optim/losses.py").write_text(
        "from .linalg import residual\ndef gradient(A, x, lam):\n    return A.T @ residual(A, x) + lam * x\n"
    )
    study, notices = case("""
        from optim.losses import gradient
        def descend(x, grad, step):
            return (x - step * grad(np.full(2, x))).tolist()
        grad = functools.partial(gradient, np.sqrt([[2, 3], [5, 7]]), lam=0.1)
        f = functools.partial(descend, grad=grad, step=0.02)
        """)
    assert notices == "agent.py states the present value of A, lam, step"
    assert (OUT / "optim/linalg.py").exists()
    assert_same_values(study)


def test_a_mechanisms_results_keep_the_order_of_the_graph(compose):
    compose(nx.path_graph("cab"), "consensus", private={"a": 0, "b": 0, "c": 9})
    assert list(run_project().values) == ["c", "a", "b"]


def test_a_compiled_package_that_the_images_lack_is_pinned_and_named(case):
    _, notices = case("def f(x):\n    import psutil, iniconfig\n    return x")
    pin = f"psutil=={metadata.version('psutil')}"
    assert (OUT / "requirements.txt").read_text() == f"{pin}\n"
    assert pin in notices


def test_an_expected_function_is_written_or_else_its_answer(script, compose):
    study = script(CALL + "f = abs\ngood = lambda inputs: {0: 13, 1: 111, 2: 10 + inputs[2]}\n" + AGENT)
    assert compose(nx.path_graph(3), study.agent, private=study.numbers, expected=study.good) == ""
    assert "good = lambda inputs" in read_code()
    assert run_project().passed
    study = script(CALL + "f = abs\nbad = lambda inputs: max(numbers.values())\n" + AGENT)
    notices = compose(nx.path_graph(3), study.agent, private=study.numbers, expected=study.bad)
    assert "answer of expected=" in notices
    assert "numbers" not in read_code()
    assert tomllib.loads((OUT / "scenario.toml").read_text())["mechanism"]["expected"] == 8


def test_an_expected_function_of_the_graph_is_written_as_its_answer(script, compose):
    study = script(CALL + "f = abs\nedges = lambda graph: graph.number_of_edges()\n" + AGENT)
    notices = compose(nx.path_graph(3), study.agent, private=study.numbers, expected=study.edges)
    assert "answer of expected=" in notices
    assert tomllib.loads((OUT / "scenario.toml").read_text())["mechanism"]["expected"] == 2


MESSAGES = """
import dataclasses, enum
class Side(enum.Enum):
    BUY = 1
@vicinal.message
@dataclasses.dataclass
class Bid:
    price: float
    side: "Side" = Side.BUY
@dataclasses.dataclass
class Late(Bid):
    pass
"""


def test_a_class_keeps_its_declared_messages_and_conditions(script, compose):
    study = script(
        MESSAGES
        + textwrap.dedent("""
        from vicinal.agents import Register, linearizable
        class Trader:
            def __init__(self, node):
                self.node = node
            async def run(self):
                with self.node.operation("write", 1):
                    self.node.broadcast(self.node.private)
                return type((await self.node.receive()).body).__name__
        conditions = [lambda net: len(net.results) == 2, linearizable(Register(0))]
        """)
    )
    private = {0: study.Bid(1.5), 1: study.Late(2.5)}
    compose([(0, 1)], study.Trader, private=private, eventually=study.conditions, duration=5)
    assert run_project().values == {0: "Late", 1: "Bid"}


def test_a_condition_that_is_a_lambda_can_fail_in_the_project(script, compose):
    study = script(CALL + "f = abs\nconditions = [lambda net: len(net.results) == 2]\n" + AGENT)
    compose(nx.path_graph(3), study.agent, private=study.numbers, eventually=study.conditions)
    assert [check.name for check in run_project().checks if check.verdict == "fail"] == ["eventually"]


def test_a_modules_agent_gets_the_classes_of_the_script(script, compose):
    Path("helpers.py").write_text("def name(config):\n    yield from ()\n    return config.private.price\n")
    study = script(MESSAGES + "from helpers import name")
    compose([(0, 1)], study.name, private={0: study.Bid(1.5), 1: study.Late(2.5)})
    assert tomllib.loads((OUT / "scenario.toml").read_text())["mechanism"]["agent"] == "agent:name"
    assert run_project().values == {0: 1.5, 1: 2.5}


def test_utilities_share_their_factory_and_are_announced(script, compose, capsys):
    study = script("""
        def make(a):
            def u(x):
                return a * x - x * x / 2
            return u
        utilities = {name: make(a) for name, a in zip("abc", (6.0, 8.0, 10.0))}
        """)
    call = {"utilities": study.utilities, "capacities": [12]}
    assert "value of a" in compose(nx.path_graph("abc"), "private-goods", **call)
    assert "every container has the utility functions of all" in capsys.readouterr().out
    assert read_code().count("def u(x)") == 1
    assert "utility_c = _make_u(a=10.0)" in read_code()
    assert "native_nodes" not in (OUT / "scenario.toml").read_text()
    # Each gives up the same 4 of its peak a, so that the sum is 12.
    allocation = vicinal.run(OUT / "scenario.toml", lockstep=True).allocation
    assert {name: x for name, (x,) in allocation.items()} == pytest.approx({"a": 2, "b": 4, "c": 6}, abs=1e-4)


def test_a_mechanism_of_the_script_is_written(script, compose):
    study = script((Path(__file__).parents[4] / "docs/examples/auction/vickrey.py").read_text("utf-8"))
    compose(nx.path_graph(3), study.Vickrey, private={0: 3.0, 1: 5.0, 2: 4.0})
    assert {node: x for node, (x,) in run_project().allocation.items()} == {0: 0, 1: 1, 2: 0}


def test_nodes_inputs_and_links_keep_their_types(script, compose):
    study = script("""
        def agent(config):
            counts = []
            for _ in range(4):
                counts.append(sorted((yield Say(1)).broadcasts))
            return repr((config.agent, config.private, config.rules, counts))
        """)
    graph = nx.DiGraph([((1, 0), (0, 0)), ((0, 0), (0, 1))])
    private = {(1, 0): None, (0, 0): {"b": (1, 2.0), "a": {3}}, (0, 1): study.np.arange(3, dtype="int8")}
    call = {"private": private, "rules": {"k": True}, "links": {"loss": 0.5}, "seed": 4}
    compose(graph, study.agent, **call)
    assert (OUT / "scenario.json").exists()
    assert "i sends to j" in (OUT / "README.md").read_text()
    assert run_project().values == vicinal.run(graph, study.agent, virtual=True, **call).values


def test_the_edges_of_a_mechanism_begin_with_their_senders(compose):
    compose(nx.cycle_graph(3, nx.DiGraph), "consensus", private={0: 0, 1: 0, 2: 9})
    text = (OUT / "scenario.toml").read_text()
    edges = tomllib.loads(text)["topology"]["edges"]
    assert sorted([*map(int, edge)] for edge in edges) == [[0, 1], [1, 2], [2, 0]]


def test_a_notebook_gives_its_cells_as_they_last_ran():
    pytest.importorskip("IPython")
    cells = [
        "import math, random, vicinal\nSTEP = 1",
        "class Rule:\n    def apply(self, x):\n        return x + 100",
        """
def agent(config):
    yield vicinal.Say(0)
    return Rule().apply(math.floor(STEP * config.private + 1 + draw()))
def draw():
    if STEP:
        x = 1
    else:
        x = 2
    return random.random()
        """,
        "class Rule:\n    def apply(self, x):\n        return x + 200",
        "STEP = 2",
        "1 / 0\nSTEP = 3\nclass Rule:\n    def apply(self, x):\n        return x + 300",
        "def agent(:",
        "%time vicinal.compose([(0, 1)], agent, private={0: 1, 1: 2}, out='lesson')",
    ]
    program = f"""
        from IPython.core.interactiveshell import InteractiveShell
        shell = InteractiveShell.instance()
        results = [shell.run_cell(cell, store_history=True) for cell in {cells!r}]
        results[-1].raise_error()
        """
    environment = os.environ | {"IPYTHONDIR": os.path.abspath("ipython")}
    subprocess.run([sys.executable, "-c", textwrap.dedent(program)], env=environment, check=True)
    assert "\nSTEP = 2\n" in read_code()
    assert run_project().values == {0: 203, 1: 205}


def read_folder():
    return {path: path.read_bytes() for path in OUT.rglob("*") if path.is_file()}


def test_a_second_call_replaces_its_files_unless_one_was_edited(compose):
    OUT.mkdir()
    (OUT / "README.md").write_text("mine")
    compose([(0, 1)], "consensus", private={0: 1, 1: 5})
    compose([(0, 1)], "consensus", private={0: 1, 1: 7})
    assert "7" in (OUT / "scenario.toml").read_text()
    assert (OUT / "README.md").read_text() == "mine"
    (OUT / "scenario.toml").write_text("seed = 3")
    before = read_folder()
    with pytest.raises(vicinal.UserError, match=r"scenario\.toml has been edited"):
        compose([(0, 1)], "consensus", private={0: 1, 1: 9})
    assert read_folder() == before


def test_the_command_writes_the_project_and_its_refusal_restores_the_folder():
    call = {"private": {0: 1, 1: 5}, "out": "lesson"}
    assert vicinal.compose([(0, 1)], "consensus", **call) == OUT
    assert json.loads((OUT / "setup.json").read_text())["options"] == ["--with-dockerfile", "--page"]
    before = read_folder()
    with pytest.raises(vicinal.UserError, match="hosts = 3"):
        vicinal.compose([(0, 1)], "consensus", hosts=3, seed=1, **call)
    assert read_folder() == before
    (OUT / "compose.yaml").write_text("# edited")
    with pytest.raises(vicinal.UserError, match=r"compose\.yaml has been edited"):
        vicinal.compose([(0, 1)], "consensus", **call)


@pytest.mark.parametrize(
    "keywords",
    [
        {"always": [bool]},
        {"lockstep": True},
        {"virtual": True},
        {"broker": "mqtt://localhost"},
        {"out": False},
    ],
    ids=lambda keywords: next(iter(keywords)),
)
def test_arguments_that_containers_cannot_follow_are_refused(keywords):
    with pytest.raises(vicinal.UserError, match=f"^{next(iter(keywords))}: "):
        vicinal.compose([(0, 1)], "consensus", private={0: 1, 1: 5}, **{"out": OUT} | keywords)


@pytest.mark.extended("starts the command in a new process")
def test_a_refusal_of_the_command_does_not_ask_to_omit_a_flag_that_was_never_given():
    faults = {"event": [{"kind": "broker-kill", "at": 1}]}
    call = {"private": {0: 1, 1: 5}, "faults": faults, "overrides": {"recovery.restart": True}}
    with pytest.raises(vicinal.UserError, match="a project to hand out does not support"):
        vicinal.compose([(0, 1)], "consensus", out=OUT, **call)
    assert not OUT.exists()


@pytest.mark.usefixtures("compose")
def test_a_stored_run_becomes_a_project_unless_its_code_was_a_scripts(script, capsys):
    Path("helpers.py").write_text("from vicinal import Say\nf = abs" + AGENT)
    study = script(CALL + "import helpers\nf = abs" + AGENT)
    for name, agent in (("module", study.helpers.agent), ("script", study.agent)):
        live = vicinal.run(nx.path_graph(3), agent, private=study.numbers, virtual=True, out=f"runs/{name}")
    assert main(["compose", "runs/script", "--out", "lesson"]) == 2
    assert "vicinal.compose(..., out='lesson')" in capsys.readouterr().err
    assert main(["compose", "runs/module", "--out", "lesson"]) == 0
    assert (OUT / "helpers.py").exists()
    assert run_project().values == live.values


def test_a_project_has_the_module_of_a_class_that_only_its_inputs_hold(script, compose):
    Path("tariffs.py").write_text(
        "import dataclasses\n@dataclasses.dataclass\nclass Tariff:\n    price: int\n"
    )
    study = script("from tariffs import Tariff\nasync def agent(node):\n    return node.private.price")
    compose([(0, 1)], study.agent, private={0: study.Tariff(3), 1: study.Tariff(4)})
    del sys.modules["tariffs"]
    Path("tariffs.py").unlink()
    assert run_project().values == {0: 3, 1: 4}


def test_a_view_of_a_changing_array_is_refused_until_the_agent_creates_it(case):
    source = "BASE = np.zeros(4)\nVIEW = BASE[:2]\ndef f(x):\n    {}\n    return float({}[0])\n"
    with pytest.raises(vicinal.UserError, match=r"VIEW shares with another array.*inside the agent"):
        case(source.format("BASE[0] += x", "VIEW"))
    assert_same_values(case(source.format("BASE[0] += x", "BASE[:2]"))[0])
    assert_same_values(case(source.format("assert BASE[0] == 0", "VIEW"))[0])


COUNTING = """
COUNT = 0
def add(x):
    global COUNT
    COUNT += x
def read():
    return COUNT
def make(step):
    return lambda x: add(step * x) or {}
"""


def test_a_closure_that_reads_a_changing_global_is_refused_until_it_calls_a_function(case):
    Path("counting.py").write_text(COUNTING.format("COUNT"))
    Path("advised.py").write_text(COUNTING.format("read()"))
    with pytest.raises(vicinal.UserError, match=r"change counting\.COUNT.*through a function"):
        case("import counting\nf = counting.make(2)")
    assert_same_values(case("import advised\nf = advised.make(2)")[0])


def test_a_frozen_class_of_attrs_is_written_with_its_instance(case):
    pytest.importorskip("attrs")
    study, _ = case("""
        import attrs
        @attrs.frozen(cache_hash=True)
        class Tariff:
            name: str
        NIGHT = Tariff("night")
        hash(NIGHT)
        f = lambda x: NIGHT in {Tariff("night")}
        """)
    assert_same_values(study)


CACHED_SETTINGS = {
    "function": "@functools.cache\ndef get_settings():\n    return {'quorum': 2}\n",
    "method": (
        "class Site:\n    @staticmethod\n    @functools.cache\n    def get_settings():\n"
        "        return {'quorum': 2}\n"
    ),
}


@pytest.mark.processes
@pytest.mark.extended(but=["function"])
@pytest.mark.parametrize("place", ["function", "method", "module"])
def test_a_changed_cached_result_is_refused_until_the_cache_is_cleared(case, place):
    Path("site_settings.py").write_text("import functools\n" + CACHED_SETTINGS["function"])
    name = "Site.get_settings" if place == "method" else "get_settings"
    source = CACHED_SETTINGS.get(place, "from site_settings import get_settings\n")
    source += f"def f(x):\n    return x + {name}()['quorum']\n"
    assert_same_values(case(f"{source}{name}()\n")[0])
    source += f"{name}()['quorum'] = 3\n"
    with pytest.raises(vicinal.UserError, match=rf"cached result of {name} .*{name}\.cache_clear"):
        case(source)
    assert_same_values(case(f"{source}{name}.cache_clear()\n")[0])
