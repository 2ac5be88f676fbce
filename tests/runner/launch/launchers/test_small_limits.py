"""Test that a file's mode, a folder's spelling or a missing semaphore never costs the result."""

import errno
import os
from unittest.mock import Mock

import pytest

import vicinal
from vicinal._base.system import thread_limit
from vicinal._caller.threads.pool_steps import WorkerContext
from vicinal._caller.threads.pool_worker import map_in_processes
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.mechanisms import Say
from vicinal.runner._launch.launchers import spare_threads

EDGE = [("a", "b")]


def count(config):
    for k in range(3):
        yield Say(k, record={"estimate": k})


def test_a_file_is_replaced_on_a_share_without_modes(tmp_path, monkeypatch):
    (tmp_path / "view.json").write_bytes(b"old")
    monkeypatch.setattr(os, "chmod", Mock(side_effect=PermissionError(errno.EPERM, "not permitted")))
    write_file_atomically(tmp_path / "view.json", b"new")
    assert (tmp_path / "view.json").read_bytes() == b"new"


def test_a_run_and_a_sweep_are_saved_in_a_folder_whose_name_is_not_utf8(tmp_path):
    folder = tmp_path / os.fsdecode("Übung".encode("latin-1"))
    vicinal.run(EDGE, count, lockstep=True, out=folder / "run")
    assert read_record(folder / "run").agents == ("a", "b")
    assert vicinal.open_run(folder / "run").passed
    assert len(vicinal.sweep(EDGE, count, lockstep=True, seeds=2, jobs=1, out=folder / "sweep")) == 2


def test_a_pool_without_semaphores_works_with_one_job(monkeypatch, caplog):
    monkeypatch.setattr(WorkerContext, "Lock", Mock(side_effect=OSError(errno.EROFS, "Read-only")))
    assert list(map_in_processes(lambda _: os.getpid(), [1, 2], 2)) == [(1, os.getpid()), (2, os.getpid())]
    assert "/dev/shm" in caplog.text


def test_a_limit_on_threads_is_named_before_the_run(monkeypatch):
    monkeypatch.setattr(spare_threads, "count_missing_threads", lambda wanted: wanted - 5)
    with pytest.raises(vicinal.UserError, match="the limit allows 5 more; raise ulimit -u"):
        vicinal.run(EDGE, count)
    notices = []
    spare_threads.require_spare_threads(2, notices.append, embedded=False)
    assert "if it fails, raise ulimit -u" in notices[0]


def test_the_threads_of_a_user_count_towards_ulimit(monkeypatch):
    monkeypatch.setattr("resource.getrlimit", lambda kind: (10, 10))
    monkeypatch.setattr(os, "getuid", lambda: 1000)
    monkeypatch.setattr(thread_limit, "_count_own_threads", lambda path: 4 * (path.name == str(os.getpid())))
    assert [thread_limit.count_missing_threads(wanted) for wanted in (6, 9)] == [0, 3]
