"""Test that a sweep of a script resumes on request, unless its code or inputs were edited."""

import json
import re
import sys
from pathlib import Path

import pytest

import vicinal

STUDY = """
import dataclasses, enum, importlib, os, pathlib, random, time, types
from random import choice
from numpy.random import rand
import networkx as nx
import study_settings
from study_settings import STAMP
from vicinal.mechanisms import Allocation, DirectMechanism

SCALE = 2
WORDS = {"a", "bb", ("c", 1)}
TABLE = np.array([1.0, 2.0])
HERE = pathlib.Path(__file__).parent
GENERATOR = np.random.default_rng(3)
study_settings.OFFSET = 5
study_settings.HIDDEN = 59
SPACE = types.ModuleType("space")
SPACE.size = 61
ORDER = {0, 8}
HOLDER = types.SimpleNamespace(generator=np.random.rand.__self__)  # as in SciPy's distributions
np.random.rand()
START = time.time()
DEADLINE = START + 83
BASE, COUNT = 67, 1
DERIVED = abs(BASE)
study_settings.BEGUN = time.time()
for LAST in (71,):
    pass
HANDLERS = {}

def register(function):
    HANDLERS[function.__name__] = function

@register
def handle():
    return 73

def configure(level):
    global LEVEL
    LEVEL = level

configure(89)

class Colour(enum.Enum):
    RED = 11

@dataclasses.dataclass
class Gain:
    factor: float = 1.5
    begun = time.time()
    limit = abs(97)
    @property
    def doubled(self):
        return 2 * self.factor

GAIN = Gain(factor=2.5)

@functools.cache
def cached(x):
    return x + 13

def make_adder(k):
    return lambda x: x + k

add = make_adder(17)

def agent(config, bonus=19, *, extra=0):
    import study_late
    yield Say(1)
    others = DERIVED + LAST + HANDLERS["handle"]() + LEVEL + (DEADLINE > STAMP) + len(HERE.name) * 0
    values = len(WORDS) + TABLE.sum() + Colour.RED.value + GAIN.doubled + GENERATOR.random() + choice([0])
    code = cached(0) + add(0) + study_settings.shift(0) + study_late.LATE + bonus + extra
    code += sum(edge["weight"] for edge in config.in_edges.values())
    code += getattr(study_settings, "HIDDEN") + SPACE.size + next(iter(ORDER))
    code += bool(HOLDER) + 0 * rand()
    code += importlib.import_module("study_named").K
    return SCALE * config.private + config.rules["r"] + others + values + code

class Share(DirectMechanism[float]):
    part: float = 0.25
    def protocol(self, agent, own, routes):
        yield Say(1)
        return Allocation([self.part])
    def utility(self, own, allocation):
        return own * allocation[0]

def draw(seed):
    graph = nx.path_graph(["u", "v"])
    graph.edges["u", "v"]["weight"] = 23
    return graph

def study(source, **options):
    return vicinal.sweep(
        source,
        grid={"agent": [functools.partial(agent, extra=0.5)]},
        private={"u": 31, "v": 37},
        rules={"r": 41},
        expected=lambda inputs: 43,
        lockstep=True,
        out="study",
        resume=True,
        **options,
    )
"""
SETTINGS = """import time
OFFSET = BEGUN = 0
STAMP = time.time()
def shift(x):
    return x + OFFSET + 47 + (BEGUN > STAMP)
"""
MODULES = {"study_settings.py": SETTINGS, "study_late.py": "LATE = 53\n", "study_named.py": "K = 79\n"}
EDITS = {
    "constant": ("SCALE = 2", "SCALE = 3"),
    "type": ("SCALE = 2", "SCALE = 2.0"),
    "set": ('("c", 1)', '("c", 2)'),
    "array": ("[1.0, 2.0]", "[1.0, 2.5]"),
    "generator": ("default_rng(3)", "default_rng(4)"),
    "variable of a module": ("OFFSET = 5", "OFFSET = 6"),
    "variable named by a text": ("59", "60"),
    "module as a namespace": ("61", "62"),
    "order of a set": ("{0, 8}", "{8, 0}"),
    "variable behind an assignment": ("67", "68"),
    "variable of a loop": ("71", "72"),
    "registered function": ("73", "74"),
    "computed variable": ("83", "84"),
    "variable that a function sets": ("89", "90"),
    "computed attribute of a class": ("97", "98"),
    "module named by a text": ("79", "80"),
    "enum": ("RED = 11", "RED = 12"),
    "property": ("2 * self.factor", "3 * self.factor"),
    "instance": ("factor=2.5", "factor=3.5"),
    "cached function": ("x + 13", "x - 13"),
    "closure": ("make_adder(17)", "make_adder(18)"),
    "default": ("bonus=19", "bonus=20"),
    "operator": ("others + values", "others - values"),
    "attribute": ("= 23", "= 24"),
    "input": ("31", "32"),
    "rule": ("41", "42"),
    "expected": ("43", "44"),
    "module": ("47", "48"),
    "module imported late": ("53", "54"),
}


