"""Test that a user's one-class mechanism gives the same result in every mode, whichever helpers it uses."""

import random
import re
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.interface.helped import HELPERS, Helped, NotFinite


def run_in_modes(seed, helpers, modes):
    rng = random.Random(seed)
    size = rng.randint(2, 7)
    graph = nx.Graph((k, rng.randrange(max(0, k - 2), k)) for k in range(1, size))
    graph.add_edges_from(rng.sample(range(size), 2) for _ in range(rng.randrange(3)))
    graph = nx.relabel_nodes(graph, dict(enumerate(rng.sample(range(size), size))))
    values = {node: rng.uniform(1, 9) for node in graph}
    problem = {
        "agent": Helped,
        "private": values,
        "rules": {"helpers": " ".join(h.__name__ for h in helpers)},
    }
    first, *others = (vicinal.run(graph, plot=False, **problem, **mode) for mode in modes)
    for result in others:
        assert result.passed
        assert (result.allocation, result.play_rounds) == (first.allocation, first.play_rounds)
    for k, helper in enumerate(helpers):
        if expect := HELPERS[helper]:
            got = [amounts[k] for amounts in first.allocation.values()]
            assert got == pytest.approx([expect(list(values.values()))] * size, abs=0.1)


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.extended(but=["2"])
@pytest.mark.parametrize("seed", range(12))
def test_lockstep_and_the_virtual_network_agree_on_any_connected_graph(seed):
    helpers = random.Random(seed).sample(list(HELPERS), len(HELPERS))
    lossy = {"overrides": {"faults.loss": 0.05}} if seed % 4 == 0 else {}
    run_in_modes(seed, helpers, [{"lockstep": True}, {"virtual": True, **lossy}])


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_processes_agree_with_lockstep(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))  # a dependency also installs `tests`
    run_in_modes(0, list(HELPERS), [{"lockstep": True}, {"hosts": 2}])


@pytest.mark.extended(
    but=[
        "allocation-agent b returned allocation = \\\\[nan\\\\]-lockstep",
        "-the result has welfare = -inf-lockstep",
    ]
)
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("allocation", r"agent b returned allocation = \[nan\]"),
        ("payment", "agent b returned payment = inf"),
        ("", "the result has welfare = -inf"),
    ],
)
def test_a_number_that_is_not_finite_gives_one_line(field, message, mode):
    problem = {"agent": NotFinite, "private": {"a": 0.0, "b": 1.0}, "rules": {"field": field}}
    with pytest.raises(vicinal.RunFailed, match=message) as failure:
        vicinal.run([("a", "b")], plot=False, **problem, **{mode: True})
    assert "\n" not in str(failure.value)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_tree_sum_on_a_directed_graph_is_right_or_names_a_one_way_edge(mode):
    refusals = []
    for seed in range(30):
        rng = random.Random(seed)
        nodes = rng.sample(range(6), rng.randint(3, 6))
        graph = nx.cycle_graph(nodes, nx.DiGraph)
        graph.add_edges_from(rng.sample(nodes, 2) for _ in range(seed // 2))
        problem = {"private": dict.fromkeys(nodes, 1.0), "rules": {"helpers": "two_tree_sums"}, mode: True}
        try:
            result = vicinal.run(graph, agent=Helped, plot=False, **problem)
        except vicinal.RunFailed as error:
            edge = re.search(r"both directions, but agent (\d) listens to (\d)", str(error))
            assert edge
            listener, sender = int(edge[1]), int(edge[2])
            assert graph.has_edge(sender, listener)
            assert not graph.has_edge(listener, sender)
            refusals.append(seed)
        else:
            assert [x for (x,) in result.allocation.values()] == pytest.approx([len(nodes)] * len(nodes))
    assert 0 < len(refusals) < 30
