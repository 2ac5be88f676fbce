"""Former names of methods and attributes."""

from __future__ import annotations

from functools import partial
from operator import attrgetter, methodcaller
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from types import ModuleType

# Renamed methods, properties and class attributes, as {module: {class: {former name: current name}}}. Callers
# can use either name, and an override under either name takes effect. Name the class that introduces the
# member. If a member is renamed again, add a row from its second name to its third.
RENAMED_MEMBERS = {
    "vicinal.interface.mechanism": {
        "Mechanism": {
            "lives": "protocols",
            "laws": "checks",
            "checked": "verify",
            "lies": "deviations",
            "aim": "target",
            "lacks": "not_applicable",
        },
    },
    "vicinal.interface.environment": {"Environment": {"spelt": "resolve", "wants": "agent_table"}},
    "vicinal.interface.deviations": {"DeviationModel": {"life": "protocol", "held": "unilateral_payoffs"}},
}
# Renamed data fields, which users read but do not override, in the same format.
_RENAMED_FIELDS = {
    "vicinal.interface.game": {"FinishedRun": {"parts": "finished_components"}},
    "vicinal.runner.judge.components": {"Component": {"heard": "reported"}},
}


def add_former_members(module: ModuleType) -> None:
    """Add the former member names to the classes of a module that has just been imported."""
    for name, renamed in RENAMED_MEMBERS.get(module.__name__, {}).items():
        from vicinal._compat.overrides import alias_members

        alias_members(getattr(module, name), renamed)
    for name, renamed in _RENAMED_FIELDS.get(module.__name__, {}).items():
        for former, current in renamed.items():
            setattr(getattr(module, name), former, property(attrgetter(current)))
    if module.__name__ == "vicinal.runner.judge.result":
        module.Result.laws = property(methodcaller("list_run_checks"))
        module.Result.kept_promise = property(methodcaller("has_passed"))
        for name in ("balanced", "steady", "rational", "gap_holds", "targets"):
            setattr(module.Result, name, property(partial(_read_former_verdict, name)))


def _read_former_verdict(name: str, result: Any) -> Any:
    """Return an attribute that results had in the first release. If the mechanism computed a metric with
    the same name, return that metric instead.
    """
    from vicinal._compat.results import asked

    return result.numbers[name] if name in result.numbers else asked(result, name)
