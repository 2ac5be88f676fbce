"""Test that the names which belong to ``mechanism.expected`` and ``record_initial`` stay free for users."""

from fractions import Fraction
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.interface.guessing import Guess
from vicinal._functions.measurements import flatten_measurements
from vicinal._show.figures.plotted_run import open_runs
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene
from vicinal.mechanisms import Say
from vicinal.topologies import load_scenario

GRAPH = nx.path_graph(3)
INPUTS = {0: 1.0, 1: 2.0, 2: 6.0}


def record_phase(config):
    for phase in np.array(["warm", "cold"]):
        yield Say(1.0, kind="phase", record={"x": 1.0, "phase": phase})
    return 0.0


def run(out, agent, **arguments):
    return vicinal.run(GRAPH, agent, private=INPUTS, lockstep=True, out=out, **arguments)


def list_page_series(result):
    follower = RunFollower(read_scene(Path(result.run_dir)))
    follower._read_all()
    return follower.frames.names


def test_only_the_values_of_record_initial_are_treated_as_initial(tmp_path):
    own = run(tmp_path / "own", Guess)
    assert open_runs([Path(own.run_dir)])[0].record.names == ("guess", "initial.guess")
    assert list_page_series(own) == ["guess", "initial.guess"]
    asked = run(tmp_path / "asked", record_phase, overrides={"mechanism.record_initial": True})
    assert list_page_series(asked) == ["x"]


def test_a_sweep_with_its_own_convergence_measures_keeps_the_default_panels():
    pytest.importorskip("matplotlib")
    table = vicinal.sweep(GRAPH, Guess, private=INPUTS, lockstep=True)
    panels = vicinal.plot_sweep(table).axes
    assert [axes.get_ylabel() for axes in panels] == [
        "welfare",
        "rounds",
        "messages",
        "distance",
    ]


def test_a_numpy_text_in_the_record_is_left_out_and_unset_keys_are_not_dumped(tmp_path):
    result = run(tmp_path / "run", record_phase)
    assert result.numbers["not_recorded"] == {"phase": "str_"}
    mechanism = load_scenario(Path(result.run_dir, "resolved.json")).spec.mechanism
    assert mechanism.model_dump().keys() == {"name", "function", "rules", "native", "keep_arrays"}


def test_any_scalar_that_math_accepts_is_recorded():
    record = {"object": np.array(Fraction(1, 2)), "wait": np.timedelta64(5, "ns"), "text": np.str_("1.5")}
    omitted = {}
    assert flatten_measurements(record, omitted) == {"object": 0.5, "wait": 5.0}
    assert list(omitted) == ["text"]


def record_parent(config):
    for _ in range(30):
        yield Say(1.0, record={"x": 1.0, "parent": "root"})


def test_the_notice_on_a_recorded_text_names_the_trace_which_then_keeps_it(tmp_path):
    (notice,) = vicinal.run(GRAPH, record_parent, lockstep=True, out=tmp_path / "plain").notices
    assert "record['parent']" in notice
    assert "trace=True" in notice
    assert not vicinal.run(GRAPH, record_parent, lockstep=True, out=tmp_path / "traced", trace=True).notices


def record_parent_late(config):
    for k in range(30):
        yield Say(1.0, record={"parent": "root"} if k == 29 else {"x": 1.0})


def test_a_run_whose_trace_ends_before_a_text_is_not_told_to_have_one(tmp_path):
    result = vicinal.run(GRAPH, record_parent_late, lockstep=True, out=tmp_path / "run", trace=20)
    (notice,) = (notice for notice in result.notices if "record['parent']" in notice)
    assert "trace" not in notice
