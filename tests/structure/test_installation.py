"""Test what a plain ``pip install vicinal`` adds to an environment."""

import importlib.metadata
import re
import subprocess
import sys
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]
# Each of these names hides a user's folder of the same name, unless that has an `__init__.py`.
TOP_LEVEL_NAMES = {
    "aiomqtt",
    "annotated_types",
    "cloudpickle",
    "lap",
    "markdown_it",
    "mdurl",
    "msgpack",
    "networkx",
    "numpy",
    "paho",
    "psutil",
    "pyarrow",
    "pydantic",
    "pydantic_core",
    "pygments",
    "rich",
    "shtab",
    "threadpoolctl",
    "typing_extensions",
    "typing_inspection",
}


def list_installed_distributions():
    """Return the dependencies in pyproject.toml, and all that they require on this system."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    waiting = [(line, "") for line in project["dependencies"]]
    found = set()
    while waiting:
        line, extra = waiting.pop()
        requirement = Requirement(line)
        if requirement.marker is None or requirement.marker.evaluate({"extra": extra}):
            name = canonicalize_name(requirement.name)
            found.add(name)
            needs = importlib.metadata.requires(name) or []
            waiting += [(need, asked) for need in needs for asked in ("", *requirement.extras)]
    return found


def list_top_level_names(distribution):
    first_parts = {file.parts[0] for file in importlib.metadata.files(distribution)}
    modules = {re.sub(r"(\..+)?\.(py|so|pyd)$", "", part) for part in first_parts}
    return {name for name in modules if name.isidentifier() and not name.startswith("_")}


def test_an_installation_adds_only_the_names_of_its_libraries():
    names = set().union(*map(list_top_level_names, list_installed_distributions()))
    assert {"numpy", "paho"} <= names <= TOP_LEVEL_NAMES


def test_no_extra_installs_gmqtt():
    """Its packages ``tests`` and ``examples`` would hide a user's folders."""
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    names = {Requirement(line).name for lines in extras.values() for line in lines}
    assert "pytest" in names
    assert "gmqtt" not in names


def test_no_module_imports_gmqtt():
    """The Makefile installs it for the tests, so nothing else would notice."""
    folders = ("vicinal", "node", "broker", "topologies")
    sources = [file for folder in folders for file in (ROOT / folder).rglob("*.py")]
    imports = re.compile(r"(import|from) gmqtt\b|import_module\(.gmqtt")
    assert [file for file in sources if imports.search(file.read_text(encoding="utf-8"))] == []


def test_a_checkout_on_the_path_does_not_hide_a_users_tests(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/conftest.py").write_text("print('mine')")
    code = f"import sys; sys.path.append({str(ROOT)!r}); import tests.conftest"
    done = subprocess.run([sys.executable, "-S", "-c", code], cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout == "mine\n", done.stderr
