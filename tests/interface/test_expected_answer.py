"""Test that a protocol function is judged by its expected answer, and that its convergence is measured."""

import json
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.interface.converging import diffuse, halve, mean, record_awkward_values, return_input
from tests.show.figures.inspection import read_notes
from vicinal._cli.entry_point import main
from vicinal._results.record.measurements.parquet import read_record
from vicinal._show.page.frames import FrameBuffer
from vicinal._show.page.scene import read_scene
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError, load_scenario

GRAPH = nx.path_graph(4)
INPUTS = {0: 0.0, 1: 1.0, 2: 3.0, 3: 8.0}
PROBLEM = {"agent": diffuse, "private": INPUTS, "rules": {"step": 0.3, "rounds": 90}, "expected": mean}


@pytest.fixture
def run(tmp_path):
    def run(graph=GRAPH, **arguments):
        out = tmp_path / f"run-{len(list(tmp_path.iterdir()))}"
        mode = {} if "virtual" in arguments else {"lockstep": True}
        return vicinal.run(graph, out=out, **(PROBLEM | mode | arguments))

    return run


def mixing_matrix(step):
    return np.eye(4) - step * nx.laplacian_matrix(GRAPH).toarray()


def errors_after_rounds(step, rounds=90):
    states = [np.linalg.matrix_power(mixing_matrix(step), k) @ [*INPUTS.values()] for k in range(rounds + 1)]
    return np.abs(np.array(states) - 3.0).max(axis=1) / 3.0


def count_rounds_to_tolerance(step):
    return np.flatnonzero(errors_after_rounds(step) > 1e-6)[-1] + 1


@pytest.mark.extended(but=["mode0"])
@pytest.mark.parametrize("mode", [{}, {"virtual": True}])
def test_a_diffusion_converges_at_the_second_eigenvalue_of_its_matrix(run, mode):
    result = run(**mode)
    assert result.passed
    # By the first fitted round, the third eigenvector has decayed by a factor of about 1e-7.
    assert result.observed_rate == pytest.approx(np.linalg.eigvalsh(mixing_matrix(0.3))[-2], rel=1e-6)
    assert result.rounds_to_tolerance == count_rounds_to_tolerance(0.3)
    assert result.error == pytest.approx(errors_after_rounds(0.3)[-1], rel=1e-6)


def test_a_step_size_that_diverges_fails_the_run_and_its_check(run):
    result = run(rules={"step": 0.7, "rounds": 90})
    assert not result.passed
    assert result.rounds_to_tolerance is None
    assert result.observed_rate == pytest.approx(-np.linalg.eigvalsh(mixing_matrix(0.7))[0], rel=1e-3)
    assert main(["check", result.run_dir]) == 1


def test_agents_do_not_get_the_answer_and_other_scenarios_keep_their_keys(run):
    loaded = load_scenario(Path(run(expected=3.0625).run_dir, "resolved.json"))
    assert "3.0625" not in json.dumps([config.as_dict() for config in loaded.parts("r").values()])
    plain = load_scenario(Path(run(expected=None).run_dir, "resolved.json"))
    assert plain.resolved()["mechanism"].keys() == {"name", "function", "rules", "native", "keep_arrays"}


@pytest.mark.parametrize(
    ("expected", "overrides", "error"),
    [
        (INPUTS, {}, 0.0),
        (lambda inputs: {node: inputs[node] for node in GRAPH}, {}, 0.0),
        (lambda inputs, rules: rules["answer"], {}, 6.0 / 2.0),
        (0.5, {}, 7.5),
        (np.array([-4.0]), {}, 12.0 / 4.0),
        (-4.0, {"stopping.scale": 100.0}, 12.0 / 100.0),
    ],
)
def test_the_error_is_the_largest_difference_over_the_scale(run, expected, overrides, error):
    result = run(agent=return_input, rules={"answer": 2}, expected=expected, overrides=overrides)
    assert (result.error, result.passed) == (error, error == 0)
    assert vicinal.open_run(result.run_dir).passed == result.passed


def test_nodes_whose_ids_differ_from_their_names_get_their_own_answers(run):
    inputs = {node: 10 * node[0] + node[1] for node in nx.grid_2d_graph(2, 2)}
    assert run(nx.grid_2d_graph(2, 2), agent=return_input, private=inputs, expected=inputs).error == 0


@pytest.mark.parametrize(
    ("private", "expected", "complaint"),
    [
        (dict.fromkeys(GRAPH, np.inf), 1.0, "returned inf instead of 1"),
        (dict.fromkeys(GRAPH, np.array([1, np.inf])), [1, 2], "returned infinity, but expected is finite"),
        (dict.fromkeys(GRAPH, (1.0, 1.0)), 1.0, "returned an array of shape (2,)"),
        (dict.fromkeys(GRAPH, "1"), 1.0, 'returned "1"'),
    ],
)
def test_a_return_value_of_another_shape_fails(run, private, expected, complaint):
    result = run(agent=return_input, private=private, expected=expected)
    assert not result.passed
    assert complaint in result.verdict


def test_a_list_has_an_answer_for_each_agent(run):
    answers = [*INPUTS.values()]
    assert run(agent=return_input, expected=answers).passed


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ({"expected": float("nan")}, "mechanism.expected"),
        ({"expected": {0: 1.0}}, r"mechanism.expected.*\b1\b"),
        ({"expected": lambda inputs: 1 / 0}, "ZeroDivisionError.*test_expected_answer.py, line"),
        ({"agent": "summary", "private": None, "rules": None}, "without a protocol"),
    ],
)
def test_an_invalid_answer_is_refused_before_the_run(run, tmp_path, arguments, complaint):
    with pytest.raises(ScenarioError, match=complaint):
        run(**arguments)
    assert not list(tmp_path.iterdir())


