"""Test what the commands say about rows that are left out, a full disk and a file system without locks."""

import errno
import os
import shlex
from pathlib import Path
from unittest.mock import Mock

import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal._base.system.private_folders import make_private_folder
from vicinal._cli.entry_point import main
from vicinal._results.record.recording import lockstep_recorder

SCENARIO = ["star-9", "--lockstep", "--quiet", "--set", "record.plot=false", "--out", "out"]
SWEEP = ["sweep", *SCENARIO, "--jobs", "1", "--seeds", "0"]


@pytest.fixture(autouse=True)
def _in_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def fail_with(code):
    return Mock(side_effect=OSError(code, os.strerror(code)))


def test_a_notice_gives_the_options_that_include_earlier_runs(capsys):
    main([*SWEEP, "--seeds", "0-1", "--grid", "stopping.tolerance=0.1"])
    main([*SWEEP, "--seeds", "1", "--grid", "stopping.tolerance=0.2"])
    notice, _, options = capsys.readouterr().err.partition("to include them, sweep with ")
    assert "also holds 2 finished runs" in notice
    main([*SWEEP, *shlex.split(options.partition(" [stored-runs]")[0])])
    assert "also holds" not in capsys.readouterr().err
    assert pq.read_table("out/sweep.parquet").num_rows == 4


def test_values_in_brackets_are_printed_as_they_are(capsys):
    assert main([*SWEEP, "--grid", 'title="top[k]","rate [/s]"']) == 0
    printed = capsys.readouterr().out
    assert "top[k]" in printed
    assert "rate [/s]" in printed


@pytest.mark.extended(but=["vicinal._results.record.run_files.directory.write_json"])
@pytest.mark.parametrize(
    "writer",
    [
        "pathlib.Path.write_bytes",
        "os.fsync",
        "pyarrow.parquet.write_table",
        "vicinal._results.record.run_files.directory.write_json",
    ],
)
def test_a_sweep_on_a_full_disk_ends_with_one_line_and_resumes(writer, monkeypatch, capsys):
    make_private_folder(Path("out"))  # the disk fills up after the folder has got its .gitignore
    with monkeypatch.context() as full_disk:
        full_disk.setattr(writer, fail_with(errno.ENOSPC))
        assert main(SWEEP) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "out: cannot be written (No space left on device)" in line
    assert main(SWEEP) == 0


def test_a_run_that_loses_its_temporary_record_is_an_error_that_can_be_retried(monkeypatch):
    replace = os.replace

    def replace_unless_record(source, target):
        return (fail_with(errno.ENOSPC) if "telemetry" in str(target) else replace)(source, target)

    options = {"lockstep": True, "curves": True, "again": True, "library": "pyarrow"}
    with monkeypatch.context() as full_disk:
        full_disk.setattr(lockstep_recorder, "_FLUSH_VALUES", 100)  # a short record needs no disk
        full_disk.setattr(os, "replace", replace_unless_record)
        assert "record could not be written" in vicinal.sweep("star-9", **options)["error"][0].as_py()
    assert vicinal.sweep("star-9", **options)["kept"].to_pylist() == [True]


def test_a_run_that_cannot_store_its_result_prints_it_and_exits_with_2(monkeypatch, capsys):
    replace = os.replace

    def replace_unless_result(source, target):
        return (fail_with(errno.ENOSPC) if Path(target).name == "result.json" else replace)(source, target)

    monkeypatch.setattr(os, "replace", replace_unless_result)
    assert main(["run", *SCENARIO, "--json"]) == 2
    printed = capsys.readouterr()
    assert '"verdict": "kept"' in printed.out
    assert "out: the result is not stored" in printed.err


def test_a_sweep_runs_with_a_notice_where_files_cannot_be_locked(monkeypatch, capsys):
    monkeypatch.setattr("fcntl.flock", fail_with(errno.ENOLCK))
    assert main(SWEEP) == 0
    assert "out cannot be locked (No locks available)" in capsys.readouterr().err
