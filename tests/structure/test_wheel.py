"""Test that the wheel contains every module exactly once and works outside the checkout."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from vicinal.node._build import build_id

ROOT = Path(__file__).parents[2]
FOLDERS = (
    "mechanisms",
    "node",
    "broker",
    "topologies",
    "runner",
    *(f"vicinal/{name}" for name in ("interface", "_cli", "_compat", "_standing")),
)


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    folder = tmp_path_factory.mktemp("wheel")
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder)]
    subprocess.run(command, cwd=ROOT, check=True, capture_output=True, timeout=120)
    (found,) = folder.glob("*.whl")
    return found


def test_the_wheel_holds_every_file_of_the_package(wheel):
    tracked = subprocess.run(
        ["git", "ls-files", *FOLDERS], cwd=ROOT, check=True, capture_output=True, text=True
    ).stdout.split()
    inside = {name for name in zipfile.ZipFile(wheel).namelist() if ".dist-info/" not in name}
    expected = {"vicinal/" + name.removeprefix("vicinal/") for name in tracked}
    expected |= {f"vicinal/{name.name}" for name in (ROOT / "vicinal").iterdir() if name.is_file()}
    expected |= {f"{name}/__init__.py" for name in ("broker", "node", "runner", "topologies")}
    assert inside == expected


def test_the_wheel_holds_the_licences_of_its_own_and_its_vendored_code(wheel):
    names = [Path(name).name for name in zipfile.ZipFile(wheel).namelist() if ".dist-info/licenses/" in name]
    assert sorted(names) == ["LICENSE", "uPlot.LICENSE.txt"]


@pytest.mark.extended("starts another program")
def test_installed_wheel_runs_binary_tree_31_outside_the_checkout(wheel, tmp_path):
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path / "site")
    # The checkout is on the tests' import path, so put the unpacked wheel first to make sure that it is the
    # one imported.
    code = f"""
import sys
sys.path.insert(0, {str(tmp_path / "site")!r})
import vicinal
assert vicinal.__file__.startswith({str(tmp_path)!r}), vicinal.__file__
result = vicinal.run("star-9", virtual=True, out="run")
assert result.kept_promise
from vicinal.node._build import build_id
assert build_id() == {build_id()!r}
import runner
assert runner.run is vicinal.run
print(vicinal.runner.api.__file__)
"""
    done = subprocess.run(
        [sys.executable, "-P", "-c", code], cwd=tmp_path, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith(str(tmp_path / "site"))
