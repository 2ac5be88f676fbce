"""Memory limits of containers and pods."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from vicinal._base.system.memory import parse_size
from vicinal._functions.answer_check import has_long_estimates
from vicinal._results.record.run_files.stored_arrays import list_agents_arrays
from vicinal.broker.codec import MAX_MESSAGE_MIB
from vicinal.errors import UserError
from vicinal.node._driver.telemetry import MAX_VECTOR_BYTES
from vicinal.node._driver.tracer import DEFAULT_ENTRIES, count_entries
from vicinal.runner._launch.workload import workload_of

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

# The base memory limit of an agent process has a fixed part and a part per agent. A process was measured to
# use 43 MiB with one agent, and 114 MiB with 500 agents that each have a TLS connection. Each agent may also
# hold 1 MiB of telemetry (`vicinal.node._driver.telemetry.MAX_BUFFER_BYTES`). The telemetry stays buffered
# because the recorder has no permission to publish acknowledgements.
_PER_PROCESS = 128  # MiB
_PER_AGENT = 2  # MiB
# The smallest memory limit in MiB. With a lower limit, a container engine may fail to create the container.
_MIN_LIMIT_MIB = 16
_OPTION_PATTERN = re.compile(r"(?:(agent|recorder|broker)s?=)?(.*)", re.DOTALL)
# A container's memory limit is a fixed base plus this many times its estimated memory use.
_HEADROOM = 3
# The added amount is rounded down to a multiple of this many MiB.
_STEP = 16
# The copies of a full-size message that a process or the broker may hold for each edge. A retransmission has
# two messages, and is copied as it is bundled, buffered, encrypted and decoded, in each direction.
_COPIES_PER_EDGE = 24
# The MiB added for the user's packages. The number is arbitrary: a limit reserves nothing, and the base limit
# leaves little room for large libraries.
_FOR_PACKAGES = 1024
# The copies of a returned array that an agent holds while it encodes and publishes its report, and those that
# the broker and the recorder hold. Their limits allow for this many reports of the largest size.
_RESULT_COPIES_AT_AGENT = 12
_RESULT_COPIES_ELSEWHERE = 4
_LARGEST_RESULTS = 8
# The bytes that the page's server holds for an entry of a trace. It was measured at 567 MB with a million.
_PER_TRACE_ENTRY = 600

# A shell test that succeeds if the kernel has killed a process of this container for lack of memory. The two
# files belong to versions 2 and 1 of control groups.
OOM_KILL_TEST = (
    "grep -qs '^oom_kill [1-9]' /sys/fs/cgroup/memory.events /sys/fs/cgroup/memory/memory.oom_control"
)


@dataclass(frozen=True, slots=True)
class MemoryLimits:
    """The memory limit of each kind of container, in MiB."""

    agent: int
    recorder: int = 1024
    broker: int = 256
    page: int = 512


def compute_memory_limits(
    loaded: LoadedScenario,
    shares: Sequence[Sequence[str]],
    options: Sequence[str] = (),
    *,
    adds_packages: bool = False,
) -> MemoryLimits:
    """Return the memory limits for a scenario's containers or pods.

    Args:
        loaded: the scenario.
        shares: the agents of each container.
        options: the values of ``--memory``, which override the defaults.
        adds_packages: whether the images have the user's packages.
    Raises:
        UserError: if an option is invalid.
    """
    from vicinal._caller.request import limits as _limits
    from vicinal.topologies._loading import sizes

    size = sizes.measure_size(loaded.graph, loaded.private)
    footprint = _limits.estimate_footprint(loaded.spec, size, loaded.family)
    edges = [sum(len(loaded.graph.adj.get(i, loaded.graph)) for i in share) for share in shares]
    hosts = map(partial(_limits.estimate_host_memory, size, footprint), map(len, shares), edges)
    base = MemoryLimits(agent=base_memory_mib(max(map(len, shares))))
    defaults = MemoryLimits(
        base.agent + _extra_memory_mib(max(hosts)),
        base.recorder
        + _extra_memory_mib(
            sizes.estimate_loaded_memory(size) + _limits.estimate_runner_memory(size, footprint)
        ),
        base.broker + _extra_memory_mib(size.edges * max(footprint.message, footprint.first_message)),
    )
    # The base limits cover messages of the standard size.
    per_edge = _COPIES_PER_EDGE * (workload_of(loaded.spec).message_mib - 1)
    defaults = replace(
        defaults, agent=defaults.agent + per_edge * max(edges), broker=defaults.broker + per_edge * size.edges
    )
    if loaded._runs_function:
        defaults = _add_room_for_arrays(defaults, loaded, shares)
    if loaded._expected is not None and has_long_estimates(loaded._expected):
        # Without acknowledgements the buffers of vectors fill up, and a retransmission copies all of them.
        recorded = [len(set(share) & set(loaded.recorded)) for share in shares]
        agent = defaults.agent + _extra_memory_mib(max(recorded) * MAX_VECTOR_BYTES)
        defaults = replace(
            defaults, agent=agent, broker=defaults.broker + (sum(recorded) * MAX_VECTOR_BYTES >> 20)
        )
    if adds_packages:
        agent, recorder = defaults.agent + _FOR_PACKAGES, defaults.recorder + _FOR_PACKAGES
        defaults = replace(defaults, agent=agent, recorder=recorder)
    # The page's base limit covers a trace of the default length.
    further_entries = max(0, count_entries(loaded.spec.record.trace) - DEFAULT_ENTRIES)
    defaults = replace(defaults, page=base.page + _extra_memory_mib(further_entries * _PER_TRACE_ENTRY))
    return replace(defaults, **dict(map(_parse_memory_option, options)))


def _add_room_for_arrays(
    limits: MemoryLimits, loaded: LoadedScenario, shares: Sequence[Sequence[str]]
) -> MemoryLimits:
    """Add the kept arrays, of which each agent may copy its own, and room for the returned ones."""
    by_agent = {
        i: sum(file.nbytes for file in list_agents_arrays(loaded, [i]).values())
        for i in (*loaded.agents, *loaded._worlds)
    }
    largest_share = max(sum(by_agent[agent] for agent in share) for share in shares)
    total = sum(file.nbytes for file in loaded.array_files.values())
    results = _RESULT_COPIES_ELSEWHERE * MAX_MESSAGE_MIB * min(len(by_agent), _LARGEST_RESULTS)
    return MemoryLimits(
        limits.agent + _extra_memory_mib(largest_share) + _RESULT_COPIES_AT_AGENT * MAX_MESSAGE_MIB,
        limits.recorder + _extra_memory_mib(total) + results,
        limits.broker + results,
    )


def _extra_memory_mib(estimate: int) -> int:
    """Return the MiB to add to a container's base memory limit, given the container's estimated memory use
    in bytes. The result is rounded down to a multiple of ``_STEP``. The base limit is large enough to make
    up for this rounding.
    """
    return (_HEADROOM * estimate >> 20) // _STEP * _STEP


def base_memory_mib(agents: int) -> int:
    """Return the MiB that a process with this many agents needs regardless of the mechanism."""
    return _PER_PROCESS + _PER_AGENT * agents


def _parse_memory_option(option: str) -> tuple[str, int]:
    match = _OPTION_PATTERN.fullmatch(option.lower())
    if match is None or (size := parse_size(match[2])) is None:
        raise UserError(
            f"--memory {option}: expected a size such as 512M or 2G, optionally after "
            "agent=, recorder= or broker="
        )
    mebibytes = -(-size >> 20)
    if mebibytes < _MIN_LIMIT_MIB:
        raise UserError(f"--memory {option}: expected at least {_MIN_LIMIT_MIB}M")
    return match[1] or "agent", mebibytes
