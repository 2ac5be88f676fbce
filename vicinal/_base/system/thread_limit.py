"""Recognise the limit on processes and threads, whose own errors do not name it."""

import contextlib
import os
import sys
from pathlib import Path

from vicinal._base.system.portability import is_posix

THREAD_LIMIT_ADVICE = "raise ulimit -u or the container's limit on pids, or run on fewer hosts or in lockstep"
OUT_OF_THREADS = f"the limit on processes and threads is reached; {THREAD_LIMIT_ADVICE}"


def is_out_of_threads(error: BaseException) -> bool:
    """Return whether an error means that the system has refused a new thread or process."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(is_out_of_threads, error.exceptions))
    if isinstance(error, BlockingIOError):
        return not hasattr(error, "characters_written")  # that would be a write to a full pipe
    return isinstance(error, RuntimeError) and str(error) == "can't start new thread"


def count_missing_threads(wanted: int) -> int:
    """Return how many of these new processes and threads Linux would refuse. Other systems give 0."""
    if sys.platform != "linux" or not is_posix():
        return 0
    import resource

    spare = wanted
    with contextlib.suppress(OSError, ValueError):  # there is no such limit, or it is "max"
        limit, used = (
            int(Path("/sys/fs/cgroup", f"pids.{name}").read_bytes()) for name in ("max", "current")
        )
        spare = min(spare, limit - used)
    limit, _ = resource.getrlimit(resource.RLIMIT_NPROC)
    if limit != resource.RLIM_INFINITY and os.getuid() != 0:
        with contextlib.suppress(OSError, ValueError, IndexError):  # a sandbox may hide /proc
            of_all_users = int(Path("/proc/loadavg").read_bytes().split()[3].partition(b"/")[2])
            if limit - of_all_users < wanted:  # this spares most runs the search
                spare = min(spare, limit - sum(map(_count_own_threads, Path("/proc").glob("[0-9]*"))))
    return wanted - spare


def _count_own_threads(process: Path) -> int:
    try:
        return len(os.listdir(process / "task")) if process.stat().st_uid == os.getuid() else 0
    except OSError:  # it has just exited
        return 0
