"""The notices on averages that need many rounds."""

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.node.instances import named
from vicinal.mechanisms.consensus._scenario.slow_mixing import estimate_rounds
from vicinal.topologies import load_scenario

CURES = ('mechanism.primitive = "metropolis" and mechanism.accelerate = true', 'mechanism.primitive = "tree"')


@pytest.fixture
def scenario(tmp_path):
    path = tmp_path / "feeder.toml"
    path.write_text(
        'topology = { generator = "path", agents = 100 }\n'
        'environment.kind = "consensus"\n'
        'mechanism.name = "consensus"\n'
    )
    return path


def list_slow_notices(scenario, *overrides):
    return [x for x in load_scenario(scenario, list(overrides)).notes if getattr(x, "name", None) == "slow"]


def set_inputs(key, values):
    return f"environment.{key}={{{', '.join(f'a{k:02d}={x}' for k, x in enumerate(values))}}}"


@pytest.mark.parametrize("graph", [nx.path_graph(60), nx.ladder_graph(30), nx.lollipop_graph(8, 40)], ids=str)
def test_the_estimate_is_near_the_rounds_that_a_matrix_needs(graph):
    values = np.linspace(0, 1e6, len(graph)) ** 1.1
    matrix = nx.to_numpy_array(graph) + np.eye(len(graph))
    matrix /= matrix.sum(axis=0)
    mass, rounds = np.column_stack((values, np.ones(len(graph)))), 0
    leap = np.linalg.matrix_power(matrix, 20)
    while np.ptp(mass[:, 0] / mass[:, 1]) > 1:
        mass, rounds = leap @ mass, rounds + 20
    assert 0.7 <= estimate_rounds(named(graph), (values - values.mean())[:, None]) / rounds <= 1.05


@pytest.mark.parametrize("overrides", [[], ["environment.shape=[3]"], ["stopping.max_rounds=20000"]], ids=str)
def test_a_long_path_gets_a_notice_with_both_quicker_calls(scenario, overrides):
    (notice,) = list_slow_notices(scenario, *overrides)
    assert all(cure in notice for cure in CURES)


def test_the_notice_on_a_weighted_mean_does_not_name_the_tree_which_takes_no_weights(scenario):
    (notice,) = list_slow_notices(scenario, set_inputs("weights", [0, 1, 2, 3] * 25))
    assert [cure in notice for cure in CURES] == [True, False]


@pytest.mark.parametrize(
    "override",
    [
        "topology.agents=99",
        "topology.generator=binary-tree",
        "topology.generator=star",
        "stopping.max_rounds=9999",
        "stopping.tolerance=0.1",
        "mechanism.primitive=tree",
        "mechanism.pairwise=true",
        "synchrony.mode=free",
        pytest.param(set_inputs("values", [2.5] * 100), id="equal values"),
    ],
)
def test_a_run_that_is_short_or_has_no_quicker_call_gets_no_notice(scenario, override):
    assert not list_slow_notices(scenario, override)


@pytest.mark.extended("runs over 10,000 rounds several times")
def test_a_sweep_gives_the_notice_once_and_a_strict_run_passes(scenario, tmp_path, caplog):
    table = vicinal.sweep(
        scenario,
        grid={"topology.agents": [100, 105]},
        seeds=range(2),
        overrides=["notices.strict=true", "environment.seed=0", "record.every=0"],
        lockstep=True,
        out=tmp_path / "sweep",
        library="pyarrow",
    )
    assert table["kept"].to_pylist() == [True] * 4
    assert min(table["rounds"].to_pylist()) > 10_000
    assert caplog.text.count(CURES[0]) == 1


def run_briefly(graph, mechanism, limit=5):
    notices = []
    result = vicinal.run(
        graph,
        {"name": "consensus", **mechanism},
        private={i: float(i) for i in graph},
        overrides={"stopping.max_rounds": limit, "record.every": 0},
        lockstep=True,
        warn=notices.append,
    )
    return result, [notice for notice in notices if notice.name == "round-limit"]


@pytest.mark.parametrize(
    ("graph", "mechanism", "has_cure"),
    [
        (nx.path_graph(4), {}, True),
        (nx.path_graph(4), {"pairwise": True}, False),
        (nx.path_graph(4), {"primitive": "metropolis", "accelerate": True}, False),
        (nx.cycle_graph(4, nx.DiGraph), {}, False),
    ],
    ids=["ratio", "pairwise", "accelerated", "directed"],
)
def test_a_failure_at_the_limit_names_it_and_the_quicker_calls_that_apply(graph, mechanism, has_cure):
    result, (notice,) = run_briefly(graph, mechanism)
    assert not result.passed
    assert "stopping.max_rounds = 5" in notice
    assert [cure in notice for cure in CURES] == [has_cure] * 2


@pytest.mark.parametrize(
    "mechanism", [{"primitive": "metropolis", "accelerate": True}, {"primitive": "tree"}]
)
def test_the_quicker_calls_pass_within_a_limit_at_which_the_default_fails(mechanism):
    assert not run_briefly(nx.path_graph(8), {}, limit=150)[0].passed
    result, notices = run_briefly(nx.path_graph(8), mechanism, limit=150)
    assert result.passed
    assert not notices
