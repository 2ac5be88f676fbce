"""Compare the sorting, joining and reading of records with plain lists and dicts."""

import random
from dataclasses import replace

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.runner.records import build_record, record_of_rows, rows_of
from vicinal._results.record.measurements.arrow import write_pieces
from vicinal._results.record.measurements.parquet import read_record_files
from vicinal._results.record.measurements.sorted_scan import SortedScan, count_rows
from vicinal.interface._run_data.record import Record, concatenate_records, sort_rows


def draw_rows(seed, count, epochs=(0, 1, 2), rounds=range(4)):
    rng = random.Random(seed)
    return [(tuple(map(rng.choice, (epochs, rounds, "ab", "xy"))), rng.random()) for _ in range(count)]


# With two agents and two names, the larger cases have over 2**63 and over 2**64 possible keys.
@pytest.mark.parametrize(("last_epoch", "last_round"), [(2, 3), (2**10, 2**51), (2**30, 2**52)])
def test_sorting_keeps_the_last_of_equal_rows(last_epoch, last_round):
    rows = draw_rows(0, 60, (0, 1, last_epoch), (0, 1, last_round))
    for ordered in (rows, sorted(rows)):
        assert rows_of(sort_rows(record_of_rows(ordered))) == sorted(dict(ordered).items())


def test_joined_records_keep_their_rows_and_the_start_of_thinning():
    rows = [((0, 9, "b", "y"), 1.0), ((0, 5, "a", "x"), 2.0), ((0, 7, "a", "z"), 3.0)]
    pieces = [
        replace(record_of_rows([row]), thinned_from=k) for row, k in zip(rows, (9, 5, None), strict=True)
    ]
    joined = concatenate_records([Record(), *pieces])
    assert (joined.run, rows_of(joined), joined.thinned_from) == ("run", rows, 5)


@pytest.mark.parametrize("piece_rows", [1, 12, 100])
def test_a_scan_yields_every_row_once_in_pieces_of_whole_rounds(tmp_path, piece_rows):
    chunks = [
        draw_rows(0, 30),
        draw_rows(1, 5, [1], [2]),
        draw_rows(2, 9, [1]),
        draw_rows(3, 4, [2], range(9)),
    ]
    files = [tmp_path / f"{k}.parquet" for k in range(5)]
    for rows, path in zip(chunks, files, strict=False):
        write_pieces([record_of_rows(rows)], path)
    files[-1].write_text("damaged")
    scan = SortedScan(files, piece_rows)
    pieces = list(map(rows_of, scan))
    expected = dict(row for rows in chunks for row in rows)
    assert [row for piece in pieces for row in piece] == sorted(expected.items())
    assert sum(len({key[:2] for key, _ in piece}) for piece in pieces) == len({key[:2] for key in expected})
    assert all(0 < len(piece) <= 2 * piece_rows + 8 for piece in pieces)
    assert (count_rows(files), scan.unreadable) == (48, [str(files[-1])])


def test_a_sample_is_scanned_in_its_last_epoch_by_default():
    pieces = [record_of_rows(draw_rows(0, 3, [epoch])) for epoch in range(3)]
    sample = replace(concatenate_records(pieces), _read_pieces=pieces.__iter__)
    assert [piece.epochs for piece in sample._scan()] == [(2,)]
    assert [piece.epochs for piece in sample._scan(1)] == [(1,)]


def test_the_latest_vector_is_the_last_complete_one_of_the_last_epoch():
    nan = np.nan
    entries = {"x.0": [[1, 2], [3, 4], [5, nan], [7, nan]], "x.1": [[1, 2], [4, nan], [6, 8], [nan, nan]]}
    record = build_record("ab", range(4), {**entries, "y": np.zeros((4, 2))})
    record = replace(record, epoch=np.minimum(record.round, 1))
    assert record.latest_vectors("x") == {"a": [5, 6]}


def test_a_dot_in_a_name_does_not_make_a_vector():
    record = build_record("a", [0], {"loss": [[1]], "loss.test": [[2]], "x": [[3]], "x.0": [[4]]})
    assert record.measurements == ("loss", "loss.test", "x")
    assert record.latest_vectors("x") == {"a": [3]}


@pytest.mark.parametrize("values", [[0.5, None, 2.0], np.float32([0.5, 1.0, 2.0])])
def test_a_record_that_another_tool_has_rewritten_is_read(tmp_path, values):
    path = tmp_path / "record.parquet"
    write_pieces([replace(build_record("abc", [4], {"x": [[1, 1, 1]]}), thinned_from=4)], path)
    table = pq.read_table(path).set_column(6, "value", pa.array(values))
    table = table.set_column(1, "agent", pa.array(["c", "a", "b"]).dictionary_encode())
    with pq.ParquetWriter(path, table.schema) as writer:
        writer.write_table(table.slice(0, 0))
        writer.write_table(table)
    record = read_record_files([path])
    assert (record.run, record.agents, record.thinned_from) == ("run", ("a", "b", "c"), 4)
    assert record.latest("x") == {i: x for i, x in zip("cab", values, strict=True) if x is not None}