@pytest.fixture
def start(script, monkeypatch, tmp_path):
    """Return a function that runs the script, with an edit, as a new process would, and then its sweep."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def forget_modules():
        for name in ("study_settings", "study_late", "study_named"):
            sys.modules.pop(name, None)

    def start(before="", after="", *, is_drawn=True, **options):
        forget_modules()
        for name, text in MODULES.items():
            Path(name).write_text(text.replace(before, after) if before else text)
        main = script(STUDY.replace(before, after) if before else STUDY)
        return main.study(main.draw if is_drawn else main.draw(0), **options)

    yield start
    forget_modules()


def read_folder():
    return {path.name: path.read_bytes() for path in Path("study").iterdir()}


@pytest.mark.parametrize("is_drawn", [True, False], ids=["drawn", "fixed"])
def test_every_edit_is_refused_and_leaves_the_folder_as_it_is(start, is_drawn, capsys):
    start(is_drawn=is_drawn)
    stored = read_folder()
    for name, edit in EDITS.items():
        assert edit[0] in STUDY + "".join(MODULES.values()), name
        with pytest.raises(vicinal.UserError, match="contains a sweep that differs in its"):
            start(*edit, is_drawn=is_drawn)
        assert read_folder() == stored, name
    for edit in [("SCALE = 2", "# a comment\n\nUNUSED = 1\nSCALE = 2"), ("67, 1", "67, 2")]:
        assert start(*edit, is_drawn=is_drawn, seeds=2, library="pyarrow")["error"].null_count == 2
    assert re.findall(r"(\d) of 2 runs are already done", capsys.readouterr().err) == ["1", "2"]


LATE_IMPORTS = """
def agent(config):
    if config.rules.get("debug"):
        import study_named
    import study_late
    yield Say(1)
    return study_late.read()

def study(seeds):
    table = vicinal.sweep([(0, 1)], agent, seeds=seeds, lockstep=True, out="study", resume=True,
                          library="pyarrow")
    return table["mean"].to_pylist()
