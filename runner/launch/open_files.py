"""Raise the operating system's limit on open files for large runs. Most shells set it to 1024."""

from __future__ import annotations

import os

from vicinal.runner._platform import require_processes
from vicinal.runner.errors import UserError

# The number of file descriptors reserved in every run, regardless of its size. They serve libraries, the
# event loop, the recorder and the process that guards the broker. Measured use is 13 in the runner and 15 in
# the broker.
_SPARE = 32


def needed(connections: int, processes: int) -> int:
    """Return the limit on open files that a run needs. The runner opens two files per agent process, and the
    broker opens one per connection.
    """
    return max(2 * processes, connections) + _SPARE


def enough(limit: int, wanted: int) -> bool:
    """Return whether ``limit`` allows ``wanted`` open files."""
    import resource

    return limit == resource.RLIM_INFINITY or limit >= wanted


def allow(connections: int, processes: int) -> None:
    """Raise the soft limit on open files if it is too low for the run. Child processes that start later
    inherit the new limit.

    Raises:
        UserError: if the hard limit is too low.
    """
    require_processes()
    import resource

    wanted = needed(connections, processes)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if enough(soft, wanted):
        return
    if not enough(hard, wanted):
        raise UserError(
            f"{processes:,} processes with {connections:,} connections need {wanted:,} open files, and the "
            f'hard limit is {hard:,}; use fewer processes: --hosts 2, with broker.connections = "host"'
        )
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def _reserve(count: int) -> int:
    """Raise the soft limit on open files so that ``count`` more files can be opened. Return how many more
    can actually be opened, which is fewer if the hard limit is too low.
    """
    require_processes()
    import resource

    used = len(os.listdir("/dev/fd"))
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if not enough(hard, used + count + _SPARE):
        count = hard - used - _SPARE
    allow(used + count, 0)
    return max(0, count)
