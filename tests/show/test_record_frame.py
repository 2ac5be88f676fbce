"""The frame of a record can begin with the agents' first state."""

import pytest

import vicinal
from tests.runner.small_problems import PAIR, SHARING, count, list_named


@pytest.fixture(autouse=True)
def work_in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_record_can_begin_with_the_first_state(mode):
    vicinal.run(PAIR, count, out="run", **{mode: True})

    def read(**start):
        rows = vicinal.open_run("run").to_frame("pyarrow", of="record", **start).to_pylist()
        return [(row["round"], row["value"]) for row in rows if row["agent"] == 0 and row["name"] == "x"]

    assert read() == [(0, 1), (1, 2)]
    assert read(start=True) == [(-1, 0), (0, 1), (1, 2)]


def test_a_start_that_cannot_be_added_is_not_ignored(caplog):
    result = vicinal.run([("a", "b")], "summary", lockstep=True, out=False, **SHARING)
    with pytest.raises(vicinal.UserError, match='expected of="record"'):
        result.to_frame("pyarrow", start=True)
    assert min(result.to_frame("pyarrow", of="record", start=True)["round"].to_pylist()) >= 0
    assert len(list_named(caplog, "unused-input")) == 1


def test_a_metric_that_reads_the_record_is_sent_to_the_curves_of_the_sweep():
    def highest(result):
        return {"highest": max(result.to_frame("pyarrow", of="record")["value"].to_pylist())}

    (row,) = vicinal.sweep(PAIR, count, metrics=highest, lockstep=True, library="pyarrow").to_pylist()
    assert "curves=True" in row["error"]
    table = vicinal.sweep(PAIR, count, metrics=highest, curves=True, lockstep=True, library="pyarrow")
    (row,) = table.to_pylist()
    assert row["highest"] == max(row["curve.value.x"]) == 2  # both agents count to 2
