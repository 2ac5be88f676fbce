"""Tests of atomic file writes and of JSON read errors."""

import pytest

from vicinal._base.system.atomic_files import replace_atomically
from vicinal._results.record.run_files.files import read_json
from vicinal.errors import UserError


def test_file_replaces_the_target_only_when_complete(tmp_path):
    path = tmp_path / "numbers"
    path.write_text("old")
    with replace_atomically(path) as temporary:
        temporary.write_text("new")
        assert path.read_text() == "old"
    assert path.read_text() == "new"
    assert list(tmp_path.iterdir()) == [path]


@pytest.mark.parametrize("begun", [True, False])
def test_aborted_write_leaves_only_the_old_file(tmp_path, begun):
    path = tmp_path / "numbers"
    path.write_text("old")

    def give_up():
        with replace_atomically(path) as temporary:
            if begun:
                temporary.write_text("ne")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        give_up()
    assert path.read_text() == "old"
    assert list(tmp_path.iterdir()) == [path]


def test_missing_directory_raises_an_os_error(tmp_path):
    with pytest.raises(FileNotFoundError), replace_atomically(tmp_path / "none" / "numbers") as temporary:
        temporary.write_text("new")


@pytest.mark.parametrize(("text", "said"), [(None, "No such file"), ("{", "not JSON")])
def test_a_file_that_cannot_be_read_is_named_in_one_line(tmp_path, text, said):
    path = tmp_path / "given.json"
    if text is not None:
        path.write_text(text)
    with pytest.raises(UserError, match=rf"^access file {path}: {said}[^\n]*$"):
        read_json(path, "access file")
