"""Test that a run whose record could not be written claims no counts to the tolerance."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

import vicinal
from vicinal._base.notice import Notice
from vicinal._cli.entry_point import main
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal._results.record.measurements.parquet import ChunkWriter, RecordError
from vicinal._results.record.recording import lockstep_recorder
from vicinal._results.record.run_files.earlier_words import recognise_case
from vicinal.interface._run_data.record import select_rows
from vicinal.runner._check.run_checks import check_stop_round, verify_run_directory

COUNTS = ("rounds_to_tolerance", "bytes_to_tolerance", "seconds_to_tolerance")
QUIET = {"plot": False, "out": False, "warn": lambda notice: None}


def return_to_zero(config):
    """The estimate is right at first, then wrong, and stays right from round 14 on."""
    for round_ in range(20):
        yield vicinal.Say(1, record={"estimate": float(10 <= round_ < 14)}, takes=0.3)
    return 0.0


def run_function(mode, **options):
    return vicinal.run([(0, 1)], return_to_zero, expected=0.0, **{mode: True}, **QUIET, **options)


def run_consensus():
    return vicinal.run("consensus-ratio-tree-31", overrides=["topology.agents=3"], lockstep=True, **QUIET)


@pytest.fixture
def fill_disk(monkeypatch):
    """Return a function after which a record has room for only one chunk, of at least so many values."""

    def fill(values):
        create, write = ChunkWriter.__init__, ChunkWriter._write_record

        def write_once(writer, record):
            if writer.parts:
                raise RecordError("cannot write it: No space left on device")
            return write(writer, record)

        monkeypatch.setattr(lockstep_recorder, "_FLUSH_VALUES", values)
        monkeypatch.setattr(ChunkWriter, "__init__", lambda *arguments: create(*arguments, values))
        monkeypatch.setattr(ChunkWriter, "_write_record", write_once)

    return fill


def list_failed_checks(result):
    return [
        check.name for check in verify_run_directory(Path(result.run_dir)).lines if check.verdict == "fail"
    ]


def store_counts(result, **counts):
    path = Path(result.run_dir) / "result.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | counts))


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_full_disk_leaves_no_counts(fill_disk, mode):
    assert run_function(mode).rounds_to_tolerance == 14
    fill_disk(6)
    # Ignoring the notice must not bring the counts back.
    result = run_function(mode, overrides={"notices.ignore": ["incomplete-record"]})
    assert result.passed
    assert [result.numbers[name] for name in COUNTS] == [None] * 3
    assert list_failed_checks(result) == []
    assert load_recorded_run(Path(result.run_dir)).judged().rounds_to_tolerance is None


def test_a_run_that_only_lacks_an_agents_last_rows_keeps_its_counts(monkeypatch):
    notice = Notice("incomplete-record", "the record is incomplete: the last batch of 1 did not arrive")
    monkeypatch.setattr(lockstep_recorder.LockstepRecorder, "merge", lambda recorder: recorder._warn(notice))
    result = run_function("lockstep")
    assert notice in result.notices
    assert (result.rounds_to_tolerance, result.bytes_to_tolerance) == (14, 28)  # two bytes in each round
    assert load_recorded_run(Path(result.run_dir)).judged().rounds_to_tolerance == 14


def test_check_passes_the_counts_that_an_earlier_version_stored_for_such_a_run(fill_disk):
    whole = run_function("lockstep")
    fill_disk(6)
    cut = run_function("lockstep")
    for result in (whole, cut):
        store_counts(result, rounds_to_tolerance=1, bytes_to_tolerance=2)
    assert list_failed_checks(cut) == []
    assert list_failed_checks(whole) == ["stored-result"]


def test_bundled_consensus_gives_no_count_either(fill_disk):
    whole = run_consensus()
    rounds = load_recorded_run(Path(whole.run_dir)).record.round
    assert whole.rounds_to_tolerance
    fill_disk(int((rounds < rounds.max()).sum()))  # the count could still be read from the record
    cut = run_consensus()
    assert cut.rounds_to_tolerance is None
    assert list_failed_checks(cut) == []
    (Path(cut.run_dir) / "telemetry.parquet").unlink()  # as if the recorder had never started
    assert list_failed_checks(cut) == []


def test_agents_whose_rows_end_in_different_rounds_have_still_stopped_together():
    run = load_recorded_run(Path(run_consensus().run_dir))
    run = replace(run, record=select_rows(run.record, (run.record.agent > 0) | (run.record.round < 9)))
    runs = (run, replace(run, _has_failed_record=True))
    assert [check_stop_round(x, lambda result: True).verdict for x in runs] == ["fail", "pass"]
    assert [x.missing_rounds() is None for x in runs] == [True, False]


@pytest.mark.parametrize(
    ("text", "has_failed"),
    [
        ("the record is incomplete: cannot write a: File too large; the run goes on unrecorded", True),
        ("the recorder failed: cannot write a: File too large; the run continues unrecorded", True),
        ("the recorder ended with code 1; the run continues, its record is incomplete", True),
        ("the recorder did not end; the record may be incomplete", True),
        ("the recorder never became ready; the run is not recorded", True),
        ("the record is incomplete: 7 rows of a are missing; buffers overflowed while the recorder", True),
        ("the record is incomplete: the last batch of a did not arrive", False),
        ("the recorder was killed by signal 9 and is restarting", False),
    ],
)
def test_the_notices_of_version_0_19_tell_whether_the_record_has_failed(text, has_failed):
    assert (recognise_case(text) == "failed-record") == has_failed


@pytest.mark.extended("draws a figure")
@pytest.mark.parametrize("command", ["export --table=record", "show", "plot"])
def test_whoever_reads_an_incomplete_record_is_told(fill_disk, caplog, command):
    whole = run_function("lockstep")
    fill_disk(6)
    ignored = run_function("lockstep", overrides={"notices.ignore": ["incomplete-record"]})
    for result, is_told in [(whole, False), (ignored, False), (run_function("lockstep"), True)]:
        caplog.clear()
        assert main([*command.split(), str(result.run_dir)]) == 0
        assert ("has an incomplete record" in caplog.text) == is_told


def test_the_export_of_an_unfinished_run_says_so(caplog):
    directory = Path(run_function("lockstep").run_dir)
    (directory / "result.json").unlink()
    assert main(["export", "--table=record", str(directory)]) == 0
    assert "the table is incomplete" in caplog.text
