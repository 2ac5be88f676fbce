"""Name the member of a host group whose step keeps a run from progressing.

While one member computes, all agents of its host are silent. The runner therefore signals the hosts before it
gives up, and the signal ends the step with an error in that member's name.
"""

from __future__ import annotations

import signal
import traceback
from typing import TYPE_CHECKING

from vicinal.node.protocol._local_group import UserFunctionGroup

if TYPE_CHECKING:
    from types import FrameType

# A process without a handler ignores this signal. Windows lacks it.
STALL_SIGNAL: int | None = getattr(signal, "SIGURG", None)


class StepTimeout(Exception):
    """A member of a host group was computing when the run's time for a step ran out."""


def end_step_on_signal() -> None:
    """Let ``STALL_SIGNAL`` raise ``StepTimeout`` in the member that is computing, if there is one."""
    if STALL_SIGNAL is not None:
        signal.signal(STALL_SIGNAL, _end_step)


def _end_step(number: int, interrupted: FrameType | None) -> None:
    if any(
        frame.f_code is UserFunctionGroup.advance.__code__ for frame, _ in traceback.walk_stack(interrupted)
    ):
        raise StepTimeout(
            "the run made no progress while this step was running; synchrony.step_timeout sets how long the "
            "steps of a host's agents may take together"
        )
