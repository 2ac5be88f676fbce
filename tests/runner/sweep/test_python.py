"""Test running and plotting parameter sweeps through the Python API."""

from __future__ import annotations

import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._cli.sweep_command import format_confidence_interval
from vicinal.runner._sweep.statistics import MeanEstimate


def test_a_graph_is_swept_and_other_utilities_do_not_resume_it(tmp_path):
    def sweep(sigma):
        utilities = {i: {"theta": -0.5, "sigma": sigma} for i in (0, 1)}
        grid = {"environment.capacities": np.array([[2.0], [4.0]])}
        return vicinal.sweep(
            [(0, 1)], grid, utilities=utilities, capacities=[1], mechanism="summary", out=tmp_path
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


@pytest.mark.parametrize("mistake", [{"seeds": 0}, {"seeds": "0-9"}, {"grid": {"topology.agents": 3}}])
def test_mistakes_are_refused(mistake, tmp_path):
    with pytest.raises(vicinal.UserError, match="expected a"):
        vicinal.sweep("star-9", out=tmp_path, **mistake)


@pytest.mark.parametrize(
    ("mean", "half", "text"), [(218.6, 112.0, "220 ± 110"), (1.0, 0.0123, "1.000 ± 0.012")]
)
def test_a_mean_is_rounded_like_its_interval(mean, half, text):
    assert format_confidence_interval(MeanEstimate(5, mean, 1.0, mean - half, mean + half)) == text
