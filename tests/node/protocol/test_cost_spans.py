"""Test that an agent's costs keep every round in little memory."""

import base64
import itertools
import random
import tracemalloc
import zlib

import numpy as np
import pytest

from tests.costs import list_logged_costs
from vicinal.node.protocol import AgentConfig
from vicinal.node.protocol._measuring import cost_spans
from vicinal.node.protocol._measuring.cost_spans import CostSpans, split_packed_rows
from vicinal.node.protocol._measuring.send_log import SendLog


@pytest.fixture
def small_pieces(monkeypatch):
    """Compress 4 spans of 24 bytes together, and expand 5 spans or rows at a time."""
    monkeypatch.setattr(cost_spans, "_BLOCK_BYTES", 4 * 24)
    monkeypatch.setattr(cost_spans, "_PIECE_ROWS", 5)


def create_log(rows=()):
    log = SendLog(AgentConfig("a", "run", ("b",), ("b",), {}, {}))
    for row in rows:
        log.add_costs(*row)
    return log


def draw_rows(spans):
    """Return the rows of so many spans, from round 3 on. Some spans are longer than a piece."""
    lengths = random.Random(spans).choices([1, 1, 2, 12], k=spans)
    costs = [(k % 3, 9 * k) for k, length in enumerate(lengths) for _ in range(length)]
    return [[round_, *cost] for round_, cost in enumerate(costs, 3)]


@pytest.mark.parametrize("spans", [0, 1, 3, 4, 5, 6, 8, 10, 11, 20, 21])
def test_every_row_stays_wherever_blocks_and_pieces_end(small_pieces, spans):
    rows = draw_rows(spans)
    log = create_log(rows)
    for pieces in (list(log.split_costs()), list(split_packed_rows(log.pack_costs(), len(rows) + 3))):
        assert np.concatenate(pieces).tolist() == rows
        assert max(map(len, pieces)) <= 5


def test_spans_are_sliced_as_their_bytes_are(small_pieces):
    data = np.arange(3 * 9, dtype="<i8").tobytes()
    spans = CostSpans(data)
    assert len(spans) == len(data)
    for start, stop in itertools.product([None, 0, 24, 95, 96, 97, 192, 216, 300], repeat=2):
        assert spans[start:stop] == data[start:stop]


def test_a_report_holds_the_columns_of_all_spans(small_pieces):
    log = create_log([k, k % 2, 10 + k] for k in range(2, 11))
    # The first column has the differences of the spans' first rounds, and a last span marks the end.
    columns = [[2, *[1] * 9], [*(k % 2 for k in range(2, 11)), 0], [*range(12, 21), 0]]
    assert zlib.decompress(base64.b64decode(log.pack_costs())) == np.array(columns, "<i8").tobytes()


def test_a_log_returns_to_a_snapshot_inside_a_compressed_block(small_pieces):
    rows = [[k, 1, k] for k in range(14)]
    log = create_log(rows[:6])
    state = log.save()
    for row in rows[6:]:
        log.add_costs(*row)
    restored = create_log()
    restored.restore(state, log.spans)
    assert list_logged_costs(restored).tolist() == rows[:6]
    restored.add_costs(6, 2, 99)
    assert list_logged_costs(restored).tolist() == [*rows[:6], [6, 2, 99]]
    assert list_logged_costs(log).tolist() == rows


def test_costs_are_packed_only_if_the_runner_would_unpack_them(monkeypatch):
    monkeypatch.setattr(cost_spans, "_MAX_UNPACKED_BYTES", 4 * 24 + 16)  # three spans, and the end
    log = create_log([k, 1, k] for k in range(3))
    assert sum(map(len, split_packed_rows(log.pack_costs(), 3))) == 3
    log.add_costs(3, 1, 3)
    assert log.pack_costs() is None


def test_the_costs_of_a_world_take_less_than_a_byte_for_each_round():
    rounds = 12 * 1024
    log = create_log()
    tracemalloc.start()
    try:
        for round_ in range(rounds):
            sends = round_ % 3 == 0  # the two rounds of an action cost nothing
            log.add_costs(round_, 2 * sends, 18 * sends)
        kept, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept < rounds
    assert list_logged_costs(log)[:, 2].sum() == 6 * rounds
