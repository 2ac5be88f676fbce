"""Tests of the output on terminals without Unicode."""

import io
import sys

import pytest

import vicinal
from vicinal._cli.entry_point import main


@pytest.mark.extended(but=["star-9"])
@pytest.mark.parametrize(
    "scenario", ["star-9", "ring-12", "erdos-renyi-31", "summary-tree-1023", "directed-8"]
)
def test_every_drawing_of_a_scenario_is_shown(scenario: str, monkeypatch: pytest.MonkeyPatch) -> None:
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, encoding="ascii"))
    assert main(["show", scenario]) == 0
    text = written.getvalue().decode("ascii")
    assert "agents" in text
    assert "\\u2" in text  # what the encoding lacks is escaped


def test_an_export_never_escapes_a_name(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    run = vicinal.run([("Jürgen", "Ann")], "consensus", private={"Jürgen": 1, "Ann": 3}, lockstep=True)
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, encoding="ascii"))
    assert main(["export", str(run.run_dir)]) == 2
    assert not written.getvalue()
    assert "--out FILE.csv" in capsys.readouterr().err
    assert main(["export", str(run.run_dir), "--out", "FILE.csv"]) == 0
    assert "Jürgen" in (tmp_path / "FILE.csv").read_text("utf-8-sig")
