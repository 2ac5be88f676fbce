"""Test that weighted averages of arrays match NumPy's, including on directed and time-varying graphs."""

import runpy
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal.interface.errors import ScenarioError

RING = nx.cycle_graph(5)
DIRECTED = nx.DiGraph([(0, 1), (1, 2), (2, 3), (3, 4), (4, 0), (0, 2)])
SEQUENCE = [[[0, 1], [2, 3]], [], [[1, 2], [3, 4], [4, 0]]]
# The five agents each hold a 2 x 2 array to average. Its entries cover four hard cases: tiny values, huge
# values, a large common offset, and the same value at all agents.
VALUES = np.random.default_rng(0).random((5, 2, 2)) * [[1e-9, 1e6], [1.0, 0.0]] + [[0.0, 0.0], [1e6, 3.0]]
WEIGHTS = [2e-9, 0.0, 1e-9, 7e-9, 1e-9]
ASYNCHRONOUS = {"synchrony.mode": "free", "synchrony.tick": 0.01}
KILL = {
    "recovery.restart": True,
    "recovery.durable": "snapshot",
    "faults.event": [{"at": 0.3, "kind": "crash", "agents": ["2"], "down": 0.1}],
}


@pytest.fixture
def average(tmp_path_factory):
    def run(
        graph=RING, values=VALUES, weights=None, overrides=(), mode="lockstep", primitive="ratio", **keys
    ):
        return vicinal.run(
            graph,
            utilities=dict(enumerate(values)),
            environment={"weights": dict(enumerate(weights))} if weights else None,
            agent={"name": "consensus", "primitive": primitive, **keys},
            overrides=overrides,
            plot=False,
            out=tmp_path_factory.mktemp("gossip") / "run",
            **{mode: True},
        )

    return run


def assert_mean(result, values=VALUES, weights=None):
    mean, allowed = np.average(values, axis=0, weights=weights), 1e-6 * np.ptp(values, axis=0) + 4e-16
    assert len(result.values) == len(values)
    for value in result.values.values():
        assert (np.abs(np.reshape(value, mean.shape) - mean) <= allowed + np.spacing(mean)).all()
    assert result.passed


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    "keys",
    [
        {"graph": DIRECTED},
        {"graph": DIRECTED, "graphs": SEQUENCE},
        {"primitive": "flow"},
        {"primitive": "metropolis", "accelerate": True},
        {"primitive": "metropolis", "pairwise": True},
        {"primitive": "metropolis", "edge_probability": 0.5},
    ],
)
def test_weighted_arrays_have_the_same_bits_after_a_kill(average, keys):
    result = average(weights=WEIGHTS, **keys)
    assert_mean(result, weights=WEIGHTS)
    faults = {**KILL, "faults.delay": [0.005, 0.01]}
    assert average(weights=WEIGHTS, mode="virtual", overrides=faults, **keys).values == result.values


@pytest.mark.extended(but=["keys0"])
@pytest.mark.parametrize("keys", [{"graph": DIRECTED}, {"primitive": "flow"}, {"pairwise": True}])
def test_weighted_arrays_in_asynchronous_mode(average, keys):
    overrides = {**ASYNCHRONOUS, **KILL, "faults.loss": 0.1}
    assert_mean(average(weights=WEIGHTS, mode="virtual", overrides=overrides, **keys), weights=WEIGHTS)


def test_only_scheduled_edges_mix(average):
    limit = {"stopping.max_rounds": 2}
    result = average(
        values=[0.0, 2.0, 4.0, 6.0, 8.0], primitive="metropolis", graphs=SEQUENCE, overrides=limit
    )
    assert list(result.values.values()) == [1.0, 1.0, 5.0, 5.0, 8.0]
    assert not result.passed


def test_a_negative_eigenvalue_can_set_the_rate(average):
    # The matrix is (I + A) / 4, and A has the eigenvalues 3, 0 and -3.
    result = average(nx.complete_bipartite_graph(3, 3), np.arange(6.0), primitive="metropolis")
    assert result.second_eigenvalue == pytest.approx(0.5)


def test_an_unreachable_tolerance_stalls(average):
    assert "rounding" in average(primitive="metropolis", overrides={"stopping.tolerance": 1e-30}).stalled


def test_acceleration_needs_no_eigenvalue(average):
    values = np.arange(24.0)
    result = average(nx.path_graph(24), values, primitive="metropolis", accelerate=True)
    assert_mean(result, values)
    assert result.primitive_rounds < np.log(1e-6) / np.log(result.second_eigenvalue) / 6


