"""Validate the arguments of ``explore`` that apply to each of its seeds, and fill in their defaults."""

from collections.abc import Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._explore.searching.plans import FAULT_CLASSES
from vicinal._explore.searching.sometimes import name_conditions
from vicinal._explore.setup import require_whole_number
from vicinal.node._async.agent_function import require_seconds
from vicinal.node._async.conditions import require_conditions
from vicinal.node._async.linearizability import list_history_checks
from vicinal.topologies._loading.node_names import find_agent_id

if TYPE_CHECKING:
    from vicinal._explore.setup import Setup
    from vicinal.node._async.conditions import Condition

DEFAULT_STEPS = 300_000


@dataclass(frozen=True)
class SearchOptions:
    """Valid arguments of ``explore``. Agents are given by id, and the conditions of ``sometimes`` by name."""

    steps: int
    without: tuple[str, ...]
    quiet: float
    drift: float
    hold: bool
    minority: tuple[str, ...]
    sometimes: Mapping[str, Condition]
    spare: tuple[str, ...]
    stall: bool
    short_reads: bool


def build_search_options(
    setup: Setup,
    ids: Mapping[Hashable, str],
    *,
    steps: int = DEFAULT_STEPS,
    without: Collection[str] = (),
    quiet: float | None = None,
    drift: float = 0.0,
    hold: bool | None = None,
    minority: Collection[Hashable] = (),
    sometimes: Iterable[Condition] = (),
    spare: Collection[Hashable] = (),
    stall: bool | None = None,
    short_reads: bool | None = None,
) -> SearchOptions:
    """Check the arguments of ``explore``. ``ids`` gives the agent id of each node of the graph.

    The defaults are those of ``explore``, so the command line passes only the options that it has.
    For ``hold``, ``stall`` and ``short_reads``, None means on, unless ``without`` or the setup rules it out.

    Raises:
        ValueError: with a text that begins with the name of the invalid argument.
        TypeError: if ``sometimes`` does not list plain functions.
    """
    require_whole_number("steps", steps, minimum=1)
    _require_fault_classes(without)
    _require_drift(drift)
    if hold is None:
        hold = "delay" not in without
    if stall is None:
        stall = True
    if short_reads is None:
        short_reads = bool(setup.intercept)
    for name, switch in {"hold": hold, "stall": stall, "short_reads": short_reads}.items():
        if not isinstance(switch, bool):
            raise ValueError(f"{name}: got {switch!r:.100}; expected True or False")
    if short_reads and not setup.intercept:
        raise ValueError("short_reads: only simulated TCP has short reads; leave it out, or set `intercept`")
    return SearchOptions(
        steps=steps,
        without=tuple(without),
        quiet=_choose_quiet_period(setup, quiet),
        drift=float(drift),
        hold=hold,
        minority=_find_minority_group(minority, setup, ids),
        sometimes=name_conditions(require_conditions("sometimes", sometimes)),
        spare=_find_spared_agents(spare, setup, ids),
        stall=stall and "pause" not in without,
        short_reads=short_reads,
    )


def _find_minority_group(minority: object, setup: Setup, ids: Mapping[Hashable, str]) -> tuple[str, ...]:
    expected = "expected a list of at least three agents, of which fewer than half may crash for ever"
    group = _find_agents("minority", minority, expected, setup, ids)
    if len(group) in (1, 2):
        raise ValueError(f"minority: got {minority!r:.100}; {expected}")
    return group


def _find_spared_agents(spare: object, setup: Setup, ids: Mapping[Hashable, str]) -> tuple[str, ...]:
    group = _find_agents("spare", spare, "expected a list of agents, such as ['tester']", setup, ids)
    if len(group) == len(setup.configs):
        raise ValueError(
            "spare: got every agent; expected fewer. To test only the links, leave out crash and pause with "
            "`without`"
        )
    return group


def _find_agents(
    name: str, agents: object, expected: str, setup: Setup, ids: Mapping[Hashable, str]
) -> tuple[str, ...]:
    """Return the sorted ids of the agents that the argument ``name`` lists."""
    if isinstance(agents, str) or not isinstance(agents, Collection):
        raise ValueError(f"{name}: got {agents!r:.100}; {expected}")
    try:
        return tuple(sorted({find_agent_id(agent, ids, setup.configs) for agent in agents}))
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None


def _require_fault_classes(without: object) -> None:
    if isinstance(without, str) or not isinstance(without, Collection):
        raise ValueError(f"without: got {without!r:.100}; expected a list, such as ['crash']")
    for name in without:
        if not isinstance(name, str) or name not in FAULT_CLASSES:
            raise ValueError(
                f"without: got {name!r:.100}; expected some of {', '.join(FAULT_CLASSES)}. "
                "Partitions count as loss, and fifo keeps messages in order"
            )


def _require_drift(drift: object) -> None:
    if isinstance(drift, bool) or not isinstance(drift, int | float) or not 0 <= drift < 1:
        raise ValueError(f"drift: got {drift!r:.100}; expected a fraction in [0, 1), such as 0.05")


def checks_liveness(setup: Setup) -> bool:
    """Return whether a condition needs the agents to recover from the faults.

    A history that is not linearizable stays so, and therefore needs neither calm nor the whole run.
    """
    return len(list_history_checks(setup.eventually)) < len(setup.eventually)


def _choose_quiet_period(setup: Setup, quiet: float | None) -> float:
    """Return the seconds without faults at the end of each run: the user's, or else the default."""
    if quiet is None:
        quiet = setup.duration / (2 if checks_liveness(setup) else 10)
    require_seconds("quiet", quiet, zero=True)
    if quiet >= setup.duration:
        raise ValueError(
            f"quiet: got {quiet:g} s, which leaves no time for faults; expected less than the duration, "
            f"{setup.duration:g} s"
        )
    return quiet
