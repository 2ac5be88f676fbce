"""The bundled averages as protocol functions."""

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.show.figures.inspection import read_legend
from vicinal import averages

DIRECTED = nx.DiGraph([(0, 1), (1, 2), (2, 3), (3, 0), (0, 2)])
INPUTS = {"private": dict(enumerate([0, 0, 1, 11])), "rules": {"rounds": 120}, "lockstep": True}


def test_one_sweep_compares_them_on_an_irregular_graph(tmp_path):
    values = np.random.default_rng(0).normal(size=(4, 2, 3))
    problem = INPUTS | {"private": dict(enumerate(values)), "expected": values.mean(axis=0)}
    grid = {"agent": [averages.metropolis, averages.ratio, averages.flow]}
    table = vicinal.sweep(nx.lollipop_graph(3, 1), averages.flow, grid, **problem, curves=True, out=tmp_path)
    assert list(table["kept"]) == [True] * 3
    assert len(set(table["bytes_to_tolerance"])) == 3
    assert read_legend(vicinal.plot_sweep(table, x=["rounds", "bytes"])) == ["metropolis", "ratio", "flow"]


def test_ratio_averages_on_a_directed_graph(tmp_path):
    assert vicinal.run(DIRECTED, averages.ratio, **INPUTS, expected=3, out=tmp_path / "r").passed


@pytest.mark.parametrize(
    ("protocol", "change", "error"),
    [
        (averages.metropolis, {}, "one-way"),
        (averages.flow, {}, "one-way"),
        (averages.ratio, {"rules": {}}, "rules.rounds is None"),
        (averages.ratio, {"private": dict.fromkeys(range(4), "3")}, "the input of 0 is '3'"),
    ],
)
def test_what_they_cannot_average_is_refused(tmp_path, protocol, change, error):
    with pytest.raises(vicinal.UserError, match=error):
        vicinal.run(DIRECTED, protocol, **INPUTS | change, out=tmp_path / "run")
