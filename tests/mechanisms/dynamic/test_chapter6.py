"""Test that ``vicinal reproduce chapter6`` compares the published claims with computed results."""

import json

import pytest

from vicinal._cli import entry_point
from vicinal.mechanisms.dynamic._experiments.reproduction import solved_games


@pytest.mark.extended("solves the games of a whole chapter, which takes four seconds")
def test_published_numbers_are_compared_with_ours(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(solved_games, "STARTING_PRIORS", (0.5, 0.9))
    out = tmp_path / "out"
    assert entry_point.main(["reproduce", "chapter6", "--quick", "--json", "--out", str(out)]) == 0
    said = json.loads(capsys.readouterr().out)
    verdicts = {(line["where"], line["claim"]): line["verdict"] for line in said["lines"]}
    assert verdicts["Fig. 20", "low cost, delta = 0"] == "same"
    assert verdicts["Fig. 21, 23", "pi_1 = 0.9, low cost: waits up to a pi_2"] == "same"
    # Every published claim that differs from the computed result must be a known, explained discrepancy.
    differing = [line for line in said["lines"] if line["verdict"] == "differs"]
    assert {line["where"] for line in differing} == {"Fig. 22", "Fig. 24", "5, values", "5, learning"}
    assert all(line["known"] and line["note"] for line in differing)
    assert [path.rpartition("/")[2] for path in said["figures"]] == ["figures-20-21-23.png"]
    assert entry_point.main(["reproduce", "chapter6", "--from", str(out), "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["lines"] == said["lines"]


def test_chapter6_takes_neither_seeds_nor_a_broker(tmp_path, capsys):
    assert entry_point.main(["reproduce", "chapter6", "--seeds", "0-3", "--out", str(tmp_path / "out")]) == 2
    assert "neither seeds nor a broker" in capsys.readouterr().err
