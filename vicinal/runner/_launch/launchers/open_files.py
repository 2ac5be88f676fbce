"""Raise the limit on open files for large runs. Most shells set it to 1024, and Windows has none."""

import os

from vicinal._base.spelling import format_count
from vicinal._base.system.portability import is_posix
from vicinal._caller.request.sharing_advice import advise_sharing
from vicinal.errors import UserError

# The number of file descriptors reserved in every run, regardless of its size. They serve libraries, the
# event loop, the record and the process that guards the broker. Measured use is 11 in the runner and 15 in
# the broker.
_SPARE_FILES = 32


def required_open_files(connections: int, processes: int) -> int:
    """Return the limit on open files that a run needs. The runner opens two files per agent process, and the
    broker opens one per connection.
    """
    return max(2 * processes, connections) + _SPARE_FILES


def limit_allows(limit: int, wanted: int) -> bool:
    """Return whether ``limit`` allows ``wanted`` open files."""
    import resource

    return limit == resource.RLIM_INFINITY or limit >= wanted


def raise_open_file_limit(connections: int, processes: int) -> None:
    """Raise the soft limit on open files if it is too low for the run. Child processes that start later
    inherit the new limit.

    Raises:
        UserError: if the hard limit is too low.
    """
    if not is_posix():
        return
    import resource

    wanted = required_open_files(connections, processes)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit_allows(soft, wanted):
        return
    if not limit_allows(hard, wanted):
        raise UserError(
            f"{connections:,} connections in {format_count(processes, 'process')} need {wanted:,} open "
            f"files, and the hard limit is {hard:,}; share connections with {advise_sharing(processes)}"
        )
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def reserve_open_files(count: int) -> int:
    """Raise the soft limit on open files so that ``count`` more files can be opened. Return how many more
    can actually be opened, which is fewer if the hard limit is too low.
    """
    if not is_posix():
        return count
    import resource

    used = len(os.listdir("/dev/fd"))
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if not limit_allows(hard, used + count + _SPARE_FILES):
        count = hard - used - _SPARE_FILES
    raise_open_file_limit(used + count, 0)
    return max(0, count)
