"""Test packages that ``pip install --target`` has put on the import path."""

import json
import shutil
import sys
from pathlib import Path

import pytest

import vicinal
from tests.studies.sweep.edited_study import study  # noqa: F401
from vicinal.node._user_code.modules import bundle
from vicinal.node._user_code.source_files import is_user_file

PACKAGES = {
    "fast_solver": {"fast_solver/__init__.py": "from its_tool import GAIN", "fast_solver/core.abi3.so": ""},
    "its_tool": {"its_tool.py": "GAIN = 1"},
    "pure_tool": {"pure_tool/__init__.py": ""},
}


@pytest.fixture(autouse=True)
def _install_packages(study, tmp_path):  # noqa: F811
    for package, files in PACKAGES.items():
        record = {f"{package}-1.0.dist-info/RECORD": "".join(f"{name},,\n" for name in files)}
        for name, text in (files | record).items():
            Path("target", name).parent.mkdir(parents=True, exist_ok=True)
            Path("target", name).write_text(text)
    sys.path.append(str(tmp_path / "target"))
    Path("edited_helper.py").write_text("import pure_tool\nfrom fast_solver import GAIN")
    yield
    for package in PACKAGES:
        sys.modules.pop(package, None)


def test_only_a_pure_package_counts_as_the_users_code(tmp_path):
    vicinal.run("study.toml", lockstep=True, out="run")
    modules = {name for name in json.loads(Path("run/meta.json").read_text())["code"] if name.endswith(".py")}
    copies = {"vicinal-packages/fast_solver/__init__.py", "vicinal-packages/its_tool.py"}
    assert modules == {"edited_mean.py", "edited_helper.py", "pure_tool/__init__.py", *copies}
    assert is_user_file(str(tmp_path / "target/pure_tool/__init__.py"))
    assert not is_user_file(str(tmp_path / "target/fast_solver/__init__.py"))


def test_a_large_compiled_package_is_not_copied(monkeypatch):
    monkeypatch.setattr(bundle, "_MAX_COPIED_PACKAGE_MODULES", 1)  # it has two
    vicinal.run("study.toml", lockstep=True, out="run")
    assert not Path("run/vicinal-packages").exists()


@pytest.mark.parametrize("is_installed", [True, False])
def test_a_stored_run_uses_its_copy_only_where_the_package_is_not_installed(is_installed, tmp_path):
    values = vicinal.run("study.toml", lockstep=True, out="run").values
    sys.path.remove(str(tmp_path))
    for module in (*PACKAGES, "edited_mean", "edited_helper"):
        del sys.modules[module]
    if not is_installed:
        shutil.rmtree("target")
    assert vicinal.run("run/resolved.json", lockstep=True, out="again").values == values
    folder = "target" if is_installed else "run/vicinal-packages"
    assert Path(sys.modules["fast_solver"].__file__) == tmp_path / folder / "fast_solver/__init__.py"
    assert Path("again/vicinal-packages/fast_solver/__init__.py").is_file()
    assert not Path("again/fast_solver").exists()


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_processes_find_a_compiled_package_whose_folder_a_script_has_added():
    Path("edited_helper.py").write_text("from fast_solver import GAIN")
    assert len(vicinal.run("study.toml", hosts=1).values) == 5
