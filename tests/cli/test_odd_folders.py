"""Tests that folder names are never interpreted as URLs, emoji codes or markup."""

import pytest

from vicinal._cli.entry_point import main
from vicinal._results.record.measurements import parquet

QUICK = ["summary-tree-31", "--set=topology.agents=4", "--set=record.plot=false", "--lockstep", "--quiet"]


@pytest.mark.extended(but=["run-12:30"])
@pytest.mark.parametrize("name", ["run-12:30", "a:x:b", "file:run", "[bold]run"])
def test_run_is_recorded_in_an_oddly_named_folder_and_prints_its_name(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["run", *QUICK, "--out", name]) == 0
    assert name in capsys.readouterr().out
    assert len(parquet.read_record(name).agents) == 4
    assert (tmp_path / name / "telemetry.parquet").is_file()


def test_sweep_is_written_to_an_oddly_named_folder_and_prints_its_name(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["sweep", *QUICK, "--seeds=0-0", "--jobs=1", "--out", "a:x:b"]) == 0
    assert "a:x:b" in capsys.readouterr().out
    assert list((tmp_path / "a:x:b").glob("*.parquet"))
