"""Estimate a run's memory use and its largest message, and refuse a run that would exceed the limits.

The constants are fitted to the measurements of benchmarks/memory.py; see docs/reference/limits.md.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_count, spell_option
from vicinal._base.system.memory import MEMORY_LIMIT_VARIABLE, format_size
from vicinal._caller.request.sharing_advice import advise_sharing
from vicinal.broker.codec import SIZE_LIMIT
from vicinal.errors import UserError
from vicinal.interface import plugins
from vicinal.interface._declarations.overrides import PROTOCOL_MEMBERS, is_outdated
from vicinal.interface.errors import ScenarioError
from vicinal.interface.footprint import Footprint
from vicinal.node.protocol._measuring.measurement_names import MAX_COLUMNS
from vicinal.topologies._loading import sizes as _sizes

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from vicinal.interface.footprint import ProblemSize
    from vicinal.interface.mechanism import Mechanism
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario
    from vicinal.topologies.model import Scenario

MIB = 1 << 20
# Simulated runs with at least this many agents skip the simulated network and step the agents in turn
# (lockstep). The simulated network is ten times slower: at about 300 microseconds per agent, one round would
# take more than a second.
LOCKSTEP_MIN_AGENTS = 4096
MEMORY_ADVICE = "use a smaller problem or more memory (see docs/reference/limits.md)"

# The runner's memory use in bytes per agent, for its configuration, report and result.
_RUNNER_AGENT = 1800
# The runner's memory use in bytes per edge.
_RUNNER_EDGE = 150
# The runner's memory use in bytes per number in the inputs, including their copies.
_RUNNER_NUMBER = 30
# The bytes of the driver that runs one agent on a simulated or real network, without encoded messages.
_DRIVER = 12_000
# The bytes of the state that a driver keeps about each neighbour, without encoded messages.
_NEIGHBOUR = 7000
# The bytes of a protocol function in a host group, with its report; fitted to benchmarks/host_groups.py.
_GROUP_MEMBER = 14_000
# The memory use of one MQTT connection in bytes, summed over the agent's process and the broker.
_CONNECTION_BYTES = 100_000
# The memory, in bytes, that a forked agent process uses for itself alone. Most of its pages are shared with
# the other agent processes, and are not counted here.
_FORKED_PROCESS_BYTES = 6 * MIB
# The memory use of the broker and the fork server together, in bytes.
_SERVICES = 70 * MIB
# The bytes of memory that recording needs for each value that is measured per round.
_RECORDED_VALUE = 2000
# The size of the recorder's write buffers in bytes, which caps the memory for recorded values.
_RECORD_BUFFERS = 80 * MIB
# Bytes of memory per row when all of a run's recorded measurements are loaded at once.
_RECORD_ROW_BYTES = 48


@dataclass(frozen=True, slots=True)
class ExecutionMode:
    """The way in which a scenario is executed.

    Attributes:
        mode: ``lockstep``, ``virtual``, ``processes``, ``workers`` (only the runner is on this machine),
            ``containers`` (nothing runs here) or ``check`` (a finished run is verified).
        hosts: the number of agent processes; None for one per agent.
        recorded: False if nothing is recorded, whatever the scenario says.
        rows: the rows of the record that is checked.
    """

    mode: str
    hosts: int | None = None
    recorded: bool = True
    rows: int = 0

    @classmethod
    def from_options(cls, options: Any) -> ExecutionMode:
        """Return the execution that a run's ``Options`` or command-line arguments select."""
        if options.lockstep or options.virtual:
            return cls("lockstep" if options.lockstep else "virtual")
        return cls("workers" if getattr(options, "threads_by_worker", None) else "processes", options.hosts)


@dataclass(frozen=True, slots=True)
class MemoryEstimate:
    """An estimate of a run's memory use and message sizes, in bytes. It excludes the memory of the
    runner's Python interpreter and libraries.

    Attributes:
        expected: the peak memory of all local processes together.
        least: a lower estimate of that peak, without the loaded scenario and the record.
        least_per_process: the same for the largest process.
        message: a lower bound on the largest message that is encoded.
        columns: a lower bound on the values that an agent records per round.
        advice: how to need less.
    """

    expected: int
    least: int
    least_per_process: int
    message: int
    columns: int
    advice: str


