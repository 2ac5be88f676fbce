"""Test the sample graphs and utilities, and the malformed messages that validators are given."""

import networkx as nx
import numpy as np
import pytest

from tests.harness.network import parts_of
from vicinal.mechanisms.testing import samples, validator_fuzzing
from vicinal.node.protocol import Say


@pytest.mark.parametrize(
    ("sample", "graph"),
    [
        (samples.ring, nx.cycle_graph),
        (samples.one_way_ring, lambda agents: nx.cycle_graph(agents, nx.DiGraph)),
        (samples.star, lambda agents: nx.star_graph(agents - 1)),
        (samples.binary_tree, lambda agents: nx.full_rary_tree(2, agents)),
        (samples.complete, nx.complete_graph),
    ],
)
def test_graphs_are_those_of_networkx(sample, graph):
    assert sample(6) == {
        f"n0{i}": tuple(f"n0{j}" for j in sorted(heard)) for i, heard in graph(6).adjacency()
    }


@pytest.mark.parametrize(
    "sample", [samples.quadratics, samples.sample_log_cosh_utilities, samples.sample_coupled_quadratics]
)
def test_curvatures_fill_the_range_from_the_inverse_of_eta_to_eta(sample):
    curvatures = np.array([utility.curvature for utility in sample("abcdefgh", 20, eta=2.0).values()])
    assert 0.5 - 1e-9 < curvatures.min() < 0.55
    assert 1.9 < curvatures.max() < 2 + 1e-9


def test_validators_get_each_form_of_message_once_with_each_element_changed(monkeypatch):
    received = []

    def protocol(config):
        for body in ((1, 2, 3), (4, 5, 6), ({"x": 1, "y": 2},)):
            yield Say(body, kind="numbers", accepts=lambda body, src: received.append(repr(body)) or True)

    monkeypatch.setattr(validator_fuzzing, "protocol_of", protocol)
    assert not validator_fuzzing.check_validators_never_raise(parts_of([("a", "b")])).broken
    expected = [(None, 2, 3), (1, None, 3), (1, 2, None), (1, 2), (1, 2, 3, 3), ({"x": 1, "y": None},)]
    assert [received.count(repr(body)) for body in expected] == [1] * 6
