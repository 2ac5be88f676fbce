"""Compare the seconds and the costs of rounds with values that are worked out by hand."""

from dataclasses import replace

import numpy as np
import pytest

from tests.costs import read_costs
from tests.runner.records import build_record
from vicinal._results.record.measurements import costs
from vicinal._results.record.run_files.timeline import RecordClock, find_record_clock, write_virtual_start
from vicinal.errors import UserError
from vicinal.interface._run_data.record import Record


def test_a_round_ends_when_its_last_agent_has_ended_it_and_all_earlier_ones():
    record = build_record(["a", "b"], [-1, 0, 1, 4], {"x": [[1, 1], [1, 1], [1, 1], [1, np.nan]]})
    record = replace(record, time=100.0 + np.array([0.5, 0.0, 2.0, 1.0, 3.0, 7.0, 5.0]))
    clock = find_record_clock(None, "processes", None, record)
    assert np.array_equal(clock.date_rounds(record), [[-1, 0, 1, 4], [0.0, 2.0, 7.0, 7.0]])
    resampled, moments = clock.resample(record)
    assert moments[resampled.round].tolist() == [0.0, 0.0, 2.0, 1.0, 3.0, 7.0, 5.0]
    restarted = replace(record, epoch=np.array([0, 0, 0, 0, 1, 0, 1]))
    assert np.array_equal(clock.date_rounds(restarted), [[1, 4], [3.0, 5.0]])
    sampled = find_record_clock(None, "virtual", 0.25, record)
    assert sampled.date_rounds(record)[1].tolist() == [0.0, 0.0, 0.25, 1.0]


def test_costs_add_up_over_agents_and_pieces_up_to_and_including_a_round(tmp_path, monkeypatch):
    monkeypatch.setattr(costs, "_PIECE_ROWS", 2)
    rows = {"a": [[0, 1, 10], [1, 2, 20]], "b": [[1, 4, 400], [3, 8, 800]], "c": [[0, 16, 5000]]}
    costs.write_costs_by_agent(tmp_path, ((agent, np.array(sent)) for agent, sent in rows.items()))
    for read in (read_costs, costs.read_total_costs):
        messages, sizes = read(tmp_path).sent_until(np.arange(-1, 5))
        assert messages.tolist() == [0, 17, 23, 23, 31, 31]
        assert sizes.tolist() == [0, 5010, 5430, 5430, 6230, 6230]


def test_each_mode_has_its_own_clock(tmp_path):
    def find(mode, tick=None, directory=tmp_path):
        return find_record_clock(directory, mode, tick, Record())

    assert find("lockstep") is find("virtual") is find("virtual", directory=None) is None
    write_virtual_start(tmp_path, 77.0)
    assert find("virtual") == RecordClock("virtual", 77.0)
    assert find("virtual", 0.5) == RecordClock("virtual", tick=0.5)
    assert find("processes") == RecordClock("real")
    assert find("processes", 0.5) == RecordClock("real", tick=0.5)


@pytest.mark.parametrize("text", ['{"format": 2, "start": 1}', '{"format": 1, "start": "1"}'])
def test_a_damaged_clock_is_refused(tmp_path, text):
    (tmp_path / "virtual-clock.json").write_text(text)
    with pytest.raises(UserError, match="virtual-clock"):
        find_record_clock(tmp_path, "virtual", None, Record())


def test_a_long_record_is_resampled_at_fewer_moments_that_include_the_last():
    record = build_record("a", range(9000), {"x": np.ones((9000, 1))})
    resampled, moments = RecordClock("real", 1000.0).resample(record)
    assert len(moments) < 9000
    assert moments[resampled.round[[0, -1]]].tolist() == [0, 8999]
