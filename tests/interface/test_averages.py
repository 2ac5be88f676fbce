"""The bundled averages as protocol functions."""

from dataclasses import replace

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


ALL = [averages.metropolis, averages.ratio, averages.robust_ratio, averages.flow]


@pytest.mark.parametrize("average", ALL)
def test_a_number_gives_a_float_with_the_bits_of_an_entry_of_an_array(average):
    graph = nx.lollipop_graph(3, 1)
    options = {"rules": {"rounds": 9}, "links": {"up": 0.6}, "lockstep": True}
    numbers = vicinal.run(graph, average, private={i: i**3 / 7 for i in graph}, **options).values
    arrays = vicinal.run(graph, average, private={i: [[i**3 / 7, 1]] for i in graph}, **options).values
    assert {type(x) for x in numbers.values()} == {float}
    assert numbers == {i: array[0, 0] for i, array in arrays.items()}


@pytest.mark.parametrize("average", ALL)
@pytest.mark.parametrize("other", [1.0, [1.0], [[1.0], [2.0]]])
def test_inputs_of_unequal_shapes_fail_the_run(average, other):
    with pytest.raises(vicinal.RunFailed, match="rejected the message"):
        vicinal.run([(0, 1)], average, private={0: [1.0, 2.0], 1: other}, rules={"rounds": 2}, lockstep=True)


@pytest.mark.parametrize("average", ALL)
@pytest.mark.parametrize("unit", [1.0, np.ones(2)], ids=["number", "array"])
def test_they_carry_on_when_a_neighbour_has_returned(average, unit):
    def crash(config):
        rounds = 60 if config.agent == 3 else 80
        return (yield from average(replace(config, rules={"rounds": rounds})))

    private = {i: x * unit for i, x in INPUTS["private"].items()}
    assert vicinal.run(nx.cycle_graph(4), crash, private=private, expected=3 * unit, lockstep=True).passed
