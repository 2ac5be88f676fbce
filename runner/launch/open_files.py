"""The limit on open files, which most shells set to 1024 and any process may raise for itself."""

from __future__ import annotations

import resource

from vicinal.runner.errors import UserError

# Open files beside those that grow with the processes or agents: libraries, event loop, guard, recorder; the
# runner and the broker were seen with 13 and 15.
_SPARE = 32


def needed(connections: int, processes: int) -> int:
    """What the runner needs, two a process while it starts them (a pair of sockets each), or the broker, one
    a connection."""
    return max(2 * processes, connections) + _SPARE


def enough(limit: int, wanted: int) -> bool:
    """Whether a limit allows so many."""
    return limit == resource.RLIM_INFINITY or limit >= wanted


def allow(connections: int, processes: int) -> None:
    """Raise the limit of this process, and of what it starts, if a run needs more.

    Raises:
        UserError: if only an administrator could.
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
