"""Test what the buffer of measurements keeps when it is full, and how it carries long estimates."""

import math

import numpy as np
import pytest

from vicinal._results.record.measurements.batch import decode_batch
from vicinal.broker import codec
from vicinal.node._driver import telemetry
from vicinal.node._driver.telemetry import TelemetryBuffer
from vicinal.node.protocol._measuring.long_estimate import LongEstimate


@pytest.fixture
def buffer():
    return TelemetryBuffer("run", "a", 0, every=1)


def take_batches(buffer, now=0.0, **options):
    return [decode_batch(payload, "a") for payload in buffer.take_due_payloads(now, **options)]


def take_vectors(buffer):
    """Return the last field of each batch: a vector, the row that had it, or None."""
    return [np.asarray(codec.unpack(payload)[-1]).tolist() for payload in buffer.take_due_payloads(0.0)]


def estimate(value):
    return LongEstimate.copy_of(np.array([float(value)]), 2**20)


def publish_rows(buffer, rounds, columns=1):
    for round_ in rounds:
        buffer.add_round(round_, {f"x.{k}": 1.0 for k in range(columns)})
        buffer.take_due_payloads(0.0)


def test_an_unchanged_estimate_refers_to_the_row_that_had_it(buffer):
    assert not buffer.has_new_vector
    for round_, value in enumerate([estimate(5)] + [estimate(7)] * 2):
        buffer.add_round(round_, {"estimate": value, "loss": math.nan})
    assert buffer.has_new_vector
    assert take_vectors(buffer) == [[5], [7], 1]
    assert not buffer.has_new_vector


def test_the_oldest_vectors_give_way_but_their_rows_stay(buffer, monkeypatch):
    monkeypatch.setattr(telemetry, "MAX_VECTOR_BYTES", 2 * len(codec.pack(np.ones(1))))
    for round_ in range(3):
        buffer.add_round(round_, {"estimate": estimate(round_)})
    assert take_vectors(buffer) == [None, [1], [2]]


def test_a_number_and_a_long_estimate_of_the_same_name_keep_their_order(buffer):
    buffer.add_round(0, {"estimate": 3.0})
    buffer.add_round(1, {"estimate": estimate(4)})
    assert take_vectors(buffer) == [[[3]], [4]]


def test_only_the_unusable_values_of_a_row_are_left_out(buffer):
    buffer.add_round(0, {"x": 1.0, "y": math.inf, "two\nlines": 2.0})
    assert not buffer.all_acknowledged
    assert (buffer.skipped, len(buffer.notices)) == (1, 1)
    assert [batch.columns for batch in take_batches(buffer)] == [("x",)]


@pytest.mark.parametrize(("columns", "sizes"), [(64, [4, 1]), (65, [2, 2, 1])])
@pytest.mark.parametrize("restarts", [False, True])
def test_wide_rows_make_shorter_batches(buffer, monkeypatch, columns, sizes, restarts):
    monkeypatch.setattr(telemetry, "MAX_BATCH_ROWS", 4)
    publish_rows(buffer, [0], columns)
    if restarts:
        state = buffer.serialise(1)
        buffer = TelemetryBuffer("run", "a", 1, every=1)
        buffer.restore(state, 1)
    for round_ in range(1, 6):
        buffer.add_round(round_, {f"x.{k}": 1.0 for k in range(columns)})
    assert [len(batch.rounds) for batch in take_batches(buffer) if batch.first] == sizes


def test_a_restart_keeps_all_rows_of_a_buffer_that_wide_rows_have_enlarged(buffer, monkeypatch):
    monkeypatch.setattr(telemetry, "MAX_BUFFER_BYTES", 1000)
    publish_rows(buffer, [0], columns=129)
    publish_rows(buffer, [1])
    restored = TelemetryBuffer("run", "a", 1, every=1)
    restored.restore(buffer.serialise(2), 2)
    assert (len(restored), restored.dropped) == (2, 0)


def test_acknowledged_rows_make_room_for_as_many_new_ones(buffer, monkeypatch):
    row_bytes = len(codec.pack((["x.0"], np.ones(1), np.ones(1), np.ones((1, 1)))))
    monkeypatch.setattr(telemetry, "MAX_BUFFER_BYTES", 3 * row_bytes)
    publish_rows(buffer, range(3))
    buffer.drop_acknowledged((0, 0), 2)
    publish_rows(buffer, range(3, 6))
    assert buffer.dropped == 1
    buffer.discard()
    assert buffer.all_acknowledged


@pytest.mark.parametrize(("acknowledged", "times"), [(0, [5, 15]), (1, [5, 15, 25])])
def test_only_progress_of_the_recorder_resets_the_backoff(buffer, acknowledged, times):
    publish_rows(buffer, range(2))
    repeated = []
    for now in range(30):
        if now == 6:
            buffer.drop_acknowledged((0, 0), acknowledged)
        if buffer.take_due_payloads(now):
            repeated.append(now)
    assert repeated == times


def test_the_end_is_marked_once_and_takes_one_row_number(buffer):
    publish_rows(buffer, range(2))
    assert [(batch.first, batch.last) for batch in take_batches(buffer, last=True)] == [(2, True)]
    buffer.add_round(2, {"x": 1.0})
    assert [(batch.first, batch.last) for batch in take_batches(buffer, last=True)] == [(3, False)]
    assert take_batches(TelemetryBuffer("run", "a", 0, every=0), last=True) == []