@pytest.mark.parametrize(
    ("graph", "primitive"),
    [
        (nx.lollipop_graph(3, 2), "ratio"),
        (nx.lollipop_graph(3, 2), "metropolis"),
        (nx.DiGraph([*nx.path_graph(5).to_directed().edges, (0, 2)]), "ratio"),
    ],
)
def test_the_error_shrinks_by_the_second_eigenvalue(average, graph, primitive):
    limits = ({"stopping.max_rounds": k, "stopping.tolerance": 1e-14} for k in (30, 50))
    early, late = (average(graph, np.arange(5.0), primitive=primitive, overrides=limit) for limit in limits)
    assert (late.error / early.error) ** (1 / 20) == pytest.approx(late.second_eigenvalue, rel=1e-3)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"values": [*VALUES[:4], np.ones(4)]}, r"4.*got 4 numbers.*2 x 2, as for agent 0"),
        ({"values": [*VALUES[:4], [[1.0], [1.0, 2.0]]]}, r"4.*rectangular"),
        ({"values": [*VALUES[:4], np.full((2, 2), np.nan)]}, r"4: got nan at index \[0, 0\]"),
        ({"weights": [0.0] * 5}, "positive weight"),
        ({"weights": [1, 1, 1, -1, 1]}, r"weights\.3.*-1"),
        ({"graphs": [nx.path_graph(4)]}, "never connects: nothing reaches 4"),
        ({"graphs": [[[0, 2]]]}, r"graphs\[0\].*\[0, 2\]"),
        ({"primitive": "metropolis", "accelerate": True, "pairwise": True}, "together with"),
    ],
)
def test_bad_input_names_agent_and_cause(average, keys, message):
    with pytest.raises(ScenarioError, match=message):
        average(**keys)


def cut(at, lasts, *links):
    return {"kind": "cut", "at": at, "lasts": lasts, "links": [list(link) for link in links]}


@pytest.mark.extended(but=["events1-values1-flow"])
@pytest.mark.parametrize("primitive", ["ratio", "flow"])
@pytest.mark.parametrize(
    ("events", "values"),
    [
        ([cut(0.0, 20, "01", "10")], np.arange(5.0)),
        ([cut(0.15, 20, "01", "10")], VALUES),
        ([cut(0.15, 20, "01")], np.arange(5.0)),
        ([cut(0.1, 0.6, "23", "32"), cut(0.8, 20, "01", "10")], np.arange(5.0)),
    ],
)
def test_a_cut_edge_does_not_hold_up_a_ring(average, primitive, events, values):
    overrides = {**ASYNCHRONOUS, "faults.event": events}
    result = average(values=values, primitive=primitive, mode="virtual", overrides=overrides)
    assert_mean(result, values)
    assert result.bypassed == [[0, 1]]
    assert result.seconds < 8


@pytest.mark.extended("a whole run; test_edge_bypass.py scripts unanswered probes")
def test_a_partition_is_waited_for(average):
    overrides = {**ASYNCHRONOUS, "faults.event": [cut(0.15, 2, "01", "10", "23", "32")]}
    result = average(mode="virtual", overrides=overrides)
    assert_mean(result)
    assert result.seconds > 2


@pytest.mark.extended("takes over a quarter of a second")
def test_long_vectors_are_recorded_by_their_norm(average):
    values = np.random.default_rng(1).random((2, 100_000))
    result = average(nx.path_graph(2), values, mode="virtual")
    assert_mean(result, values)
    assert result.quantities[0].name == "norm"
    assert result.quantities[0].values["0"] == pytest.approx([np.linalg.norm(values.mean(axis=0))])


@pytest.mark.extended("takes over a quarter of a second")
def test_gradient_tracking_equals_the_central_fit(monkeypatch, tmp_path):
    folder = Path(__file__).parents[3] / "docs/examples/tracking"
    monkeypatch.syspath_prepend(folder)
    fit = runpy.run_path(str(folder / "fit.py"))["fit"]
    models, central = fit(lockstep=True, plot=False, out=tmp_path / "lockstep")
    assert np.abs(models - central).max() < 1e-6
    faults = {**KILL, "faults.delay": [0.005, 0.01]}
    assert (fit(virtual=True, overrides=faults, plot=False, out=tmp_path / "killed")[0] == models).all()
