"""Tests of batching, retransmitting and restoring telemetry."""

import math

import pytest

from vicinal._results.record.measurements.batch import decode_batch
from vicinal.broker.codec import Malformed, pack
from vicinal.node._driver import telemetry as module
from vicinal.node._driver.telemetry import TelemetryBuffer


def batches(telemetry, now=0.0, **how):
    return [decode_batch(payload, "a") for payload in telemetry.take_due_payloads(now, **how)]


def rows(batches):
    """Return the sequence numbers of the measurement rows in these telemetry batches."""
    return [row for batch in batches for row in range(batch.first, batch.next_sequence_number)]


def test_rows_under_the_same_columns_share_a_batch_and_new_columns_open_another():
    telemetry = TelemetryBuffer("r", "a", 0, every=1)
    telemetry.add_round(3, {"xi": 0.5})
    telemetry.add_round(4, {"x": 1.0, "p": 2.0})
    telemetry.add_round(5, {"x": 1.5, "p": 2.5})
    first, second = batches(telemetry)
    assert (first.columns, first.rounds.tolist(), first.values.tolist()) == (("xi",), [3], [[0.5]])
    assert (second.columns, second.rounds.tolist()) == (("x", "p"), [4, 5])
    assert second.values.tolist() == [[1.0, 2.0], [1.5, 2.5]]
    assert batches(telemetry) == []


def test_last_batch_is_marked_even_when_empty():
    telemetry = TelemetryBuffer("r", "a", 0, every=1)
    (end,) = batches(telemetry, last=True)
    assert end.last
    assert end.value_count == 0


def test_recording_period_thins_rows_but_keeps_one_time_values():
    telemetry = TelemetryBuffer("r", "a", 0, every=10)
    telemetry.add_round(7, {"N": 31.0})
    for round_ in range(8, 31):
        telemetry.add_round(round_, {"x": 1.0})
    facts, thinned = batches(telemetry)
    assert facts.rounds.tolist() == [7]
    assert thinned.rounds.tolist() == [8, 10, 20, 30]


def test_period_zero_records_nothing_but_keeps_the_latest_values():
    telemetry = TelemetryBuffer("r", "a", 0, every=0)
    telemetry.add_round(1, {"x": 1.0})
    assert batches(telemetry) == []
    assert telemetry.latest == {"x": 1.0}


def test_a_row_that_is_not_finite_is_counted_and_left_out():
    telemetry = TelemetryBuffer("r", "a", 0, every=1)
    telemetry.add_round(1, {"x": math.inf})
    telemetry.add_round(2, {"x": math.nan})
    assert telemetry.skipped == 2
    assert batches(telemetry) == []


# Tests that an agent retransmits its measurements until the recorder acknowledges them


def measured(count, epoch=0, life=0, every=1):
    telemetry = TelemetryBuffer("r", "a", life, every)
    telemetry.begin_stream(epoch)
    for round_ in range(count):
        telemetry.add_round(round_, {"x": float(round_)})
    return telemetry


def test_batch_is_republished_after_a_disconnect_until_acknowledged():
    telemetry = measured(3)
    assert rows(batches(telemetry)) == [0, 1, 2]
    assert batches(telemetry, 1.0) == []
    telemetry.mark_for_retransmission()
    assert rows(batches(telemetry, 1.0)) == [0, 1, 2]
    telemetry.drop_acknowledged((0, 0), 3)
    assert telemetry.all_acknowledged
    telemetry.mark_for_retransmission()
    assert batches(telemetry, 1.0) == []


def test_unacknowledged_batch_is_republished_with_backoff():
    telemetry = measured(2)
    seen = [tenth / 10 for tenth in range(1000) if batches(telemetry, tenth / 10)]
    assert seen == [0.0, 5.0, 15.0, 35.0, 75.0]


def test_partial_acknowledgement_keeps_the_other_rows():
    telemetry = measured(3)
    batches(telemetry)
    telemetry.add_round(3, {"x": 3.0})
    batches(telemetry)
    telemetry.drop_acknowledged((0, 0), 3)
    telemetry.mark_for_retransmission()
    assert rows(batches(telemetry)) == [3]


