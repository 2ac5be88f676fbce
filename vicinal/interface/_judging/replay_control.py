"""Let ``vicinal check`` follow or skip a replay, which a mechanism may start among its own checks."""

import contextlib
from collections.abc import Callable
from contextvars import ContextVar
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun

    # Given the number of steps and their name, it provides a function to call with each number of new steps.
    ReplayTracker = Callable[[int, str], contextlib.AbstractContextManager[Callable[[int], None]]]

SKIPPED_REASON = "--skip-replay was given"
SKIPS_REPLAY: ContextVar[bool] = ContextVar("skips_replay", default=False)
REPLAY_TRACKER: ContextVar[ReplayTracker] = ContextVar(
    "replay_tracker", default=lambda steps, name: contextlib.nullcontext(lambda new_steps: None)
)


def track_rounds(recorded_run: RecordedRun) -> contextlib.AbstractContextManager[Callable[[int], None]]:
    """Return a context for a replay in lockstep, which provides the function that counts rounds."""
    counts = (report.get("rounds") for report in recorded_run.accounts.values())
    rounds = max((count for count in counts if type(count) is int), default=0)
    return REPLAY_TRACKER.get()(rounds, "rounds")
