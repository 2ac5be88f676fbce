"""Test the messages about packages that the user's code imports and the images lack."""

import inspect
import re
from importlib.metadata import version
from types import SimpleNamespace

import networkx as nx
import pytest

import vicinal
from vicinal._base.spelling import spell_options_as_flags
from vicinal._deploy.compose import build_context
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._deploy.project_writer import read_variable
from vicinal.node._user_code.imports import import_object
from vicinal.topologies import load_scenario

SCENARIO = """
topology = { generator = "ring", agents = 3 }
mechanism = { agent = "imports_yaml:greet" }
"""
MODULE = """
import json
import numpy
import pydantic_core  # comes with pydantic
import yaml
from vicinal.mechanisms import Say

def greet(config):
    yield Say(1, kind="hello")
"""


@pytest.fixture
def warnings_of(tmp_path, monkeypatch):
    monkeypatch.setattr(build_context, "pack_installed_vicinal", lambda: ("vicinal.whl", b""))
    (tmp_path / "imports_yaml.py").write_text(MODULE)
    (tmp_path / "ring.toml").write_text(SCENARIO)

    def generate(**options):
        warnings = []
        loaded = load_scenario(tmp_path / "ring.toml")
        write_project(loaded, ComposeOptions(tmp_path / "project", **options), warnings.append)
        return warnings

    return generate


@pytest.mark.extended("takes over a second")
def test_an_imported_package_is_named_until_the_images_have_it(warnings_of, tmp_path):
    (warning,) = warnings_of()
    assert warning.startswith("imports_yaml.py imports yaml,")
    assert warning.endswith("--with-dockerfile")
    needs, installed = tmp_path / "needs.txt", tmp_path / "project/build-context/requirements.txt"
    needs.write_text("tabulate\n")
    pin = f"PyYAML=={version('PyYAML')}"
    for options, lines in (({"with_dockerfile": True}, [pin]), ({"requirements": needs}, [pin, "tabulate"])):
        assert warnings_of(**options) == [f"the images install {pin} from PyPI"]
        assert installed.read_text().splitlines() == lines
    needs.write_text("pyyaml>=6\n")
    assert warnings_of(requirements=needs) == []
    assert warnings_of(images="mine") == []


def test_a_failed_import_inside_a_module_says_how_containers_get_packages(tmp_path, monkeypatch):
    (tmp_path / "imports_absent.py").write_text("import absent_package\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match=r"'absent_package'.*vicinal compose --requirements"):
        import_object("imports_absent:greet")
    with pytest.raises(ValueError, match=r"folder or on the path$"):
        import_object("absent_package.module:greet")


def test_installing_a_package_cures_the_failed_import(tmp_path, monkeypatch):
    (tmp_path / "imports_late.py").write_text("from late_package import greet\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match=r"Install a missing package; .* requirements= of vicinal\.compose"):
        import_object("imports_late:greet")
    with (
        spell_options_as_flags(),
        pytest.raises(ValueError, match=r"it from vicinal compose --requirements$"),
    ):
        import_object("imports_late:greet")
    (tmp_path / "site").mkdir()
    (tmp_path / "site/late_package.py").write_text("greet = 1\n")
    monkeypatch.syspath_prepend(tmp_path / "site")
    assert import_object("imports_late:greet") == 1


@pytest.mark.extended("takes over a second")
@pytest.mark.parametrize(
    ("minor", "image"), [(14, r"python:3\.14\.\d+-.*@sha256:.*"), (15, "python:3.15-slim")]
)
def test_the_images_get_this_python_unless_the_user_chooses(warnings_of, tmp_path, monkeypatch, minor, image):
    monkeypatch.setattr(build_context, "sys", SimpleNamespace(version_info=(3, minor, 0)))
    project = tmp_path / "project"

    def generate():
        warnings = " ".join(warnings_of(with_dockerfile=True))
        (tag,) = set(re.findall(r"vicinal-agent:\S+", (project / "compose.yaml").read_text()))
        (base,) = re.findall(
            "ARG VICINAL_PYTHON_IMAGE=(.*)", (project / "build-context/Dockerfile").read_text()
        )
        return base, tag, "Python" in warnings

    first_base, first_tag, has_warned = generate()
    assert re.fullmatch(image, first_base)
    assert not has_warned

    (project / ".env").write_text("VICINAL_PYTHON_IMAGE=mine:1\n")
    base, tag, _ = generate()
    assert base == read_variable(project / ".env", "VICINAL_PYTHON_IMAGE") == "mine:1"
    assert tag != first_tag, "Compose builds only the images that are missing"

    (project / ".env").write_text("MINE=1\nVICINAL_PYTHON_IMAGE=python:3.11-slim\n")
    assert generate() == (first_base, first_tag, True)
    assert read_variable(project / ".env", "VICINAL_PYTHON_IMAGE") is None
    assert read_variable(project / ".env", "MINE") == "1"


def pass_on(config):
    yield vicinal.Say(1)
    return len(config.private)


@pytest.mark.extended("imports pandas and networkx")
@pytest.mark.parametrize("place", ["private", "rules"])
@pytest.mark.parametrize(("kind", "needs_pandas"), [("list", False), ("graph", False), ("Series", True)])
def test_the_images_get_the_packages_that_rebuild_the_inputs(
    place, kind, needs_pandas, tmp_path, monkeypatch
):
    monkeypatch.setattr(build_context, "pack_installed_vicinal", lambda: ("vicinal.whl", b""))
    (tmp_path / "passes_on.py").write_text(f"import vicinal\n{inspect.getsource(pass_on)}")
    monkeypatch.syspath_prepend(tmp_path)
    value = {"list": [1.0], "graph": nx.path_graph(2), "Series": pytest.importorskip("pandas").Series([1.0])}[
        kind
    ]
    inputs = {"private": {0: [value], 1: []}} if place == "private" else {"rules": {"table": value}}
    vicinal.compose([(0, 1)], import_object("passes_on:pass_on"), out=tmp_path / "project", **inputs)
    context = tmp_path / "project/build-context"
    lines = [line for path in context.glob("requirements*.txt") for line in path.read_text().splitlines()]
    assert "networkx" in lines
    assert (f"pandas=={version('pandas')}" in lines) == needs_pandas
