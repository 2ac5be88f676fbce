"""A sweep keeps and draws the numbers that a function records."""

import json

import pyarrow.parquet as pq
import pytest

import vicinal
from tests.studies.sweep import training
from tests.studies.sweep.training import ODD_NAME
from vicinal._cli.entry_point import main

PATH = [("a", "b"), ("b", "c")]
PRIVATE = {"a": 1, "b": 2, "c": 9}


def sweep(out, protocol=training.descend, **options):
    options = {"curves": True, "rules": {"factor": 0.5}, **options}
    vicinal.sweep(PATH, protocol, private=PRIVATE, out=out, **options)
    return pq.read_table(out / "sweep.parquet").to_pylist()


def test_a_row_has_the_mean_of_the_agents_latest_values_on_every_axis(tmp_path):
    [row] = sweep(tmp_path)
    assert row["curve.value.loss"] == [2, 1, 0.5, 0.25]
    assert row["recorded.loss"] == 0.25
    assert row["curve.rounds.loss"] == [0, 1, 2, 3]
    assert row["curve.bytes.loss"] == [36, 72, 108, 144]
    assert len(set(row["curve.seconds.loss"])) == 4
    assert row[f"curve.value.{ODD_NAME}"] == [-1, -5 / 3, -2, -7 / 3]
    assert row["curve.error"] is None
    assert not any("weights" in column for column in row)


def test_the_figure_shows_the_median_of_the_seeds_and_says_how_it_combines_agents(tmp_path):
    sweep(tmp_path, seeds=[0, 1, 5], lockstep=True)
    loss, odd = vicinal.plot_sweep(tmp_path, ["loss", ODD_NAME], x="bytes").axes
    assert loss.get_ylabel() == "loss (mean over agents)"
    assert loss.lines[-1].get_xydata().tolist() == [[36, 3], [72, 2], [108, 1.5], [144, 1.25]]
    assert odd.get_ylim()[0] < -7 / 3
    assert vicinal.plot_sweep(tmp_path, "loss").axes[0].get_ylabel() == "last loss\n(mean over agents)"
    with pytest.raises(vicinal.UserError, match=r"metric los: .* curves of loss, test"):
        vicinal.plot_sweep(tmp_path, "los", x="rounds")


def test_async_agents_have_seconds_only(tmp_path):
    vicinal.sweep(PATH, training.descend_async, private=PRIVATE, curves=True, out=tmp_path)
    [row] = pq.read_table(tmp_path / "sweep.parquet").to_pylist()
    assert list(dict.fromkeys(row["curve.value.loss"])) == [4, 3, 2]
    assert row["curve.seconds.loss"][-1] == pytest.approx(3, abs=0.2)
    assert "curve.rounds.loss" not in row


def test_a_notice_lists_the_names_beyond_the_limit(tmp_path, caplog):
    [row] = sweep(tmp_path, training.record_many, lockstep=True)
    assert row["recorded.m15"] == 15
    assert "recorded.m16" not in row
    assert "left out m16, m17" in caplog.text


def test_the_command_prints_draws_and_exports_a_recorded_name_verbatim(tmp_path, capsys):
    function = f"{training.__name__}:descend"
    scenario = {
        "topology": {"edges": PATH},
        "environment": {"values": PRIVATE},
        "mechanism": {"name": "protocol", "agent": function, "rules": {"factor": 0.5}},
    }
    (tmp_path / "s.json").write_text(json.dumps(scenario))
    out = str(tmp_path / "out")
    command = ["sweep", str(tmp_path / "s.json"), "--seeds=0", "--jobs=1", "--lockstep", "--out", out]
    assert main([*command, "--metric", ODD_NAME, "--x=bytes"]) == 0
    printed = capsys.readouterr().out
    assert f"recorded.{ODD_NAME}" in printed
    assert "-2.333" in printed
    assert (tmp_path / "out/curves.png").is_file()
    assert main([*command, "--metric=los", "--curves"]) == 2
    assert main(["export", out]) == 0
    exported = capsys.readouterr().out
    assert "recorded.loss" in exported
    assert "curve." not in exported
