"""The files of a log's folder. Each has the entries of one process, as JSON lines."""

import contextlib
import heapq
import io
import json
import os
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any

# The file in which the caller describes its logging.
SETTINGS_FILE = "log-settings.json"
_SUFFIX = ".log"
# A file of this size gets no further entry, so the reader deletes it. Arbitrary.
_FULL_BYTES = 2**20


class EntryWriter:
    """Writes the entries of this process, from any thread."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._reset()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._lock = threading.RLock()  # a signal handler may log
        self._descriptor: int | None = None
        self._size = 0

    def write(self, entry: dict[str, Any]) -> None:
        """Write an entry at once. Raise ``OSError`` if the disk is full, or the run is over."""
        line = json.dumps(entry).encode() + b"\n"
        with self._lock:
            if self._descriptor is None:
                self._descriptor, _ = tempfile.mkstemp(_SUFFIX, f"{time.time_ns()}-", self._folder)
                self._size = 0
            written = os.write(self._descriptor, line)
            self._size += written
            if self._size >= _FULL_BYTES or written < len(line):
                os.close(self._descriptor)
                self._descriptor = None


class EntryReader:
    """Reads the entries of all processes, while they write."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._offsets: dict[str, int] = {}

    def read_new(self) -> Iterator[dict[str, Any]]:
        """Return the entries that have been added since the last call, in the order of their times."""
        files = []
        with contextlib.suppress(FileNotFoundError), os.scandir(self._folder) as entries:
            files = [x for x in entries if x.name.endswith(_SUFFIX)]
        texts = [self._read_lines(file.path) for file in sorted(files, key=lambda x: x.name)]
        return heapq.merge(*(map(json.loads, x) for x in texts), key=lambda entry: entry["time"])

    def _read_lines(self, path: str) -> list[bytes]:
        offset = self._offsets.get(path, 0)
        try:
            with io.FileIO(path) as file:
                file.seek(offset)
                *lines, _unfinished = file.read().split(b"\n")
        except FileNotFoundError:  # the run is over, and its folder is being removed
            return []
        self._offsets[path] = offset + sum(len(line) + 1 for line in lines)
        if self._offsets[path] >= _FULL_BYTES:
            with contextlib.suppress(OSError):  # on Windows, the writer may have yet to close it
                os.remove(path)
        return lines
