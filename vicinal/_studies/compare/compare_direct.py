"""Pose the problem of a comparison to a one-class mechanism, which has an environment of its own."""

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from vicinal._base.annotations import read_hints
from vicinal.interface import plugins
from vicinal.interface.direct import DirectMechanism
from vicinal.interface.errors import Invalid
from vicinal.node.protocol._rules.function_inputs import UTILITY_FUNCTION_KEY
from vicinal.topologies import LoadedScenario
from vicinal.topologies._python_api import from_python
from vicinal.topologies._python_api.sources import has_sections
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies.model import Scenario
from vicinal.topologies.scenario import import_user_plugins


def is_scenario(source: object) -> bool:
    """Return whether the ``source`` of a comparison is a scenario, and not a graph."""
    return has_sections(source) or isinstance(source, str | Path | Scenario | LoadedScenario)


def find_direct_class(entry: object, source: object) -> type[DirectMechanism[Any]] | None:
    """Return the one-class mechanism that an entry of a comparison names, or None if it names another."""
    direct_class = entry.get("name") if isinstance(entry, Mapping) else entry
    if isinstance(direct_class, str):
        path = source if isinstance(source, str | Path) else getattr(source, "path", from_python.PSEUDO_PATH)
        try:
            import_user_plugins({"mechanism": {"name": direct_class}}, Path(path).parent)
            direct_class = type(plugins.load_mechanism(direct_class))
        except Invalid, KeyError, plugins.BadFamily:
            return None  # loading its scenario reports the error
    return (
        direct_class if isinstance(direct_class, type) and issubclass(direct_class, DirectMechanism) else None
    )


def pose_to_direct_class(
    direct_class: type[DirectMechanism[Any]],
    entry: object,
    source: object,
    base: LoadedScenario | None,
    problem_arguments: Mapping[str, Any],
) -> dict[str, Any]:
    """Return the arguments of ``run`` for a one-class mechanism.

    Args:
        direct_class, entry: the class, and its entry in the list of mechanisms.
        source, problem_arguments: the arguments of the comparison.
        base: the problem as the other mechanisms get it, if they share one.
    """
    section = dict(entry) if isinstance(entry, Mapping) else {"name": entry}
    inputs = {
        key: problem_arguments[key] for key in ("private", "utilities") if problem_arguments[key] is not None
    }
    arguments = {
        "source": source,
        "overrides": problem_arguments["overrides"],
        "seed": problem_arguments["seed"],
        "variables": problem_arguments["variables"],
    }
    amounts = to_builtin_types(problem_arguments["capacities"])
    if base is not None:
        stated = from_python.explicit_settings(base.spec)
        amounts = stated["environment"].get("capacities", amounts)  # type: ignore[attr-defined]
        inputs = inputs or {"private": _list_entries(base)}
        if is_scenario(source):
            keys = ("name", "seed", "faults", "recovery", "variables")
            kept = {key: stated[key] for key in keys if key in stated}
            arguments = {"source": kept | {"topology": base.explicit_sections()["topology"]}}
    if amounts is not None:
        listed = list(amounts.values()) if isinstance(amounts, dict) else amounts
        listed = listed if isinstance(listed, list) else [listed]
        offered = {"capacities": listed} | ({"capacity": listed[0]} if len(listed) == 1 else {})
        declared = {key for owner in direct_class.__mro__ for key in read_hints(owner)}
        taken = {key: value for key, value in offered.items() if key in declared}
        if not taken:
            notice = "%s has no annotated attribute %s, so it is not told the capacity"
            logging.getLogger("vicinal").warning(notice, direct_class.__name__, " or ".join(offered))
        section = taken | section
    first = next(iter(inputs), None)
    return arguments | {"agent": section} | ({first: inputs[first]} if first else {})


def _list_entries(base: LoadedScenario) -> dict[Any, Any]:
    """Return each agent's entry in a scenario, with a plain number in place of each list of one."""
    table: Any = base.explicit_sections()
    for key in (base.environment.agent_table or "").split("."):
        table = table.get(key) or {}
    return {base.nodes.get(i, i): _unwrap(entry) for i, entry in (table or base.private).items()}


def _unwrap(value: Any) -> Any:
    if isinstance(value, dict) and isinstance(value.get("function"), str):
        return {UTILITY_FUNCTION_KEY: value["function"], "times": float(value.get("times", 1.0))}
    if isinstance(value, dict):
        return {key: _unwrap(item) for key, item in value.items()}
    return value[0] if isinstance(value, list) and len(value) == 1 else value
