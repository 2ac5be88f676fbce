"""Test that a figure does not label a line as though its last finite value were its final one."""

import math

import networkx as nx

import vicinal
from tests.show.figures.inspection import read_key, read_notes


def lose_route(config):
    for distance in (1.0, 9.0, 9.0, math.inf if config.agent else 2.0):
        yield vicinal.Say(0, record={"distance": distance})


def test_a_line_that_ends_as_infinity_says_so():
    figure = vicinal.run(nx.path_graph(3), lose_route, lockstep=True, plot=False).plot("distance")
    assert read_notes(figure.axes[0]) == ["0"]
    assert read_key(figure.axes[0]) == ["1 ended as ∞", "2 ended as ∞"]
