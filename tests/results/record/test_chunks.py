"""Test that the recorder joins its files as it goes, and that readers and kills do not notice."""

import math
import os
import threading
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

from vicinal._results.record.measurements import arrow, chunks, parquet
from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal._results.record.measurements.chunks import Chunk, ChunkJoiner
from vicinal._results.record.measurements.parquet import ChunkWriter, merge_chunks, read_record


class Killed(BaseException):
    pass


@pytest.fixture
def early_joins(monkeypatch):
    """Join three files as soon as there are four."""
    monkeypatch.setattr(chunks, "_JOIN_FROM", 4)
    monkeypatch.setattr(chunks, "_JOINED_AT_ONCE", 3)


def write(writer, rounds):
    for k in rounds:
        writer.write([TelemetryBatch("ab"[k % 2], ("x",), np.array([k]), np.zeros(1), np.array([[k / 7]]))])


def names_in(directory):
    return sorted(os.listdir(directory / "telemetry"))


def test_files_stay_few_and_a_row_is_copied_once_for_each_tenfold_growth(monkeypatch):
    files, copied, count = [], [], 2000

    def join(self, chosen):
        start = files.index(chosen[0])
        files[start : start + len(chosen)] = [Chunk(chosen[0].first, chosen[-1].last, None)]
        copied.append(chosen[-1].last - chosen[0].first + 1)

    monkeypatch.setattr(chunks, "list_chunks", lambda folder: files)
    monkeypatch.setattr(ChunkJoiner, "_join", join)
    joiner = ChunkJoiner(Path(), in_background=False)
    for k in range(count):
        files.append(Chunk(k, k, None))
        joiner.join_if_due()
        assert len(files) < 60
    assert count < sum(copied) <= count * math.log10(count)


def test_joined_files_hold_each_row_once_in_its_order(tmp_path, early_joins):
    write(ChunkWriter(tmp_path, "r"), range(7))
    write(ChunkWriter(tmp_path, "r"), range(7, 12))  # a restarted recorder
    record = read_record(tmp_path)
    assert record.value.tolist() == [k / 7 for k in range(12)]
    assert [record.agents[k] for k in record.agent] == list("ab" * 6)
    assert len(names_in(tmp_path)) < 4
    assert pq.read_metadata(tmp_path / "telemetry" / names_in(tmp_path)[0]).num_row_groups == 1


@pytest.mark.parametrize(
    "step", ["os.fsync", "vicinal._results.record.measurements.chunks.remove_replaced_chunks"]
)
def test_a_kill_during_a_join_loses_and_doubles_nothing(tmp_path, early_joins, monkeypatch, step):
    def kill(*_):
        patch.setattr(Path, "unlink", lambda path: None)  # a killed process removes no temporary file
        raise Killed

    with monkeypatch.context() as patch:
        patch.setattr(step, kill)
        with pytest.raises(Killed):
            write(ChunkWriter(tmp_path, "r"), range(4))
    assert len(names_in(tmp_path)) == 5
    assert read_record(tmp_path).round.tolist() == [0, 1, 2, 3]
    merge_chunks(tmp_path)
    assert os.listdir(tmp_path) == ["telemetry.parquet"]
    assert read_record(tmp_path).round.tolist() == [0, 1, 2, 3]


def test_a_damaged_file_is_left_alone_and_named(tmp_path, early_joins):
    writer = ChunkWriter(tmp_path, "r")
    write(writer, range(2))
    (torn := tmp_path / "telemetry" / "part-00001.parquet").write_bytes(b"PAR1")
    write(writer, range(2, 6))
    assert "part-00003-00005.parquet" in names_in(tmp_path)
    record = read_record(tmp_path)
    assert (record.round.tolist(), record.unreadable) == ([0, 2, 3, 4, 5], (str(torn),))


def test_a_joined_file_says_that_a_later_part_of_it_is_thinned(tmp_path, early_joins, monkeypatch):
    monkeypatch.setattr(arrow, "ROW_GROUP_SIZE", 1)
    writer, one = ChunkWriter(tmp_path, "r"), np.zeros(1, np.int64)
    for k, thinned_from in enumerate([None, None, 2, None]):
        columns = one, one, one + k, one * 0.0, one, one * 0.0
        writer._write_record(parquet.Record("r", ("a",), ("x",), *columns, thinned_from=thinned_from))
    assert (len(names_in(tmp_path)), read_record(tmp_path).thinned_from) == (2, 2)


def test_a_reader_keeps_its_rows_while_their_files_are_joined(tmp_path, early_joins, monkeypatch):
    monkeypatch.setattr(parquet, "_SAMPLE_ABOVE", 0)
    monkeypatch.setattr(parquet, "MERGE_ROWS", 1)
    writer, count_rows = ChunkWriter(tmp_path, "r"), parquet.count_rows
    write(writer, range(3))

    def join_and_count(*arguments):
        write(writer, [3])
        return count_rows(*arguments)

    monkeypatch.setattr(parquet, "count_rows", join_and_count)
    record = parquet.read_downsampled_record(tmp_path)
    assert "part-00000.parquet" not in names_in(tmp_path)
    assert (record.round.tolist(), record.unreadable) == ([0, 1, 2], ())


def test_a_slow_join_delays_neither_new_chunks_nor_the_end(tmp_path, early_joins, monkeypatch):
    writer = ChunkWriter(tmp_path, "r", joins_in_background=True)
    may_read, open_file = threading.Event(), arrow.open_parquet_file
    monkeypatch.setattr(arrow, "open_parquet_file", lambda path: may_read.wait(30) and open_file(path))
    write(writer, range(5))
    writer._joiner._is_closed = True
    may_read.set()
    writer.close()
    assert names_in(tmp_path) == [f"part-0000{k}.parquet" for k in range(5)]


def test_chunks_are_ordered_by_number_beyond_five_digits(tmp_path):
    for name in ("part-100000", "part-99999", "part-99980-99998", "part-99990"):
        (tmp_path / f"{name}.parquet").touch()
    assert [chunk.last for chunk in chunks.list_chunks(tmp_path)] == [99998, 99999, 100000]


def test_files_are_joined_even_if_the_system_refuses_a_thread(tmp_path, early_joins, monkeypatch):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    writer = ChunkWriter(tmp_path, "r", joins_in_background=True)
    write(writer, range(4))
    writer.close()
    assert (len(names_in(tmp_path)), read_record(tmp_path).round.tolist()) == (2, [0, 1, 2, 3])


@pytest.mark.parametrize("read", [read_record, parquet.read_downsampled_record])
def test_an_unfinished_record_has_only_the_later_of_two_rows(tmp_path, read):
    writer = ChunkWriter(tmp_path, "r")
    write(writer, [0, 2])
    writer.write([TelemetryBatch("a", ("x",), np.array([0]), np.zeros(1), np.array([[5.0]]))])
    assert read(tmp_path).value.tolist() == [5.0, 2 / 7]
    merge_chunks(tmp_path)
    assert read(tmp_path).value.tolist() == [5.0, 2 / 7]


def test_the_name_of_the_merged_file_is_on_the_disk_before_any_chunk_goes(tmp_path, monkeypatch):
    write(ChunkWriter(tmp_path, "r"), range(2))
    synced = []

    def note_files(folder):
        synced.append(sorted(path.name for path in folder.rglob("*.parquet")))

    monkeypatch.setattr(parquet, "sync_directory", note_files)
    merge_chunks(tmp_path)
    assert synced == [["part-00000.parquet", "part-00001.parquet", "telemetry.parquet"]]
