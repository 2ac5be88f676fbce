"""The clock of the async agents in one process, which counts the seconds since the run began."""

from __future__ import annotations

import json
import math
import time
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node._process.start_message import StartMessage


class RunClock:
    """A monotonic clock whose zero is the start of the run.

    A runner announces the start once every agent has subscribed. Without a runner, the first agent that is
    ready sets it, and the others adopt the earliest start that they receive. The clock can therefore jump
    forwards while containers start, but never backwards.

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
        if (began := start.get("began") or self._read_file()) is not None:
            self._set_origin(began)

    def __call__(self) -> float:
        """Return the seconds since the run began, or 0 before that."""
        return max(0.0, time.monotonic() - self._origin)

    def begin_at(self, began: float) -> None:
        """Set the start of the run in Unix seconds, unless an earlier one is known.

        Raises:
            AgentError: if the start cannot be saved for the next start of this process.
        """
        if self.began is not None and began >= self.began:
            return
        self._set_origin(began)
        if self._file is not None:
            temporary = self._file.with_suffix(".new")
            try:
                temporary.write_text(json.dumps({self._launch: began}), "ascii")
                temporary.replace(self._file)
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
        except (FileNotFoundError, KeyError, TypeError, ValueError):
            return None  # the neighbours' statuses supply the start time
