"""Test what a run saves and says once its agents have ended, and how it is opened again."""

import gc
import json
import re
from unittest.mock import Mock

import pytest

import vicinal
from tests.runner.records import build_record
from tests.runner.results import result_of, result_showing
from tests.studies.sweep.training import record_many
from vicinal._base.garbage import collect_garbage_as_usual, collect_garbage_rarely
from vicinal._results.judge import conclusion
from vicinal._results.record.measurements.arrow import write_pieces
from vicinal.interface.checks import shown
from vicinal.node.utilities import UtilityError
from vicinal.runner import api
from vicinal.topologies import load_scenario


def run(folder, **options):
    return vicinal.run([("a", "b")], record_many, lockstep=True, out=folder / "run", **options)


@pytest.mark.parametrize(("error", "raised"), [(UtilityError, vicinal.RunFailed), (LookupError, LookupError)])
def test_a_run_that_cannot_be_evaluated_stores_the_reason(tmp_path, monkeypatch, error, raised):
    monkeypatch.setattr(conclusion, "evaluate_reports", Mock(side_effect=error("no tariff")))
    with pytest.raises(raised, match="no tariff"):
        run(tmp_path)
    opened = vicinal.open_run(tmp_path)
    assert not opened.passed
    assert re.search(r"failed: .*no tariff", opened.verdict)


@pytest.mark.parametrize(
    ("files", "cause"),
    [
        ([], "not a run directory"),
        (["meta.json"], "resolved.json: cannot be read"),
        (["meta.json", "deviation.json"], "deviate"),
    ],
)
def test_a_folder_without_a_result_is_explained(tmp_path, files, cause):
    for name in files:
        (tmp_path / name).write_text('{"format": 2}')
    with pytest.raises(vicinal.UserError, match=cause):
        vicinal.open_run(tmp_path)


def test_what_the_table_prints_is_a_stored_notice_but_no_warning(tmp_path, monkeypatch):
    checks = [shown("welfare", 1)]
    evaluated = result_showing(
        checks=checks, outcome_summary=["the tally", "note: a tie"], outcome_notes=["a tie"]
    )
    monkeypatch.setattr(conclusion, "evaluate_reports", Mock(return_value=evaluated))
    assert run(tmp_path, warn=pytest.fail).notices == ["a tie"]


def test_a_run_of_the_users_code_saves_its_checks_for_display(tmp_path):
    run(tmp_path)
    assert "checks" in json.loads((tmp_path / "run/view.json").read_text())
    assert vicinal.open_run(tmp_path).agents == 2


@pytest.mark.parametrize(
    "step",
    [
        "run_files.final_reports.write_final_reports",
        "measurements.parquet.merge_chunks",
        "measurements.parquet.read_record_files",
        "run_files.stored_view.write_final_view",
    ],
)
def test_a_failing_disk_gives_a_notice_and_still_a_result(tmp_path, monkeypatch, caplog, step):
    monkeypatch.setattr(f"vicinal._results.record.{step}", Mock(side_effect=OSError("bad disk")))
    result = run(tmp_path, overrides={"record.every": 1})
    assert ["bad disk" in notice for notice in result.notices] == [True]
    assert caplog.messages == result.notices


@pytest.mark.parametrize(
    ("settings", "rounds", "error", "is_drawn"),
    [
        ([], 1, None, True),
        ([], 0, None, False),
        (["record.plot=false"], 1, None, False),
        (["record.every=0"], 1, None, False),
        ([], 1, OSError("no ink"), True),
        ([], 1, ValueError("no ink"), True),
    ],
)
def test_a_plot_needs_a_record_and_its_failure_is_a_notice(
    tmp_path, monkeypatch, settings, rounds, error, is_drawn
):
    draw = Mock(side_effect=error)
    monkeypatch.setattr("vicinal._show.figures.figure.save_overview_figure", draw)
    write_pieces([build_record("a", [0], {"x": [[1]]})] * rounds, tmp_path / "telemetry.parquet")
    notices = []
    api.save_run_plot(load_scenario("star-9", settings), result_of(run_dir=str(tmp_path)), notices.append)
    assert draw.called == is_drawn
    assert ["no ink" in notice for notice in notices] == [True] * bool(error)


def test_a_run_restores_the_settings_of_the_garbage_collector(tmp_path):
    before = gc.get_threshold()
    gc.set_threshold(12_345)
    try:
        with collect_garbage_rarely(), collect_garbage_as_usual():
            assert gc.get_threshold()[0] == 12_345
        run(tmp_path)
        assert gc.get_threshold() == (12_345, *before[1:])
    finally:
        gc.set_threshold(*before)
