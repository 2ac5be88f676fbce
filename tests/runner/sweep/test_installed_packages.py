"""Test packages that ``pip install --target`` has put on the import path."""

import json
import shutil
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

import vicinal
from tests.runner.sweep.edited_study import study, sweep  # noqa: F401
from vicinal.node._user_code.source_files import is_user_file
from vicinal.runner.errors import UserError
from vicinal.topologies._user_code import bundle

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


def sweep_with_hashed_package(**options):
    """Sweep as versions up to 0.7 did."""
    with patch.object(bundle, "is_in_compiled_package", return_value=False):
        sweep({}, seeds=1, **options)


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


def test_a_sweep_of_version_0_8_without_copies_resumes(capsys):
    with patch.object(bundle, "_copy_small_packages"):
        sweep({}, seeds=1)
    sweep({}, seeds=1)
    assert "1 of 1 runs are already done" in capsys.readouterr().err


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_processes_find_a_compiled_package_whose_folder_a_script_has_added():
    Path("edited_helper.py").write_text("from fast_solver import GAIN")
    assert len(vicinal.run("study.toml", hosts=1).values) == 5


@pytest.mark.parametrize("out", [None, "runs/chosen"])
def test_a_sweep_that_has_hashed_the_package_resumes_in_its_folder(out, capsys):
    sweep_with_hashed_package(out=out)
    for _ in range(2):
        sweep({}, seeds=1, out=out)
        assert "1 of 1 runs are already done" in capsys.readouterr().err
    (manifest,) = Path("runs").glob("*/sweep.json")
    assert "its_tool.py" in manifest.read_text()


@pytest.mark.parametrize("name", ["edited_mean.py", "target/fast_solver/__init__.py"])
def test_such_a_sweep_does_not_resume_after_an_edit(name):
    sweep_with_hashed_package(out="out")
    Path(name).write_text(Path(name).read_text() + "  # edited")
    with pytest.raises(UserError, match="differs in its modules"):
        sweep({}, seeds=1, out="out")
