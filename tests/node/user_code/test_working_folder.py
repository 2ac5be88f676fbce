"""Test that runs and sweeps are saved although the user's code changes the working folder."""

import os
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Say


def compile_model(config):
    os.chdir("model")
    while True:
        yield Say(to=dict.fromkeys(config.agents), record={"voltage": 1.5})


def act(config):
    yield from config.world.act()


@pytest.fixture(autouse=True)
def _model(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("model").mkdir()


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_run_is_saved_under_its_relative_path(mode):
    result = vicinal.run([("a", "b")], act, world=compile_model, out="r", **{mode: True})
    assert (result.run_dir, result.notices) == ("r", [])
    assert vicinal.open_run("r").world == {"steps": 1, "voltage": 1.5}
    assert set(result.to_frame("pandas", of="record")["value"]) == {1.5}
    assert not list(Path("model").iterdir())


def test_a_sweep_is_saved_under_its_relative_path():
    rows = vicinal.sweep([("a", "b")], act, world=compile_model, seeds=2, out="s", library="pandas")
    assert rows["world.voltage"].tolist() == [1.5, 1.5]
    assert Path("s/sweep.parquet").is_file()


def test_the_check_of_such_a_run_passes():
    vicinal.run([("a", "b")], act, world=compile_model, out="r", lockstep=True)
    assert main(["check", "r"]) == 0


def read_model(config):
    if Path("model").exists():
        os.chdir("model")
    while True:
        yield Say(to=dict.fromkeys(config.agents), record={"voltage": float(Path("volts").read_text())})


def test_a_sweep_with_an_absolute_path_stays_in_the_folder_that_its_first_run_has_entered(tmp_path):
    Path("model/volts").write_text("1.5")
    out = tmp_path / "s"
    rows = vicinal.sweep([("a", "b")], act, world=read_model, seeds=2, out=out, library="pandas")
    assert rows["world.voltage"].tolist() == [1.5, 1.5]
