"""Tests of the distance from the optimum and of the observed convergence rate."""

import math
from typing import TYPE_CHECKING

import numpy as np
import pytest

from tests.show.figures.made_up import optimum, recorded
from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal._results.record.measurements.parquet import ChunkWriter, read_record
from vicinal._show.figures.error_measures import (
    max_error_per_round,
    observed_convergence_rate,
    relative_budget_imbalance,
)
from vicinal.interface._run_data.record import Record

if TYPE_CHECKING:
    from pathlib import Path


def test_the_errors_are_the_largest_deviation_over_the_largest_share(tmp_path: Path):
    errors = max_error_per_round(recorded(tmp_path, n=4, rounds=3, rate=0.5), "allocation", optimum(4))
    assert errors.rounds.tolist() == [60, 61, 62]
    np.testing.assert_allclose(errors.values, [1 / 4, 0.5 / 4, 0.25 / 4], rtol=1e-12)


def test_prices_are_compared_with_each_agents_own_optimal_price(tmp_path: Path):
    own = {f"n{i:02d}": [4.0 - i] for i in range(4)}
    errors = max_error_per_round(recorded(tmp_path, n=4, rounds=3, rate=0.5), "price", own)
    # The last agent has the largest price error. Its target price is 1, while the synthetic run gives every
    # agent the price 4 + 0.5^k / 2 in round k.
    np.testing.assert_allclose(errors.values, [3.5 / 4, 3.25 / 4, 3.125 / 4], rtol=1e-12)


def test_an_agent_without_an_optimum_does_not_count(tmp_path: Path):
    record = recorded(tmp_path, n=4, rounds=3)
    best = optimum(4)
    del best["n03"]
    assert max_error_per_round(record, "allocation", best).values[0] == pytest.approx(1 / 3)
    assert np.isnan(max_error_per_round(record, "allocation", {}).values).all()
    assert np.isnan(max_error_per_round(record, "allocation", optimum(4, goods=2)).values).all()


@pytest.mark.parametrize("rate", [0.5, 0.9, 0.976, 0.999])
def test_a_geometric_rate_is_found(tmp_path: Path, rate: float):
    rounds = min(4000, int(math.log(1e-9) / math.log(rate)))
    assert observed_convergence_rate(
        recorded(tmp_path, rounds=rounds, rate=rate), optimum(5)
    ) == pytest.approx(rate, abs=1e-6)


def test_the_floor_of_rounding_does_not_slow_the_rate(tmp_path: Path):
    record = recorded(tmp_path, rounds=800, rate=0.9, floor=1e-14)
    assert observed_convergence_rate(record, optimum(5)) == pytest.approx(0.9, abs=2e-3)


def test_a_rate_recorded_every_fifth_round_is_per_round(tmp_path: Path):
    writer = ChunkWriter(tmp_path, "r1")
    k = np.arange(0, 300, 5)
    writer.append(TelemetryBatch("n00", ("allocation",), k, 1e9 + k, (1.0 + 0.95**k)[:, None]))
    writer.flush()
    assert observed_convergence_rate(read_record(tmp_path), {"n00": [1.0]}) == pytest.approx(0.95, abs=1e-9)


def test_no_rate_is_fitted_without_geometric_convergence(tmp_path: Path):
    assert observed_convergence_rate(Record(), optimum(5)) is None
    for name, shape in {"short": {"rounds": 6}, "flat": {"rate": 1.0}, "growing": {"rate": 1.05}}.items():
        (tmp_path / name).mkdir()
        assert observed_convergence_rate(recorded(tmp_path / name, **shape), optimum(5)) is None


def test_budget_is_compared_with_taxes_of_complete_rounds_only(tmp_path: Path):
    writer = ChunkWriter(tmp_path, "r1")
    k = np.arange(2)
    writer.append(TelemetryBatch("n00", ("tax",), k, 1e9 + k, np.array([[3.0], [1.0]])))
    writer.append(TelemetryBatch("n01", ("tax",), k[:1], 1e9 + k[:1], np.array([[-1.0]])))
    writer.flush()
    balance = relative_budget_imbalance(read_record(tmp_path))
    # The budget imbalance is |sum of taxes| / sum of |taxes|. The taxes 3 and -1 give 2 / 4.
    assert balance.values[0] == 0.5
    assert np.isnan(balance.values[1])  # n01 recorded no tax in this round
