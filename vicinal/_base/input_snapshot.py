"""Give a run or sweep one version of its input files, even if the user edits them meanwhile.

vicinal's own readers take the scenario and its data from the active ``InputSnapshot``. The user's modules and
the files in ``include`` are opened by Python and by the user's code, so it only detects their edits.
"""

import hashlib
import os
import tempfile
from collections.abc import Callable, Container, Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import cast

from vicinal._base.context_blocks import set_in_block
from vicinal._base.problems import ScenarioError

# Contents up to this size are pickled with each task of a worker process. The number is arbitrary.
_MAX_PICKLED_BYTES = 2**20


class InputChanged(ScenarioError):
    """A module or a file in ``include`` is not as it was when the job began."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.path = path

    def __str__(self) -> str:
        return f"{self.path} changed while the scenario was loading; start again"


@dataclass
class InputSnapshot:
    """The input files of one job, as they were when it first read them. All paths are absolute.

    Attributes:
        contents: the bytes of the scenario and of each data file, or the path of a copy.
        data_digests: the SHA-256 of each data file.
        watched_digests: the SHA-256 of each module and of each file in ``include``.
        write_times: the time of modification of each of those files that is no module, in nanoseconds.
        watched_folders: the files of each folder in ``include``.
        computed: the values of ``compute_once``.
        computed_here: those of ``compute_once_here``, which are not pickled.
    """

    contents: dict[Path, bytes | Path] = field(default_factory=dict, repr=False)
    data_digests: dict[Path, str] = field(default_factory=dict)
    watched_digests: dict[Path, str] = field(default_factory=dict)
    write_times: dict[Path, int] = field(default_factory=dict)
    watched_folders: dict[Path, set[Path]] = field(default_factory=dict)
    computed: dict[Hashable, object] = field(default_factory=dict, repr=False)
    computed_here: dict[Hashable, object] = field(default_factory=dict, repr=False)

    def __getstate__(self) -> dict[str, object]:
        return vars(self) | {"computed_here": {}}

    def name_data_digests(self, folder: Path) -> dict[str, str]:
        """Return ``data_digests`` by the names that the files have for a scenario in ``folder``."""
        return {name_in_folder(path, folder): digest for path, digest in sorted(self.data_digests.items())}

    def require_unchanged(self, outputs: Container[Path]) -> None:
        """Raise ``InputChanged`` if a watched file other than ``outputs`` was edited or removed."""
        for path in self.watched_digests:
            if path not in outputs and self._has_changed(path):
                raise InputChanged(path)

    def find_written_files(self) -> set[Path]:
        """Return the watched files, except modules, that were removed or written, even with equal bytes."""
        return {
            path
            for path, written_at in self.write_times.items()
            if _write_time(path) != written_at or self._has_changed(path)
        }

    def _has_changed(self, path: Path) -> bool:
        return not path.is_file() or _digest(path.read_bytes()) != self.watched_digests[path]

    def list_added_files(self, folder: Path) -> list[Path]:
        """Return the visible files that an included folder has gained since the job began."""
        added = _list_files(folder) - self.watched_folders[folder]
        return [path for path in sorted(added) if not is_hidden(path, folder)]

    @contextmanager
    def share_with_processes(self) -> Iterator[InputSnapshot]:
        """Yield an equivalent snapshot that is cheap to pickle. Large contents go to temporary files."""
        in_memory = {path: data for path, data in self.contents.items() if isinstance(data, bytes)}
        if sum(map(len, in_memory.values())) <= _MAX_PICKLED_BYTES:
            yield self
            return
        with tempfile.TemporaryDirectory(prefix="vicinal-") as folder:
            copies = {path: Path(folder, str(number)) for number, path in enumerate(in_memory)}
            for path, copy in copies.items():
                copy.write_bytes(in_memory[path])
            yield replace(self, contents={**self.contents, **copies})


_active: ContextVar[InputSnapshot | None] = ContextVar("input_snapshot", default=None)


def _current_snapshot() -> InputSnapshot:
    return _active.get() or InputSnapshot()


@contextmanager
def use_snapshot(snapshot: InputSnapshot | None = None) -> Iterator[InputSnapshot]:
    """Make the readers use a snapshot: by default the active one, or else a new one."""
    snapshot = snapshot or _current_snapshot()
    with set_in_block(_active, snapshot):
        yield snapshot


@contextmanager
def restore_snapshot() -> Iterator[None]:
    """End each ``use_snapshot`` of this block, also one whose own end a Ctrl-C has skipped.

    This block changes nothing itself, so a Ctrl-C at its own end leaves no snapshot for a later job.
    """
    with set_in_block(_active, _active.get()):
        yield


@contextmanager
def suspend_snapshot() -> Iterator[None]:
    """Run the user's code outside the job, because it may write and load scenarios of its own."""
    with set_in_block(_active, None):
        yield


