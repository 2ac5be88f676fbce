"""Reliable and deliberately faulty state stores for simulated agents."""

import errno
import os
import random
import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from vicinal._base.system.scratch import get_scratch_parent
from vicinal.node._driver.store import DiskStore, MemoryStore, Store, StoredState

# The kinds of storage that keep all of an agent's saved state across a crash. The other kinds lose some
# state, and the agent must detect the loss.
RELIABLE_STORE_KINDS = ("memory", "disk")
STORE_KINDS = (*RELIABLE_STORE_KINDS, "torn", "full", "none")


class TornStore(MemoryStore):
    """Storage for an agent's state that loses its newest log entries in a crash, like an unsynced disk."""

    def __init__(self, seed: str) -> None:
        super().__init__()
        self._rng = random.Random(seed)

    def load(self) -> tuple[int, StoredState | None]:
        """Simulate a crash by deleting up to three of the newest log entries, then load the agent's state."""
        if self.saved is not None and (lost := self._rng.randint(0, 3)):
            del self.saved.log[-lost:]
        return super().load()


class FullStore(MemoryStore):
    """Storage for an agent's state that accepts a limited number of log entries, like a disk that
    fills up.
    """

    def __init__(self, room: int) -> None:
        super().__init__()
        self._free_entries = room

    def append(self, heard: Sequence[bytes]) -> None:
        """Append an entry, or raise ``OSError`` if the store is full."""
        if not self._free_entries:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._free_entries -= 1
        super().append(heard)


class SimulatedStoreFactory:
    """A factory for the stores in which the agents of one simulated run save their state. Closing the factory
    removes any files that the stores wrote.

    Args:
        kind: one of ``STORE_KINDS``.
        seed: the seed that determines which entries are lost.
    Attributes:
        make: a function that creates a store for an agent, or None if agents have no stores.
    """

    def __init__(self, kind: str, seed: int) -> None:
        self.make: Callable[[str], Store] | None = self._make if kind != "none" else None
        self._kind = kind
        self._seed = seed
        self._created = 0
        self._directory: str | None = None

    def _make(self, name: str) -> Store:
        self._created += 1
        match self._kind:
            case "torn":
                return TornStore(f"torn {self._seed} {name} {self._created}")
            case "full":
                return FullStore(random.Random(f"full {self._seed} {name} {self._created}").randint(0, 200))
            case "disk":
                if self._directory is None:
                    self._directory = tempfile.mkdtemp(prefix="vicinal-simulate-", dir=get_scratch_parent())
                return DiskStore(Path(self._directory) / f"{name}-{self._created}", name, sync=False)
            case _:
                return MemoryStore()

    def close(self) -> None:
        """Remove the files in which the simulated agents saved their state."""
        if self._directory is not None:
            shutil.rmtree(self._directory, ignore_errors=True)
