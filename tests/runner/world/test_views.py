"""Test that the table, figures, the page, sweeps and `vicinal check` show what a world records."""

import io
import itertools
import math
import re
from pathlib import Path

import pytest
from rich.console import Console

import vicinal
from tests.runner.world.plants import LINE, STEPS, arena, gather, gather_in_a_loop
from vicinal._cli.entry_point import main
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene
from vicinal._show.result_table import print_result
from vicinal.mechanisms import Say

SCENARIO = Path(__file__).parents[3] / "docs" / "examples" / "volt-var" / "volt_var.toml"
TOPS = [max(gather_in_a_loop(steps).values()) for steps in range(STEPS + 1)]


@pytest.fixture(scope="module")
def result(tmp_path_factory):
    out = tmp_path_factory.mktemp("world") / "run"
    overrides = {"record.agents": 2}
    return vicinal.run(LINE, gather, world=arena, overrides=overrides, lockstep=True, out=out)


def follow(result):
    follower = RunFollower(read_scene(Path(result.run_dir)))
    follower.open()
    return follower


def test_the_table_has_the_last_measurements_and_the_acting_rounds(result):
    text = io.StringIO()
    print_result(vicinal.open_run(result.run_dir), Console(file=text, width=120), details=False)
    words = " ".join(text.getvalue().split())
    assert f"world steps 12 top {TOPS[-1]:.9g}" in words
    assert "rounds 38 26 of them for acting" in words


def test_the_default_figure_leads_with_the_world_which_is_in_no_sample(result):
    world, agents = result.plot().axes[:2]
    assert world.get_title(loc="left") == "World: top"
    assert world.lines[0].get_ydata().tolist() == TOPS
    assert "agents" not in world.get_ylabel()
    assert agents.get_title(loc="left") == "X (2 of 4 agents are recorded)"


def test_the_page_has_the_worlds_curve_and_draws_only_agents(result):
    follower = follow(result)
    (curve,) = follower.status_to_json()["world"]
    assert curve["name"] == "top"
    assert curve["lines"] == [pytest.approx(TOPS, rel=1e-5)]  # the page gets six digits
    assert (follower.scene.agents, follower.scene.facts["recorded"]) == (tuple("abcd"), 2)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_vector_has_one_panel_and_what_cannot_be_recorded_gets_a_notice():
    def weather(actions):
        return Say(to=actions, record={"wind": [1.0, 2.0, 3.0], "sky": "blue"})

    def wait(config):
        for _ in range(2):
            yield from config.world.act()
        return 1.0

    result = vicinal.run(LINE, wait, world=weather, lockstep=True)
    assert result.world == {"steps": 2, "wind": [1.0, 2.0, 3.0], "sky": None}
    assert "record['world.sky'] was left out" in result.notices[0]
    (axes,) = result.plot("world.wind").axes
    assert [line.get_ydata()[-1] for line in axes.lines[:3]] == [1.0, 2.0, 3.0]
    follower = follow(result)
    assert follower.status_to_json()["world"][0]["lines"] == [[1.0, 1.0], [2.0, 2.0], [3.0, 3.0]]
    assert follower.frames.names == ["value"]  # although no agent has recorded anything


@pytest.mark.extended("takes over a quarter of a second")
def test_a_sweep_has_the_worlds_last_measurements_and_curves():
    grid = {"mechanism.rules.steps": [1, 3]}
    table = vicinal.sweep(LINE, gather, grid, world=arena, lockstep=True, curves=True)
    assert list(table["world.top"]) == [TOPS[1], TOPS[3]]
    assert list(table["curve.value.world.top"][1]) == TOPS[:4]


@pytest.mark.extended("takes over a quarter of a second")
def test_the_sweep_command_prints_the_worlds_measurements(capsys):
    command = [
        "sweep",
        str(SCENARIO),
        "--lockstep",
        "--set",
        "record.plot=false",
        "--set",
        "mechanism.rules.steps=2",
    ]
    assert main(command) == 0
    assert "world.highest_voltage" in capsys.readouterr().out
    assert main([*command, "--metric", "world.top"]) == 2
    assert "no such number; expected world.steps, world.highest_voltage" in capsys.readouterr().err


@pytest.mark.parametrize("files", [("accounts.jsonl", "result.json"), ("result.json",)], ids="+".join)
def test_check_finds_an_altered_measurement_of_the_world(files):
    result = vicinal.run(LINE, gather, world=arena, lockstep=True)
    assert main(["check", result.run_dir]) == 0
    for name in files:
        path = Path(result.run_dir, name)
        path.write_text(re.sub(r'"top": ?[\d.]+', '"top": 0.5', path.read_text()))
    assert main(["check", result.run_dir]) == 1


def diverges(config):
    for step in itertools.count():
        record = {"t": step, "v": 1.0 if step < 3 else math.nan, "once": None if step else 5.0}
        yield Say(to=dict.fromkeys(config.agents, 0.0), record=record)


def test_a_measurement_that_ends_as_nan_gets_a_notice():
    result = vicinal.run(LINE, gather, world=diverges, lockstep=True)
    assert result.world == {"steps": STEPS, "t": STEPS, "v": None, "once": 5.0}
    (notice,) = result.notices
    assert "the world's record['v'] ends as no finite number" in notice


def test_a_sweep_has_one_last_value_of_the_world_and_calls_its_curve_no_mean():
    given = {"agent": gather, "world": diverges, "overrides": {"record.every": 10}}
    table = vicinal.sweep(LINE, **given, lockstep=True, curves=True, library="pyarrow")
    (row,) = table.to_pylist()
    assert (row["world.t"], row["recorded.world.t"]) == (STEPS, STEPS)
    assert (row["world.v"], row["recorded.world.v"]) == (None, None)
    assert vicinal.plot_sweep(table, "world.t", x="rounds").axes[0].get_ylabel() == "world.t"


def test_without_a_world_the_page_keeps_the_order_of_a_vector_of_that_name():
    def record_vector(config):
        for _ in range(2):
            yield Say(record={"world": list(range(11)), "load": 1.0})

    result = vicinal.run([("a", "b")], record_vector, lockstep=True)
    assert follow(result).frames.names == ["load", *(f"world.{k}" for k in range(11))]
