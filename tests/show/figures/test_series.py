"""Tests that the plotted series of real runs agree with their results."""

from typing import TYPE_CHECKING

import numpy as np
import pytest

from tests.runner.results import result_of
from tests.show.built_runs import VALUES, build_run, quantity
from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal._results.record.measurements.parquet import ChunkWriter, read_record
from vicinal._show.figures.convergence import _error_curves, _messages_per_round, error_per_round
from vicinal._show.figures.error_measures import relative_budget_imbalance
from vicinal._show.figures.plotted_run import ForwardFilledRecord, PlottedRun, open_runs
from vicinal._show.figures.series import series_by_key
from vicinal.interface._run_data.component import Component
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from pathlib import Path


def opened(runs: dict[str, Path], kind: str) -> PlottedRun:
    return open_runs([runs[kind]])[0]


@pytest.mark.extended(but=["private"])
@pytest.mark.parametrize("kind", ["private", "two-goods", "public", "free", "network"])
def test_allocations_end_at_the_result_and_have_the_optimum_as_target(runs: dict[str, Path], kind: str):
    run = opened(runs, kind)
    every = series_by_key(run, "allocations")
    assert len(every) == len(next(iter(run.result.allocation.values())))
    for good, each in enumerate(every):
        for k, agent in enumerate(each.names):
            # Recording ends one round before the run does, so the last plotted allocation may differ slightly
            # from the result. The exception is the run named "network", where the two must be equal.
            within = 0.0 if kind == "network" else 1e-4
            assert each.values[-1, k] == pytest.approx(run.result.allocation[agent][good], abs=within)
            assert each.targets[k] == run.result.optimal_allocation[agent][good]


@pytest.mark.extended(but=["network"])
@pytest.mark.parametrize("kind", ["network", "multicast"])
def test_the_error_of_a_network_run_ends_at_that_of_the_outcome(runs: dict[str, Path], kind: str):
    run = opened(runs, kind)
    assert error_per_round(run).values[-1] == run.result.allocation_error
    # The agents record one more iteration after they reach the outcome. The figure omits that iteration.
    assert read_record(runs[kind]).series("step")[1].max() == run.record.series("step")[1].max() + 1


@pytest.mark.extended(but=["network-0.001"])
@pytest.mark.parametrize(("kind", "within"), [("network", 1e-3), ("multicast", 0.05)])
def test_link_prices_approach_the_multipliers(runs: dict[str, Path], kind: str, within: float):
    run = opened(runs, kind)
    (links,) = series_by_key(run, "prices")
    assert links.of == "link"
    assert set(links.names) == set(run.result.link_prices)
    for k, name in enumerate(links.names):
        assert links.values[-1, k] == pytest.approx(run.result.link_prices[name], abs=within)


@pytest.mark.parametrize("kind", ["network", "multicast"])
def test_loads_never_exceed_one_and_end_at_what_is_in_use(runs: dict[str, Path], kind: str):
    run = opened(runs, kind)
    (loads,) = series_by_key(run, "loads")
    assert loads.values.max() <= 1.0
    used = [run.result.used[name] for name in loads.names]
    np.testing.assert_allclose(loads.values[-1], used, rtol=1e-15)


def test_the_taxes_of_a_round_are_those_of_the_record(runs: dict[str, Path]):
    run = opened(runs, "private")
    (taxes,) = series_by_key(run, "taxes")
    assert dict(zip(taxes.names, taxes.values[-1], strict=True)) == run.record.latest("tax")


KEYS = ["prices", "allocations", "taxes", "residuals", "estimates", "counts", "loads"]


@pytest.mark.extended(but=["private-absent0"])
@pytest.mark.parametrize(
    ("kind", "absent"),
    [
        ("private", ["loads", "estimates", "counts"]),
        ("network", ["estimates", "counts"]),
        ("consensus", ["prices", "allocations", "taxes", "loads", "counts"]),
        ("unrecorded", KEYS),
    ],
)
def test_run_has_only_the_series_that_apply_to_it(runs: dict[str, Path], kind: str, absent: list[str]):
    run = opened(runs, kind)
    assert [key for key in KEYS if not series_by_key(run, key)] == [key for key in KEYS if key in absent]


def test_the_distance_of_a_consensus_is_that_of_the_worst_estimate(runs: dict[str, Path]):
    run = opened(runs, "consensus")
    errors = error_per_round(run)
    assert errors.values[0] > 1e-2
    assert errors.values[-1] < 1e-6


def test_the_taxes_of_some_agents_are_not_shown_as_the_budget_of_all(runs: dict[str, Path]):
    whole, part = opened(runs, "private"), opened(runs, "summary")
    assert "70 of 127 agents" in part.partial_recording_suffix
    assert any("taxes" in curve.text for curve in _error_curves(whole))
    assert not any("taxes" in curve.text for curve in _error_curves(part))


