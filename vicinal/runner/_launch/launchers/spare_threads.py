"""Name the limit on processes and threads before a run, since whatever meets it fails in its own way."""

from collections.abc import Callable

from vicinal._base.notice import Notice
from vicinal._base.system.thread_limit import THREAD_LIMIT_ADVICE, count_missing_threads
from vicinal.errors import UserError
from vicinal.runner._launch.launchers.platform_support import uses_fork

# The embedded broker's guard has four threads, and nats-server fails to start with four.
_LEAST_FOR_BROKER = 9
# With the runner's own threads, a small run on two processors has about this many.
_USUAL_BESIDES_HOSTS = 18


def has_spare_threads(processes: int) -> bool:
    """Return whether the limit is likely to allow a run with so many hosts."""
    return not count_missing_threads(_estimate_threads(processes))


def require_spare_threads(processes: int, warn: Callable[[str], None], *, embedded: bool) -> None:
    """Raise ``UserError`` if the limit is too low for a run, and give a notice if it may be."""
    wanted = _estimate_threads(processes)
    if not (missing := count_missing_threads(wanted)):
        return
    spare = max(0, wanted - missing)
    text = f"the run needs about {wanted:,} processes and threads, and the limit allows {spare:,} more"
    if spare < processes + (_LEAST_FOR_BROKER if embedded else 0):
        raise UserError(f"{text}; {THREAD_LIMIT_ADVICE}")
    warn(Notice("slow", f"{text}; if it fails, {THREAD_LIMIT_ADVICE}"))


def _estimate_threads(processes: int) -> int:
    per_host = 1 if uses_fork() else 2  # the spawn server watches each host in a thread
    return per_host * processes + _USUAL_BESIDES_HOSTS
