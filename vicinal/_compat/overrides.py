"""Keep all names of a renamed member bound to one object, in a class and in all of its subclasses.

Forwarding one name to another would recurse endlessly when an override calls ``super()``, so each subclass
gets its own aliases when it is defined.

A plugin that overrides a member under its name from version 0.1 was written before version 0.2 added names
such as ``checks`` and ``target``, and may use them for its own purposes. Such attributes are left alone, and
vicinal reaches the hooks through ``Plugin.plugin_hooks``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

# The names that version 0.2 added to each plugin class, as {name: its name in version 0.1, or None}.
_ADDED_IN_0_2: dict[str, dict[str, str | None]] = {
    "Mechanism": {
        "protocols": "lives",
        "checks": "laws",
        "verify": "checked",
        "deviations": "lies",
        "target": "aim",
        "not_applicable": "lacks",
        "diagnostics": None,
        "outcome_keys": None,
    },
    "Environment": {
        "resolve": "spelt",
        "agent_table": "wants",
        "capacity_rule": None,
        "capacity_use": None,
        "match_names": None,
        "why_indivisible": None,
    },
    "DeviationModel": {"protocol": "life", "unilateral_payoffs": "held"},
}
_MISSING = object()


def alias_members(base: Any, renamed: Mapping[str, str]) -> None:
    """Make the members of ``base`` available, and overridable, under their former and their current names."""
    synonyms = _group_synonyms(renamed)
    added = _ADDED_IN_0_2.get(base.__name__, {})
    own_initialiser = vars(base).get("__init_subclass__")
    assign = base.__setattr__

    def add_aliases(cls: Any) -> None:
        if added and _uses_names_of_0_1(cls, added):
            cls._former_interface = True
            cls.plugin_hooks = property(lambda plugin: _HooksOfVersion01(plugin, added))
            _adopt_renamed_required_members(cls, base, added)
        contested = added if getattr(cls, "_former_interface", False) else {}
        for names in synonyms:
            _bind_synonyms(cls, _drop_own_names(cls, names, contested))

    def initialise_subclass(cls: Any, /, **options: Any) -> None:
        if own_initialiser is None:
            super(base, cls).__init_subclass__(**options)
        else:
            own_initialiser.__func__(cls, **options)
        add_aliases(cls)

    def set_attribute(self: object, name: str, value: object) -> None:
        contested = added if getattr(type(self), "_former_interface", False) else {}
        names = () if name in contested else next((group for group in synonyms if name in group), ())
        before = vars(self).get(name, _MISSING)
        for alias in _drop_own_names(type(self), names, contested):
            if alias != name and (alias not in contested or vars(self).get(alias, before) is before):
                assign(self, alias, value)
        assign(self, name, value)

    classes = [base]
    for cls in classes:  # the module of `base` may already have defined subclasses
        add_aliases(cls)
        classes += cls.__subclasses__()
    base.__init_subclass__ = classmethod(initialise_subclass)
    # Plugins may set their hooks per instance. Other classes keep Python's own, faster assignment.
    if hasattr(base, "plugin_hooks"):
        base.__setattr__ = set_attribute


def _group_synonyms(renamed: Mapping[str, str]) -> list[tuple[str, ...]]:
    """Return all names of each renamed member, oldest first."""
    groups = [[former] for former in renamed if former not in renamed.values()]
    for names in groups:
        while names[-1] in renamed:
            names.append(renamed[names[-1]])
    return [tuple(names) for names in groups]


def _bind_synonyms(cls: type, names: tuple[str, ...]) -> None:
    """Bind all of ``names`` in ``cls`` to the first definition that any of them has in the MRO."""
    members = next((vars(owner) for owner in cls.__mro__ if vars(owner).keys() & names), None)
    # If that class has all the names, do nothing: copies in `cls` would hide the overrides of another base
    # class.
    if members is not None and not members.keys() >= set(names):
        definition = next(members[name] for name in names if name in members)
        for name in names:
            setattr(cls, name, definition)


def _uses_names_of_0_1(cls: type, added: Mapping[str, str | None]) -> bool:
    """Return whether the class or one of its bases overrides a member under its name from version 0.1."""
    return getattr(cls, "_former_interface", False) or any(
        members[former] is not members.get(current, _MISSING)
        for members in map(vars, cls.__mro__)
        for current, former in added.items()
        if former is not None and former in members
    )


def _adopt_renamed_required_members(cls: type, base: type, added: Mapping[str, str | None]) -> None:
    """Treat ``protocols`` and ``checks`` as overrides in a class that lacks their names from version 0.1.

    Every mechanism of that version defined ``lives`` and ``laws``. If one is missing, its author renamed it.
    """
    for current in {"protocols", "checks"} & added.keys() & vars(cls).keys():
        former = str(added[current])
        if getattr(cls, former, None) is getattr(base, former, None):
            setattr(cls, former, vars(cls)[current])


def _drop_own_names(cls: type, names: tuple[str, ...], contested: Mapping[str, object]) -> tuple[str, ...]:
    """Return a member's names, without the ``contested`` ones that the class uses for something else."""

    def is_own(name: str) -> bool:
        anchor = next(other for other in names if other not in contested)
        return any(
            name in members and members[name] is not members.get(anchor, _MISSING)
            for members in map(vars, cls.__mro__)
        )

    return tuple(name for name in names if name not in contested or not is_own(name))


class _HooksOfVersion01:
    """The hooks of a plugin written for version 0.1, under their current names."""

    def __init__(self, plugin: object, added: Mapping[str, str | None]) -> None:
        self._plugin, self._added = plugin, added

    def __getattr__(self, name: str) -> Any:
        if (former := self._added.get(name, name)) is not None:
            return getattr(self._plugin, former)
        # The hook did not exist in version 0.1, so the plugin cannot have meant to override it.
        cls = type(self._plugin)
        bundled = (vars(owner) for owner in cls.__mro__ if owner.__module__.startswith("vicinal."))
        member = next(members[name] for members in bundled if name in members)
        return member.__get__(self._plugin, cls) if hasattr(member, "__get__") else member
