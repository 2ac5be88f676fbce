"""Test running and plotting parameter sweeps through the Python API."""

import json

import numpy as np
import pytest

import vicinal
from tests.studies.sweep import training
from vicinal._cli.entry_point import main
from vicinal._cli.sweep_command import format_confidence_interval
from vicinal._studies.sweep.plotting.statistics import MeanEstimate
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def test_a_graph_is_swept_and_other_utilities_do_not_resume_it(tmp_path):
    def sweep(sigma):
        utilities = {i: {"theta": -0.5, "sigma": sigma} for i in (0, 1)}
        grid = {"environment.capacities": np.array([[2.0], [4.0]])}
        return vicinal.sweep(
            [(0, 1)], grid, utilities=utilities, capacities=[1], agent="summary", out=tmp_path
        )

    frame = sweep(5.0)
    assert list(frame.welfare) == pytest.approx([9, 16])
    assert sweep(5.0).equals(frame)  # even cpu_seconds is equal, which shows that no run was repeated
    with pytest.raises(vicinal.UserError, match="differs in its scenario"):
        sweep(6.0)


@pytest.mark.extended("draws figures")
def test_the_command_resumes_and_plots_a_sweep_from_python(tmp_path, capsys):
    grid = {"mechanism.name": ["summary"], "topology.agents": [3, 4]}
    frame = vicinal.sweep("star-9", grid, seeds=2, overrides={"record.plot": False}, out=tmp_path)
    options = "--grid mechanism.name=summary --grid topology.agents=3,4 --seeds 0-1 --set record.plot=false"
    assert main(["sweep", "star-9", *options.split(), "--out", str(tmp_path)]) == 0
    assert "4 of 4 runs are already done" in capsys.readouterr().err
    figure = vicinal.plot_sweep(frame, "welfare", x="topology.agents", width="column")
    assert figure.get_figwidth() == 3.5
    means = frame.groupby("topology.agents").welfare.mean()
    assert list(figure.axes[0].lines[0].get_ydata()) == pytest.approx(list(means))
    assert main(["plot", str(tmp_path), "--what", "rounds", "--format", "pdf", "--width", "column"]) == 0
    assert (tmp_path / "sweep.pdf").read_bytes().startswith(b"%PDF")
    assert main(["plot", str(tmp_path), "--what", "round"]) == 2


@pytest.mark.parametrize(
    "mistake",
    [
        {"seeds": 0},
        {"seeds": "0-9"},
        {"seeds": 1.5},
        {"seeds": [0, -1]},
        {"grid": {"topology.agents": 3}},
        {"grid": {"title": "ab"}},
    ],
)
def test_mistakes_are_refused(mistake, tmp_path):
    with pytest.raises(vicinal.UserError, match="expected a"):
        vicinal.sweep("star-9", out=tmp_path, **mistake)


@pytest.mark.parametrize(
    ("mean", "half", "text"), [(218.6, 112.0, "220 ± 110"), (1.0, 0.0123, "1.000 ± 0.012")]
)
def test_a_mean_is_rounded_like_its_interval(mean, half, text):
    assert format_confidence_interval(MeanEstimate(5, mean, 1.0, mean - half, mean + half)) == text


@pytest.mark.parametrize(
    "options", [{"jobs": 0}, {"jobs": 257}, {"workers": 2}, {"workers": "", "jobs": 2}], ids=str
)
def test_an_invalid_number_of_jobs_is_refused(options, tmp_path):
    with pytest.raises(vicinal.UserError, match="jobs"):
        vicinal.sweep("star-9", out=tmp_path, **options)


def test_a_misspelt_argument_is_named(tmp_path):
    with pytest.raises(TypeError, match=r"'seed'.*seeds"):
        vicinal.sweep("star-9", out=tmp_path, seed=3)


def sweep_one_round(source, out, grid=None, **options):
    return vicinal.sweep(
        source, training.record_many, grid, lockstep=True, library="pyarrow", out=out, **options
    )


def test_values_are_stored_as_they_would_be_typed_and_text_stays_text(tmp_path):
    titles = ["two-words", "true", "a,b"]
    table = sweep_one_round(
        [(0, 1)], tmp_path, {"title": titles}, overrides="record.every=0", seeds=iter([4])
    )
    assert table["title"].to_pylist() == titles
    stored = json.loads((tmp_path / "sweep.json").read_text())
    assert stored["grid"] == {"title": ["two-words", '"true"', '"a,b"']}
    options = {"overrides": {"record.every": 0}, "seeds": [4], "resume": True}
    assert sweep_one_round([(0, 1)], tmp_path, {"title": titles}, **options) == table


@pytest.mark.extended(only=["a b,b c,x y-grid2-diameters2"])
@pytest.mark.parametrize(
    ("edges", "grid", "diameters"),
    [
        ("a b,b c,c a", {"topology.directed": [False, True]}, [1, 2]),
        ("a -> b,b -> c", {"topology.directed": [False]}, [2]),
        ("a b,b c,x y", {"topology.component": ["largest"]}, [2]),
        ("a b,b c", {"title": ["t"]}, [2]),
    ],
)
def test_a_grid_may_say_how_to_read_a_graph_file(tmp_path, edges, grid, diameters):
    (tmp_path / "edges.txt").write_text(edges.replace(",", "\n"))
    table = sweep_one_round(tmp_path / "edges.txt", tmp_path / "out", grid)
    assert table["diameter"].to_pylist() == diameters


def test_arguments_change_a_named_scenario_and_seeds_that_change_nothing_get_a_notice(tmp_path, caplog):
    options = {"seeds": 2, "lockstep": True, "library": "pyarrow", "out": tmp_path}
    table = vicinal.sweep("transformer-8", capacities=[80.0], **options)
    assert table["tax_scale"].to_pylist() == pytest.approx([0, 0], abs=1e-9)  # spare capacity is free
    assert "seeds change nothing" in caplog.text


def test_the_notices_of_a_scenario_from_arguments_are_logged(tmp_path, caplog):
    islands = [(0, 1), (2, 3)]
    sweep_one_round(islands, tmp_path, {})
    notes = scenario_from_arguments(islands, agent=training.record_many).notes
    assert notes
    assert set(notes) <= set(caplog.messages)
