"""Test that other processes find an agent in a test that pytest has imported without ``sys.path``."""

import importlib.util
import os
import subprocess
import sys

import pytest

from vicinal.node._user_code.importable import list_own_import_roots
from vicinal.node._user_code.imports import extend_import_path

TEST = """
import pytest

import vicinal

from .utils import ANSWER  # gmqtt has a module of this name too

PAIR = [(0, 1)]


def one(config):
    yield vicinal.Say(0)
    return ANSWER


def careful(config):
    heard = yield vicinal.Say(0)
    assert heard.broadcasts


def test_processes():
    assert vicinal.run(PAIR, one, expected=1, out=False).passed


def test_closure():
    assert vicinal.run(PAIR, lambda config: one(config), expected=1, out=False).passed


def test_sweep(tmp_path):
    rows = vicinal.sweep(PAIR, one, expected=1, seeds=range(2), jobs=2, out=tmp_path / "sweep")
    assert list(rows["kept"]) == [True, True]


def test_compose(tmp_path):
    folder = vicinal.compose(PAIR, one, out=tmp_path / "project")
    assert (folder / __name__.replace(".", "/")).with_suffix(".py").is_file()


def test_assert(tmp_path):
    with pytest.raises(vicinal.UserError, match="pytest has rewritten an assert in careful"):
        vicinal.compose(PAIR, careful, out=tmp_path / "other")
"""


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts pytest, and many processes")
@pytest.mark.parametrize("folder", ["tests", "checks"])  # only the first has an installed namesake
def test_agents_of_a_folder_without_init_run_everywhere(tmp_path, folder):
    (tmp_path / folder).mkdir()
    (tmp_path / folder / "test_pair.py").write_text(TEST)
    (tmp_path / folder / "utils.py").write_text("ANSWER = 1\n")
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = --import-mode=importlib\n")
    command = [sys.executable, "-P", "-m", "pytest", "-q", "--tb=short", f"--basetemp={tmp_path / 'temp'}"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300)
    assert "5 passed" in done.stdout, done.stdout


def test_the_tests_of_a_later_project_do_not_replace_those_of_the_first(tmp_path, monkeypatch):
    mine, library = tmp_path / "mine", tmp_path / "library"
    for project in (mine, library):
        (project / "tests").mkdir(parents=True)
        (project / "tests/__init__.py").touch()
    monkeypatch.setattr("sys.path", [str(mine), *sys.path])
    monkeypatch.setattr("sys.meta_path", list(sys.meta_path))
    extend_import_path([str(library)])
    spec = next(filter(None, (finder.find_spec("tests", None) for finder in sys.meta_path)))
    assert spec.origin == str(mine / "tests/__init__.py")
    assert spec.submodule_search_locations[0] == str(mine / "tests")


def test_listing_the_import_roots_runs_no_lazy_module(tmp_path, monkeypatch):
    (tmp_path / "optional.py").write_text("raise ImportError('it needs a GPU')\n")
    spec = importlib.util.spec_from_file_location("optional", tmp_path / "optional.py")
    spec.loader = importlib.util.LazyLoader(spec.loader)
    monkeypatch.setitem(sys.modules, "optional", importlib.util.module_from_spec(spec))
    spec.loader.exec_module(sys.modules["optional"])
    assert str(tmp_path) in list_own_import_roots()
