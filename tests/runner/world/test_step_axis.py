"""Test figures whose horizontal axis counts a world's steps, and the record of a world's long run."""

import json

import pytest

import vicinal
from vicinal._results.record.measurements import downsampling
from vicinal._results.record.measurements.parquet import read_record
from vicinal._show.figures.figure import choose_overview_axes
from vicinal._show.figures.horizontal_axis import place_on_axis
from vicinal._show.figures.plotted_run import open_runs
from vicinal._show.figures.series import read_drawn_series
from vicinal.errors import UserError
from vicinal.mechanisms import Say
from vicinal.node.protocol._rules.world import STEP_LENGTHS

PAIR = [("a", "b")]


def clock(config):
    """Record the number of each step that is a multiple of a rule."""
    step = 0
    while True:
        record = None if step % config.rules["every"] else {"time": step, "pair": [step, step]}
        yield Say(to=dict.fromkeys(config.agents), record=record)
        step += 1


def dawdle(config):
    """Gossip for 0, 1 or 2 rounds before each action, and record the action's number."""
    for step in range(1, config.rules["steps"] + 1):
        for _ in range((step - 1) % 3):
            yield Say(0, record={"talk": step})
        yield from config.world.act(record={"action": step})


def run(folder, every=1, steps=6):
    rules = {"every": every, "steps": steps}
    return vicinal.run(PAIR, dawdle, world=clock, rules=rules, lockstep=True, out=folder)


def read_positions(folder, key):
    [series] = read_drawn_series(place_on_axis(open_runs([folder])[0], "steps"), key, ())
    assert series.rounds.tolist() == series.values[:, 0].tolist()
    return series.rounds.tolist()


@pytest.mark.parametrize("every", [1, 3])
def test_actions_and_measurements_stand_at_their_steps(tmp_path, every):
    result = run(tmp_path / "run", every)
    assert read_positions(tmp_path / "run", "world.time") == list(range(0, 7, every))
    assert read_positions(tmp_path / "run", "action") == [1, 2, 3, 4, 5, 6]
    assert list(result.world) == ["steps", "time", "pair"]


@pytest.mark.parametrize("every", [1, 3])
def test_an_earlier_run_has_steps_only_if_its_world_recorded_each(tmp_path, every):
    run(tmp_path / "run", every)
    path = tmp_path / "run" / "accounts.jsonl"
    reports = [json.loads(line) for line in path.read_text().splitlines()]
    del reports[0][STEP_LENGTHS]
    path.write_text("\n".join(map(json.dumps, reports)))
    if every == 1:
        assert read_positions(tmp_path / "run", "action") == [1, 2, 3, 4, 5, 6]
    else:
        with pytest.raises(UserError, match="has not stored their rounds"):
            read_positions(tmp_path / "run", "action")


def test_the_overview_counts_steps_unless_it_shows_what_happened_between_them(tmp_path):
    run(tmp_path / "run")
    [plotted] = open_runs([tmp_path / "run"])
    assert choose_overview_axes(plotted, ["world.time", "action"]) == ["steps"]
    assert choose_overview_axes(plotted, ["world.time", "talk"]) == []


@pytest.mark.extended("draws a sweep")
def test_a_sweep_has_curves_against_steps():
    options = {"agent": dawdle, "world": clock, "rules": {"every": 1, "steps": 6}}
    table = vicinal.sweep(PAIR, **options, seeds=1, lockstep=True, curves=True)
    [axes] = vicinal.plot_sweep(table, "world.time", x="steps").axes
    assert axes.lines[0].get_xydata().tolist() == [[k, k] for k in range(7)]


def test_a_thinned_record_keeps_the_single_numbers_of_its_world(tmp_path, monkeypatch):
    monkeypatch.setattr(downsampling, "FULL_VALUES", 1)
    run(tmp_path / "run", steps=150)
    thinned = downsampling.downsample([read_record(tmp_path / "run")])
    assert thinned.series("world.time")[0].size == 151
    assert thinned.series("world.pair.0")[0].size < 151
