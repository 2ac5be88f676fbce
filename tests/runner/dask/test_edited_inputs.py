"""Test that edits never give a sweep on Dask workers stale or mixed rows."""

import pytest

from tests.runner.sweep.edited_study import check_edits, draw_edits, study  # noqa: F401

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("study")]


@pytest.mark.extended("starts three processes for each of 16 sweeps")
@pytest.mark.parametrize("quarter", range(4))
def test_rows_from_workers_equal_those_of_a_fresh_sweep_after_any_edit(url, quarter):
    check_edits(draw_edits(seed=4)[quarter::4], workers=url)