"""
LATE_MODULE = "K = 2\ndef read():\n    with open('w.txt') as file:\n        return K * int(file.read())\n"


@pytest.fixture
def late(start, script):
    """Return a function that runs a script whose agents import a module, and could import another."""
    Path("study_named.py").write_text("open('was imported', 'w').close()\nraise SystemExit")
    Path("study_late.py").write_text(LATE_MODULE)
    Path("w.txt").write_text("3")

    def run_script(first_lines=""):
        sys.modules.pop("study_late", None)
        return script(first_lines + LATE_IMPORTS)

    yield run_script
    assert not Path("was imported").exists()


@pytest.mark.parametrize("first_lines", ["", "import study_late as helper"])
def test_a_sweep_goes_on_whether_or_not_a_module_has_been_imported(late, first_lines, capsys):
    main = late(first_lines)
    assert main.study(1) == [6]
    assert main.study(2) == [6, 6]  # the agents have imported it by now
    assert late().study(3) == [6, 6, 6]
    assert re.findall(r"(\d) of \d runs are already done", capsys.readouterr().err) == ["1", "2"]


@pytest.mark.parametrize(
    "first_lines",
    [
        "class Report:\n    def __init__(self):\n        self.K = self.read = 7\n",
        "def later():\n    import study_late\n    study_late.K = 7\n",
    ],
    ids=["attribute", "not reached"],
)
def test_a_sweep_goes_on_if_the_script_only_assigns_to_a_name_that_a_module_has(late, first_lines, capsys):
    Path("study_late.py").write_text(LATE_MODULE + "print(read())")  # its import needs the working folder
    main = late(first_lines)
    assert main.study(1) == [6]
    assert main.study(2) == [6, 6]
    assert "1 of 2 runs are already done" in capsys.readouterr().err


def test_changes_behind_a_module_that_only_agents_import_are_noticed(late):
    late().study(1)
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        late("import study_late as helper; helper.K = 5").study(1)
    Path("study_late.py").write_text(LATE_MODULE.replace("2", "3"))
    with pytest.raises(vicinal.UserError, match=r"differs in its code \(study_late\.py\)"):
        late().study(1)


LATE_METRICS = """
import study_settings
def agent(config):
    yield Say(1)
def metrics(result):
    import study_late
    return {"late": study_late.K + study_settings.prepare()}
def study(seeds):
    options = {"metrics": metrics, "lockstep": True, "out": "study", "resume": True, "library": "pyarrow"}
    return vicinal.sweep([(0, 1)], agent, seeds=seeds, **options)["late"].to_pylist()
"""


def test_what_metrics_import_and_flag_as_they_run_is_no_change(late, script, capsys):
    flagging = "READY = False\ndef prepare():\n    global READY\n    READY = True\n    return READY\n"
    Path("study_settings.py").write_text(flagging)
    main = script(LATE_METRICS)
    assert (main.study(1), main.study(2)) == ([3], [3, 3])
    assert "1 of 2 runs are already done" in capsys.readouterr().err


SPARSE = """
import scipy.sparse
W = scipy.sparse.csr_array(([0.5, 0.25, 2.0], [1, 0, 1], [0, 2, 3]))  # the first row is not sorted
def total(config, matrix):
    yield Say(1)
    return float(matrix.sum())
def study(**options):
    agent = functools.partial(total, matrix=W)
    return vicinal.sweep([(0, 1)], agent, lockstep=True, out="study", resume=True, **options)
"""


def test_a_sparse_matrix_in_a_partial_counts_by_its_entries(start, script):
    pytest.importorskip("scipy")
    main = script(SPARSE)
    main.study()
    main.W.max()
    assert len(main.study(seeds=2)) == 2
    main.W[0, 0] = 0.75
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        main.study()


OPERATOR = """
from scipy.sparse.linalg import LinearOperator
TIMES = LinearOperator((3, 3), matvec=lambda v: 2 * v, dtype=float)
def agent(config):
    yield Say(1)
    return float((TIMES @ np.ones(3)).sum())
study = functools.partial(vicinal.sweep, [(0, 1)], agent, lockstep=True, out="study", resume=True,
                          library="pyarrow")
"""


def test_a_linear_operator_counts_by_its_function(start, script, capsys):
    pytest.importorskip("scipy")
    script(OPERATOR).study()
    assert script(OPERATOR).study(seeds=2)["mean"].to_pylist() == [6, 6]
    assert "1 of 2 runs are already done" in capsys.readouterr().err
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        script(OPERATOR.replace("2 * v", "3 * v")).study()


CLOSURE = """
import threading
def make_agent(step, lock):
    def agent(config):
        yield Say(1)
        with lock:
            return step
    return agent
def study(step):
    agent = make_agent(step, threading.Lock())
    return vicinal.sweep([(0, 1)], agent, lockstep=True, out="study", resume=True, library="pyarrow")
