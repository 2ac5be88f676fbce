"""Count the processors that are available to this process."""

import math
import os
from pathlib import Path

# The path at which a container sees its own control group.
CGROUP = Path("/sys/fs/cgroup")


def count_usable_processors() -> int:
    """Return the number of usable processors (at least 1), limited by CPU affinity and container quota."""
    processor_count = os.process_cpu_count() or 1
    return max(1, math.ceil(min(processor_count, _cgroup_cpu_quota())))


def _cgroup_cpu_quota() -> float:
    """Return the cgroup v2 or v1 CPU quota as a number of processors, or infinity if there is none."""
    try:
        quota, period = (CGROUP / "cpu.max").read_text("ascii").split()
    except OSError, ValueError:
        try:
            quota = (CGROUP / "cpu/cpu.cfs_quota_us").read_text("ascii")
            period = (CGROUP / "cpu/cpu.cfs_period_us").read_text("ascii")
        except OSError:
            return math.inf
    try:
        return int(quota) / int(period) if int(quota) > 0 else math.inf
    except ValueError, ZeroDivisionError:  # the quota "max" means unlimited
        return math.inf
