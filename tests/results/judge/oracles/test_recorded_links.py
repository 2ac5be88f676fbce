"""The errors by step, and the curves of links in figures and on the page, from a random record."""

from dataclasses import replace

import numpy as np
import pytest

from tests.results.judge.oracles.comparing import AGENTS, EVERYBODY, assert_close, assert_numbers
from tests.results.judge.oracles.test_networks import CAPACITIES, list_loads, play_and_solve, play_bandwidth
from tests.runner.records import build_record
from vicinal._show.page.result_summary import link_loads_and_prices

ROUNDS = [3, 5, 9, 11]


def record_first_component(run, seed):
    """Return a record with random amounts and the final quotes, and the amounts by round and agent."""
    amounts = np.random.default_rng(seed).uniform(1.0, 4.0, (4, 4))
    series = {"allocation": amounts}
    for column, agent in enumerate(AGENTS):
        for link, quote in run.reports[agent]["result"].get("quotes", {}).items():
            for k, number in enumerate(quote):
                series.setdefault(f"quote.{link}.{k}", np.full((4, 4), np.nan))[:, column] = number
    record = build_record(AGENTS, ROUNDS, series)
    return replace(record, epoch=record.epoch + run.reports["a1"]["epoch"]), amounts


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "trading-post"])
def test_loads_and_errors_in_each_recorded_round(mechanism, seed):
    run, best = (
        (play_bandwidth(mechanism), None) if mechanism == "trading-post" else play_and_solve(mechanism)
    )
    record, amounts = record_first_component(run, seed)
    rows = [*np.pad(amounts, ((0, 0), (0, 4))), run.read("allocation", EVERYBODY)]
    loads = np.array([list_loads(mechanism, row).max(axis=0) / CAPACITIES for row in rows])[:, :2]
    result = run.judge(record=record)
    assert_numbers(result, overshoot=loads.max() - 1)
    on_page = link_loads_and_prices(result, record, run.loaded.game())
    (curves,) = (curves for curves in on_page if "price" not in curves["key"] and "l1" in curves["names"])
    assert (curves["names"], curves["rounds"]) == (["l1", "l2"], [*ROUNDS, result.rounds - 1])
    assert_close(curves["values"], loads)
    if best is not None:
        errors = abs(amounts - best[:4]).max(axis=1) / best[:4].max()
        assert_close(list(result.errors.values()), errors)
        assert_close(list(result.regrets.values()), np.zeros(4))
        assert_numbers(result, quoted_prices=result.link_prices)
