"""Complete the files that the user's code has left open, without tearing Python down."""

import contextlib
import gc
import io
import os
import sys
import time
import weakref
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, filterfalse
from typing import Any

from vicinal._base.system.import_time import FILE_CLOCK_LAG_NS
from vicinal.node._user_code.imports import is_in_requested_package
from vicinal.node._user_code.source_files import is_user_file

ARCHIVE_PACKAGES = ("gzip", "bz2", "lzma", "zipfile", "compression")
# What these packages close is no output: temporary files, event loops and their transports.
_LEFT_ALONE = ("tempfile", "asyncio", "uvloop")
# The garbage collector lists this object until somebody calls ``gc.freeze``.
_marker: list[object] | None = None
# No compressor passes so few bytes on to the disk unless it is flushed.
_MAX_HEADING_BYTES = 4096
# Each archive that an import has opened on an existing file -> the number of bytes that the import gave it.
_heading_sizes: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()


def skip_frozen_objects() -> None:
    """Declare that none of the objects frozen so far is the user's, which makes the search cheap."""
    global _marker
    _marker = []


@contextlib.contextmanager
def note_archives_of_import() -> Iterator[None]:
    """Apply ``note_imported_archives`` to the archives that are opened in this block."""
    began, earlier = time.time_ns(), select_files(gc.get_objects())
    yield
    note_imported_archives(began, earlier)


def note_imported_archives(began_ns: int, earlier: Sequence[object] = ()) -> None:
    """Let the archives that imports have opened since ``began_ns`` count as unused until they get more data.

    A module may write a heading into its log in each process that imports it, and logging flushes at exit.
    A file that this process has created is its own, and gets the heading.
    """
    known = set(map(id, earlier))
    files: list[Any] = [file for file in select_files(gc.get_objects()) if id(file) not in known]
    for archive in files:
        is_stream = type(archive).__module__ in ("gzip", "bz2", "lzma") and _owns_compressed_file(archive)
        if not is_stream or archive.closed or not archive.writable():
            continue
        status = os.fstat(archive.fileno())
        if status.st_size > 0 or status.st_mtime_ns < began_ns - FILE_CLOCK_LAG_NS:
            vars(archive)["flush"] = lambda *mode: None
            for text in files:
                if type(text) is io.TextIOWrapper and text.buffer is archive:
                    text.flush()
            vars(archive)["flush"] = partial(_flush_if_used, weakref.ref(archive))
            if archive.tell() <= _MAX_HEADING_BYTES:
                _heading_sizes[archive] = archive.tell()


def _flush_if_used(reference: weakref.ref[Any], *args: Any, **kwargs: Any) -> None:
    if (archive := reference()) is not None and not _is_unused(archive):
        type(archive).flush(archive, *args, **kwargs)


def complete_files(*, with_arrow: bool = True) -> None:
    """Complete all files of a process that is about to end.

    Args:
        with_arrow: whether to look for Arrow's streams too, which takes several times as long.
    """
    objects = gc.get_objects()
    if id(_marker) not in map(id, objects):
        gc.unfreeze()
        objects = gc.get_objects()
    streams = _find_arrow_streams(objects) if with_arrow else []
    complete_in_order(select_files(objects) + streams)


def _find_arrow_streams(objects: Sequence[object]) -> list[object]:
    """Return Arrow's streams that may hold data back, those that compress first.

    The garbage collector lists neither them nor the dicts and tuples that hold only such objects.
    """
    if (arrow := sys.modules.get("pyarrow.lib")) is None:
        return []
    streams: dict[int, list[object]] = {
        id(arrow.CompressedOutputStream): [],
        id(arrow.BufferedOutputStream): [],
    }
    while objects:
        holders: dict[int, object] = {}  # each once, because many objects may share a long tuple
        for found in filterfalse(gc.is_tracked, gc.get_referents(*objects)):
            if type(found) is tuple or type(found) is dict:
                holders[id(found)] = found
            elif id(type(found)) in streams and not found.closed and found.tell() > 0:
                streams[id(type(found))].append(found)
        objects = list(holders.values())
    return list(chain.from_iterable(streams.values()))


def select_files(objects: Sequence[object]) -> list[object]:
    """Return those objects that a library's finalizer would close."""
    kinds = {id(kind): kind for kind in map(type, objects)}  # a class need not be hashable
    closable = {key for key, kind in kinds.items() if _closes_itself(kind)}
    return [x for x in objects if id(type(x)) in closable]


