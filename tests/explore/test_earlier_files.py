"""A search fails if an agent asks whether the file of an earlier run exists."""

import os
import shutil
from pathlib import Path

import pytest

import vicinal

pytestmark = [pytest.mark.shared_state, pytest.mark.vicinal_unchecked]


def write_atomically(file):
    file.with_suffix(".new").write_text("voted")
    file.with_suffix(".new").replace(file)


def has_size(file):
    try:
        return os.path.getsize(file) >= 0
    except FileNotFoundError:
        return False


def clean_up(file):
    if file.exists():
        file.unlink()
    file.touch()


def append_row(file):
    is_new = not file.exists()
    with file.open("a") as log:
        log.write("heading\n" if is_new else "row\n")


def use_folder(file):
    if not file.exists():
        file.mkdir()
    (file / "out").resolve().write_text("voted")


def overwrite_by_copy(file):
    file.with_suffix(".new").write_text("voted")
    shutil.copyfile(file.with_suffix(".new"), file)


def ask_after_writing(file):
    file.write_text("voted")
    assert file.exists()


def search(act):
    async def agent(node):
        act(Path(str(node.id)))
        node.broadcast(0)
        await node.receive()

    return vicinal.search([(0, 1)], agent, seeds=3)


@pytest.mark.parametrize("write", [Path.touch, lambda file: file.write_text("voted"), write_atomically])
@pytest.mark.parametrize("ask", [Path.exists, Path.is_file, os.path.exists, has_size])
def test_asking_for_the_file_of_an_earlier_run_fails_a_search(tmp_path, monkeypatch, ask, write):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(
        vicinal.Failure, match=r"asked for .*test_earlier_files\.py.*an earlier run has written"
    ):
        search(lambda file: ask(file) or write(file))


@pytest.mark.parametrize("act", [clean_up, append_row, use_folder, overwrite_by_copy, ask_after_writing])
def test_files_that_carry_nothing_over_stay_allowed(tmp_path, monkeypatch, act):
    monkeypatch.chdir(tmp_path)
    assert search(act)
