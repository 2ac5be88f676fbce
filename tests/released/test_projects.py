"""Test that the folders which the releases have generated can be generated again."""

import json

import pytest

import vicinal
from tests.released.stored import copy_stored, run_python

pytestmark = pytest.mark.extended("starts another program")

PAIR = """
topology.edges = [["pi1", "pi2"]]
environment.values = { pi1 = 1.0, pi2 = 3.0 }
mechanism = { agent = "vicinal.averages:metropolis", rules = { rounds = 3 } }
"""


def generate(*words, folder):
    (folder / "pair.toml").write_text(PAIR)
    run_python("-m", "vicinal", *words, folder=folder)


def restore_secrets(project):
    """Put empty files in place of the secrets, which the samples only list."""
    index = project / "secrets-index.txt"
    for name in index.read_text().splitlines():
        (project / "secrets" / name).parent.mkdir(parents=True, exist_ok=True)
        (project / "secrets" / name).touch()
    index.rename(project / "secrets/.generated")


@pytest.mark.parametrize(
    ("stored", "command"),
    [
        ("10f8de35/projects/compose", ["compose"]),
        ("10f8de35/projects/kubernetes", ["deploy", "kubernetes"]),
        ("7dbc8e6f/projects/compose", ["compose"]),
    ],
)
def test_a_project_keeps_the_user_s_lines(stored, command, tmp_path):
    project = copy_stored(stored, tmp_path / "project")
    restore_secrets(project)
    for name in (".env", ".gitignore"):
        with (project / name).open("a") as file:
            file.write("MINE=1\n")
    generate(*command, "pair.toml", "--out", "project", folder=tmp_path)
    assert (project / "secrets/recorder.json").stat().st_size > 0
    for name in (".env", ".gitignore"):
        assert "MINE=1" in (project / name).read_text()


@pytest.mark.parametrize("release", ["4ed478c9", "672c636e"])
def test_a_project_for_handing_out_is_written_again_with_its_options(release, tmp_path):
    project = copy_stored(f"{release}/project", tmp_path)
    options = json.loads((project / "setup.json").read_text()).get("options", ["--page"])
    before = (project / "compose.yaml").read_text("utf-8")
    generate("compose", "pair.toml", "--out", ".", "--self-contained", *options, folder=project)
    after = (project / "compose.yaml").read_text("utf-8")
    assert after != before
    assert "page:" in after


@pytest.mark.parametrize("release", ["d78886f1", "c2ad85c1"])
def test_a_project_of_a_script_is_replaced_by_another_call(release, tmp_path):
    project = copy_stored(f"{release}/project", tmp_path / "project")
    call = 'vicinal.compose([(0, 1)], "consensus", private=[1.0, 3.0], out="project")'
    run_python("-c", f"import vicinal; {call}", folder=tmp_path)
    assert "consensus" in (project / "scenario.toml").read_text("utf-8")


@pytest.mark.parametrize(("release", "count"), [("fc5f69a4", 1), ("322b1395", 2)])
def test_the_folders_of_a_lab_keep_their_runs(release, count, tmp_path):
    lab = copy_stored(f"{release}/machines", tmp_path / "lab")
    for index in list(lab.rglob("secrets-index.txt")):
        index.rename(index.with_name(".generated"))
    for folder in list(lab.rglob("no-secrets")):
        folder.rename(folder.with_name("secrets"))
    generate("deploy", "machines", "pair.toml", "--out", "lab", "--at", "127.0.0.1", folder=tmp_path)
    assert (lab / "broker/mosquitto.conf").is_file()
    runs = sorted((lab / "recorder/runs").iterdir())
    assert [vicinal.open_run(run).values for run in runs] == [{"pi1": 20, "pi2": 20}] * count
