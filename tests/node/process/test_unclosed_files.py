"""Test which open objects the end of a host completes, and how the report of a crash is read."""

import bz2
import csv
import gc
import gzip
import io
import lzma
import sys
import tempfile
import zipfile
from pathlib import Path

import pyarrow as pa
import pytest

from vicinal.node._process import last_words, unclosed_archives, unclosed_files


@pytest.fixture
def complete(monkeypatch):
    """Return a function that completes only the given objects, and none of pytest's."""

    def call(*objects):
        unclosed_files.skip_frozen_objects()
        with monkeypatch.context() as patch:
            patch.setattr("gc.get_objects", lambda: [unclosed_files._marker, *objects])
            unclosed_files.complete_files()

    return call


def test_each_layer_is_completed_before_the_file_that_it_writes_to(complete, tmp_path):
    with (tmp_path / "rows.zip").open("wb") as file:
        archive = zipfile.ZipFile(file, "w")
        member = archive.open("rows.csv.gz", "w")
        packed = gzip.GzipFile(fileobj=member, mode="w")
        text = io.TextIOWrapper(packed, newline="")
        csv.writer(text).writerow([1, 2])
        complete(file, archive, member, packed, text)
        with zipfile.ZipFile(tmp_path / "rows.zip") as written:
            assert gzip.decompress(written.read("rows.csv.gz")) == b"1,2\r\n"


def test_neither_a_temporary_file_nor_the_users_own_object_is_finalized(complete, tmp_path):
    finalized = []

    class Workspace:
        def close(self):
            finalized.append(self)

        __del__ = close

    workspace = Workspace()
    with tempfile.NamedTemporaryFile(dir=tmp_path) as file:
        complete(workspace, file, file._closer)
        assert Path(file.name).exists()
    assert finalized == []


def test_a_script_keeps_its_archive_open_for_a_finalizer_of_its_own(tmp_path, monkeypatch):
    class Diary:
        def __del__(self):
            """This might write to the archive."""

    def exit_with(*objects):
        with monkeypatch.context() as patch:
            patch.setattr("gc.get_objects", lambda: objects)
            unclosed_archives._AfterExitHandlers()()

    with gzip.open(tmp_path / "diary.gz", "w") as archive:
        exit_with(archive, Diary())
        assert not archive.closed
        exit_with(archive)
        assert archive.closed


@pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full")
def test_a_full_disk_is_named_and_costs_no_other_file(complete, tmp_path, capsys):
    full = Path("/dev/full").open("w")  # noqa: SIM115
    with (tmp_path / "kept").open("w") as kept:
        full.write("lost")
        kept.write("kept")
        complete(full, kept)
        assert (tmp_path / "kept").read_text() == "kept"
    assert "could not complete /dev/full: [Errno 28]" in capsys.readouterr().err
    with pytest.raises(OSError, match="No space"):
        full.close()


def test_a_crash_is_placed_in_the_users_innermost_line(tmp_path):
    (tmp_path / "0").write_text(
        "Fatal Python error: Segmentation fault\n\nStack (most recent call first):\n"
        f'  File "{gzip.__file__}", line 5 in write\n'
        '  File "/l\\xe4ufe/\\u6771.py", line 12 in solve\n'
        '  File "/l\\xe4ufe/\\u6771.py", line 30 in agent\n'
    )
    assert last_words.read_crash(tmp_path / "0") == " in solve (/läufe/東.py, line 12)"
    assert last_words.read_crash(tmp_path / "1") == ""


def list_layers(text):
    return [text, text.buffer, getattr(text.buffer, "myfileobj", None), getattr(text.buffer, "_fp", None)]


@pytest.mark.parametrize("module", [gzip, bz2, lzma])
def test_an_unused_copy_of_a_log_leaves_the_file_as_it_is(complete, tmp_path, module):
    log = tmp_path / "log"
    log.write_bytes(b"the first half of the caller's stream")
    with module.open(log, "at") as copy:
        complete(*list_layers(copy))
    assert log.read_bytes() == b"the first half of the caller's stream"


def test_an_unused_copy_of_a_zip_file_leaves_it_as_it_is(complete, tmp_path):
    (tmp_path / "log").write_bytes(b"a member without the directory")
    with zipfile.ZipFile(tmp_path / "log", "a") as copy:
        complete(copy, copy.fp)
    assert (tmp_path / "log").read_bytes() == b"a member without the directory"


@pytest.mark.parametrize("module", [gzip, bz2, lzma])
@pytest.mark.parametrize(("before", "text"), [("old", "new"), ("", "")])
@pytest.mark.parametrize("flushes", [False, True])
def test_an_archive_with_buffered_text_or_a_new_file_is_completed(
    complete, tmp_path, module, before, text, flushes
):
    log = tmp_path / "log"
    log.write_bytes(module.compress(before.encode()) if before else b"")
    with module.open(log, "at") as archive:
        archive.write(text)
        if flushes:
            archive.flush()
        complete(*list_layers(archive))
        assert log.stat().st_size > 0
        assert module.decompress(log.read_bytes()).decode() == before + text


def test_the_streams_of_arrow_are_completed(complete, tmp_path):
    streams = {
        "packed": pa.output_stream(tmp_path / "packed", compression="gzip"),
        "buffered": pa.output_stream(tmp_path / "buffered", buffer_size=100),
    }
    for stream in streams.values():
        stream.write(b"row")
    complete([streams], *filter(gc.is_tracked, [streams]))  # newer Pythons list every dict
    assert gzip.decompress((tmp_path / "packed").read_bytes()) == b"row"
    assert (tmp_path / "buffered").read_bytes() == b"row"


def test_an_unused_stream_of_arrow_leaves_the_file_as_it_is(complete, tmp_path):
    log = tmp_path / "log"
    log.write_bytes(b"half a stream")
    with pa.CompressedOutputStream(pa.OSFile(str(log), "ab"), "gzip") as copy:
        complete([copy])
        assert log.read_bytes() == b"half a stream"


@pytest.mark.parametrize("module", [gzip, bz2, lzma])
@pytest.mark.parametrize(
    ("before", "row", "after"), [(b"old", "", b"old"), (b"old", "row", b"oldheadrow"), (None, "", b"head")]
)
def test_a_heading_from_an_import_is_kept_only_with_rows_or_in_a_new_file(
    complete, monkeypatch, tmp_path, module, before, row, after
):
    log = tmp_path / "log"
    if before:
        log.write_bytes(module.compress(before))
    with module.open(log, "at") as archive:
        archive.write("head")
        with monkeypatch.context() as patch:
            patch.setattr("gc.get_objects", lambda: list_layers(archive))
            unclosed_files.note_imported_archives(0)
        archive.write(row)
        archive.flush()  # as logging does at exit
        complete(*list_layers(archive))
    assert module.decompress(log.read_bytes()) == after
