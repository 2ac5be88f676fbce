"""Test how the measurements of long runs are thinned (recorded in fewer rounds), merged and sampled. The
tests lower the size thresholds, so that short runs count as long.
"""

import hashlib
import random
import tracemalloc
from collections import defaultdict

import numpy as np
import pytest

import vicinal
from tests.runner.records import build_record, record_of_rows, rows_of
from vicinal._cli.entry_point import main
from vicinal._results.record.measurements import arrow, downsampling, parquet
from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal.topologies import load_scenario

CONSENSUS = "consensus-ratio-tree-31", ['topology={generator="path", agents=8}']
GOODS = "binary-tree-31", ["topology.agents=4", "mechanism.parameters=eta"]


@pytest.fixture(autouse=True)
def low_thresholds(monkeypatch):
    monkeypatch.setattr("vicinal.topologies._loading.loaded_scenario._COMPLETE_RECORD_VALUES", 500)
    monkeypatch.setattr(downsampling, "FULL_ROUNDS", 20)
    monkeypatch.setattr(downsampling, "FULL_VALUES", 100)
    monkeypatch.setattr(arrow, "ROW_GROUP_SIZE", 700)
    monkeypatch.setattr(parquet, "MERGE_ROWS", 900)
    monkeypatch.setattr(parquet, "_SAMPLE_ABOVE", 2000)


def write_disorderly(folder, seed):
    """Write overlapping batches in random order, and return the sorted rows that they hold."""
    rng, expected, writer = random.Random(seed), {}, parquet.ChunkWriter(folder, "run", limit=300)
    for _ in range(60):
        agent, names = rng.choice("cab"), tuple(rng.sample("xyz", rng.randint(1, 3)))
        epoch, start = rng.choice([0, 2**30]), rng.choice([0, 0, 0, 2**50 * (seed % 2)]) + rng.randrange(900)
        rounds = start + np.arange(rng.randint(1, 80)) * rng.randint(1, 3)
        values = np.array([[rng.random() for _ in names] for _ in rounds])
        writer.append(TelemetryBatch(agent, names, rounds, np.zeros(len(rounds)), values, epoch=epoch))
        expected |= {(epoch, int(rounds[r]), agent, names[k]): v for (r, k), v in np.ndenumerate(values)}
    writer.flush()
    return sorted(expected.items())


def thin_literally(rows):
    kept, series, rounds, values = set(), defaultdict(list), defaultdict(set), defaultdict(int)
    for row in rows:
        epoch, round_, agent, name = row[0]
        if round_ in rounds[epoch] or len(rounds[epoch]) < 20 or values[epoch] < 100:
            rounds[epoch].add(round_)
            values[epoch] += 1
            kept.add(row)
        else:
            series[epoch, agent, name].append(row)
    for own in series.values():
        kept.update(
            own[-3:], {downsampling.next_interval_start(row[0][1]): row for row in reversed(own)}.values()
        )
    return sorted(kept)


def play(problem, out, *overrides, mode="lockstep"):
    result = vicinal.run(problem[0], overrides=[*problem[1], *overrides], out=out, plot=False, **{mode: 1})
    return result, parquet.read_record(out)


@pytest.mark.extended(but=["0", "1"])
@pytest.mark.parametrize("seed", range(4))
def test_merging_and_sampling_in_pieces_match_a_literal_implementation(tmp_path, seed):
    expected = write_disorderly(tmp_path, seed)
    torn = tmp_path / "telemetry" / "part-99999.parquet"
    torn.write_bytes(b"PAR1")
    sample = parquet.read_downsampled_record(tmp_path)
    assert rows_of(sample) == thin_literally(expected) != expected
    assert sample.unreadable == (str(torn),)
    assert rows_of(downsampling.downsample([sample])) == rows_of(sample)
    scanned = [row for piece in sample._scan(0) for row in rows_of(piece) if row[0][0] == 0]
    assert scanned == [row for row in expected if row[0][0] == 0]
    parquet.merge_chunks(tmp_path)
    assert rows_of(parquet.read_record(tmp_path)) == expected
    assert list(torn.parent.iterdir()) == [torn]


def test_a_sample_taken_during_the_merge_matches_a_literal_implementation(tmp_path):
    expected = write_disorderly(tmp_path, 1)
    torn = tmp_path / "telemetry" / "part-99999.parquet"
    torn.write_bytes(b"PAR1")
    sample = parquet.merge_and_sample(tmp_path)
    assert (rows_of(sample), sample.unreadable) == (thin_literally(expected), (str(torn),))
    pieces = [rows_of(piece) for piece in sample._read_pieces()]
    assert [row for piece in pieces for row in piece] == rows_of(parquet.read_record(tmp_path)) == expected
    assert max(map(len, pieces)) > arrow.ROW_GROUP_SIZE
    rounds = [{key[:2] for key, _ in piece} for piece in pieces]
    assert sum(map(len, rounds)) == len(set().union(*rounds))  # no round is split


