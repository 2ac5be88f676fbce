"""Agents that return in different rounds."""

import random

import networkx as nx
import pytest

import vicinal
from tests.interface.recording import count_running_neighbours


def run(tmp_path, graph, private, rules, **options):
    problem = {"agent": count_running_neighbours, "private": private, "rules": rules}
    return vicinal.run(graph, **problem, plot=False, out=tmp_path / "run", **options or {"lockstep": True})


@pytest.mark.extended(but=["0", "1", "2", "3"])
@pytest.mark.parametrize("seed", range(8))
def test_all_stop_a_diameter_after_the_last_and_hear_none_from_the_finished(tmp_path, seed):
    rng = random.Random(seed)
    graph = nx.cycle_graph(5, nx.DiGraph) if seed < 2 else nx.barabasi_albert_graph(7, 1, seed)
    rounds = {i: rng.choice([0, 1, 2, 3, 12]) for i in graph}
    bound = nx.diameter(graph) + (seed > 5)
    options = {"virtual": True, "overrides": {"faults.loss": 0.2}} if seed % 2 else {}
    result = run(tmp_path, graph, rounds, {"diameter": bound}, **options)
    assert result.rounds == max(rounds.values()) + bound
    senders = graph.pred if graph.is_directed() else graph.adj
    for i in graph:
        assert result.values[i] == [sum(rounds[j] > k for j in senders[i]) for k in range(rounds[i])]


@pytest.mark.parametrize(
    ("rules", "error"),
    [
        ({"diameter": 1}, "until_all_return with at least the graph's diameter"),
        ({"diameter": 2.5}, "diameter is 2.5"),
        ({"diameter": 3, "misaligned": True}, "sent the kind '1'; expected '0'"),
        ({"diameter": 3, "body": "text"}, "reject"),
    ],
)
def test_mistakes_end_the_run(tmp_path, rules, error):
    with pytest.raises(vicinal.RunFailed, match=error):
        run(tmp_path, nx.path_graph(4), dict(enumerate([9, 1, 1, 1])), rules)
