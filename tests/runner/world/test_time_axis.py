"""Test figures whose horizontal axis is a number that a world records, for a run and for a sweep."""

import numpy as np
import pytest

import vicinal
from vicinal import Say
from vicinal._show.figures.horizontal_axis import place_on_axis
from vicinal._show.figures.plotted_run import open_runs
from vicinal._studies.sweep.plot_api import _read_table
from vicinal._studies.sweep.running.curves import keep_curves_on_axis, read_line
from vicinal.errors import RunFailed, UserError

PAIR = [(0, 1)]
STEPS = 11
RULES = {"steps": STEPS, "fails": -1, "every": 1, "first": 0}


def clock(config):
    """Record in the steps that the rules name. ``time`` is 5 + step / 4."""
    rules, step = config.rules, 0
    while True:
        record = {"time": 5 + step / 4, "square": step**2, "stairs": step // 2, "odd": step % 2, "flat": 3}
        is_due = step >= rules["first"] and not step % rules["every"]
        yield Say(to=dict.fromkeys(config.agents), record=record | {"pair": [step, step]} if is_due else None)
        step += 1


def dawdle(config):
    """Gossip for 0, 1 or 2 rounds before each action, and record the action's number."""
    for step in range(1, config.rules["steps"] + 1):
        if step == config.rules["fails"]:
            raise OverflowError
        for _ in range((step - 1) % 3):
            yield Say(0)
        yield from config.world.act(record={"action": step})


def run(folder, overrides=None, **rules):
    options = {"world": clock, "rules": RULES | rules, "overrides": overrides}
    return vicinal.run(PAIR, dawdle, **options, lockstep=True, plot=False, out=folder)


def sweep(grid, overrides=None, lockstep=True, **rules):
    options = {"world": clock, "rules": RULES | rules, "overrides": overrides, "lockstep": lockstep}
    return vicinal.sweep(PAIR, dawdle, grid=grid, **options, seeds=1, curves=True, jobs=1)


def list_rows(table):
    return _read_table(table).to_pylist()


def locate_actions(folder, x):
    """Return the numbers of a run's recorded actions, and their positions on an axis."""
    placed = place_on_axis(open_runs([folder])[0], x)
    rounds, values, _ = placed.record.series("action")
    return values[:, 0], placed.locate(rounds)


@pytest.mark.parametrize(
    ("name", "formula"), [("time", lambda k: 5 + k / 4), ("square", np.square), ("stairs", lambda k: k // 2)]
)
def test_an_action_stands_at_the_number_of_its_step(tmp_path, name, formula):
    run(tmp_path / "run")
    actions, positions = locate_actions(tmp_path / "run", f"world.{name}")
    assert positions.tolist() == formula(actions).tolist()
    assert actions.size == STEPS


@pytest.mark.parametrize("settings", [{"every": 3}, {"first": 1}, {"overrides": {"record.every": 7}}])
def test_steps_without_a_recorded_time_are_spaced_evenly(tmp_path, settings):
    run(tmp_path / "run", **settings)
    actions, positions = locate_actions(tmp_path / "run", "world.time")
    assert positions == pytest.approx(5 + actions / 4, abs=1e-14)  # a third of a gap is rounded


def test_a_failed_run_has_the_time_of_its_world(tmp_path):
    with pytest.raises(RunFailed):
        run(tmp_path / "run", fails=8)
    actions, positions = locate_actions(tmp_path / "run", "world.time")
    assert positions.tolist() == (5 + actions / 4).tolist()
    with pytest.raises(UserError, match="only at its end, which this one has not reached"):
        locate_actions(tmp_path / "run", "steps")


def test_a_plain_world_has_a_time_although_it_gives_no_first_readings(tmp_path):
    def count(actions):
        times.append(5.25 + len(times) / 4)
        return Say(to=actions, record={"time": times[-1]})

    times = []
    vicinal.run(PAIR, dawdle, world=count, rules=RULES, lockstep=True, plot=False, out=tmp_path / "run")
    actions, positions = locate_actions(tmp_path / "run", "world.time")
    assert positions.tolist() == (5 + actions / 4).tolist()


REFUSALS = [
    ("odd", {}, "falls from 1.0 to 0.0"),
    ("flat", {}, "its only recorded value is 3"),
    ("pair", {}, "no single number of that name"),
    ("tine", {}, "no single number of that name.*world.time"),
    ("time", {"first": 6}, "only from step 6 to step 11"),
]


@pytest.mark.parametrize(("name", "rules", "reason"), REFUSALS)
def test_a_number_that_is_no_axis_is_refused_with_the_reason(tmp_path, name, rules, reason):
    run(tmp_path / "run", **rules)
    with pytest.raises(UserError, match=f"no world.{name}, because .*{reason}"):
        locate_actions(tmp_path / "run", f"world.{name}")
    with pytest.raises(UserError, match=f"1 of 1 runs have no world.{name}, because .*{reason}"):
        keep_curves_on_axis(list_rows(sweep({}, **rules)), f"world.{name}")


@pytest.mark.parametrize("lockstep", [True, False])
@pytest.mark.parametrize("settings", [{}, {"every": 3}, {"overrides": {"record.every": 7}}])
def test_a_sweep_has_both_axes_despite_a_failed_run_or_a_sparse_record(settings, lockstep):
    rows = list_rows(sweep({"rules.fails": [-1, 10]}, lockstep=lockstep, **settings))
    assert [row["error"] is None for row in rows] == [True, False]
    for row in keep_curves_on_axis(rows, "world.time"):
        in_steps, in_time = (read_line(row, x, "action") for x in ("steps", "world.time"))
        assert in_steps.x.size > 2
        assert in_steps.x.tolist() == in_steps.y.tolist()
        assert in_time.x == pytest.approx(5 + in_time.y / 4, abs=1e-14)


def test_a_sweep_has_steps_if_its_world_records_nothing():
    [row] = list_rows(sweep({}, first=99))
    assert read_line(row, "steps", "action").x.tolist() == list(range(1, STEPS + 1))


def test_a_sweep_keeps_the_steps_of_a_world_that_has_crashed():
    crash = {"kind": "crash", "at": 0.3, "agents": ["world"], "down": 0.1}
    overrides = {"faults": {"delay": [0.02, 0.03], "event": [crash]}, "recovery.restart": True}
    for row in list_rows(sweep({"recovery.durable": ["snapshot", "none"]}, overrides, lockstep=False)):
        assert read_line(row, "steps", "action").x.tolist() == list(range(1, STEPS + 1))


def test_a_sweep_without_a_world_or_without_stored_steps_says_so():
    def count(config):
        yield Say(record={"x": 1})

    rows = list_rows(vicinal.sweep(PAIR, count, seeds=1, lockstep=True, curves=True))
    with pytest.raises(UserError, match=r"no world\.time, because they have no world"):
        keep_curves_on_axis(rows, "world.time")
    rows = [{key: x for key, x in list_rows(sweep({}))[0].items() if not key.startswith("curve.steps")}]
    with pytest.raises(UserError, match="no steps, because sweeps before"):
        keep_curves_on_axis(rows, "steps")


@pytest.mark.extended("draws figures")
def test_the_figures_of_a_run_and_of_a_sweep_have_the_time(tmp_path):
    points = [[5 + step / 4, step**2] for step in range(STEPS + 1)]
    table = sweep({"rules.fails": [-1, 1]})  # the second run fails before its time has grown
    for figure in (
        run(tmp_path / "run").plot("world.square", x="world.time", scale="linear"),
        vicinal.plot_sweep(table, "world.square", x="world.time", scale="linear"),
    ):
        [axes] = figure.axes
        assert axes.lines[0].get_xydata().tolist() == points
        assert (axes.get_xlabel(), axes.get_xlim()[0]) == ("time", 5)
