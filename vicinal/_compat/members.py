"""Former names of methods and attributes."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._compat.shadowing import FormerDefault, JudgedValueFirst, SharedName

if TYPE_CHECKING:
    from collections.abc import Mapping
    from types import ModuleType

# Renamed methods and attributes that users override, as {module: (class, {former name: current name})}.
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
# Renamed attributes that users read but do not override, in the same format as ``_OVERRIDABLE``.
_READ_ONLY = {
    "vicinal.interface.game": ("FinishedRun", {"parts": "finished_components"}),
    "vicinal.runner.judge.components": ("Component", {"heard": "reported"}),
    "vicinal.runner.judge.result": ("Result", {"laws": "checks", "kept_promise": "passed"}),
}
# For each class, the overridable methods and attributes that are new in version 0.2 and have no former name.
_ADDED = {
    "Mechanism": ("diagnostics", "outcome_keys"),
    "Environment": ("capacity_rule", "capacity_use", "match_names", "why_indivisible"),
}
# These scenario settings had fixed defaults in version 0.1, and are now derived from the problem. The format
# is {module: {class: {setting: former default}}}.
_DEFAULTS = {
    "vicinal.mechanisms.goods.sections": {
        "PrivateGoodsSection": {"eta": 25.0},
        "PublicGoodsSection": {"eta": 25.0},
    },
    "vicinal.mechanisms.network.environment.sections": {
        "NetworkMechanism": {"xi": 0.02, "zeta": 1.0, "start": 1.0}
    },
    "vicinal.mechanisms.apex.sections": {"VotingMechanism": {"cap": 200.0}, "PlacesMechanism": {"cap": 50.0}},
}


def add_former_members(module: ModuleType) -> None:
    """Add the former member names to the classes of a module that has just been imported."""
    if module.__name__ in _OVERRIDABLE:
        name, renamed = _OVERRIDABLE[module.__name__]
        _mirror_overrides(getattr(module, name), renamed)
    if module.__name__ in _READ_ONLY:
        name, renamed = _READ_ONLY[module.__name__]
        for former, current in renamed.items():
            setattr(getattr(module, name), former, property(partial(_read_member, current)))
    if module.__name__ == "vicinal.runner.judge.result":
        for name in ("balanced", "steady", "rational", "gap_holds", "targets"):
            setattr(module.Result, name, property(partial(_read_former_verdict, name)))
        for name in ("checks", "passed", "stalled"):
            setattr(module.Result, name, JudgedValueFirst(name, vars(module.Result)[name]))
    for name, defaults in _DEFAULTS.get(module.__name__, {}).items():
        for key, default in defaults.items():
            setattr(getattr(module, name), key, FormerDefault(key, default))


def _read_member(name: str, instance: object) -> Any:
    """Return the attribute ``name`` as vicinal defines it, even if the user's code has an unrelated
    attribute with the same name.
    """
    return getattr(instance, name)


def _read_former_verdict(name: str, result: Any) -> Any:
    """Return an attribute that results had in the first release. If the mechanism computed a metric with
    the same name, return that metric instead.
    """
    from vicinal._compat.results import asked

    return result.numbers[name] if name in result.numbers else asked(result, name)


def _uses_former_names(cls: type, renamed: Mapping[str, str]) -> bool:
    """Return whether the class or one of its bases overrides a method or attribute using the name from
    version 0.1.
    """
    return any(
        former in members and members[former] is not members.get(current, ...)
        for members in map(vars, cls.__mro__)
        for former, current in renamed.items()
    )


def _mirror_overrides(base: Any, renamed: Mapping[str, str]) -> None:
    """Bind the former and the current name of each renamed member to the same object, in ``base`` and in
    all of its subclasses.

    Forwarding one name to the other would recurse endlessly when an override calls ``super()``.
    """
    twins = {**renamed, **{current: former for former, current in renamed.items()}}

    def mirror(cls: type) -> None:
        for pair in renamed.items():
            definitions = [vars(owner)[name] for owner in cls.__mro__ for name in pair if name in vars(owner)]
            # Find the first class in the MRO that defines the member. If it has both the former and the
            # current name, do nothing: copying them into `cls` would hide the overrides of another base
            # class.
            owner = next((owner for owner in cls.__mro__ if vars(owner).keys() & pair), None)
            if owner is not None and not vars(owner).keys() >= set(pair):
                for name in pair:
                    setattr(cls, name, definitions[0])

    def share_new_names(cls: type) -> None:
        for former, current in renamed.items():
            # Every mechanism written for version 0.1 defined `lives` and `laws`, which have since been
            # renamed. If a class has the new name of one of them but not the old name, its author must have
            # renamed it. The attribute is then a real override, and not an accidental name clash.
            required = former in ("lives", "laws") and current in vars(cls)
            if required and getattr(cls, former, None) is getattr(base, former, None):
                setattr(cls, former, vars(cls)[current])
            setattr(cls, current, SharedName(cls, current, former))
        for name in _ADDED.get(base.__name__, ()):
            setattr(cls, name, SharedName(cls, name, None))

    def initialise_subclass(cls: Any, /, **options: Any) -> None:
        super(base, cls).__init_subclass__(**options)
        if _uses_former_names(cls, renamed):
            cls._former_interface = True
            share_new_names(cls)
        else:
            mirror(cls)

    def set_attribute(self: object, name: str, value: object) -> None:
        object.__setattr__(self, name, value)
        if name in twins and not _uses_former_names(type(self), renamed):
            object.__setattr__(self, twins[name], value)

    mirror(base)
    base.__init_subclass__ = classmethod(initialise_subclass)
    base.__setattr__ = set_attribute
