"""The folders that hold private values are ignored by Git, and the user's own files never are."""

import subprocess
from pathlib import Path

import pytest

import vicinal
from vicinal._base.system.folder_lock import lock_folder
from vicinal._base.system.private_folders import make_private_folder, remove_unused_folder
from vicinal._cli.entry_point import main

NETWORK = """
name = "street"
broker.url = "mqtt://127.0.0.1:1883"
environment = { capacities = [18.0], floor = 0 }
mechanism.name = "summary"
topology.edges = [["a", "b"]]
fallback = { a = 8.0, b = 6.0 }
decisions.interval = 900
"""


@pytest.fixture(autouse=True)
def empty_working_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def list_staged():
    """Make the working folder a repository, and return a function that stages all and lists it."""
    subprocess.run(["git", "init", "-q"], check=True)

    def stage():
        subprocess.run(["git", "add", "-A"], check=True)
        return subprocess.run(["git", "ls-files"], check=True, capture_output=True, text=True).stdout.split()

    return stage


def count(config):
    yield vicinal.Say(0)
    return config.private


def test_the_parents_of_a_private_folder_stay_visible(list_staged):
    make_private_folder(Path("study/store"))
    Path("study/store/values").write_text("private")
    Path("study/notes.txt").write_text("public")
    assert list_staged() == ["study/notes.txt"]


@pytest.mark.parametrize("name", ["notes.txt", ".gitignore"])
def test_a_folder_with_a_file_of_the_user_is_left_alone(name):
    folder = Path("mine")
    folder.mkdir()
    (folder / name).write_text("mine")
    make_private_folder(folder)
    remove_unused_folder(folder)
    assert {path.name: path.read_text() for path in folder.iterdir()} == {name: "mine"}


def test_an_unused_folder_can_be_made_again():
    make_private_folder(Path("out"), exist_ok=False)
    remove_unused_folder(Path("out"))
    assert not Path("out").exists()


@pytest.mark.parametrize("out", [None, "results/first"])
def test_a_sweep_is_not_staged(list_staged, out):
    vicinal.sweep([(0, 1)], count, {"rules.x": [0]}, private={0: 1, 1: 2}, out=out)
    assert list(Path().rglob("cells.jsonl"))
    assert list_staged() == []


@pytest.mark.parametrize("out", [None, "results/first"])
def test_a_run_is_not_staged_unless_forced(list_staged, out):
    vicinal.run([(0, 1)], count, private={0: 1, 1: 2}, lockstep=True, out=out)
    (inputs,) = Path().rglob("resolved.json")
    assert list_staged() == []
    subprocess.run(["git", "add", "-f", inputs.parent], check=True)
    assert inputs.as_posix() in list_staged()


@pytest.mark.extended("makes certificates")
def test_the_logins_and_the_state_of_a_network_are_not_staged(list_staged):
    Path("draft.toml").write_text(NETWORK)
    assert main(["network", "init", "draft.toml", "--out", "street", "--no-keys"]) == 0
    with lock_folder(Path("state"), "in use"):
        Path("state/ledger.sqlite").write_text("private")
    assert list(Path("street/logins").glob("*.login"))
    assert list_staged() == ["draft.toml", "street/network.toml"]


def test_no_stored_sample_hides_itself_from_git():
    ignore_files = (Path(__file__).parents[1] / "released").rglob(".gitignore")
    assert [path for path in ignore_files if "*" in path.read_text().splitlines()] == []
