"""Find the changes that an agent has made to copies from its store, and has not stored."""

import asyncio
import contextlib
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from vicinal.broker import codec
from vicinal.node._values.decoder import Build, decode
from vicinal.node._values.encoder import encode

WATCHED_COPIES = 16  # So many are compared together, which needs only one more read.


@dataclass(slots=True, eq=False)
class Copy:
    """A value that the store has handed out.

    Attributes:
        name: that of its key.
        data: the encoding of what it holds as long as it is unchanged.
        reported: the ``encode_copy`` of a change for which ``saved`` has raised.
    """

    name: str
    value: Any
    data: bytes
    reported: bytes | None = b""

    def count_references(self) -> int:
        """Return a number that is higher for each reference to the value."""
        return sys.getrefcount(self.value)

    def is_discarded(self) -> bool:
        """Return whether nothing else refers to the value."""
        return self.count_references() <= _UNREFERENCED


_UNREFERENCED = Copy("", object(), b"").count_references()


class TaskCopies:
    """The copies that one task has read, for as long as it can still change them.

    Args:
        encoded: the store's contents.
        rebuild: how the store reads instances.
    """

    def __init__(self, encoded: dict[str, bytes], rebuild: Build) -> None:
        self._encoded = encoded
        self._rebuild = rebuild
        self._copies: dict[str, list[Copy]] = {}
        self._reads_until_sweep = WATCHED_COPIES
        self._lost: set[str] = set()  # the names of changed copies that it has discarded

    def add(self, copy: Copy) -> None:
        """Watch a copy that the task has just read."""
        self._reads_until_sweep -= 1
        if self._reads_until_sweep < 0:
            self._sweep()
        self._copies.setdefault(copy.name, []).append(copy)

    def forget(self, name: str) -> None:
        """Forget the copies of a key that the task has deleted."""
        self._lost.discard(name)
        self._copies.pop(name, None)

    def note_write(self, name: str, value: object, data: bytes) -> None:
        """Forget the copies of a key that the task has assigned, except the one that it has stored."""
        stored = [copy for copy in self._copies.get(name, ()) if copy.value is value]
        self.forget(name)
        if stored:
            stored[0].data = data
            self._copies[name] = [stored[0]]

    def pop_unstored(self) -> list[str]:
        """Return the names of the copies that were changed since the last call, and are not stored."""
        self._sweep()
        names, self._lost = self._lost, set()
        for name, copies in self._copies.items():
            for copy in self._select_unstored(copies):
                names.add(name)
                copy.reported = encode_copy(copy.value)
        return sorted(names)

    def _sweep(self) -> None:
        """Drop the copies that the task has discarded, and note those that it had changed."""
        held: dict[str, list[Copy]] = {}
        for name, copies in self._copies.items():
            if self._select_unstored(filter(Copy.is_discarded, copies)):
                self._lost.add(name)
            if kept := [copy for copy in copies if not copy.is_discarded()]:
                held[name] = kept
        self._copies = held
        self._reads_until_sweep = WATCHED_COPIES + sum(map(len, held.values()))

    def _select_unstored(self, copies: Iterable[Copy]) -> list[Copy]:
        return [
            copy
            for copy in select_changed(copies, self._rebuild)
            # Another task may have stored it.
            if encode_copy(copy.value) not in (copy.reported, self._encoded.get(copy.name, b""))
        ]


def find_task() -> asyncio.Task[Any] | None:
    """Return the current task. A condition or another thread may read the store without one."""
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def select_changed(copies: Iterable[Copy], rebuild: Build) -> list[Copy]:
    """Return the copies that differ from their ``data``."""
    originals: dict[bytes, Any] = {}
    changed = []
    for copy in copies:
        if copy.data not in originals:
            originals[copy.data] = decode(codec.unpack(copy.data, typed_arrays=True), rebuild)
        if _differ(copy.value, originals[copy.data]):
            changed.append(copy)
    return changed


def encode_copy(value: object) -> bytes | None:
    """Return a copy as the store would hold it, or None if the agent has put something else into it."""
    try:
        return codec.pack(encode(value, "store"), typed_arrays=True)
    except Exception:  # the code of the agent's own classes may raise anything
        return None


def _differ(value: object, original: object) -> bool:
    with contextlib.suppress(Exception):  # a shortcut; arrays, for one, have no plain `==`
        if value == original:
            return False
    return encode_copy(value) != encode_copy(original)
