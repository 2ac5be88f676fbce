"""Test which run a path stands for."""

import os
from pathlib import Path

from vicinal._results.record.run_files.run_folder import is_run_directory, resolve_newest_run


def make_run(folder, seconds):
    folder.mkdir()
    (folder / "meta.json").touch()
    os.utime(folder / "meta.json", (seconds, seconds))


def test_a_folder_stands_for_its_newest_run_and_a_run_for_itself(tmp_path):
    for name, seconds in {"a": 100, "b": 300, "c": 200, "deviation": 400, "a/inner": 500}.items():
        make_run(tmp_path / name, seconds)
    (tmp_path / "deviation/deviation.json").touch()
    assert resolve_newest_run(tmp_path) == tmp_path / "b"
    for name in ("a", "absent", "a/meta.json"):
        assert resolve_newest_run(tmp_path / name) == tmp_path / name


def test_a_bundled_scenario_takes_precedence_over_a_run_of_its_name(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_run(Path("star-9"), 100)
    assert list(map(is_run_directory, ["star-9", "./star-9", ".", "absent"])) == [False, True, True, False]
