"""Test the Compose projects that build their own images. `test_docker.py` builds and runs one."""

import zipfile
from functools import cache
from importlib.metadata import version
from pathlib import Path

import pytest
import yaml

from tests.deploy.conftest import TREE
from vicinal._base.build import build_id, hash_sources
from vicinal._deploy.compose import build_context
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._deploy.compose.requirements import read_requirements
from vicinal.errors import UserError
from vicinal.topologies import load_scenario

ROOT = Path(__file__).parents[2]
DOCKERFILE = ROOT / "vicinal/_deploy/compose/image/Dockerfile"
pack_once = cache(build_context.pack_installed_vicinal)


@pytest.fixture
def generate(tmp_path, monkeypatch):
    monkeypatch.setattr(build_context, "pack_installed_vicinal", pack_once)

    def generated(**options):
        out = write_project(load_scenario(TREE), ComposeOptions(tmp_path / "project", **options)).out
        return out, yaml.safe_load((out / "compose.yaml").read_text())["services"]

    return generated


@pytest.mark.extended("takes over a quarter of a second")
def test_the_context_holds_this_build_and_nothing_of_the_project(generate, tmp_path):
    out, services = generate(with_dockerfile=True)
    context = out / services["recorder"]["build"]["context"]
    wheel = f"vicinal-{version('vicinal')}-py3-none-any.whl"
    lists = {"constraints.txt", "requirements-agent.txt", "requirements.txt", "vicinal-version.txt"}
    assert {path.name for path in context.iterdir()} == {"Dockerfile", wheel, *lists}
    with zipfile.ZipFile(context / wheel) as archive:
        archive.extractall(tmp_path / "unpacked")
        names = set(archive.namelist())
    assert hash_sources(tmp_path / "unpacked/vicinal") == build_id()
    metadata = {name.split("/")[1] for name in names if ".dist-info/" in name}
    assert metadata == {"METADATA", "RECORD", "WHEEL", "entry_points.txt", "licenses"}
    for package in ROOT.glob("vicinal/*/__init__.py"):
        paths = package.parent.rglob("*")
        sources = [path for path in paths if path.is_file() and path.suffix not in (".pyc", ".md")]
        assert sources
        assert {path.relative_to(ROOT).as_posix() for path in sources} <= names
    assert {name.split("/")[0] for name in names if ".dist-info/" not in name} == {"vicinal"}


def test_other_requirements_give_another_tag_and_no_option_gives_the_plain_project(generate, tmp_path):
    (tmp_path / "needs.txt").write_text("tabulate\n")
    _, plain = generate()
    _, without = generate(with_dockerfile=True)
    out, added = generate(requirements=tmp_path / "needs.txt")
    assert (out / "build-context/requirements.txt").read_text() == "tabulate\n"
    assert len({services["agent-a01"]["image"] for services in (plain, without, added)}) == 3
    assert generate()[1] == plain
    assert not (out / "build-context").exists()


def test_a_folder_of_the_user_is_not_replaced(generate, tmp_path):
    (tmp_path / "project/build-context").mkdir(parents=True)
    (tmp_path / "project/build-context/Dockerfile").write_text("FROM scratch\n")
    with pytest.raises(UserError, match="build-context: was not written by vicinal"):
        generate(with_dockerfile=True)
    generate()
    assert (tmp_path / "project/build-context/Dockerfile").read_text() == "FROM scratch\n"


def test_a_checkout_and_a_copy_exclude_each_other(generate):
    with pytest.raises(UserError, match="omit one"):
        generate(with_dockerfile=True, checkout="..")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_requirements_are_read_as_tools_write_them(tmp_path, encoding):
    lines = [
        "# café",
        "",
        "pandas==2.3 \\",
        "  --hash=sha256:ab  # via x",
        "vicinal-extras",
        "x @ https://e.org/x.zip#a",
    ]
    text = "\r\n".join(lines)
    (tmp_path / "r.txt").write_bytes(text.encode(encoding))
    expected = "pandas==2.3 --hash=sha256:ab\nvicinal-extras\nx @ https://e.org/x.zip#a\n"
    assert read_requirements(tmp_path / "r.txt", pytest.fail) == expected


@pytest.mark.parametrize(
    "line",
    [
        "Vicinal[compose]>=0.5",
        "vicinal @ git+https://me:secret@example.org/fork.git@v1",
        "-e git+https://me:secret@example.org/fork.git#egg=vicinal",
        "git+https://me:secret@example.org/vicinal.git",
        "./dist/vicinal-0.21.0-py3-none-any.whl",
    ],
)
def test_vicinal_is_left_out_of_the_requirements(tmp_path, line):
    (tmp_path / "r.txt").write_text(f"numpy\n{line}\n")
    notices = []
    assert read_requirements(tmp_path / "r.txt", notices.append) == "numpy\n"
    assert ["line 2: vicinal is left out" in text and "secret" not in text for text in notices] == [True]


@pytest.mark.parametrize("line", ["-r base.txt", "-e .", "../mine", "mine @ file:///src/mine", "mine-1.whl"])
def test_requirements_that_a_build_cannot_reach_are_refused(tmp_path, line):
    (tmp_path / "r.txt").write_text(f"numpy\n{line}\n")
    with pytest.raises(UserError, match=r"r\.txt, line 2: "):
        read_requirements(tmp_path / "r.txt", pytest.fail)


def test_both_dockerfiles_have_the_same_base():
    def base(path):
        text = path.read_text()
        pinned = text.partition("ARG VICINAL_PYTHON_IMAGE=")[2].splitlines()[0]
        return pinned, text.partition(" AS base\n")[2].partition("\nFROM ")[0]

    assert base(DOCKERFILE) == base(ROOT / "docker/Dockerfile")
