"""Test how lockstep merges its chunks without sorting them. Low thresholds make short runs count as long."""

import errno
import random
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import networkx as nx
import numpy as np
import pyarrow.parquet as pq
import pytest

import vicinal
from tests.runner.records import build_record, rows_of
from vicinal._results.record.measurements import arrow, chunks, downsampling, parquet
from vicinal._results.record.recording import lockstep_recorder
from vicinal.mechanisms.consensus._protocol import vectorised
from vicinal.mechanisms.consensus.mechanism import Consensus

ACCELERATED = {"name": "consensus", "primitive": "metropolis", "accelerate": True}
RATIO = {"name": "consensus", "primitive": "ratio"}
FLUSH_VALUES = 300


@pytest.fixture(autouse=True)
def low_thresholds(monkeypatch):
    monkeypatch.setattr(lockstep_recorder, "_FLUSH_VALUES", FLUSH_VALUES)
    monkeypatch.setattr(downsampling, "FULL_ROUNDS", 20)
    monkeypatch.setattr(downsampling, "FULL_VALUES", 100)
    monkeypatch.setattr(arrow, "ROW_GROUP_SIZE", 130)
    monkeypatch.setattr(parquet, "_SAMPLE_ABOVE", 500)


def average(out, mechanism, seed=0, weights=None, **overrides):
    """Average on a path, and return the result and the stored record."""
    graph = nx.path_graph(
        12 if mechanism is ACCELERATED else 6
    )  # thinning drops none of the first 100 rounds
    rng = random.Random(seed)
    result = vicinal.run(
        graph,
        mechanism,
        private={i: rng.random() for i in graph},
        environment={"weights": weights} if weights else {},
        overrides={f"record.{key}": value for key, value in overrides.items()}
        | {"stopping.tolerance": 1e-12},
        lockstep=True,
        plot=False,
        out=out,
        warn=lambda notice: None,
    )
    return result, parquet.read_record(out)


def run_singly_and_merge_by_reading(monkeypatch):
    monkeypatch.setattr(vectorised, "fits", lambda config: False)
    monkeypatch.setattr(lockstep_recorder.LockstepRecorder, "merge", lambda self: None)
    monkeypatch.setattr(downsampling, "_drop_inner_rounds", lambda piece: piece)


@pytest.mark.extended(but=["0-thinned", "1-complete"])
@pytest.mark.parametrize("kept", ["thinned", "complete"])
@pytest.mark.parametrize("seed", range(8))
def test_arrays_leave_the_record_and_the_numbers_of_single_agents(tmp_path, monkeypatch, seed, kept):
    rng = random.Random(seed)
    weights = dict(enumerate([1.0, *rng.choices([0.0, 0.01, 30.0], k=11)])) if seed % 4 == 2 else None
    problem = ACCELERATED if seed % 2 == 0 else RATIO, seed, weights
    settings = {"thin_above": rng.choice([0, 700]) if kept == "thinned" else 10**6}
    with monkeypatch.context() as patch:
        patch.setattr(parquet, "SortedScan", Mock(side_effect=AssertionError("the chunks are read back")))
        result, record = average(tmp_path / "arrays", *problem, **settings)
    run_singly_and_merge_by_reading(monkeypatch)
    expected, expected_record = average(tmp_path / "singly", *problem, **settings)
    assert rows_of(record) == rows_of(expected_record)
    assert record.thinned_from == expected_record.thinned_from
    assert (record.thinned_from is None) == (kept == "complete")
    assert result.numbers == expected.numbers
    assert result.notices == expected.notices
    assert not (tmp_path / "arrays" / "telemetry").exists()


def test_a_complete_record_is_converted_to_arrow_once(tmp_path, monkeypatch):
    to_table = Mock(wraps=arrow._to_table)
    monkeypatch.setattr(arrow, "_to_table", to_table)
    _, record = average(tmp_path / "run", ACCELERATED, every=1)
    assert to_table.call_count > 1
    assert sum(len(call.args[0]) for call in to_table.call_args_list) == len(record)


def test_a_judge_that_needs_every_round_gets_no_sample(tmp_path, monkeypatch):
    judged = []
    judge = Consensus.judge
    monkeypatch.setattr(Consensus, "judge_accepts_sampled_record", False)
    monkeypatch.setattr(Consensus, "judge", lambda self, run: judged.append(run.record) or judge(self, run))
    _, record = average(tmp_path / "run", ACCELERATED, every=1)
    assert rows_of(judged[0]) == rows_of(record)


