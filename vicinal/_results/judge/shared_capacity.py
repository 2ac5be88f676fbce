"""Name the decisions that the components of a split network make separately, and check that they do not
together allocate more of a resource than its capacity.

A mechanism's own judge sees one component at a time, so it cannot detect this.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal._base.amounts import format_amount
from vicinal._base.notice import Notice
from vicinal.interface import plugins
from vicinal.interface._judging.comparison import relative_error
from vicinal.interface._judging.missing_results import withhold_verdict
from vicinal.interface.checks import Check, measured
from vicinal.interface.errors import format_name_list
from vicinal.node._user_code.source_files import is_bundled
from vicinal.topologies._loading.membership_checks import departing_agents

if TYPE_CHECKING:
    from vicinal.interface._run_data.component import Component
    from vicinal.interface.game import Results
    from vicinal.interface.mechanism import Mechanism
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The relative tolerance for rounding errors when a resource's total use is compared with its capacity. The
# check uses the larger of this value and the mechanism's stopping tolerance.
_CAPACITY_TOLERANCE = 1e-9


def describe_separate_decisions(loaded: LoadedScenario, finished: Sequence[Component]) -> str | None:
    """Return a notice if several components have each decided on something that they have in common."""
    decision = loaded.family._separate_decision
    if decision is None and not _is_or_extends_bundled(loaded.family):
        decision = "decided on an outcome"
    if decision is None or len(finished) < 2 or loaded.spec.recovery.capacity == "members":
        return None
    groups = format_name_list([f"({format_name_list(component.agents, 3)})" for component in finished], 4)
    return Notice(
        "faults",
        f"the network ended in {len(finished)} components, and each has {decision} without the others: "
        f"{groups}; to prevent that, {_suggest_remedy(loaded)}",
    )


def _is_or_extends_bundled(mechanism: Mechanism) -> bool:
    base = plugins.find_registered_base(mechanism)
    return is_bundled(mechanism if base is None else plugins.load_mechanism(base))


def measure_shared_capacity(
    loaded: LoadedScenario, components: Sequence[Results], unheard: Sequence[str] = ()
) -> dict[str, object] | None:
    """Measure whether the components of a split network together overuse a resource. Return the total
    use and the capacity of the most overused shared resource, or None if they share none.

    The use omits the ``unheard`` agents, who may have a part of any resource.
    """
    if len(components) < 2:
        return None
    game = loaded.game()
    uses = [loaded.environment.capacity_use(game, results) for results in components]
    stopping = game.rules.get("stopping", {})
    # Agents stop before they converge exactly, so each allocation may be off by `stopping.tolerance *
    # stopping.scale`. The allowed error of the total therefore grows with the number of agents.
    user_scale = len(game.private) * (stopping.get("scale") or 0.0)
    shared: list[dict[str, Any]] = []
    for name, (_, capacity) in uses[0].items():
        amounts = [use[name][0] for use in uses if use[name][0] != 0.0]
        # This check looks for a capacity that several components have each allocated. A capacity of 0 cannot
        # be allocated twice, so skip such resources.
        if (len(amounts) > 1 or unheard) and capacity != 0.0:
            used = math.fsum(amounts)
            # The use within a single component is for the mechanism to judge.
            overuse = max(used - capacity, 0.0) if len(amounts) > 1 else 0.0
            excess = relative_error(overuse, capacity, user_scale)
            shared.append({"resource": name, "used": used, "capacity": capacity, "excess": excess})
    if not shared:
        return None
    worst = max(shared, key=lambda resource: resource["excess"]) | {
        "tolerance": max(stopping.get("tolerance") or 0.0, _CAPACITY_TOLERANCE),
        "remedy": _suggest_remedy(loaded),
    }
    if unheard:
        worst["unheard"] = list(unheard)
        worst["is_lower_bound"] = not any(loaded.environment._may_supply(game, i) for i in unheard)
    return worst


def _suggest_remedy(loaded: LoadedScenario) -> str | None:
    recovery = loaded.spec.recovery
    if recovery.capacity == "members":
        return None
    if loaded._why_indivisible() is None:
        return 'set recovery.capacity = "members"'
    departing = departing_agents(loaded.spec.faults.event if loaded.spec.faults is not None else ())
    remaining = loaded.graph.subgraph(loaded.graph.nodes - departing.keys())
    if recovery.on_down == "continue" and nx.number_weakly_connected_components(remaining) == 1:
        return 'set recovery.on_down = "wait"'
    return "keep the graph connected"


def check_shared_capacity(numbers: Mapping[str, Any]) -> Check:
    """Return a check that fails if the components of a split network together exceed a resource's capacity.
    ``numbers`` comes from ``measure_shared_capacity``.
    """
    excess = numbers["excess"]
    tolerance = numbers["tolerance"]
    remedy = numbers["remedy"]
    value, flaw = f"{format_amount(numbers['used'])} of {format_amount(numbers['capacity'])}", None
    if excess > tolerance:
        flaw = f"{numbers['resource']}: the components together use {value}"
        flaw += f" ({remedy})" if remedy else ""
    reason = "use beyond a capacity, summed over all components, relative to that capacity"
    check = measured("shared-capacity", excess, tolerance, reason, flaw, value=value, group="all components")
    return withhold_verdict(
        check, numbers.get("unheard", ()), is_lower_bound=numbers.get("is_lower_bound", True)
    )
