"""Find out how much more memory this process and its children may use, and release unused memory."""

import errno
import gc
import math
import os
import re
import sys
from pathlib import Path
from typing import NamedTuple

from vicinal._base.system.processors import CGROUP

# The environment variable with which a user can override all detected memory limits.
MEMORY_LIMIT_VARIABLE = "VICINAL_MEMORY"
PROC = Path("/proc")
_UNITS = ("bytes", "KiB", "MiB", "GiB", "TiB", "PiB")
_SIZE_PATTERN = re.compile(r"(\d{1,9}(?:\.\d+)?) ?([mgt])i?b?")


class MemoryLimit(NamedTuple):
    """A limit on memory.

    Attributes:
        available: the bytes that remain.
        source: the name of the limit, for error messages.
        per_process: whether the limit applies to each process rather than to their sum.
    """

    available: int
    source: str
    per_process: bool = False


def find_memory_limits() -> list[MemoryLimit]:
    """Return the memory limits that can be detected on this system.

    Swap space and reclaimable caches count as available.

    Raises:
        ValueError: if the variable ``MEMORY_LIMIT_VARIABLE`` is invalid.
    """
    if text := os.environ.get(MEMORY_LIMIT_VARIABLE, "").strip():
        if text.lower() == "unlimited":
            return []
        if (size := parse_size(text)) is None:
            raise ValueError(
                f'{MEMORY_LIMIT_VARIABLE}={text}: expected a size such as 512M or 8G, or "unlimited"'
            )
        return [MemoryLimit(size, f"{MEMORY_LIMIT_VARIABLE}={text}")]
    machine = _read_size_table(PROC / "meminfo")
    swap = machine.get("SwapFree", 0)
    return [*_find_process_limits(), *_find_cgroup_limits(swap), *_find_machine_limit(machine)]


def is_out_of_memory(error: BaseException | None) -> bool:
    """Return whether an exception, or one that led to it, means that memory or address space ran out."""
    return any(
        isinstance(cause, MemoryError)
        or (isinstance(cause, OSError) and cause.errno == errno.ENOMEM)
        or (isinstance(cause, ImportError) and "failed to map segment" in str(cause))
        for cause in _list_causes(error)
    )


def release_frames(error: BaseException | None) -> None:
    """Clear the tracebacks of an exception and of its chained exceptions, to free the data that they
    reference.
    """
    for cause in _list_causes(error):
        cause.__traceback__ = None
    gc.collect()


def release_freed_memory() -> None:
    """Return freed memory to the system. glibc otherwise keeps it for the thread that allocated it."""
    if sys.platform == "linux":
        import ctypes

        if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):  # musl has none
            trim(ctypes.c_size_t(0))


def _list_causes(error: BaseException | None) -> list[BaseException]:
    """Return an exception and those that led to it. After ``raise error from error``, the chain is a loop."""
    causes: list[BaseException] = []
    while error is not None and error not in causes:
        causes.append(error)
        error = error.__context__ or error.__cause__
    return causes


def parse_size(text: str) -> int | None:
    """Convert a size such as ``512M`` or ``1.5GiB`` to bytes. Return None if the text is not a size."""
    match = _SIZE_PATTERN.fullmatch(text.lower())
    return None if match is None else math.ceil(float(match[1]) * 1024 ** (2 + "mgt".index(match[2])))


def format_size(size: int) -> str:
    """Format a number of bytes in binary units, such as ``2.5 GiB``."""
    if size >= 1024 ** len(_UNITS):
        return f"over 1,000 {_UNITS[-1]}"
    power = max(0, size.bit_length() - 1) // 10
    value = size / 1024**power
    return f"{value:,.{1 if power and value < 10 else 0}f} {_UNITS[power]}"


def _find_process_limits() -> list[MemoryLimit]:
    try:
        import resource
    except ImportError:  # Windows
        return []
    limits = []
    for name, used, flag in (("RLIMIT_AS", "VmSize", "-v"), ("RLIMIT_DATA", "VmData", "-d")):
        limit = resource.getrlimit(getattr(resource, name))[0]
        if limit != resource.RLIM_INFINITY:
            available = max(0, limit - _read_size_table(PROC / "self/status").get(used, 0))
            limits.append(MemoryLimit(available, f"ulimit {flag} is {format_size(limit)}", per_process=True))
    return limits


def _find_cgroup_limits(swap: int) -> list[MemoryLimit]:
    """Return the memory limits of this process's cgroup and its ancestors. Supports cgroup v1 and v2."""
    limits = []
    for line in _read_system_file(PROC / "self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers and "memory" not in controllers.split(","):
            continue
        root, name = (CGROUP / "memory", "limit_in_bytes") if controllers else (CGROUP, "max")
        # Try every ancestor up to the root. In a container, `path` may be the cgroup's path on the host,
        # while the cgroup itself is mounted at the root.
        cgroup_path = Path(path.lstrip("/"))
        for group in (root / relative for relative in (cgroup_path, *cgroup_path.parents)):
            if not (limit := _read_system_file(group / f"memory.{name}")).isdigit():
                continue
            used = _read_size_table(group / "memory.stat").get("total_rss" if controllers else "anon", 0)
            swap_limit = _read_system_file(group / "memory.swap.max")
            available = max(0, int(limit) - used) + (
                min(swap, int(swap_limit)) if swap_limit.isdigit() else swap
            )
            limits.append(MemoryLimit(available, f"the control group's limit is {format_size(int(limit))}"))
    return limits


def _find_machine_limit(machine: dict[str, int]) -> list[MemoryLimit]:
    if "MemAvailable" in machine:
        return [MemoryLimit(machine["MemAvailable"] + machine.get("SwapFree", 0), "free memory and swap")]
    import psutil  # Linux has answered above, without the time for this import

    # macOS compresses memory, and both it and Windows add swap space on demand.
    return [MemoryLimit(2 * psutil.virtual_memory().total, "twice the physical memory")]


def _read_size_table(path: Path) -> dict[str, int]:
    """Parse a file with lines such as ``VmSize: 12 kB`` or ``anon 4096`` into a dict from name to bytes."""
    rows = re.findall(r"^(\w+):?\s+(\d+)( kB)?$", _read_system_file(path), re.MULTILINE)
    return {name: int(number) * (1024 if unit else 1) for name, number, unit in rows}


def _read_system_file(path: Path) -> str:
    """Return a system file's text, or an empty string if this system has no such file."""
    try:
        return path.read_text("utf-8", "replace").strip()
    except OSError:
        return ""
