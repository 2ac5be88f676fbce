"""Durable storage that lets an agent recover its exact state after a crash.

This module exports the public names of ``vicinal.node._driver.store``.
"""

from vicinal.node._driver.store import (
    ENTRY_LIMIT,
    VERSION,
    DiskStore,
    MemoryStore,
    Store,
    StoredState,
    StoreMismatch,
)

__all__ = ["ENTRY_LIMIT", "VERSION", "DiskStore", "MemoryStore", "Store", "StoreMismatch", "StoredState"]
