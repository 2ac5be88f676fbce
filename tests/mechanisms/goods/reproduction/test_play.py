"""Test that the reproduction runs the problems of the thesis, and that it records the distances from the
equilibrium correctly and completely.
"""

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.mechanisms.goods.reference import game
from tests.mechanisms.goods.reference.model import binary_tree, erdos_renyi, thesis
from tests.mechanisms.goods.reference.test_table import table_instance
from vicinal._results.record.measurements import parquet as record
from vicinal._results.record.measurements.parquet import RecordError
from vicinal.mechanisms.goods._experiments.reproduction.cases import (
    DYNAMICS,
    GRAPHS,
    MECHANISMS,
    SEEDS,
    GoodsCase,
    figure_cases,
    is_slowest_case,
    table_1_cases,
)
from vicinal.mechanisms.goods._experiments.reproduction.claims import check_broker_matches_lockstep
from vicinal.mechanisms.goods._experiments.reproduction.curve import load_curve
from vicinal.mechanisms.goods._experiments.reproduction.lockstep_run import is_round_stored, run_case
from vicinal.mechanisms.goods._experiments.reproduction.over_broker import (
    curve_from_recorded_messages,
    traced,
)
from vicinal.runner._observers import RunObservers
from vicinal.runner._virtual.virtual_time import run_virtual

SMALL = GoodsCase("public-goods", "tree", "exponential", 3, agents=7)


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.parametrize("graph", GRAPHS)
@pytest.mark.parametrize("seed", SEEDS)
def test_scenarios_draw_the_instances_of_the_table(mechanism, graph, seed):
    loaded = GoodsCase(mechanism, graph, "cournot", seed).scenario()
    v = thesis(31, seed)
    drawn = [loaded.private[i] for i in loaded.agents]
    np.testing.assert_array_equal([2 * u["theta"][0] for u in drawn], v.H[:, 0, 0])
    np.testing.assert_array_equal([u["sigma"][0] for u in drawn], v.s[:, 0])
    expected = binary_tree(31) if graph == "tree" else erdos_renyi(31, 0.3, seed)
    index = {agent: k for k, agent in enumerate(loaded.agents)}
    assert {frozenset((index[a], index[b])) for a, b in loaded.graph.edges} == set(
        map(frozenset, expected.edges)
    )
    assert loaded.rules.get("capacities", [0.0]) == [0.0]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("graph", "dynamics", "memory"),
    [("er", "cournot", 1), ("er", "exponential", "exponential"), ("tree", "cournot", 1)],
)
def test_public_runs_take_the_rounds_of_the_independent_program(graph, dynamics, memory):
    curve = run_case(GoodsCase("public-goods", graph, dynamics, 0))
    mechanism, nash, tolerance = table_instance("public", graph, 0)
    assert curve.reached == game.rounds(mechanism, nash, tolerance, 400, memory)
    assert curve.xi == pytest.approx(mechanism.xi, rel=1e-15)
    assert curve.nash_norm1 == pytest.approx(sum(np.abs(part).sum() for part in nash), rel=1e-12)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", ["private", "public"])
def test_distances_are_those_of_the_independent_program_in_every_round(kind):
    case = GoodsCase(f"{kind}-goods", "er", "cournot", 1)
    curve = run_case(case, limit=40)
    mechanism, nash, _ = table_instance(kind, "er", 1)
    m = mechanism.zero()
    for n in range(41):
        assert curve.message[n] == pytest.approx(game.distance(m, nash), rel=1e-9)
        x = mechanism.allocation(m) - mechanism.allocation(nash)
        assert curve.allocation[n] == pytest.approx(np.linalg.norm(x), rel=1e-9)
        assert curve.price[n] == pytest.approx(
            np.linalg.norm(mechanism.price(m) - mechanism.price(nash)), rel=1e-9
        )
        m = mechanism.best_response(m)
    assert (curve.reached, curve.played) == (None, 40)


def test_a_run_ends_in_the_first_round_within_the_tolerance():
    curve = run_case(SMALL)
    assert curve.reached == curve.played == curve.rounds[-1]
    assert curve.message[-1] <= 1e-5 < curve.message[:-1].min()


def test_every_way_of_running_gives_the_same_curve(tmp_path):
    """Test that a run over the virtual network, with encoding, delays and the recorder, gives the same
    convergence curve as a lockstep run, bit for bit.
    """
    lockstep = run_case(SMALL)
    loaded = SMALL.scenario(f"stopping.max_rounds={lockstep.played + 2}", "record.every=1")
    run_virtual(loaded.parts("r"), 1, RunObservers(record_in=tmp_path), protocol=traced)
    curve = curve_from_recorded_messages(record.read_record(tmp_path), SMALL, loaded)
    assert check_broker_matches_lockstep(curve, lockstep).verdict == "same"
    assert curve.rounds.size == lockstep.played + 1


def test_a_record_reads_back_as_it_was_written(tmp_path):
    curve = run_case(SMALL, limit=30)
    back = load_curve(curve.save(tmp_path))
    for name in curve.__dataclass_fields__:
        np.testing.assert_array_equal(getattr(back, name), getattr(curve, name), err_msg=name)


@pytest.mark.parametrize("what", ["text", "table", "format"])
def test_invalid_record_file_is_named(tmp_path, what):
    path = run_case(SMALL, limit=0).save(tmp_path)
    table = pq.read_table(path)
    if what == "text":
        path.write_text("no Parquet")
    elif what == "table":
        pq.write_table(pa.table({"round": [1]}), path)
    else:
        [(key, about)] = table.schema.metadata.items()
        pq.write_table(
            table.replace_schema_metadata({key: about.replace(b'"format": 1', b'"format": 9')}), path
        )
    with pytest.raises(RecordError, match=path.name):
        load_curve(path)


def test_curves_keep_some_hundred_rounds_of_every_doubling():
    rounds = [n for n in range(60_000) if is_round_stored(n)]
    assert rounds[:512] == list(range(512))
    for start in (512, 2048, 16_384):
        assert sum(start <= n < 2 * start for n in rounds) == 256


def test_a_seed_is_thirteen_runs_of_which_quick_leaves_out_the_longest():
    found, quick = figure_cases([0]), figure_cases([0], quick=True)
    assert len(set(found)) == 13
    assert [case for case in found if case not in quick] == [GoodsCase("private-goods", "tree", "k10", 0)]
    assert is_slowest_case(found[0])
    assert {case.dynamics for case in found} == set(DYNAMICS)
    assert len({case.name for case in figure_cases(SEEDS)}) == 65


def test_agents_compute_table_1_to_the_printed_digits():
    trees = [case for case in table_1_cases([]) if case.graph == "tree"]
    texts = [(f"{1 - c.xi:.3e}", f"{c.delta:.5g}") for c in (run_case(case, limit=0) for case in trees)]
    assert texts == [("1.831e-04", "1005.6"), ("2.515e-04", "0.95053")]
