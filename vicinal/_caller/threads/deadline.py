"""How long a run that has been asked to stop waits for the step that an agent is computing."""

import math
import time
from contextvars import ContextVar

# The time after Ctrl-C at which a notice names a step that still runs.
HINT_SECONDS = 2.0
# The time that a step gets after a request that nobody will repeat, such as SIGTERM or a test's time limit.
GRACE_SECONDS = 3.0
# The time that an interrupted step gets for its `finally` blocks.
UNWIND_SECONDS = 1.0
POLL_SECONDS = 0.05


class StepDeadline:
    """When a stopped run interrupts its step. A signal handler or another thread may bring that forward.

    Attributes:
        at: the monotonic time. It is infinite until somebody insists.
        notices: what has been interrupted.
        run_folder: the folder of the run, if it outlasts the program.
    """

    def __init__(self) -> None:
        self.at = math.inf
        self.notices: list[str] = []
        self.run_folder: str | None = None

    def shorten(self, seconds: float) -> None:
        """Allow at most this many seconds from now."""
        self.at = min(self.at, time.monotonic() + seconds)


# The deadline of the runs that the current task starts. Whoever handles the signals sets it.
STEP_DEADLINE: ContextVar[StepDeadline] = ContextVar("step_deadline")
