"""Test that a user's Python modules are archived in full with a run, that an outdated version is never
executed, and that plotting a stored run does not execute them.
"""

import importlib
import io
import json
import shutil
import sys

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._results.record.run_files.stored_code import load_for_display, load_with_code
from vicinal.topologies import ScenarioError, load_scenario

FILES = {
    "street/__init__.py": "",
    "street/scale.bin": "\x01\xff",
    "street/tariff.py": """from pathlib import Path
FACTOR = 1.0 * Path(__file__).with_name("scale.bin").read_bytes()[0]
""",
    "street/home.py": """from .tariff import FACTOR
class Home:
    separable, curvature = True, (1.0, 1.0)
    def __init__(self, w):
        self.w = FACTOR * w
    def value(self, x):
        return float((self.w * x - x * x / 2).sum())
    def gradient(self, x):
        return self.w - x
""",
    "s.toml": """include = ["street/scale.bin"]
topology = { nodes = ["a", "b", "c"], edges = [["a", "b"], ["b", "c"]] }
environment = { capacities = [6.0] }
mechanism = { name = "summary" }
record = { plot = false }
[utilities]
family = "custom"
class = "street.home:Home"
agents = { a = { w = 1.0 }, b = { w = 2.0 }, c = { w = 3.0 } }
""",
}


def forget(tmp_path):
    sys.path[:] = [folder for folder in sys.path if not folder.startswith(str(tmp_path))]
    for name in [name for name in sys.modules if name.partition(".")[0] == "street"]:
        del sys.modules[name]


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "source/street").mkdir(parents=True)
    for name, text in FILES.items():
        (tmp_path / "source" / name).write_text(text, "latin-1")
    yield tmp_path / "source"
    forget(tmp_path)


@pytest.fixture
def archived(source, tmp_path):
    vicinal.run(source / "s.toml", lockstep=True, plot=False, out=tmp_path / "r")
    shutil.rmtree(source)
    forget(tmp_path)
    return tmp_path / "r"


def edit(path, old, new):
    path.write_text(path.read_text("latin-1").replace(old, new), "latin-1")


def compute_shares(source):
    return [x for (x,) in vicinal.run(source / "s.toml", lockstep=True, plot=False).allocation.values()]


@pytest.mark.extended(but=["scale.bin-\\x01-\\x02"])
@pytest.mark.parametrize(("file", "old", "new"), [("tariff.py", "1.0", "2.0"), ("scale.bin", "\x01", "\x02")])
def test_an_edit_takes_effect(source, file, old, new):
    assert compute_shares(source) == pytest.approx([1, 2, 3], abs=1e-4)
    loaded, module = load_scenario(source / "s.toml"), sys.modules["street.home"]
    edit(source / "street" / file, old, new)
    with pytest.raises(vicinal.UserError, match=f"{file} has changed"):
        vicinal.run(loaded, lockstep=True)
    assert compute_shares(source) == pytest.approx([0, 2, 4], abs=1e-4)
    assert importlib.reload(module).FACTOR == 2


def test_check_names_the_files_and_detects_a_change(archived, capsys):
    assert main(["check", "r"]) == 0
    assert "street/tariff.py" in capsys.readouterr().err
    edit(archived / "street/tariff.py", "1.0", "2.0")
    assert main(["check", "r"]) == 2
    assert "tariff.py: missing or changed" in capsys.readouterr().err


@pytest.mark.extended("draws figures")
@pytest.mark.parametrize("older", [False, True])
def test_views_and_no_code_import_nothing(archived, older, capsys):
    if older:
        (archived / "view.json").unlink()
        result = json.loads((archived / "result.json").read_text())
        result.pop("presentation", None)
        (archived / "result.json").write_text(json.dumps(result))
    assert main(["check", "r", "--no-code", "--json"]) == 0
    verdicts = {line["name"]: line["verdict"] for line in json.loads(capsys.readouterr().out)["lines"]}
    assert (verdicts["outcome"], verdicts["accounts"]) == ("not checked", "pass")
    assert main(["plot", "r", "--out", "r.svg"]) == 0
    assert main(["page", "r", "--save", "r.html"]) == 0
    assert "street" not in sys.modules


@pytest.mark.parametrize(("answer", "code"), [("\n", 2), ("y\n", 0)])
def test_a_terminal_is_asked(archived, monkeypatch, answer, code):
    monkeypatch.setattr("vicinal._results.record.run_files.code_consent._is_interactive", lambda: True)
    monkeypatch.setattr(sys, "stdin", io.StringIO(answer))
    assert main(["check", "r"]) == code
    assert ("street" in sys.modules) == (code == 0)


def test_an_error_names_the_line(source):
    edit(source / "street/home.py", "return self.w - x", "return {}['tariff'] if x.any() else self.w - x")
    with pytest.raises((vicinal.RunFailed, ScenarioError), match=r"KeyError: 'tariff' \(.*home.py, line 9\)"):
        compute_shares(source)


@pytest.mark.parametrize("entry", ["absent.csv", "../source/s.toml", "result.json", "."])
def test_a_bad_include_is_refused(source, entry):
    (source / "result.json").write_text("{}")
    with pytest.raises(ScenarioError, match="include: got"):
        load_scenario(source / "s.toml", {"include": [entry]})


def test_an_undeclared_data_file_is_noted(source):
    assert not load_scenario(source / "s.toml").notes
    assert 'include = ["street/scale.bin"]' in load_scenario(source / "s.toml", {"include": []}).notes[0]


def test_agents_get_a_folder_from_sys_path(source, tmp_path):
    sys.path.append(str(source))
    assert str(source) in load_scenario(shutil.move(source / "s.toml", tmp_path)).import_path


def test_containers_get_packages_and_binary_data(source, tmp_path):
    assert main(["compose", str(source / "s.toml"), "--out", "c"]) == 0
    assert (tmp_path / "c/secrets/street/scale.bin").read_bytes() == b"\x01\xff"
    assert (tmp_path / "c/compose.yaml").read_text().count("/run/secrets/street/tariff.py") == 4


def test_a_run_without_a_view_is_displayed_without_its_code(archived):
    (archived / "view.json").unlink()
    stored = load_for_display(archived)
    assert (stored.family.name, stored.family.target(stored.game())) == ("summary", None)
    assert "street" not in sys.modules


def test_code_that_cannot_be_verified_is_not_imported(archived):
    tariff = archived / "street/tariff.py"
    for damage, named in (
        (lambda: edit(tariff, "1.0", "2.0"), "tariff.py"),
        (tariff.unlink, "tariff.py"),
        (lambda: (archived / "meta.json").write_text('{"format": 2, "code": 7}'), "code = 7"),
    ):
        damage()
        with pytest.raises(vicinal.UserError, match=named):
            load_with_code(archived)
    assert "street" not in sys.modules