"""


def test_a_closure_counts_by_its_numbers_also_beside_a_lock(script):
    main = script(CLOSURE)
    assert main.study(0.1) == main.study(0.1)
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        main.study(0.2)


def test_in_a_notebook_only_the_latest_assignment_counts(script):
    main = script("")
    main._ih = []

    def run_cell(text):
        main._ih.append(text)
        exec(text, vars(main))

    call = "table = vicinal.sweep([(0, 1)], agent, lockstep=True, out='study', resume=True, seeds={})"
    run_cell("STEPS = np.array([0.1])")
    run_cell("def agent(config):\n    yield Say(1)\n    return STEPS[0]")
    run_cell(call.format(1))
    for edit in ("STEPS = np.array([0.2])", "STEPS[0] = 0.2", "STEPS = STEPS * 2"):
        run_cell(edit)
        with pytest.raises(vicinal.UserError, match=r"differs in its code \(STEPS\)"):
            run_cell(call.format(2))
        run_cell("STEPS = np.array([0.1])")
        run_cell(call.format(2))
    assert Path("study/cells.jsonl").read_text().count("\n") == 2
    for _ in range(2):  # a cell that changes a variable may run again
        run_cell("STEPS.fill(0.3)\n" + call.format(1).replace("study", "filled"))
    assert Path("filled/cells.jsonl").read_text().count("\n") == 1


BUILT_UP = """
import argparse, random
import networkx as nx
{}
def agent(config):
    yield Say(1)
    return float({})
def study():
    return vicinal.sweep([(0, 1)], agent, lockstep=True, out="study", resume=True, library="pyarrow")
"""


@pytest.mark.parametrize(
    ("statements", "value"),
    [
        ("X = []\nX.append(11)", "X[0]"),
        ("X = {'a': 1}\nX.update(a=11)", "X['a']"),
        ("X = nx.Graph()\nX.add_edge(0, 1, w=11)", "X.size('w')"),
        ("X = nx.path_graph(2)\nnx.set_edge_attributes(X, 11, 'w')", "X.size('w')"),
        ("np.random.seed(11)\nX = np.random.rand()", "X"),
        ("p = argparse.ArgumentParser()\np.add_argument('-x', default=11)\nX = p.parse_args([])", "X.x"),
        ("X = 0\nfor _ in range(11):\n    X += 1", "X"),
        ("SIZE = 11\nif SIZE > 15:\n    X = [1]\nelse:\n    X = [2]", "X[0]"),
    ],
)
def test_a_variable_counts_with_its_changes_in_place_and_their_conditions(script, statements, value):
    text = BUILT_UP.format(statements, value)
    first = script(text).study()
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        script(text.replace("11", "22")).study()
    assert script(text + "print(X, 22)").study() == first


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("X = [1]", "if __name__ == '__main__':\n    X = [1]"),
        ("X = [1]", "X = [1]\nX.count(1)\nothers = []\nothers.append(X)"),
        ("for k in [1]:\n    X = [k]", "for k in [0, 1]:\n    X = [k]"),
    ],
)
def test_an_edit_around_a_variable_is_no_change(script, before, after):
    first = script(BUILT_UP.format(before, "X[0]")).study()
    assert script(BUILT_UP.format(after, "X[0]")).study() == first
    assert Path("study/cells.jsonl").read_text().count("\n") == 1


TWO_AGENTS = """
def right(config):
    yield Say(1)
    return 1
def mended(config):
    yield Say(1)
    return 1 / 0
def study(seeds):
    grid = {"agent": [right, mended]}
    options = {"lockstep": True, "out": "study", "resume": True, "library": "pyarrow"}
    return vicinal.sweep([(0, 1)], grid=grid, seeds=seeds, **options).to_pylist()