def switches_to_lockstep(scenario: Scenario, agents: int, min_agents: int = LOCKSTEP_MIN_AGENTS) -> bool:
    """Return whether a run in virtual time is large, and needs no network, so that lockstep replaces it."""
    return scenario.faults is None and scenario.synchrony.mode == "rounds" and agents >= min_agents


def select_execution(scenario: Scenario, size: ProblemSize, requested: ExecutionMode) -> ExecutionMode:
    """Return how a scenario will actually be executed. This differs from the request only for large
    simulated runs, whose agents ``vicinal run`` steps in turn (lockstep) without a simulated network.
    """
    if requested.mode == "virtual" and requested.recorded and switches_to_lockstep(scenario, size.agents):
        return ExecutionMode("lockstep")
    return requested


def estimate_footprint(
    scenario: Scenario, size: ProblemSize, mechanism: Mechanism | None = None
) -> Footprint:
    """Estimate a mechanism's memory use and message sizes. By default, use the scenario's mechanism."""
    mechanism = mechanism or plugins.load_mechanism(scenario.mechanism.name)
    if is_outdated(mechanism, "estimate_footprint", PROTOCOL_MEMBERS):
        return Footprint()
    return mechanism.estimate_footprint(scenario, size)


def estimate_runner_memory(size: ProblemSize, footprint: Footprint) -> int:
    """Estimate the runner's memory use, in bytes, for configuring the agents and evaluating their results."""
    generic = _RUNNER_AGENT * size.agents + _RUNNER_EDGE * size.edges + _RUNNER_NUMBER * size.numbers
    return generic + footprint.process + footprint.judge


