"""The clock and the store of a connected node."""

import time
from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Any

from vicinal.node._async.store import Store
from vicinal.node._driver.store import DiskStore

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.node._async.port import Port


class UnixClock:
    """The Unix time. It follows the system's clock forwards, which looks like a pause, but never back."""

    def __init__(self) -> None:
        self._origin = time.time() - time.monotonic()

    def __call__(self) -> float:
        return self.advance_to(time.time())

    def advance_to(self, seconds: float) -> float:
        """Set the clock, unless it is further already, and return its time."""
        now = time.monotonic()
        self._origin = max(self._origin, seconds - now)
        return self._origin + now


class DiskStoreWithTime(DiskStore):
    """A store that keeps a restarted agent's clock from showing a time before that of its last saved step."""

    def __init__(self, folder: Path, identity: str, clock: UnixClock) -> None:
        super().__init__(folder, identity, sync=True)
        self._clock = clock

    def save_values(self, values: tuple[object, ...]) -> None:
        super().save_values((*values, self._clock()))

    def load_values(self) -> tuple[Any, ...] | None:
        if values := super().load_values():
            self._clock.advance_to(values[-1])
        return values


class GuardedStore(Store):
    """A ``node.store`` that calls ``require_usable`` before each change, which raises if it would be lost."""

    def __init__(self, port: Port, require_usable: Callable[[], None]) -> None:
        super().__init__(port.stored, port.report_store_change, port.wire)
        self._require_usable = require_usable

    def __setitem__(self, key: Hashable, value: object) -> None:
        self._require_usable()
        super().__setitem__(key, value)

    def __delitem__(self, key: Hashable) -> None:
        self._require_usable()
        super().__delitem__(key)
