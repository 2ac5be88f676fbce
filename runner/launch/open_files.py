"""Raising the limit on open files, which most shells set to 1024."""

from __future__ import annotations

import resource

from vicinal.runner.errors import UserError

# Allowance for descriptors that do not depend on the size of the run (libraries, event loop, guard,
# recorder). The runner was measured at 13 and the broker at 15.
_SPARE = 32


def needed(connections: int, processes: int) -> int:
    """Return the required limit. The runner needs two files per process, the broker one per connection."""
    return max(2 * processes, connections) + _SPARE


def enough(limit: int, wanted: int) -> bool:
    """Return whether ``limit`` allows ``wanted`` open files."""
    return limit == resource.RLIM_INFINITY or limit >= wanted


def allow(connections: int, processes: int) -> None:
    """Raise the soft limit of this process and its future children, if the run needs it.

    Raises:
        UserError: if the hard limit is too low.
    """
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
