"""Read the CPU time and the memory of a process and its descendants, on Linux."""

import contextlib
import resource
import time
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable


def list_processes(root: int) -> list[int]:
    """Return the ids of a process and of all its descendants."""
    found = [root]
    for pid in found:
        with contextlib.suppress(OSError):  # the process has exited
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                found += map(int, children.read_text().split())
    return found


def read_cpu_seconds(processes: Iterable[int]) -> float:
    """Return the CPU time that these running processes have used, with all their threads."""
    # Linux derives the id of a process's CPU clock in this way. Python has no `clock_getcpuclockid`.
    return sum(time.clock_gettime((~pid << 3) | 2) for pid in processes)


def count_cpu_seconds() -> float:
    """Return the CPU time of all descendants of this process that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def read_memory_mib(processes: Iterable[int]) -> float:
    """Return the resident memory of these processes, in which a shared page counts once."""
    kib = 0
    for pid in processes:
        with contextlib.suppress(OSError, IndexError):  # the process has exited
            kib += int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("\nPss:")[1].split()[0])
    return kib / 1024
