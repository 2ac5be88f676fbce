"""Resolve name clashes between vicinal's newer attributes and those of programs written for version 0.1.

Version 0.2 added names such as ``Mechanism.target`` and ``Result.passed``, which an earlier program was free
to use for its own purposes. An alias cannot serve both meanings, so the descriptors in this module choose a
value according to the module that reads the attribute.
"""

from __future__ import annotations

import sys
from typing import Any

_UNDEFINED: Any = object()


def _read_by_vicinal(*also: str) -> bool:
    """Return whether an attribute is being read by code in the ``vicinal`` package, or in one of the
    modules named in ``also``. Call this directly from the attribute's descriptor.
    """
    reader = str(sys._getframe(2).f_globals.get("__name__"))
    return reader.startswith("vicinal.") or reader in also


def _bind(member: Any, instance: object, owner: type) -> Any:
    """Return a class attribute as normal attribute access would, binding methods and calling properties."""
    return member.__get__(instance, owner) if hasattr(type(member), "__get__") else member


class SharedName:
    """A descriptor for an attribute that version 0.2 added to a base class. It is installed on subclasses
    written for version 0.1, which may use the same name for something else.

    The user's code sees its own attribute of that name, if it has one. vicinal sees the member that it
    expects.

    Args:
        cls: the user's subclass.
        name: the added name.
        former: the member's name in version 0.1, or None if the member is new.
    """

    def __init__(self, cls: type, name: str, former: str | None) -> None:
        self._name, self._former = name, former
        self._own = vars(cls).get(name, _UNDEFINED)
        self._cls = cls

    def __get__(self, instance: object, owner: type) -> Any:
        if not _read_by_vicinal():
            own = self._find_own(owner)
            if instance is not None and self._name in vars(instance) and not hasattr(own, "__set__"):
                return vars(instance)[self._name]
            if own is not _UNDEFINED:
                return _bind(own, instance, owner)
        if self._former is None:
            return _bind(self._find_bundled(owner), instance, owner)
        first = next(base for base in owner.__mro__ if self._name in vars(base))
        # If the attribute is being read through super(), skip the subclass's override of it.
        if first is not self._cls:
            home = next(base for base in self._list_bases(owner) if self._former in vars(base))
            return _bind(vars(home)[self._former], instance, owner)
        return getattr(owner if instance is None else instance, self._former)

    def __set__(self, instance: object, value: object) -> None:
        if hasattr(own := self._find_own(type(instance)), "__set__"):
            own.__set__(instance, value)
        else:
            vars(instance)[self._name] = value

    def _list_bases(self, owner: type) -> tuple[type, ...]:
        return owner.__mro__[owner.__mro__.index(self._cls) :]

    def _find_own(self, owner: type) -> Any:
        """Return the attribute that the user's class defines under this descriptor's name. Ignore the
        attribute if it is the same object that the class defines under the name from version 0.1.
        """
        for base in self._list_bases(owner):
            member = vars(base).get(self._name, _UNDEFINED)
            member = member._own if isinstance(member, SharedName) else member
            is_alias = member is vars(base).get(self._former or "", _UNDEFINED)
            if member is not _UNDEFINED and not is_alias and not base.__module__.startswith("vicinal."):
                return member
        return _UNDEFINED

    def _find_bundled(self, owner: type) -> Any:
        bundled = (vars(base) for base in owner.__mro__ if base.__module__.startswith("vicinal."))
        return next(members[self._name] for members in bundled if self._name in members)


class JudgedValueFirst:
    """A descriptor for an attribute that version 0.2 added to ``Result``. A mechanism written for version
    0.1 may return a metric with the same name. In that case the user's code gets the metric instead of the
    new attribute.
    """

    def __init__(self, name: str, member: Any) -> None:
        self._name, self._member = name, member
        self.__doc__ = member.__doc__

    def __get__(self, result: Any, owner: type) -> Any:
        # ``dataclasses.replace`` must copy the result's field, and not a metric with the same name.
        if result is not None and self._name in result.numbers and not _read_by_vicinal("dataclasses"):
            return result.numbers[self._name]
        return _bind(self._member, result, owner)

    def __set__(self, result: Any, value: object) -> None:
        self._member.__set__(result, value)


class FormerDefault:
    """A scenario setting that had a fixed default in version 0.1 and is now derived from the problem.

    If the setting is absent, vicinal sees None. The user's code still sees a number, the former default.
    """

    def __init__(self, name: str, default: float) -> None:
        self._name, self._default = name, default

    def __get__(self, section: object, owner: type) -> Any:
        # Raise AttributeError for access on the class. Otherwise pydantic would take the returned value as
        # the default of this field in subclasses.
        if section is None:
            raise AttributeError(self._name)
        value = vars(section)[self._name]
        return self._default if value is None and not _read_by_vicinal() else value

    def __set__(self, section: object, value: object) -> None:
        vars(section)[self._name] = value
