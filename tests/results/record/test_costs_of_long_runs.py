"""Test that the costs of a run are saved and summed in the same memory for any number of rounds."""

import tracemalloc
from dataclasses import replace
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

import vicinal
from tests.costs import read_costs
from vicinal._results.record.measurements import costs
from vicinal._results.record.recording.send_logs import save_logged_costs, take_reported_logs
from vicinal._results.record.recording.temporary_record import TemporaryRecord
from vicinal.node._process.agent_reports import add_send_log
from vicinal.node.protocol import AgentConfig
from vicinal.node.protocol._measuring import cost_spans
from vicinal.node.protocol._measuring.send_log import SendLog

PIECE_ROWS = 2000
CONFIG = replace(AgentConfig("a", "run", (), (), {}, {}), _is_user_protocol=True)


@pytest.fixture
def small_pieces(monkeypatch):
    monkeypatch.setattr(cost_spans, "_PIECE_ROWS", PIECE_ROWS)
    monkeypatch.setattr(costs, "_PIECE_ROWS", PIECE_ROWS)
    monkeypatch.setattr(costs, "_LAST_TOTAL_ROUND", PIECE_ROWS)


@pytest.fixture
def has_costs(monkeypatch):
    monkeypatch.setattr(SendLog, "has_costs", True)


def log_rounds(rounds):
    """Return the log of an agent that sends one message of 9 bytes in each round."""
    log = SendLog(CONFIG)
    log.add_costs(0, 1, 9)
    log.add_costs(rounds - 1, 1, 9)
    return log


def save_from_logs(log, rounds, folder):
    save_logged_costs({"a": log, "b": log}, folder, pytest.fail)
    return costs.read_total_costs(folder)


def save_from_reports(log, rounds, folder):
    report = add_send_log({"epoch": 0, "rounds": rounds}, log)
    take_reported_logs({"a": report, "b": report}, (), folder, pytest.fail)
    return costs.read_total_costs(folder)


def keep_for_a_sweep(log, rounds, folder):
    temporary = TemporaryRecord(folder)
    save_logged_costs({"a": log, "b": log}, folder, pytest.fail, temporary)
    return temporary.costs


@pytest.mark.parametrize("save", [save_from_logs, save_from_reports, keep_for_a_sweep])
def test_ten_times_the_rounds_take_no_more_memory(small_pieces, has_costs, tmp_path, save):
    def measure_peak(rounds):
        tracemalloc.start()
        try:
            totals = save(log_rounds(rounds), rounds, tmp_path)
            assert totals.bytes.sum() == 18 * rounds
            assert totals.sent_until(np.array([rounds - 2]))[0].tolist() == [2 * (rounds - 1)]
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    short = 6 * PIECE_ROWS
    save(log_rounds(1), 1, tmp_path)  # so that imports do not count
    # A row alone has 24 bytes.
    assert measure_peak(10 * short) - measure_peak(short) < 9 * short


def test_an_agents_pieces_give_the_file_of_its_whole_rows(tmp_path):
    pieces = [("a", [[0, 1, 9]]), ("a", [[1, 2, 4]]), ("b", [[0, 3, 5]]), ("b", [[1, 0, 0]])]
    costs.write_costs_by_agent(tmp_path, ((agent, np.array(rows)) for agent, rows in pieces))
    with pq.ParquetFile(tmp_path / "costs.parquet") as file:
        assert file.read().to_pydict() == {
            "agent": ["a", "a", "b", "b"],
            "round": [0, 1, 0, 1],
            "messages": [1, 2, 3, 0],
            "bytes": [9, 4, 5, 0],
        }
        encodings = {name for k in range(4) for name in file.metadata.row_group(0).column(k).encodings}
    assert encodings <= {"PLAIN", "RLE", "RLE_DICTIONARY"}  # fastparquet misreads a delta encoding


@pytest.mark.parametrize("last_row", [1, 2, 3, 4])
def test_totals_are_exact_before_and_after_their_last_row(tmp_path, monkeypatch, last_row):
    monkeypatch.setattr(costs, "_LAST_TOTAL_ROUND", last_row)
    rows = np.array([[k, 1, 10**k] for k in range(4)])
    pieces = [("a", rows[:2]), ("a", rows[2:]), ("b", rows[:3])]
    costs.write_costs_by_agent(tmp_path, pieces)
    for totals in (costs.read_total_costs(tmp_path), costs.add_up_costs(lambda: pieces)):
        sizes = [int(totals.sent_until(np.array([k]))[1][0]) for k in range(-1, 5)]
        assert sizes == [0, 2, 22, 222, 1222, 1222]
        assert totals.sent_until(np.array([3, 0, 2]))[0].tolist() == [7, 2, 6]
        assert (totals.messages.sum(), totals.bytes.sum()) == (7, 1222)


def test_costs_that_are_too_long_for_a_report_are_not_called_malformed(has_costs, tmp_path, monkeypatch):
    monkeypatch.setattr(cost_spans, "_MAX_UNPACKED_BYTES", 64)
    log = SendLog(CONFIG)
    for round_ in range(3):
        log.add_costs(round_, 1, round_)
    notices = []
    take_reported_logs({"a": add_send_log({"epoch": 0, "rounds": 3}, log)}, (), tmp_path, notices.append)
    (notice,) = notices
    assert "agent a are too long" in notice


def vary_costs(config, resume=None):
    for k in range(resume or 0, 2500):
        yield vicinal.Say("x" * (k % 3), snapshot=k)


@pytest.mark.extended("a crash after the first compressed block of costs")
def test_an_agent_that_is_killed_in_a_long_run_restores_its_costs():
    crash = {"kind": "crash", "at": 22.0, "agents": ["b"], "down": 0.5}
    overrides = {"recovery.restart": True, "recovery.durable": "snapshot", "faults.event": [crash]}
    result = vicinal.run([("a", "b")], vary_costs, virtual=True, overrides=overrides, out=False)
    assert result.restarts == 1
    assert 22.0 / result.seconds * 2500 > 1200  # the round of the crash; a block has 1,024 spans
    sizes = [1 + k % 3 for k in range(2500)]  # a string has a header of one byte
    assert read_costs(Path(result.run_dir)).bytes.tolist() == 2 * sizes
