"""Test that a sweep gives up a run which outlasts every worker."""

import itertools
from concurrent.futures import Future
from unittest.mock import Mock

import pytest

from vicinal._studies.sweep.planning.grid import SweepCell
from vicinal._studies.sweep.running.cell import SweepPlan
from vicinal._studies.sweep.workers import dispatcher


@pytest.mark.parametrize("closes_in_order", [True, False])
def test_a_run_that_loses_five_workers_is_an_error(closes_in_order, monkeypatch):
    def submit(*arguments):
        future = Future()
        if closes_in_order:
            future.set_result(None)
        return future

    monkeypatch.setattr(dispatcher, "REFRESH_SECONDS", 0.0)
    connection = Mock()
    connection.list_workers.side_effect = ({f"worker-{number}": 1} for number in itertools.count())
    connection.submit.side_effect = submit
    runs = dispatcher.CellDispatcher(connection, SweepPlan("star-9", (), True), [SweepCell((), 0)], Mock())
    ((_, row),) = runs.run_all_cells()
    assert "lost its worker 5 times" in row["error"]
    assert connection.submit.call_count == 5
