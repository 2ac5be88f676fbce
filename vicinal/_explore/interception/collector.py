"""Collect garbage at points that the seed determines, because finalizers close connections."""

import contextlib
import gc
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from vicinal._explore.errors import is_verdict

if TYPE_CHECKING:
    from vicinal._explore.simulating.seeded_run import SeededRun

__tracebackhide__ = is_verdict

# Only a full collection finds the same garbage in every process, and it is slow. The interval is arbitrary,
# and trades its time against the memory of a long run.
_CALLBACKS_PER_COLLECTION = 50_000
_BYTES_PER_CALLBACK = 1024  # writing this much counts as one callback

_lock = threading.Lock()
# An entry for each run that has turned Python's collector off. The first holds the caller's setting.
_saved: list[bool] = []


class SeededCollector:
    """Replaces Python's automatic collections in one run, from its first simulated socket on."""

    def __init__(self, world: SeededRun) -> None:
        self._world = world
        self._is_needed = False
        self._is_in_charge = False
        self._has_frozen = False
        self._depth = 0
        self._work = 0

    @contextlib.contextmanager
    def controlling(self) -> Iterator[None]:
        """Return the context in which the run may turn automatic collections off. It can be nested."""
        self._depth += 1
        try:
            if self._is_needed:
                self.take_over()
            yield
        finally:
            self._depth -= 1
            if self._is_in_charge and not self._depth:
                self._hand_back()

    def take_over(self) -> None:
        """Turn automatic collections off until ``controlling`` ends."""
        self._is_needed = True
        if self._is_in_charge or not self._depth:
            return
        with _lock:
            _saved.append(gc.isenabled())
            self._is_in_charge = True
            gc.disable()
        if self._has_frozen:
            gc.unfreeze()

    def abandon(self) -> None:
        """Let Python collect all objects again, because the user has dropped the run without closing it."""
        if self._has_frozen and not self._world.closed:
            gc.unfreeze()

    def count_callbacks(self, count: int) -> None:
        """Note the work of an agent. If enough has been done, collect after its step."""
        if self._is_needed:
            self._work += count
            if self._work >= _CALLBACKS_PER_COLLECTION:
                self._work = 0
                self._world.clock.call_at(self._world.clock.now, self._collect)

    def count_bytes(self, count: int) -> None:
        """Note a write, whose buffers may become garbage."""
        self.count_callbacks(count // _BYTES_PER_CALLBACK)

    def _collect(self) -> None:
        gc.collect()
        for name in self._world.members:
            self._world.wake(name)

    def _hand_back(self) -> None:
        if not self._world.closed:
            # The user controls the run step by step. Collections in between must not see its garbage.
            gc.freeze()
            self._has_frozen = True
        with _lock:
            self._is_in_charge = False
            if _saved.pop():
                gc.enable()
        if self._world.closed and self._has_frozen:
            gc.collect()  # thawed objects do not count towards Python's next full collection
