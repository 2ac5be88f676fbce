"""Test that a pool deletes the temporary folders of its killed workers, but not the user's files."""

import os
import tempfile

import pytest

from vicinal._caller.threads.pool_worker import map_in_processes
from vicinal._results.record.recording.temporary_record import open_temporary_record


def die_while_recording(item):
    tempfile.mkstemp(prefix="users-")
    with open_temporary_record():
        os._exit(1)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_killed_worker_leaves_only_the_users_files(tmp_path, monkeypatch):
    (folder := tmp_path / "temporary").mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.setattr(tempfile, "tempdir", None)
    assert list(map_in_processes(die_while_recording, [0], 2, if_killed=lambda: "killed")) == [(0, "killed")]
    assert [path.name[:6] for path in folder.iterdir()] == ["users-"] * 2
