"""Memory limits of containers and pods."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.topologies import LoadedScenario

# Measured use is 43 MiB for one agent, and 114 MiB for 500 agents with a TLS connection each. Each agent may
# also keep 1 MiB of unacknowledged telemetry (`vicinal.node.driver.telemetry.LIMIT`), because the recorder
# has no permission to publish acknowledgements.
_PER_PROCESS, _PER_AGENT = 128, 2  # MiB
_SMALLEST = 16  # MiB; with less, a container engine may fail to create the container
_OPTION = re.compile(r"(?:(agent|recorder|broker)s?=)?(\d{1,9}(?:\.\d+)?) ?([mg])i?b?")

# A shell test that succeeds if the kernel has killed a process of this container for lack of memory. The two
# files belong to versions 2 and 1 of control groups.
OOM_KILLED = (
    "grep -qs '^oom_kill [1-9]' /sys/fs/cgroup/memory.events /sys/fs/cgroup/memory/memory.oom_control"
)


@dataclass(frozen=True, slots=True)
class MemoryLimits:
    """The memory limit of each kind of container, in MiB."""

    agent: int
    recorder: int = 1024
    broker: int = 256


def memory_limits(
    loaded: LoadedScenario, shares: Sequence[Sequence[str]], options: Sequence[str] = ()
) -> MemoryLimits:
    """Return the memory limits for a scenario's containers or pods.

    Args:
        loaded: the scenario.
        shares: the agents of each container.
        options: the values of ``--memory``, which override the defaults.
    Raises:
        UserError: if an option is invalid.
    """
    defaults = MemoryLimits(agent=base_memory(max(map(len, shares))))
    return replace(defaults, **dict(map(_parse, options)))


def base_memory(agents: int) -> int:
    """Return the MiB that a process with this many agents needs regardless of the mechanism."""
    return _PER_PROCESS + _PER_AGENT * agents


def _parse(option: str) -> tuple[str, int]:
    match = _OPTION.fullmatch(option.lower())
    if match is None:
        raise UserError(
            f"--memory {option}: expected a size such as 512M or 2G, optionally after "
            "agent=, recorder= or broker="
        )
    mebibytes = math.ceil(float(match[2]) * (1024 if match[3] == "g" else 1))
    if mebibytes < _SMALLEST:
        raise UserError(f"--memory {option}: expected at least {_SMALLEST}M")
    return match[1] or "agent", mebibytes