def estimate_host_memory(size: ProblemSize, footprint: Footprint, agents: int, edges: int) -> int:
    """Estimate the memory use, in bytes, of ``agents`` networked agents that share one process and have
    ``edges`` incoming edges in total.
    """
    inputs = _RUNNER_NUMBER * size.numbers // max(1, size.agents)
    per_agent = footprint.agent + _DRIVER + inputs
    return footprint.process + agents * per_agent + edges * (_NEIGHBOUR + 3 * footprint.first_message // 2)


def _advise_fewer_processes(scenario: Scenario, hosts: int) -> str:
    """Name the modes with fewer processes that can run this scenario."""
    has_network = scenario.faults is not None or scenario.synchrony.mode == "free"
    alone = "virtual" if has_network or plugins.names_async_agents(scenario.mechanism.name) else "lockstep"
    return f"share processes with {advise_sharing(hosts)}, or use {spell_option(alone, True)}"


def _count_shared_tables_once(size: ProblemSize, mode: str) -> ProblemSize:
    """Return the size that a run holds in memory. Only agents in other processes get copies of a table."""
    if mode in ("processes", "workers"):
        return size
    return replace(size, numbers=size.numbers - size.repeated_numbers, repeated_numbers=0)


def estimate_run_memory(
    scenario: Scenario, size: ProblemSize, execution: ExecutionMode, mechanism: Mechanism | None = None
) -> MemoryEstimate:
    """Estimate the memory and the largest message of a run."""
    footprint, mode = estimate_footprint(scenario, size, mechanism), execution.mode
    size = _count_shared_tables_once(size, mode)
    total = largest = estimate_runner_memory(size, footprint)
    message, advice = max(footprint.message, footprint.first_message), footprint.advice
    recorded = execution.recorded and scenario.record.every > 0 and mode != "check"
    columns = footprint.columns if recorded else 0
    # Simulated async agents have no driver, which keeps a state for each neighbour.
    is_simulated_async = mode == "virtual" and plugins.names_async_agents(scenario.mechanism.name)
    driver_edges = 0 if is_simulated_async else size.edges
    all_agents = estimate_host_memory(size, footprint, size.agents, driver_edges) - footprint.process
    if mode == "lockstep":
        per_agent = footprint.agent if footprint.lockstep_agent is None else footprint.lockstep_agent
        total = largest = total + size.agents * per_agent
        message = footprint.first_message
    elif mode == "virtual":
        total = largest = total + all_agents
    elif mode == "processes":
        hosts = max(1, min(execution.hosts or size.agents, size.agents))
        connections = hosts if scenario.broker.connections != "agent" else size.agents
        # Agents that share a connection may be stepped together as a group. Leave out the memory that each
        # would need to run on its own.
        if connections < size.agents:
            all_agents = size.agents * footprint.agent
            if scenario.broker.connections == "group" and scenario.mechanism.name == "protocol":
                all_agents += size.agents * _GROUP_MEMBER
        overhead = hosts * _FORKED_PROCESS_BYTES + connections * _CONNECTION_BYTES
        largest = max(largest, footprint.process + all_agents // hosts)
        total += all_agents + hosts * footprint.process + overhead + _SERVICES
        if 2 * overhead > total:
            advice = _advise_fewer_processes(scenario, hosts)
    elif mode == "containers":
        return MemoryEstimate(0, 0, 0, message, columns, advice)
    elif mode == "check":
        total = largest = total + _RECORD_ROW_BYTES * execution.rows
        message, advice = 0, "check the run on a machine with more memory"
    expected = total + _sizes.estimate_loaded_memory(size)
    if recorded:
        values_per_round = max(1, columns) * min(scenario.record.agents, size.agents)
        expected += min(_RECORD_BUFFERS, _RECORDED_VALUE * values_per_round)
    least, least_per_process = (_sizes.memory_lower_bound(value) for value in (total, largest))
    return MemoryEstimate(expected, least, least_per_process, message, columns, advice)


def check_size_limits(
    requested: ExecutionMode,
    scenario: Scenario,
    size: ProblemSize,
    unbuilt: int = 0,
    warn: Callable[[str], None] | None = None,
    mechanism: Mechanism | None = None,
) -> None:
    """Raise ``ScenarioTooLarge`` if a run is certain to exceed a limit on memory or size. Call ``warn`` if it
    will probably, but not certainly, run out of memory.

    ``unbuilt`` is the estimated memory of the parts of the scenario that are not yet loaded.
    """
    estimate = estimate_run_memory(scenario, size, select_execution(scenario, size, requested), mechanism)
    subject = f"{scenario.mechanism.name} with {format_count(size.agents, 'agent')}"
    if estimate.message > SIZE_LIMIT:
        raise _sizes.ScenarioTooLarge(
            f"{subject} sends messages of at least {estimate.message:,} bytes, but the limit is "
            f"{SIZE_LIMIT:,}; {estimate.advice}"
        )
    if estimate.columns > MAX_COLUMNS:
        text = (
            f"{subject} records {estimate.columns:,} values per agent and round, but the limit is "
            f"{MAX_COLUMNS:,}; set record.every = 0"
        )
        if requested.mode in ("lockstep", "virtual"):
            raise _sizes.ScenarioTooLarge(text)
        # Only warn in the other modes. There the recorder drops oversized measurements, and the run
        # continues.
        if warn is not None:
            warn(Notice("doubtful-record", f"the record will be incomplete: {text}", case="lost-rows"))
    warning, loading = None, _sizes.estimate_loaded_memory(_count_shared_tables_once(size, requested.mode))
    for limit in _sizes.read_memory_limits(estimate.expected):
        least = estimate.least_per_process if limit.per_process else estimate.least
        running = (estimate.expected - loading) * least // max(1, estimate.least)
        text = (
            f"{subject} needs about {format_size(unbuilt + running)} of memory, but "
            f"{format_size(limit.available)} is available ({limit.source}); {estimate.advice}"
        )
        if least + _sizes.memory_lower_bound(unbuilt) > limit.available:
            raise _sizes.ScenarioTooLarge(f"{text}; to try anyway, set {MEMORY_LIMIT_VARIABLE}=unlimited")
        if warning is None and running > limit.available:
            text = f"the run may run out of memory: {text}"
            warning = Notice("slow", text)
    if warning is not None and warn is not None:
        warn(warning)


def enforce_limits_on_load(execution: ExecutionMode, *, again: bool = False) -> AbstractContextManager[None]:
    """Return a context manager within which loading a scenario raises ``ScenarioError`` if the scenario is
    too large to execute.

    The private inputs are considered only with ``again``. Otherwise call ``require_within_limits`` after
    loading.
    """
    return _sizes.install_size_check(partial(check_size_limits, execution), again=again)


def require_within_limits(
    loaded: LoadedScenario, execution: ExecutionMode, warn: Callable[[str], None] | None = None
) -> None:
    """Raise ``UserError`` if a loaded scenario exceeds the limit on memory, message size or the number of
    values recorded per round.
    """
    size = _sizes.measure_size(loaded.graph, loaded.private)
    try:
        check_size_limits(execution, loaded.spec, size, 0, warn, loaded.family)
    except _sizes.ScenarioTooLarge as error:
        raise UserError(f"{loaded.path}: {error}") from None
    except ScenarioError as error:
        raise UserError(str(error)) from None