@pytest.mark.extended(but=["problem0"])
@pytest.mark.parametrize("problem", [CONSENSUS, GOODS])
def test_a_long_run_is_thinned_and_says_so_unless_a_period_is_given(tmp_path, problem):
    full, every_round = play(problem, tmp_path / "full", "record.every=1")
    assert (every_round.thinned_from, full.notices) == (None, [])
    result, record = play(problem, tmp_path / "thin")
    assert rows_of(record) == thin_literally(rows_of(every_round)) != rows_of(every_round)
    assert result.notices == [downsampling.downsampling_notice(record.thinned_from)]
    assert result.to_csv() == full.to_csv()
    assert main(["check", str(tmp_path / "thin")]) == 0


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_record_is_thinned_only_above_the_given_size(tmp_path, mode):
    _, full = play(CONSENSUS, tmp_path / "full", "record.every=1")
    result, record = play(CONSENSUS, tmp_path / "at", f"record.thin_above={len(full)}", mode=mode)
    assert (rows_of(record), result.notices) == (rows_of(full), [])
    _, record = play(CONSENSUS, tmp_path / "above", f"record.thin_above={len(full) - 1}", mode=mode)
    assert rows_of(record) == thin_literally(rows_of(full))


@pytest.mark.extended("starts another program")
@pytest.mark.parametrize("mode", ["virtual", "hosts"])
def test_every_execution_mode_keeps_the_same_rounds(tmp_path, mode):
    expected, reference = play(CONSENSUS, tmp_path / "lockstep")
    result, record = play(CONSENSUS, tmp_path / mode, mode=mode)
    assert rows_of(record) == rows_of(reference)
    assert record.thinned_from == reference.thinned_from is not None
    assert result.numbers == expected.numbers


def test_the_judge_and_the_page_read_every_round_of_a_sampled_record(tmp_path, monkeypatch):
    def save_page(name):
        assert main(["page", str(tmp_path / "sampled"), "--save", str(tmp_path / name)]) == 0
        return hashlib.sha256((tmp_path / name).read_bytes()).digest()

    sampled, _ = play(CONSENSUS, tmp_path / "sampled", "record.every=1")
    page = save_page("sampled.html")
    monkeypatch.setattr(parquet, "_SAMPLE_ABOVE", 10**9)
    whole, _ = play(CONSENSUS, tmp_path / "whole", "record.every=1")
    assert sampled.numbers == whole.numbers
    assert page == save_page("whole.html")


@pytest.mark.extended(but=["overrides0-True", "overrides1-False"])
@pytest.mark.parametrize(
    ("overrides", "thins"),
    [
        ([], True),
        (["record.every=1"], False),
        (["record.thin=false"], False),
        (["record.every=2", "record.thin=true"], True),
    ],
)
def test_a_resolved_scenario_is_thinned_like_its_original(tmp_path, overrides, thins):
    play(("star-9", overrides), tmp_path / "run")
    original, resolved = load_scenario("star-9", overrides), load_scenario(tmp_path / "run" / "resolved.json")
    assert (original._thins_record, resolved._thins_record, resolved.hash) == (thins, thins, original.hash)
    assert not thins or resolved._thin_above == original._thin_above


@pytest.mark.extended("takes over a quarter of a second")
def test_merging_ten_times_the_rounds_takes_no_more_memory(tmp_path, monkeypatch):
    monkeypatch.setattr(arrow, "ROW_GROUP_SIZE", 10_000)
    monkeypatch.setattr(parquet, "MERGE_ROWS", 20_000)

    def peak(chunks):
        (folder := tmp_path / str(chunks)).mkdir()
        writer = parquet.ChunkWriter(folder, "run", limit=10_000)
        for k in range(chunks):
            for agent, pace in (("slow", 1000), ("fast", 9000)):
                rounds = np.arange(k * pace, (k + 1) * pace)
                writer.append(TelemetryBatch(agent, ("x",), rounds, np.zeros(pace), np.ones((pace, 1))))
        tracemalloc.start()
        try:
            parquet.merge_chunks(folder)
            assert parquet.read_downsampled_record(folder).round.max() == 9000 * chunks - 1
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak(80) < 1.5 * peak(8)


@pytest.mark.parametrize(("agents", "whole_rounds"), [("a", 50), ("abcde", 20)])
@pytest.mark.parametrize("piece_rounds", [7, 10, 60])
def test_thinning_starts_after_enough_rounds_and_values_however_they_arrive(
    agents, whole_rounds, piece_rounds
):
    values = np.ones((60, len(agents)))
    rows = rows_of(build_record(agents, range(300, 360), {"x": values, "y": -values}))
    size = piece_rounds * 2 * len(agents)
    thinned = downsampling.downsample(record_of_rows(rows[k : k + size]) for k in range(0, len(rows), size))
    assert rows_of(thinned) == thin_literally(rows)
    assert thinned.thinned_from == downsampling.downsample([thinned]).thinned_from == 300 + whole_rounds


def test_hundreds_of_series_are_thinned_apart():
    record = build_record([f"a{k:03}" for k in range(260)], range(900, 926), {"x": np.ones((26, 260))})
    assert rows_of(downsampling.downsample([record])) == thin_literally(rows_of(record))


@pytest.mark.parametrize("rounds", [20, 40])
def test_a_record_that_loses_no_row_is_not_called_thinned(rounds):
    record = build_record("abcde", range(rounds), {"x": np.ones((rounds, 5))})
    assert downsampling.downsample([record]).thinned_from is None


def test_thinning_needs_both_thresholds_and_keeps_rounds_two_percent_apart():
    sizes = [(20, 100), (19, 100), (20, 99)]
    assert [downsampling.needs_downsampling(*size) for size in sizes] == [True, False, False]
    start = downsampling.next_interval_start(10**9)
    assert downsampling.next_interval_start(start) == pytest.approx(1.02 * start)