@pytest.mark.extended(but=["joined chunks"])
@pytest.mark.parametrize("trouble", ["joined chunks", "a full disk"])
def test_the_usual_merge_takes_over_where_chunks_cannot_be_concatenated(tmp_path, monkeypatch, trouble):
    _, expected = average(tmp_path / "calm", ACCELERATED, every=1)
    if trouble == "joined chunks":
        monkeypatch.setattr(chunks, "_JOIN_FROM", 3)
        monkeypatch.setattr(chunks, "_JOINED_AT_ONCE", 2)
    else:
        monkeypatch.setattr(parquet, "concatenate_files", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    result, record = average(tmp_path / "troubled", ACCELERATED, every=1)
    assert result.passed
    assert rows_of(record) == rows_of(expected)
    assert [path.name for path in (tmp_path / "troubled").glob("*telemetry*")] == ["telemetry.parquet"]


def write_chunks(folder, spans):
    """Write a chunk for each range of rounds. Each has other names, and thus other dictionaries."""
    records = [
        build_record("ab", rounds, {f"x{k}": np.random.default_rng(k).random((len(rounds), 2))})
        for k, rounds in enumerate(spans)
    ]
    writer = parquet.ChunkWriter(folder, "run")
    return [writer._write_record(record) for record in records], records


def test_a_concatenated_file_has_the_rows_and_the_statistics_of_its_sources(tmp_path):
    paths, records = write_chunks(tmp_path, [range(3), range(3, 1200), range(1200, 1210)])
    arrow.concatenate_files(paths, tmp_path / "all.parquet")
    record = parquet.read_record_files([tmp_path / "all.parquet"])
    assert rows_of(record) == [row for each in records for row in rows_of(each)]
    last_rounds = pq.read_table(tmp_path / "all.parquet", filters=[("round", ">=", 1209)])
    assert last_rounds["value"].to_pylist() == records[-1].value[-2:].tolist()


def flip_a_value(path):
    content = bytearray(path.read_bytes())
    values = pq.read_metadata(path).row_group(0).column(6)
    content[values.data_page_offset + values.total_compressed_size - 1] ^= 255
    return content


DAMAGES = {
    "page": flip_a_value,
    "end": lambda path: path.read_bytes()[:-20],
    "footer": lambda path: path.read_bytes()[:-20] + path.read_bytes()[-8:],
}


@pytest.mark.extended(but=["page"])
@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_chunk_costs_only_its_own_rows(tmp_path, monkeypatch, damage):
    _, whole = average(tmp_path / "calm", ACCELERATED, every=1)
    write, lost = parquet.ChunkWriter._write_record, []

    def write_and_damage(self, record):
        path = write(self, record)
        if self.parts == 2:
            lost.extend(rows_of(record))
            path.write_bytes(DAMAGES[damage](path))
        return path

    monkeypatch.setattr(parquet.ChunkWriter, "_write_record", write_and_damage)
    result, record = average(tmp_path / "damaged", ACCELERATED, every=1)
    assert result.passed
    assert lost
    assert rows_of(record) == [row for row in rows_of(whole) if row not in lost]
    assert [Path(name).name for name in record.unreadable] == ["part-00001.parquet"]


@pytest.mark.parametrize("thin", [False, True])
def test_chunks_that_share_a_round_are_left_to_the_usual_merge(tmp_path, thin):
    paths, records = write_chunks(tmp_path, [range(3), range(2, 5)])
    written = parquet.SortedChunks(tmp_path)
    for path, record in zip(paths, records, strict=True):
        written.add(path, record)
    assert written.merge(thin=thin) is None
    assert parquet.list_record_files(tmp_path) == paths


KILLED_RUN = f"""
import os, signal, sys
from tests.results.record.test_lockstep_merge import ACCELERATED, average, lockstep_recorder

def record_or_die(self, round_, messages, record=lockstep_recorder.LockstepRecorder.record_round):
    if round_ == 80:
        os.kill(os.getpid(), signal.SIGKILL)
    record(self, round_, messages)

lockstep_recorder._FLUSH_VALUES = {FLUSH_VALUES}
lockstep_recorder.LockstepRecorder.record_round = record_or_die
average(sys.argv[1], ACCELERATED)
"""


@pytest.mark.extended("starts a process")
@pytest.mark.processes
def test_a_killed_run_leaves_all_but_its_last_buffer(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    killed = subprocess.run([sys.executable, "-c", KILLED_RUN, tmp_path / "killed"], check=False, timeout=120)
    assert killed.returncode == -9
    left = rows_of(parquet.read_record(tmp_path / "killed"))
    _, whole = average(tmp_path / "whole", ACCELERATED)
    measured = [row for row in rows_of(whole) if row[0][1] < 79]  # round 80 brings the measurements of 79
    assert left == measured[: len(left)]
    assert len(measured) - FLUSH_VALUES < len(left)
    assert len(measured) > 2 * FLUSH_VALUES
