"""Find the user's objects that no code changes, so that all agents can share them.

An object without ``__eq__`` is not equal to its copy. If it were copied, comparisons and look-ups that work
in the user's program would fail between agents.
"""

from collections.abc import Callable
from typing import Any

from vicinal.node._user_code.own_variables.copies import is_only_looked_at
from vicinal.node._user_code.own_variables.handles import VariableIndex, has_only_users_bases
from vicinal.node._user_code.shared_state.contents import list_parts


class UnchangedObjects:
    """Finds the objects that are compared by identity, and whose attributes code only reads.

    Args:
        kept: the addresses of the objects that are never copied. Those that are found are added to it.
    """

    def __init__(
        self, handles: VariableIndex, is_users_class: Callable[[type], bool], kept: set[int]
    ) -> None:
        self._attributes = handles.attributes
        self._is_users_class = is_users_class
        self._kept = kept
        self._changed_classes = {x.self_class for uses in handles.attributes.values() for x in uses}

    def keep(self, value: object) -> list[object]:
        """Add the unchanged objects in a value to ``kept``, and return those that were not in it before."""
        found = []
        for part in reversed(list_parts(value, self._is_users_class)):  # the inner ones first
            if id(part) not in self._kept and self._is_unchanged(part):
                self._kept.add(id(part))
                found.append(part)
        return found

    def _is_unchanged(self, value: object) -> bool:
        kind = type(value)
        if kind.__hash__ is not object.__hash__ or not has_only_users_bases(kind, self._is_users_class):
            return False
        bases = list(filter(self._is_users_class, kind.__mro__))
        if any(base.__qualname__ in self._changed_classes for base in bases):
            return False
        state = object.__getstate__(value)
        tables = state if type(state) is tuple else (state,)
        attributes = [pair for table in tables if table for pair in table.items()]
        return all(self._is_fixed(*pair) for pair in attributes) and not any(
            use.assigns and use.self_class is None
            for base in bases
            for name in vars(base)
            for use in self._attributes.get(name, ())
        )

    def _is_fixed(self, name: str, value: Any) -> bool:
        uses = [x for x in self._attributes.get(name, ()) if x.self_class is None]
        return is_only_looked_at(value, uses, self._kept)
