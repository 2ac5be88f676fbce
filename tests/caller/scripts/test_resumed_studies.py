"""Test that a sweep of a script resumes, and that no edit of its code or values reuses a stale row."""

import json
import re
import sys
from pathlib import Path

import pytest

import vicinal

STUDY = """
import dataclasses, enum, importlib, os, pathlib, random, runpy, types
from random import choice
from numpy.random import rand
import networkx as nx
import study_settings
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
FILE, DATA = "weights", pathlib.Path("data")
DATA.mkdir(exist_ok=True)
pathlib.Path(FILE).write_text("67")
(DATA / "w.txt").write_text("71")
pathlib.Path("params.py").write_text("K = 73")
pathlib.Path("number.txt").write_text("7")
pathlib.Path("other.txt").write_text("8")

class Colour(enum.Enum):
    RED = 11

@dataclasses.dataclass
class Gain:
    factor: float = 1.5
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
    files = int(np.loadtxt("number.txt")) + int((HERE / "other.txt").read_text())
    values = len(WORDS) + TABLE.sum() + Colour.RED.value + GAIN.doubled + GENERATOR.random() + choice([0])
    code = cached(0) + add(0) + study_settings.shift(0) + study_late.LATE + bonus + extra
    code += getattr(study_settings, "HIDDEN") + SPACE.size + next(iter(ORDER))
    code += int(np.loadtxt(FILE)) + int((DATA / "w.txt").read_text()) + bool(HOLDER) + 0 * rand()
    code += runpy.run_path("params.py")["K"] + importlib.import_module("study_named").K
    return SCALE * config.private + config.rules["r"] + files + values + code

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
        **options,
    )
"""
SETTINGS = "OFFSET = 0\ndef shift(x):\n    return x + OFFSET + 47\n"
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
    "file without a suffix": ("67", "68"),
    "joined path": ("71", "72"),
    "file that is run": ("73", "74"),
    "module named by a text": ("79", "80"),
    "file": ('write_text("7")', 'write_text("6")'),
    "file beside the script": ('write_text("8")', 'write_text("6")'),
    "enum": ("RED = 11", "RED = 12"),
    "property": ("2 * self.factor", "3 * self.factor"),
    "instance": ("factor=2.5", "factor=3.5"),
    "cached function": ("x + 13", "x - 13"),
    "closure": ("make_adder(17)", "make_adder(18)"),
    "default": ("bonus=19", "bonus=20"),
    "operator": ("files + values", "files - values"),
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
    start("SCALE = 2", "# a comment\n\nUNUSED = 1\nSCALE = 2", is_drawn=is_drawn, seeds=2)
    assert "1 of 2 runs are already done" in capsys.readouterr().err


LATE_IMPORTS = """
def agent(config):
    if config.rules.get("debug"):
        import study_named
    import study_late
    yield Say(1)
    return study_late.read()

def study(seeds):
    table = vicinal.sweep([(0, 1)], agent, seeds=seeds, lockstep=True, out="study", library="pyarrow")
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
def test_a_sweep_goes_on_whether_or_not_a_module_has_been_imported(late, first_lines, capsys, caplog):
    main = late(first_lines)
    assert main.study(1) == [6]
    assert main.study(2) == [6, 6]  # the agents have imported it by now
    assert late().study(3) == [6, 6, 6]
    assert re.findall(r"(\d) of \d runs are already done", capsys.readouterr().err) == ["1", "2"]
    assert "stale" not in caplog.text


@pytest.mark.processes
@pytest.mark.extended("starts Python")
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


@pytest.mark.processes
@pytest.mark.extended("starts Python")
def test_changes_behind_a_module_that_only_agents_import_are_noticed(late):
    late().study(1)
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        late("import study_late as helper; helper.K = 5").study(1)
    with pytest.raises(vicinal.UserError, match="now differs in mean"):
        late("from study_late import read; read.__globals__.update(K=5)").study(1)
    Path("w.txt").write_text("4")
    with pytest.raises(vicinal.UserError, match=r"differs in its code.*w\.txt"):
        late().study(1)


SPARSE = """
import scipy.sparse
W = scipy.sparse.csr_array(([0.5, 0.25, 2.0], [1, 0, 1], [0, 2, 3]))  # the first row is not sorted
def agent(config):
    yield Say(1)
    return float(W.sum())
study = functools.partial(vicinal.sweep, [(0, 1)], agent, lockstep=True, out="study")
"""


def test_a_sparse_matrix_counts_by_its_entries(start, script):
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
study = functools.partial(vicinal.sweep, [(0, 1)], agent, lockstep=True, out="study", library="pyarrow")
"""


def test_a_linear_operator_counts_by_its_function(start, script, capsys):
    pytest.importorskip("scipy")
    script(OPERATOR).study()
    assert script(OPERATOR).study(seeds=2)["mean"].to_pylist() == [6, 6]
    assert "1 of 2 runs are already done" in capsys.readouterr().err
    with pytest.raises(vicinal.UserError, match="differs in its code"):
        script(OPERATOR.replace("2 * v", "3 * v")).study()


def test_code_that_cannot_be_compared_never_resumes(start):
    edit = ("Gain(factor=2.5)", "Gain(factor=2.5); import threading; GAIN.lock = threading.Lock()")
    start(*edit)
    with pytest.raises(vicinal.UserError, match=r"cannot be compared.*lock"):
        start(*edit)


@pytest.mark.parametrize(
    "lookup",
    ["getattr(sys.modules[__name__], 'cached')", "globals().get('cached')", "__import__('__main__')"],
)
def test_code_that_looks_names_up_as_it_runs_never_resumes(start, lookup):
    edit = ("    import study_late\n", f"    import study_late, sys\n    {lookup}\n")
    start(*edit)
    with pytest.raises(vicinal.UserError, match="cannot be compared"):
        start(*edit)


def test_an_edit_is_refused_also_with_new_seeds_alone(start):
    start()
    with pytest.raises(vicinal.UserError, match=r"differs in its code.*number\.txt"):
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
        options = {"lockstep": True, "out": "study", "library": "pyarrow"}
        return [vicinal.sweep([(0, 1)], agent, **options).to_pylist() for _ in range(2)]

    first, second = sweep_twice(1)
    with pytest.raises(vicinal.UserError, match=r"differs in its variables \(study_late\.K\)"):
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
vicinal.sweep(nx.path_graph, Share, {{"n": range(2, 2 + {count})}}, private=ones, lockstep=True, out="shares")
"""
    for count in (1, 2):
        monkeypatch.setenv("PYTHONHASHSEED", str(count))
        printed = run_script("\n" * count + STUDY + calls.format(count=count)).stderr
    assert printed.count("1 of 2 runs are already done") == 2
    rows = [json.loads(line)["row"] for line in (tmp_path / "study/cells.jsonl").read_text().splitlines()]
    assert [row["error"] for row in rows] == [None, None]
