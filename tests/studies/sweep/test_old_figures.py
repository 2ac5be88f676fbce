"""Test the figures of a killed sweep of version 0.15."""

import shutil
from pathlib import Path

import pyarrow.parquet as pq
import pytest

import vicinal

pytestmark = pytest.mark.vicinal_unchecked
RELEASED = Path(__file__).parents[2] / "released" / "d78886f1"


@pytest.fixture
def study(tmp_path, monkeypatch):
    """Copy a sweep of that release to a new working folder."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(RELEASED / "sweep", "sweep")


@pytest.mark.parametrize("has_old_table", [False, True])
def test_a_killed_sweep_is_drawn_from_its_finished_runs(study, has_old_table, caplog):
    table = Path("sweep/sweep.parquet")
    if has_old_table:
        pq.write_table(pq.read_table(table).slice(0, 1), table)
    else:
        table.unlink()
    line = vicinal.plot_sweep("sweep", "first").axes[0].lines[0]
    assert line.get_xydata().tolist() == [[2, (12 + 24) / 2], [3, 10]]
    assert "3 of its 4 runs" in caplog.text


def test_a_key_named_like_an_axis_leaves_it_to_the_curves_if_there_are_any(study):
    table = pq.read_table("sweep/sweep.parquet").drop_columns("rounds")
    table = table.rename_columns(["rounds" if name == "n" else name for name in table.column_names])
    assert vicinal.plot_sweep(table, x="rounds").axes[0].get_xlabel() == "round"
    assert vicinal.plot_sweep(table, "estimate", x="rounds").axes[0].get_xlabel() == "round"
    assert list(vicinal.plot_sweep(table, "first", x="rounds").axes[0].lines[0].get_xdata()) == [2, 3]
