"""Test that edits never give a sweep on Dask workers stale or mixed rows."""

import pytest

from tests.studies.sweep.edited_study import EDITS_OF_EACH_KIND, check_edits, study  # noqa: F401

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("study")]


@pytest.mark.extended("starts three processes for each edit")
def test_rows_from_workers_equal_those_of_a_fresh_sweep_after_an_edit_of_each_kind(url):
    check_edits(EDITS_OF_EACH_KIND, workers=url)