def read_input(path: Path, max_bytes: int = -1, *, is_data: bool = True) -> bytes:
    """Return a file's bytes as the job first read them. Only a file that ``is_data`` gets a digest."""
    snapshot = _current_snapshot()
    key = path.absolute()
    if key not in snapshot.contents:
        with path.open("rb") as file:
            snapshot.contents[key] = file.read(max_bytes)
    kept = snapshot.contents[key]
    data = kept if isinstance(kept, bytes) else kept.read_bytes()
    if is_data and key not in snapshot.data_digests:
        snapshot.data_digests[key] = _digest(data)
    return data


def is_input_file(path: Path) -> bool:
    """Return whether a file exists, or did when the job read it."""
    return path.absolute() in _current_snapshot().contents or path.is_file()


def input_size(path: Path) -> int:
    """Return the number of bytes that ``read_input`` would return."""
    kept = _current_snapshot().contents.get(path.absolute(), path)
    return len(kept) if isinstance(kept, bytes) else kept.stat().st_size


def compute_once[T](key: Hashable, compute: Callable[[], T]) -> T:
    """Return the job's first value of ``compute()`` for this key. It must be small and picklable."""
    return _get_or_compute(_current_snapshot().computed, key, compute)


def compute_once_here[T](key: Hashable, compute: Callable[[], T]) -> T:
    """Do as ``compute_once`` for a value that stays in this process. A worker computes its own."""
    return _get_or_compute(_current_snapshot().computed_here, key, compute)


def _get_or_compute[T](values: dict[Hashable, object], key: Hashable, compute: Callable[[], T]) -> T:
    if key not in values:
        values[key] = compute()
    return cast("T", values[key])


def note_data_digest(path: Path, digest: str) -> None:
    """Count a file among the job's data, although ``read_input`` does not read it."""
    _current_snapshot().data_digests.setdefault(path.absolute(), digest)


def watch_input(path: Path, data: bytes) -> None:
    """Note the bytes of a module or included file. Raise ``InputChanged`` if a module had others before."""
    snapshot = _current_snapshot()
    digest = _digest(data)
    first_digest = snapshot.watched_digests.setdefault(path.absolute(), digest)
    if path.suffix != ".py":
        snapshot.write_times.setdefault(path.absolute(), _write_time(path))
    elif digest != first_digest:
        raise InputChanged(path)


def _write_time(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except FileNotFoundError:  # another process of the job may be replacing its checkpoint
        return 0


def list_input_folder(folder: Path) -> list[Path]:
    """Return the files that an included folder had when the job first listed it."""
    watched = _current_snapshot().watched_folders
    if folder not in watched:
        watched[folder] = _list_files(folder)
    return sorted(watched[folder])


def _list_files(folder: Path) -> set[Path]:
    return {path for path in folder.rglob("*") if os.path.isfile(path) and "__pycache__" not in path.parts}


def is_hidden(path: Path, folder: Path) -> bool:
    """Return whether a file is hidden within a folder, like the swap files and checkpoints of editors."""
    return any(part.startswith(".") for part in path.relative_to(folder).parts)


def name_in_folder(path: Path, folder: Path) -> str:
    """Return an absolute path as text, relative to ``folder`` if it begins with that folder."""
    folder = folder.absolute()
    return (path.relative_to(folder) if path.is_relative_to(folder) else path).as_posix()


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
