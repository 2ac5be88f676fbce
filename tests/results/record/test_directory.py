"""Tests of run ids and of creating the run directory."""

import json
import re

import pytest

from vicinal._results.record import scenario_files
from vicinal._results.record.run_files import directory
from vicinal.broker.topics import LEVEL
from vicinal.errors import UserError
from vicinal.topologies import load_scenario


def test_run_ids_are_unique_valid_topic_levels():
    first, second = directory.new_run_id("x" * 64), directory.new_run_id("x" * 64)
    assert LEVEL.match(first)
    assert first != second
    assert re.match(r"x{32}-\d{8}-\d{6}-[0-9a-f]{4}$", first)


def test_two_runs_in_one_second_that_draw_the_same_suffix_get_two_folders(tmp_path, monkeypatch):
    suffixes = iter(["aaaa", "aaaa", "bbbb"])
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(directory.secrets, "token_hex", lambda _: next(suffixes))
    monkeypatch.setattr(directory.time, "strftime", lambda _: "noon")
    folders = [directory.create_run_directory(None, directory.new_run_id("x")) for _ in range(2)]
    assert [folder.name for folder in folders] == ["x-noon-aaaa", "x-noon-bbbb"]


def test_a_password_in_the_scenario_does_not_reach_the_record(tmp_path):
    scenario = tmp_path / "s.toml"
    scenario.write_text(
        '[topology]\ngenerator = "ring"\nagents = 3\n[environment]\ncapacities = [1.0]\n'
        '[utilities]\nseed = 0\n[broker]\nurl = "mqtt://me:s3cr3t@127.0.0.1:1"\n'
    )
    run_dir = directory.create_run_directory(tmp_path / "run", "run")
    scenario_files.write_scenario_and_metadata(run_dir, load_scenario(scenario), "run", {})
    assert sorted(path.name for path in run_dir.iterdir()) == [
        ".gitignore",
        "meta.json",
        "resolved.json",
        "scenario.toml",
    ]
    for path in run_dir.iterdir():
        assert "s3cr3t" not in path.read_text()
    assert json.loads((run_dir / "meta.json").read_text())["run"] == "run"


def test_a_directory_that_exists_or_cannot_be_made_is_named(tmp_path):
    with pytest.raises(UserError, match=f"{tmp_path} exists"):
        directory.create_run_directory(tmp_path, "run")
    (tmp_path / "file").touch()
    with pytest.raises(UserError, match="cannot be made"):
        directory.create_run_directory(tmp_path / "file" / "run", "run")
