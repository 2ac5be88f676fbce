"""Test that generating a project loses no file of the user's."""

import codecs

import pytest

from vicinal._base.system.private_folders import IGNORE_EVERYTHING
from vicinal._cli.entry_point import main
from vicinal._deploy.secrets_folder import INDEX_FILE

COMPOSE = "compose"
DEPLOY = "deploy kubernetes"


@pytest.fixture
def generate(tmp_path):
    return lambda command, *options: main([*command.split(), "star-9", "--out", str(tmp_path), *options])


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def assert_refused_without_writing(generate, command, file, folder, capsys):
    file.parent.mkdir(exist_ok=True)
    file.write_text("# mine\n")
    before = read_files(folder)
    assert generate(command) == 2
    assert "choose another --out" in capsys.readouterr().err
    assert read_files(folder) == before


@pytest.mark.extended(but=["compose-.env/pyvenv.cfg"])
@pytest.mark.parametrize(
    ("command", "name"),
    [
        *((COMPOSE, name) for name in ("play.sh", "mosquitto.conf", ".env/pyvenv.cfg")),
        *((DEPLOY, name) for name in ("play.sh", "mosquitto.conf", "secrets/token")),
        *((DEPLOY, f"{name}.yaml") for name in ("broker", "namespace", "agents", "reader")),
    ],
)
def test_a_foreign_file_is_refused_before_anything_is_written(generate, command, name, tmp_path, capsys):
    assert_refused_without_writing(generate, command, tmp_path / name, tmp_path, capsys)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", ["secrets/token", "build-context/notes.txt"])
def test_a_file_added_to_a_generated_folder_is_not_deleted(generate, name, tmp_path, capsys):
    assert generate(COMPOSE, "--with-dockerfile") == 0
    assert_refused_without_writing(generate, COMPOSE, tmp_path / name, tmp_path, capsys)


@pytest.mark.parametrize(("user", "stays"), [('"0:0"  # rootless', True), ("77:77", False)])
def test_a_value_of_the_user_s_stays_or_is_named(generate, tmp_path, capsys, user, stays):
    (tmp_path / ".env").write_text(
        f"export VICINAL_USER={user}\nVICINAL_BROKER_IMAGE=mine:2\nVICINAL_RUN=old\n"
    )
    assert generate(COMPOSE) == 0
    notices = capsys.readouterr().err
    env = (tmp_path / ".env").read_text()
    assert env.count("VICINAL_USER=") == 1
    assert (f"VICINAL_USER={user}" in env) == stays
    assert ("VICINAL_USER=" in notices) != stays
    assert "VICINAL_BROKER_IMAGE=mine:2" in notices
    assert "=old" not in env


@pytest.mark.extended(only=["-True"])
@pytest.mark.parametrize(
    ("selected", "named"),
    [("", True), ("docker-compose.yml", True), ("compose.yaml:docker-compose.yml", False)],
)
def test_another_project_s_file_is_named(generate, tmp_path, capsys, selected, named):
    (tmp_path / "docker-compose.yml").write_text("services: {}\n")
    (tmp_path / ".env").write_text(f"COMPOSE_FILE={selected}\n")
    assert generate(COMPOSE) == 0
    assert ("docker-compose.yml" in capsys.readouterr().err) == named


def test_only_vicinal_s_variables_are_set_also_when_regenerating(generate, tmp_path):
    own = codecs.BOM_UTF8 + b"# caf\xe9\r\nVICINAL_USERS=all\r\nTOKEN=1"
    (tmp_path / ".env").write_bytes(own)
    (tmp_path / ".env").chmod(0o600)
    assert generate(COMPOSE, "--broker-image", "mine:2") == 0
    assert (tmp_path / ".env").read_bytes().endswith(b"\r\nVICINAL_BROKER_IMAGE=mine:2\r\n")
    assert generate(COMPOSE) == 0
    kept, _, user = (tmp_path / ".env").read_bytes().partition(b"\r\nVICINAL_USER=")
    assert kept == own
    assert b"BROKER_IMAGE" not in user
    assert user.count(b"VICINAL_RUN=") == 1
    assert (tmp_path / ".env").stat().st_mode & 0o777 == 0o600


@pytest.mark.extended(but=["compose-/.env\\n/secrets/\\n"])
@pytest.mark.parametrize(("command", "added"), [(COMPOSE, "/.env\n/secrets/\n"), (DEPLOY, "/secrets/\n")])
def test_gitignore_gains_only_the_missing_lines(generate, command, added, tmp_path):
    (tmp_path / ".gitignore").write_text("/runs/\n*.log")
    for _ in range(2):
        assert generate(command) == 0
        assert (tmp_path / ".gitignore").read_text() == "/runs/\n*.log\n" + added


def test_a_file_in_utf_16_is_not_extended(generate, tmp_path, capsys):
    (tmp_path / ".env").write_text("TOKEN=1\n", "utf-16")
    assert generate(COMPOSE) == 2
    assert "save it as UTF-8" in capsys.readouterr().err


@pytest.mark.extended(but=["compose"])
@pytest.mark.parametrize("command", [COMPOSE, DEPLOY])
def test_a_project_of_an_earlier_version_is_regenerated(generate, command, tmp_path):
    assert generate(command) == 0
    script = (tmp_path / "play.sh").read_text()
    (tmp_path / "secrets" / INDEX_FILE).unlink()
    (tmp_path / "play.sh").write_text(f"#!/bin/sh\n# Written by `vicinal {command.split()[0]}`: plays it.\n")
    assert generate(command) == 0
    assert (tmp_path / "play.sh").read_text() == script


@pytest.mark.extended(but=["compose"])
@pytest.mark.parametrize("command", [COMPOSE, DEPLOY])
def test_an_earlier_version_s_secrets_folder_loses_no_file_of_the_user_s(command, tmp_path, caplog):
    (tmp_path / "own.py").write_text("def greet(config):\n    yield\n")
    (tmp_path / "own.toml").write_text('topology.edges = [["a", "b"]]\nmechanism = { agent = "own:greet" }\n')
    project = tmp_path / "project"

    def generate(command):
        return main([*command.split(), str(tmp_path / "own.toml"), "--out", str(project)])

    for _ in range(2):
        assert generate(command) == 0
        (project / "secrets" / INDEX_FILE).unlink()
    assert (project / "secrets/own.py").exists()
    assert not list(project.glob("former-secrets-*"))
    (project / "secrets/ca").write_text("mine")
    assert generate(command) == 0
    (backup,) = project.glob("former-secrets-*")
    assert read_files(backup) == {backup / ".gitignore": IGNORE_EVERYTHING, backup / "secrets/ca": b"mine"}
    assert backup.stat().st_mode & 0o777 == 0o700
    assert f"moved ca, which the project does not use, to {backup}" in caplog.text