def test_stopped_asynchronous_agent_keeps_its_last_value(tmp_path: Path):
    writer = ChunkWriter(tmp_path, "r1")
    ticks = np.array([3, 4, 5])
    writer.append(TelemetryBatch("n00", ("allocation",), ticks, 1e9 + ticks, np.array([[1.0], [2.0], [3.0]])))
    writer.append(TelemetryBatch("n01", ("allocation",), ticks[1:2], 1e9 + ticks[1:2], np.array([[7.0]])))
    writer.flush()
    run = PlottedRun("r", result_of(2, synchrony="free"), read_record(tmp_path), load_scenario("star-9"))
    assert isinstance(run.record, ForwardFilledRecord)
    rounds, values, _ = run.record.series("allocation")
    assert rounds.tolist() == [3, 4, 5]
    np.testing.assert_array_equal(values, [[1.0, np.nan], [2.0, 7.0], [3.0, 7.0]])
    in_rounds = PlottedRun("r", result_of(2), read_record(tmp_path), load_scenario("star-9")).record.series(
        "allocation"
    )[1]
    # In a synchronous run, a missing value is not replaced by the previous one.
    assert np.isnan(in_rounds[2, 1])


@pytest.mark.extended(only=["network"])
@pytest.mark.parametrize("kind", ["private", "directed", "network", "consensus"])
def test_messages_are_counted_as_the_run_counted_them(runs: dict[str, Path], kind: str):
    run = opened(runs, kind)
    assert _messages_per_round(run) * run.result.rounds == run.result.messages


def test_series_cover_the_remaining_agents_after_one_leaves(runs: dict[str, Path]):
    run = opened(runs, "left")
    (gone,) = run.result.left
    (each,) = series_by_key(run, "allocations")
    assert gone not in each.names
    assert len(each.names) == run.result.agents == 8
    assert np.isfinite(relative_budget_imbalance(run.record).values[-1])


def test_partitioned_consensus_compares_each_agent_with_its_component(runs: dict[str, Path]):
    run = opened(runs, "apart")
    first, second = (set(part.agents) for part in run.result.components)
    (each,) = series_by_key(run, "estimates")
    targets = dict(zip(each.names, each.targets, strict=True))
    for part in (first, second):
        values = [run.loaded.private[agent]["value"][0] for agent in part]
        for agent in part:
            assert targets[agent] == pytest.approx(sum(values) / len(values), rel=1e-15)
    assert each.target == "the mean of its component"
    errors = error_per_round(run)
    # Check that the error keeps falling. Each of the two components converges to its own mean, so an error
    # measured against a common mean would level off.
    assert errors.values[errors.values.size // 2] < 1e-2 * errors.values[0]
    assert errors.values[-1] <= 1e-6


def test_exact_primitives_are_drawn_by_what_their_agents_know(runs: dict[str, Path]):
    run = opened(runs, "exact")
    (estimates,) = series_by_key(run, "estimates")
    assert (np.diff(estimates.values, axis=0) <= 0).all()  # each estimate is the minimum received so far
    np.testing.assert_array_equal(estimates.targets, run.result.expected[0])
    assert estimates.target == "the minimum"
    known = opened(runs, "counted")
    (counts,) = series_by_key(known, "counts")
    assert counts.values[0].tolist() == [1.0] * 7
    # Each agent records how many agents it knows of. The first agent's count must reach seven. The other
    # agents may reach seven only after their last recorded round.
    assert counts.values[-1, 0] == 7.0
    assert counts.targets.tolist() == [7.0] * 7
    assert (np.diff(counts.values, axis=0) >= 0).all()
    assert error_per_round(known).values[0] == 6.0


@pytest.mark.parametrize(("log", "zero"), [(False, 0.0), (True, np.nan)])
def test_a_target_must_have_the_recorded_length_and_fit_the_axis(log: bool, zero: float):
    vector = quantity(targets={"a": [0.0, 0.0], "b": [0.0, 5.0], "c": [1.0]}, log=log)
    run = build_run(
        [vector], {"x.0": VALUES, "x.1": VALUES}, presentation={"names": {"good": ["oil", "gas"]}}
    )
    _, gas = series_by_key(run, "x")
    assert "gas" in gas.title
    np.testing.assert_array_equal(gas.targets, [zero, 5.0, np.nan])


def test_links_are_read_from_a_component_with_a_result_whichever_agents_are_chosen():
    def read(record, game, component):
        return np.array([0]), np.array([[1.0]]), ("-".join(component.agents),)

    components = [Component(("a",), (), 1, None, None, "alone"), Component(("b", "c"), (), 1, 1, 11, None)]
    (loads,) = series_by_key(build_run([quantity(of="link", read=read)], components=components), "x")
    assert loads.title == "X"
    assert loads.restrict_to_agents(["a"], "run").names == ("b-c",)
