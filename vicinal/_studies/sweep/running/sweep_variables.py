"""The variables that all agents of a run have in common, over the runs of a sweep."""

import threading
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal._base.context_blocks import set_in_block
from vicinal._caller.scenario_code import list_scenario_agent_code
from vicinal._caller.scenario_variables import (
    find_variables,
    find_watchers,
    list_scenario_conditions,
    refuse_faults,
    require_known_variables,
    select_distinct,
)
from vicinal.errors import UserError
from vicinal.node._user_code.own_variables.current import OwnVariables, Slot
from vicinal.node._user_code.own_variables.inputs import KNOWN_PLACES, Places

if TYPE_CHECKING:
    from vicinal.node._user_code.own_variables.handles import VariableHandle
    from vicinal.node._user_code.own_variables.variables import Variables
    from vicinal.topologies import LoadedScenario

# A variable's label, and how many earlier ones have that too. It is the same in a copy of the code.
type _Name = tuple[str, int]


@dataclass(frozen=True)
class SweepVariables:
    """How the runs of a sweep treat the variables of which agents have no copies of their own.

    Attributes:
        renewed: the labels of those that each run starts anew, so that no row depends on an earlier one.
        of_metrics: each variable of ``metrics`` that is one of those, with that one. A script's ``metrics``
            is copied apart from its agents.
        needs_originals: whether agents add to one that is read after the sweep, as a copy would not be.
        input_places: as in ``Watching``.
    """

    renewed: frozenset[str] = frozenset()
    of_metrics: frozenset[tuple[_Name, _Name]] = frozenset()
    needs_originals: bool = False
    input_places: Places = field(default_factory=dict)

    @contextmanager
    def renew(self, loaded: LoadedScenario) -> Iterator[None]:
        """Give the run in the ``with`` block new copies of the renewed variables."""
        slots: list[Slot] = []
        if self.renewed:
            variables = find_variables(loaded, dict.fromkeys(self.renewed, "shared"))
            variables.share_with(list_scenario_conditions(loaded))
            slots = variables.copy_shared().slots
        with _swap_in(slots), set_in_block(KNOWN_PLACES, self.input_places):
            yield

    @contextmanager
    def show_to_metrics(self, loaded: LoadedScenario, metrics: object) -> Iterator[None]:
        """Let ``metrics`` see in the ``with`` block what the run has made of the renewed variables."""
        slots: list[Slot] = []
        if self.of_metrics:
            of_agents = _name_handles(find_variables(loaded).handles.values())
            own = _name_handles(_list_handles(metrics))
            pairs = ((name, source) for name, source in self.of_metrics if source in of_agents)
            slots = [Slot(own[name].swap, of_agents[source].read()) for name, source in pairs]
        with _swap_in(slots):
            yield


def plan_sweep_variables(
    variants: Sequence[LoadedScenario], metrics: object, *, in_workers: bool
) -> SweepVariables:
    """Return what the runs of a sweep need. Raise ``UserError`` if a variable would be read in vain."""
    require_known_variables(variants)
    renewed: set[str] = set()
    of_metrics: set[tuple[_Name, _Name]] = set()
    needs_originals = False
    input_places: dict[str, Sequence[Sequence[int]]] = {}
    for loaded in filter(list_scenario_agent_code, select_distinct(variants)):
        variables = find_variables(loaded)
        watching = find_watchers(loaded, variables)
        advice = "read it in a function for metrics=, or let the agents return it"
        logs = [*variables.add_only, *(x for x in variables.mocks if not variables.find_declaration(x))]
        notices = [
            *watching.list_notices_ahead(variables),
            *watching.list_lost(variables.shared, advice),
            *watching.list_lost(logs if in_workers else (), f"use one job, {advice}"),
        ]
        refuse_faults(loaded, notices)
        input_places.update(watching.input_places)
        handles = {*variables.shared, *(x for x in variables.add_only if x.label in watching.read_in_call)}
        renewed.update(handle.label for handle in handles)
        if handles and metrics is not None:
            of_metrics.update(_match_handles(variables, handles, metrics))
        needs_originals |= any(handle.label in watching.read_only_later for handle in logs)
    return SweepVariables(frozenset(renewed), frozenset(of_metrics), needs_originals, input_places)


def _match_handles(
    variables: Variables, handles: set[VariableHandle], metrics: object
) -> Iterator[tuple[_Name, _Name]]:
    """Yield the variables of ``metrics`` that are one of the agents' ``handles``, each with that one."""
    from vicinal.node._user_code.own_variables.readers import Readers

    read = Readers(variables).add_functions([metrics]).select(handles)
    own = _name_handles(_list_handles(metrics))
    for source, handle in _name_handles(variables.handles.values()).items():
        if handle not in read:
            continue
        if not (names := [name for name, other in own.items() if _is_same_variable(handle, other)]):
            raise UserError(
                f"metrics: reaches {handle.label} only inside another value, and so would miss the new copy "
                "that each run gets; expected that it names the variable, or that the agents return its value"
            )
        yield from ((name, source) for name in names)


def _is_same_variable(first: VariableHandle, second: VariableHandle) -> bool:
    from vicinal.node._user_code.own_variables.copies import is_constant

    return first.key == second.key or (first.read() is second.read() and not is_constant(first.read(), ()))


def _list_handles(function: object) -> Iterable[VariableHandle]:
    from vicinal.node._user_code.own_variables.handles import list_handles

    return list_handles([function])


def _name_handles(handles: Iterable[VariableHandle]) -> dict[_Name, VariableHandle]:
    earlier = Counter[str]()
    named = {}
    for handle in handles:
        named[handle.label, earlier[handle.label]] = handle
        earlier[handle.label] += 1
    return named


def _swap_in(slots: list[Slot]) -> AbstractContextManager[None]:
    # The agents may run in another thread, and there need the lock of their variables.
    return OwnVariables(slots, threading.RLock()).swapped_in()