"""


def test_a_mended_agent_repeats_its_errors_and_keeps_the_rows_of_the_others(script):
    first = script(TWO_AGENTS).study(2)
    assert script(TWO_AGENTS).study(2) == first  # an unchanged error is not repeated
    main = script(TWO_AGENTS.replace("1 / 0", "1 / 2"))
    main.study(1)
    rows = main.study(2)
    assert [row["mean"] for row in rows] == [1, 1, 0.5, 0.5]
    assert [row["cpu_seconds"] for row in rows[:2]] == [row["cpu_seconds"] for row in first[:2]]


SHARED = """
TABLE = {}
def draw(seed):
    TABLE["seed"] = seed
    return [(0, 1)]
def agent(config):
    yield Say(1)
def metrics(result):
    return {"noted": TABLE["seed"]}
table = vicinal.sweep(draw, agent, seeds=3, metrics=metrics, lockstep=True, library="pyarrow")
"""


def test_draws_that_differ_only_in_a_variable_are_not_taken_for_equal(script):
    assert script(SHARED).table["noted"].to_pylist() == [0, 1, 2]


def test_a_named_graph_counts_by_the_content_of_its_file(script):
    main = script(TWO_AGENTS)
    options = {"lockstep": True, "out": "study", "resume": True, "library": "pyarrow"}
    graphs = {"first": [(0, 1)], "second": "g.csv"}
    Path("g.csv").write_text("source,target\na,b\n")
    first = vicinal.sweep(graphs, main.right, **options)
    reordered = vicinal.sweep(dict(reversed(graphs.items())), main.right, **options)
    assert reordered["cpu_seconds"].to_pylist() == first["cpu_seconds"].to_pylist()[::-1]
    Path("g.csv").write_text("source,target\na,c\n")
    with pytest.raises(vicinal.UserError, match="differs in its graph"):
        vicinal.sweep(graphs, main.right, **options)


def test_an_edit_is_refused_also_with_new_seeds_alone(start):
    start()
    with pytest.raises(vicinal.UserError, match=r"differs in its code \(SCALE\)"):
        start(*EDITS["constant"], seeds=[5])


MODULE_AGENT = """import vicinal
K, MEMO = 1, {}
def agent(config):
    yield vicinal.Say(1)
    MEMO[len(MEMO)] = 0
    return K
"""


def test_a_variable_that_the_script_sets_counts_but_not_what_the_runs_leave_in_a_cache(start, script):
    Path("study_late.py").write_text(MODULE_AGENT)

    def sweep_twice(k):
        sys.modules.pop("study_late", None)
        agent = script(f"import study_late\nstudy_late.K = {k}").study_late.agent
        options = {"lockstep": True, "out": "study", "resume": True, "library": "pyarrow"}
        return [vicinal.sweep([(0, 1)], agent, **options).to_pylist() for _ in range(2)]

    first, second = sweep_twice(1)
    with pytest.raises(vicinal.UserError, match=r"differs in its code \(.*study_late\.K"):
        sweep_twice(2)
    assert sweep_twice(1) == [first, first] == [second, second]  # equal times show reused rows


@pytest.mark.processes
@pytest.mark.extended("starts Python twice")
def test_the_next_process_resumes_and_takes_further_seeds_and_sizes(run_script, tmp_path, monkeypatch):
    for name, text in MODULES.items():
        (tmp_path / name).write_text(text)
    calls = """
study(draw, seeds={count}, jobs={count})
ones = lambda graph: dict.fromkeys(graph, 1.0)
vicinal.sweep(nx.path_graph, Share, {{"n": range(2, 2 + {count})}}, private=ones, lockstep=True, out="shares",
              resume=True)
"""
    for count in (1, 2):
        monkeypatch.setenv("PYTHONHASHSEED", str(count))
        printed = run_script("\n" * count + STUDY + calls.format(count=count)).stderr
    assert printed.count("1 of 2 runs are already done") == 2
    rows = [json.loads(line)["row"] for line in (tmp_path / "study/cells.jsonl").read_text().splitlines()]
    assert [row["error"] for row in rows] == [None, None]
