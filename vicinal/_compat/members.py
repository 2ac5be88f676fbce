"""Former names of methods and attributes."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping
    from types import ModuleType

# Members that users override: module -> (class, former name -> current name).
_OVERRIDABLE = {
    "vicinal.interface.mechanism": (
        "Mechanism",
        {
            "lives": "protocols",
            "laws": "checks",
            "checked": "verify",
            "lies": "deviations",
            "aim": "target",
            "lacks": "not_applicable",
        },
    ),
    "vicinal.interface.environment": ("Environment", {"spelt": "resolve", "wants": "agent_table"}),
    "vicinal.interface.deviations": ("DeviationModel", {"life": "protocol", "held": "unilateral_payoffs"}),
}
# Members that users only read, in the same form.
_READ_ONLY = {
    "vicinal.interface.game": ("FinishedRun", {"parts": "finished_components"}),
    "vicinal.runner.judge.components": ("Component", {"heard": "reported"}),
    "vicinal.runner.judge.result": ("Result", {"laws": "checks", "kept_promise": "passed"}),
}


def add_former_members(module: ModuleType) -> None:
    """Add the former member names to the classes of a module that has just been imported."""
    if module.__name__ in _OVERRIDABLE:
        name, renamed = _OVERRIDABLE[module.__name__]
        _mirror_overrides(getattr(module, name), renamed)
    if module.__name__ in _READ_ONLY:
        name, renamed = _READ_ONLY[module.__name__]
        for former, current in renamed.items():
            setattr(getattr(module, name), former, property(attrgetter(current)))
    if module.__name__ == "vicinal.runner.judge.result":
        for name in ("balanced", "steady", "rational", "gap_holds", "targets"):
            setattr(module.Result, name, property(partial(_read_former_verdict, name)))


def _read_former_verdict(name: str, result: Any) -> Any:
    """Return an attribute that results had in the first release, unless the judge uses the name itself."""
    from vicinal._compat.results import asked

    return result.numbers[name] if name in result.numbers else asked(result, name)


def _mirror_overrides(base: Any, renamed: Mapping[str, str]) -> None:
    """Bind both names of each member to the same object, in ``base`` and in all of its subclasses.

    Forwarding one name to the other would recurse endlessly when an override calls ``super()``.
    """
    twins = {**renamed, **{current: former for former, current in renamed.items()}}

    def mirror(cls: type) -> None:
        for pair in renamed.items():
            definitions = [vars(owner)[name] for owner in cls.__mro__ for name in pair if name in vars(owner)]
            # Copying an inherited pair would hide the overrides of a second base class.
            owner = next((owner for owner in cls.__mro__ if vars(owner).keys() & pair), None)
            if owner is not None and not vars(owner).keys() >= set(pair):
                for name in pair:
                    setattr(cls, name, definitions[0])

    def initialise_subclass(cls: Any, /, **options: Any) -> None:
        super(base, cls).__init_subclass__(**options)
        mirror(cls)

    def set_attribute(self: object, name: str, value: object) -> None:
        object.__setattr__(self, name, value)
        if name in twins:
            object.__setattr__(self, twins[name], value)

    mirror(base)
    base.__init_subclass__ = classmethod(initialise_subclass)
    base.__setattr__ = set_attribute