def complete_in_order(files: Sequence[object]) -> None:
    """Flush files and close archives, each before the file that it writes to. Print what fails.

    An archive without any data leaves its file as it is. Each process that imports a module opens that
    module's log, and even an empty archive would break the stream that the caller is writing.
    """
    archives = {id(file) for file in files if _owns_compressed_file(file)}
    for file in files:
        if id(file) in archives:
            vars(file)["flush"] = lambda *mode: None  # or the layers above would push its header to the disk
    failures = set()
    for file in sorted(files, key=_count_layers, reverse=True):
        try:
            if id(file) in archives:
                _divert_if_unused(file)
            _complete(file)
        except ValueError, BrokenPipeError:
            continue  # it is closed, here or at its other end
        except Exception as error:
            name = getattr(file, "name", type(file).__name__)
            failures.add(f"vicinal: an agent could not complete {name}: {error}\n")
    if failures and sys.stderr is not None:
        sys.stderr.write("".join(sorted(failures)))


def _owns_compressed_file(file: Any) -> bool:
    """Return whether this is an archive of the standard library that has opened its file by name."""
    if not any(base.__module__.partition(".")[0] in ARCHIVE_PACKAGES for base in type(file).__mro__):
        return False
    # These attributes belong to gzip, to bz2 and lzma, to zstd, and to zipfile.
    attributes = getattr(file, "__dict__", {})
    return (
        any(map(attributes.get, ("myfileobj", "_closefp", "_close_fp"))) or attributes.get("_filePassed") == 0
    )


def _divert_if_unused(archive: Any) -> None:
    """If an archive is open for writing but has no data, send its header and its end to a scratch file."""
    if not _is_unused(archive):
        return
    descriptor = getattr(archive, "fp", archive).fileno()
    # An empty file becomes a valid archive, unless its creator will write the same heading.
    if os.fstat(descriptor).st_size > 0 or _heading_sizes.get(archive):
        import tempfile

        with tempfile.TemporaryFile() as scratch:
            os.dup2(scratch.fileno(), descriptor)


def _is_unused(archive: Any) -> bool:
    if not isinstance(archive, io.IOBase):  # a ZipFile
        return archive.fp is not None and archive.mode != "r" and not archive.filelist
    if archive.closed or not archive.writable() or archive.tell() > _heading_sizes.get(archive, 0):
        return False
    below = getattr(archive, "myfileobj", None)  # gzip's header waits here, unless the user has flushed it
    return below is None or (below.seekable() and below.tell() > below.raw.tell())


def _complete(file: Any) -> None:
    if not isinstance(file, io.IOBase):
        file.__del__()
    elif file.closed or not file.writable():  # to close a reader would wait for the thread that reads
        return
    elif type(file).__module__ == "_io":
        file.flush()
    else:
        file.close()


def _closes_itself(kind: type) -> bool:
    if not (_find_method(kind, "__del__") and _find_method(kind, "close")):
        return False
    is_generator = _find_method(kind, "throw") is not None
    package = str(kind.__module__).partition(".")[0]
    if is_generator or package in _LEFT_ALONE or issubclass(kind, io.RawIOBase):
        return False
    return not has_users_finalizer(kind)  # last, because it reads the disk


def has_users_finalizer(kind: type) -> bool:
    """Return whether the user has written the ``__del__`` of a class, which may then do anything."""
    finalizer = _find_method(kind, "__del__")
    if (code := getattr(finalizer, "__code__", None)) is None:
        return False
    return is_in_requested_package(finalizer.__module__) or is_user_file(code.co_filename)


def _find_method(kind: type, name: str) -> object:
    """Look a method up without running any code of the class."""
    return next((vars(base)[name] for base in kind.__mro__ if name in vars(base)), None)


def _count_layers(file: object) -> int:
    """Count the objects that a file writes through."""
    seen = {id(file)}
    todo = [file]
    while todo:
        parts = gc.get_referents(todo.pop())
        for part in parts + gc.get_referents(*(part for part in parts if type(part) is dict)):
            if id(part) not in seen and hasattr(type(part), "write"):
                seen.add(id(part))
                todo.append(part)
    return len(seen)
