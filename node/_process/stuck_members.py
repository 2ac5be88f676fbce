"""Name the member of a host group whose step keeps a run from progressing.

While one member computes, all agents of its host are silent. The runner therefore signals the hosts before it
gives up, and the signal ends the step with an error in that member's name.
"""

import signal
from typing import TYPE_CHECKING

from vicinal.errors import VicinalError
from vicinal.node._process.ending import STALL_SIGNAL
from vicinal.node._process.hosted_drivers import HostGroup

if TYPE_CHECKING:
    from vicinal.node._process.hosted_drivers import HostedDriver


class StepTimeout(VicinalError):
    """A member of a host group was computing when the run's time for a step ran out."""


def end_step_on_signal(hosted: HostedDriver) -> None:
    """If this is a group that runs a user's function, let ``STALL_SIGNAL`` end a step that is under way."""
    if STALL_SIGNAL is not None and isinstance(hosted, HostGroup) and hosted.runs_user_function:
        signal.signal(STALL_SIGNAL, lambda number, frame: _end_step(hosted))


def _end_step(group: HostGroup) -> None:
    if group.is_computing:
        raise StepTimeout(
            "the run made no progress while this step was running; synchrony.step_timeout sets how long the "
            "steps of a host's agents may take together"
        )
