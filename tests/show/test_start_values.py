"""Test that the figures and the page of a run begin at the agents' first record."""

import math

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.show.figures.inspection import read_headline, read_ticks, read_title
from vicinal import averages
from vicinal._results.record.measurements import parquet
from vicinal._results.record.measurements.start_rows import START_FILE, read_start_rows
from vicinal._show.page.gallery import convergence_curve
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene

pytest.importorskip("matplotlib")

STARTS = {0: 0.0, 1: 3.0, 2: 9.0}  # on a triangle, one round takes all to 4


def average(config, resume=None):
    done, x = resume or (0, config.private)
    for k in range(done, config.rules.get("rounds", 3)):
        heard = yield vicinal.Say(x, record={"estimate": x, "power (MW)": np.max(x)}, snapshot=(k, x))
        x = (x + sum(heard.messages.values())) / 3
    assert not config.rules.get("fails")
    return x


def run(**options):
    defaults = {"agent": average, "private": STARTS, "expected": 4.0}
    return vicinal.run(nx.complete_graph(3), **defaults | options)


def list_drawn_starts(figure):
    return sorted(line.get_ydata()[0] for line in figure.axes[0].lines if line.get_xdata()[0] == -1)


@pytest.mark.parametrize(
    "options",
    [
        {"lockstep": True},
        {"virtual": True},
        {"lockstep": True, "overrides": {"record.every": 2}},
        {"lockstep": True, "overrides": {"mechanism.record_initial": True}},
        pytest.param(
            {"agent": averages.ratio, "rules": {"rounds": 4}},
            marks=[pytest.mark.broker, pytest.mark.processes],
        ),
    ],
)
def test_the_lines_begin_at_the_inputs(options):
    assert list_drawn_starts(run(**options).plot("estimate")) == [0, 3, 9]


def test_the_figure_names_the_start_the_function_the_scale_and_the_unit():
    figure = run(lockstep=True).plot(["convergence", "power (MW)"])
    errors, power = figure.axes
    assert list_drawn_starts(figure) == [(9 - 4) / 4]
    assert read_ticks(power.xaxis) == ["start", "0", "1", "2"]
    assert "relative to 4" in errors.get_ylabel()
    assert read_title(power) == "Power (MW)"
    assert "3 agents, average," in read_headline(figure)


def test_the_start_is_no_round_of_the_record_and_of_the_count_of_rounds():
    result = run(lockstep=True)
    assert set(result.to_frame("pyarrow", of="record")["round"].to_pylist()) == {0, 1}
    assert result.rounds_to_tolerance == 1


@pytest.mark.parametrize("recovery", [{}, {"recovery.durable": "snapshot"}], ids=["epoch", "snapshot"])
def test_the_start_survives_a_crash(recovery):
    crash = {"kind": "crash", "at": 1.0, "agents": [2], "down": 0.1}  # after the snapshot of round 64
    faults = {"faults.event": [crash], "faults.latency": 0.01, "recovery.restart": True}
    result = run(virtual=True, rules={"rounds": 130}, overrides=faults | recovery)
    assert result.restarts
    assert list_drawn_starts(result.plot("estimate")) == [0, 3, 9]


def test_a_long_estimate_begins_at_its_first_error():
    private = {node: np.full(1001, x) for node, x in STARTS.items()}
    result = run(lockstep=True, private=private, expected=np.full(1001, 4.0))
    assert list_drawn_starts(result.plot("convergence")) == [1.25]


def test_a_record_that_is_read_in_pieces_has_its_start(monkeypatch):
    monkeypatch.setattr(parquet, "_SAMPLE_ABOVE", 100)
    monkeypatch.setattr("vicinal._results.record.measurements.downsampling.FULL_VALUES", 100)
    result = run(lockstep=True, rules={"rounds": 600}, overrides={"record.thin": False})
    assert list_drawn_starts(result.plot("convergence")) == [1.25]
    assert list_drawn_starts(result.plot("estimate")) == [0, 3, 9]


def test_a_failed_run_has_its_start(tmp_path):
    with pytest.raises(vicinal.RunFailed):
        run(virtual=True, rules={"fails": True, "rounds": 100}, out=tmp_path / "run")
    assert list_drawn_starts(vicinal.plot(tmp_path / "run", "estimate")) == [0, 3, 9]


def learn(config):
    yield vicinal.Say(None, record={"distance": math.inf if config.agent else 0.0})
    yield vicinal.Say(None, record={"distance": 1.0})


def test_an_agent_without_a_finite_start_gets_none(tmp_path):
    run(agent=learn, expected=None, virtual=True, out=tmp_path / "run")
    assert read_start_rows(tmp_path / "run").latest("distance") == {"0": 0.0}


def test_the_page_begins_at_the_inputs_and_a_damaged_start_is_named(tmp_path, caplog):
    result = run(lockstep=True, out=tmp_path / "run")
    follower = RunFollower(read_scene(tmp_path / "run"))
    follower.open()
    assert follower.frames.values["estimate"][:2].tolist() == [[0, 3, 9], [4, 4, 4]]
    assert convergence_curve(follower) == {"of": "error", "rounds": [-1, 0, 1, 2], "values": [1.25, 0, 0, 0]}

    (tmp_path / "run" / START_FILE).write_bytes(b"")
    assert list_drawn_starts(result.plot("estimate")) == []
    assert START_FILE in caplog.text