def test_buffer_is_bounded_and_dropped_rows_are_counted_and_announced(monkeypatch):
    monkeypatch.setattr(module, "MAX_BUFFER_BYTES", 30_000)
    telemetry = TelemetryBuffer("r", "a", 0, every=1)
    for round_ in range(5000):
        telemetry.add_round(round_, {"x": 1.0})
    kept = batches(telemetry)
    assert sum(batch.values.nbytes for batch in kept) < 30_000
    assert telemetry.dropped == kept[0].first > 3000
    assert {batch.floor for batch in kept} == {kept[0].first}
    assert rows(kept) == list(range(telemetry.dropped, 5000))


def test_nothing_is_kept_when_nobody_records():
    telemetry = measured(10)
    telemetry.discard()
    assert telemetry.all_acknowledged
    assert batches(telemetry, 1e9) == []


def test_restart_resumes_row_numbers_and_resends_unacknowledged_rows():
    before = measured(5, every=2)
    # Every second round is recorded, so the telemetry rows 0, 1 and 2 belong to the rounds 0, 2 and 4.
    assert rows(batches(before)) == [0, 1, 2]
    state = before.serialise()
    before.add_round(6, {"x": 6.0})
    after = TelemetryBuffer("r", "a", 1, every=2)
    after.restore(state)
    for round_ in (5, 6, 7, 8):
        after.add_round(round_, {"x": float(round_)})
    kept, new = batches(after)
    assert (kept.stream_id, rows([kept]), new.stream_id, rows([new])) == ((0, 0), [0, 1, 2], (0, 0), [3, 4])
    assert new.rounds.tolist() == [6, 8]


def test_rows_recomputed_after_a_restart_are_dropped_if_already_stored():
    telemetry = TelemetryBuffer("r", "a", 1, every=1)
    telemetry.restore(None)
    telemetry.drop_acknowledged((0, 0), 4)
    for round_ in range(6):
        telemetry.add_round(round_, {"x": 1.0})
    assert rows(batches(telemetry)) == [4, 5]


def test_new_epoch_restarts_numbering_and_earlier_rows_are_still_published():
    telemetry = measured(2, life=7)
    telemetry.begin_stream(1)
    telemetry.add_round(0, {"x": 0.0})
    old, new = batches(telemetry)
    assert (old.stream_id, rows([old])) == ((0, 7), [0, 1])
    assert (new.stream_id, rows([new])) == ((1, 7), [0])
    telemetry.drop_acknowledged((0, 7), 2)
    assert not telemetry.all_acknowledged


@pytest.mark.parametrize("state", [b"", b"\xc1", pack((1, 2, 3))])
def test_invalid_state_is_refused(state):
    with pytest.raises(Malformed):
        TelemetryBuffer("r", "a", 0, every=1).restore(state)


def test_protocol_that_measures_in_odd_rounds_is_recorded_with_an_even_period():
    telemetry = TelemetryBuffer("run", "a", 0, 10)
    for round_ in range(3, 40, 2):
        telemetry.add_round(round_, {"x": 1.0})
    (payload,) = telemetry.take_due_payloads(0.0)
    assert decode_batch(payload, "a").rounds.tolist() == [3, 11, 21, 31]


@pytest.mark.extended(but=["65"])
@pytest.mark.parametrize("columns", [65, 2003, 8192])
def test_wide_rows_fit_messages_and_survive_a_restart(columns):
    before, after = TelemetryBuffer("r", "a", 0, every=1), TelemetryBuffer("r", "a", 1, every=1)
    record = {f"c{k:063}": float(k) for k in range(columns)}
    for round_ in range(260):  # more rounds than a lockstep run buffers between two writes
        before.add_round(round_, record)
    after.restore(before.serialise())
    received = batches(after)
    assert rows(received) == list(range(260))
    assert received[-1].values[-1].tolist() == list(record.values())
