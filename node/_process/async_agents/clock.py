"""The clock of the async agents in one process, which counts the seconds since the run began."""

import json
import math
import time
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system.atomic_files import replace_atomically
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node._process.start_message import StartMessage

# ``LabClock`` saves a time this far ahead, so that it need not write at every reading.
_SAVED_AHEAD_SECONDS = 1.0


class RunClock:
    """A monotonic clock whose zero is the start of the run.

    A runner announces the start once every agent has subscribed. Without a runner, a ``StartWave`` decides
    who sets it, and the others adopt the earliest start that they receive. If several have given up waiting,
    the clock can therefore jump forwards, but never backwards.

    Args:
        start: the host's start message.
        launch: identifies this launch, so that the start time of an earlier one is not read from the file.
    Attributes:
        announced: whether a runner announces the start.
        began: the start in Unix seconds, or None before it is known.
    """

    def __init__(self, start: StartMessage, launch: str) -> None:
        self.announced = "began" in start
        self.began: float | None = None
        self._origin = math.inf
        self._launch = launch
        self._file = Path(start["began_file"]) if "began_file" in start else None
        self._restore(start)

    def _restore(self, start: StartMessage) -> None:
        if (began := start.get("began") or self._read_file()) is not None:
            self._set_origin(began)

    def __call__(self) -> float:
        """Return the seconds since the run began, or 0 before that."""
        seconds = time.monotonic() - self._origin
        return seconds if seconds > 0.0 else 0.0  # faster than `max`

    def begin_at(self, began: float) -> None:
        """Set the start of the run in Unix seconds, unless an earlier one is known.

        Raises:
            AgentError: if the start cannot be saved for the next start of this process.
        """
        if self.began is not None and began >= self.began:
            return
        self._set_origin(began)
        self._save(began)

    def describe(self) -> str:
        """Return what the agent's status says about the clock, or "" before the run."""
        return "" if self.began is None else repr(self.began)

    def _save(self, value: float) -> None:
        if self._file is not None:
            try:
                with replace_atomically(self._file) as temporary:
                    temporary.write_text(json.dumps({self._launch: value}), "ascii")
            except OSError as error:
                raise AgentError(f"{self._file}: the start time cannot be saved: {error.strerror}") from None

    def _set_origin(self, began: float) -> None:
        # A start in the future comes from a machine whose clock is ahead. The run has begun all the same.
        elapsed = max(0.0, time.time() - began)
        self.began = began
        self._origin = min(self._origin, time.monotonic() - elapsed)

    def _read_file(self) -> float | None:
        try:
            return float(json.loads(self._file.read_bytes())[self._launch]) if self._file else None
        except FileNotFoundError, KeyError, TypeError, ValueError:
            return None  # the neighbours' statuses supply the start time


class LabClock(RunClock):
    """The clock of agents on machines whose own clocks may show anything, and something else after a reboot.

    Its file and the agent's status hold the seconds of the run instead of a Unix time. After a restart, it
    goes on from its file or from a neighbour's seconds, whichever is later.
    """

    _saved = 0.0

    def _restore(self, start: StartMessage) -> None:
        if (seconds := self._read_file()) is not None:
            self.advance_to(seconds)

    def __call__(self) -> float:
        """Return the seconds since the run began. No restart will return fewer."""
        seconds = super().__call__()
        if self.began is not None and seconds >= self._saved:
            self._saved = seconds + _SAVED_AHEAD_SECONDS
            self._save(self._saved)
        return seconds

    def begin_at(self, began: float) -> None:
        """Start the clock now, unless it runs already."""
        self.advance_to(0.0)

    def advance_to(self, seconds: float) -> None:
        """Set the clock, unless it is further already."""
        self._origin = min(self._origin, time.monotonic() - seconds)
        if self.began is None:
            self.began = time.time() - seconds

    def describe(self) -> str:
        """Return the present seconds of the run, or "" before the run."""
        return "" if self.began is None else repr(self())
