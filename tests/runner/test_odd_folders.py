"""Tests that folder names are never interpreted as URLs, emoji codes or markup."""

from __future__ import annotations

import pytest

from vicinal.runner.commands.cli import main
from vicinal.runner.record import parquet

QUICK = ["summary-tree-31", "--set=topology.agents=4", "--set=record.plot=false", "--lockstep", "--quiet"]


@pytest.mark.parametrize("name", ["run-12:30", "a:x:b", "file:run", "[bold]run"])
def test_a_run_is_recorded_there_and_named_as_it_is(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["run", *QUICK, "--out", name]) == 0
    assert name in capsys.readouterr().out
    assert len(parquet.read(name).agents) == 4
    assert (tmp_path / name / "telemetry.parquet").is_file()


def test_a_sweep_is_written_there_and_named_as_it_is(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["sweep", *QUICK, "--seeds=0-0", "--jobs=1", "--out", "a:x:b"]) == 0
    assert "a:x:b" in capsys.readouterr().out
    assert list((tmp_path / "a:x:b").glob("*.parquet"))
