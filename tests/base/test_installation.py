"""Test the commands that error messages give for installing a missing package."""

import json
import re
import shlex
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from vicinal._base.system import installation
from vicinal._cli.doctor import software_checks

ROOT = Path(__file__).parents[2]


def test_the_extras_are_those_of_the_package_and_the_doctor_reports_each():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    assert software_checks.EXTRAS.keys() == installation.EXTRA_REQUIREMENTS.keys()
    assert software_checks.EXTRAS.keys() >= {"check", "page", "convex", "xlsx", "taxes", "dask"}
    for name, requirements in installation.EXTRA_REQUIREMENTS.items():
        assert list(requirements) == [line.partition(";")[0] for line in extras[name]]


@pytest.mark.parametrize(
    ("pip", "uv", "start"),
    [
        (True, "uv", ["/my env/python", "-m", "pip", "install"]),
        (False, "uv", ["uv", "pip", "install", "--python", "/my env/python"]),
        (False, None, ["/my env/python", "-m", "ensurepip", "&&", "/my env/python", "-m", "pip", "install"]),
    ],
)
def test_a_command_names_the_interpreter_and_the_packages(monkeypatch, pip, uv, start):
    monkeypatch.setattr(sys, "executable", "/my env/python")
    monkeypatch.setattr(installation, "find_spec", lambda name: pip or None)
    monkeypatch.setattr(installation.shutil, "which", lambda name: uv)
    command = installation.install_extra_command("check")
    assert shlex.split(command) == [*start, "cvxpy>=1.8", "clarabel>=0.11"]
    assert command.endswith("'clarabel>=0.11'")


@pytest.mark.parametrize(
    ("origin", "address"),
    [
        ({"url": "file:///my%20clone", "dir_info": {"editable": True}}, "file:///my%20clone"),
        (
            {"url": "https://host/v.git", "vcs_info": {"vcs": "git", "commit_id": "abc"}},
            "git+https://host/v.git@abc",
        ),
    ],
)
def test_without_a_build_of_cvxpy_the_advice_is_this_vicinal_on_an_older_python(monkeypatch, origin, address):
    installed = SimpleNamespace(read_text=lambda name: json.dumps(origin))
    monkeypatch.setattr("importlib.metadata.distributions", lambda name: [installed])
    monkeypatch.setattr(installation, "sys", SimpleNamespace(version_info=(3, 15, 0)))
    create, install = installation.advise_installing_cvxpy().partition(": ")[2].split(" && ")
    assert create == "python3.14 -m venv check-env"
    assert shlex.split(install) == ["check-env/bin/pip", "install", f"vicinal[check] @ {address}"]


def test_no_message_or_page_asks_the_package_index_for_vicinal():
    folders = ("broker", "node", "topologies", "vicinal", "docs")
    assert all((ROOT / folder).is_dir() for folder in folders)
    files = [path for folder in folders for kind in ("*.py", "*.md") for path in (ROOT / folder).rglob(kind)]
    from_index = re.compile(rb"pip install\s+'?vicinal(?!\S* @ )")  # "vicinal @ URL" asks no index
    assert [path for path in files if from_index.search(path.read_bytes())] == []