@pytest.mark.vicinal_unchecked
def test_an_agent_that_is_down_for_good_is_named_and_not_judged(run, caplog):
    crash = {"kind": "crash", "at": 0.1, "agents": [3], "down": "forever"}
    overrides = {"faults.event": [crash], "recovery.on_down": "continue", "recovery.grace": 1.0}
    result = run(virtual=True, expected=4 / 3, overrides=overrides)
    assert result.passed
    assert result.not_judged == [3]
    assert any(check.reason == "not judged: 3" for check in result.checks)
    assert "not checked: agents without a result: not judged: 3" in caplog.text
    assert main(["check", result.run_dir]) == 0


def test_a_stored_run_is_shown_without_calling_its_function(run, monkeypatch):
    result = run()
    Path(result.run_dir, "view.json").unlink()
    monkeypatch.setattr("tests.interface.converging.mean", lambda inputs: pytest.fail("it was called"))
    assert read_scene(Path(result.run_dir)).aim is None


def test_an_estimate_of_over_1000_entries_is_judged_as_a_short_one(run):
    long = run(private={node: [value] * 1001 for node, value in INPUTS.items()})
    assert long.passed
    assert not long.notices
    assert long.rounds_to_tolerance == count_rounds_to_tolerance(0.3)


@pytest.mark.parametrize("mode", [{}, {"virtual": True}])
def test_a_value_that_cannot_be_recorded_loses_only_itself(run, mode):
    result = run(agent=record_awkward_values, expected=None, **mode)
    record = read_record(result.run_dir)
    assert record.names == ("accuracy", "k", "matrix.0", "matrix.1", "matrix.2")
    assert record.series("k")[1][:, 0].tolist() == [1, 2, 3, 4, 5]
    assert record.series("accuracy")[0].tolist() == [2]
    [notice] = result.notices
    assert "record['phase']" in notice


@pytest.mark.extended("draws figures")
def test_initial_values_are_added_without_moving_other_rows(run):
    plain = read_record(run().run_dir)
    result = run(overrides={"mechanism.record_initial": True})
    record = read_record(result.run_dir)
    np.testing.assert_equal(record.series("estimate"), plain.series("estimate"))
    assert record.series("initial.estimate")[1].tolist() == [[*INPUTS.values()]]
    pytest.importorskip("matplotlib")
    curve = result.plot("convergence").axes[0].lines[0]
    assert curve.get_xdata()[0] == -1
    np.testing.assert_allclose(curve.get_ydata(), errors_after_rounds(0.3), rtol=1e-6)


def test_the_page_shows_the_error_of_the_check(run):
    result = run(overrides={"stopping.scale": 30.0})
    scene = read_scene(Path(result.run_dir))
    frames = FrameBuffer(scene.agents, scene.aim)
    frames.load(read_record(result.run_dir))
    shown = frames.values["error"][: frames.used].max(axis=1)
    np.testing.assert_allclose(shown, errors_after_rounds(0.3)[1:-1] / 10, rtol=1e-6)  # frames are float32


def test_a_sweep_counts_the_rounds_to_the_tolerance(tmp_path):
    grid = {"mechanism.rules.step": [0.3, 0.4, 0.7]}
    table = vicinal.sweep(GRAPH, grid, lockstep=True, out=tmp_path / "sweep", library="pyarrow", **PROBLEM)
    assert table["rounds_to_tolerance"].to_pylist() == [*map(count_rounds_to_tolerance, (0.3, 0.4)), None]
    assert table["kept"].to_pylist() == [True, True, False]


def test_the_figure_of_a_sweep_shows_the_convergence(tmp_path):
    pytest.importorskip("matplotlib")
    frame = vicinal.sweep(GRAPH, {"mechanism.rules.step": [0.3]}, lockstep=True, out=tmp_path, **PROBLEM)
    for runs in (frame, tmp_path):
        panels = [axes.get_ylabel() for axes in vicinal.plot_sweep(runs).axes]
        assert panels == ["rounds_to_tolerance", "observed_rate", "distance\n(relative to 3)"]


def test_a_comparison_has_a_bar_for_the_rounds_of_each_run(run):
    pytest.importorskip("matplotlib")
    runs = {str(step): run(rules={"step": step, "rounds": 90}) for step in (0.3, 0.7)}
    _, bars = vicinal.plot(runs).axes
    assert [bar.get_width() for bar in bars.patches] == [count_rounds_to_tolerance(0.3), 0]
    assert read_notes(bars)[1] == "not reached in 90 rounds"


@pytest.mark.extended("draws figures")
def test_positive_measurements_get_a_true_logarithmic_axis_unless_one_is_chosen(run):
    pytest.importorskip("matplotlib")
    fast, slow = (run(agent=halve, expected=None, rules={"factor": factor}) for factor in (0.5, 0.9))

    def scale_of(runs, what="change", **options):
        return vicinal.plot(runs, what, **options).axes[0].get_yscale()

    assert [scale_of(fast), scale_of(slow), scale_of([fast, slow])] == ["log", "linear", "log"]
    assert [scale_of(fast, scale="linear"), scale_of(slow, scale="log")] == ["linear", "log"]
    with pytest.raises(UserError, match="has negative values"):
        scale_of(fast, "signed", scale="log")


def test_the_template_runs_and_is_checked(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["new", "mine.toml", "--mechanism", "protocol"]) == 0
    result = vicinal.run("mine.toml", lockstep=True, plot=False)
    assert result.passed
    assert result.rounds_to_tolerance < result.rounds
