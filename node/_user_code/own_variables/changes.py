"""Find out whether agents have changed their copies of a variable, by comparing the values.

The bytecode shows a change such as ``queue.append(x)``, but not one such as ``heapq.heappush(queue, x)``.
"""

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.node._user_code.own_variables.handles import count_entries
from vicinal.node._user_code.shared_state.contents import PLAIN_TYPES, list_parts
from vicinal.node._user_code.shared_state.digests import MAX_ITEMS, digest_value, is_opaque

if TYPE_CHECKING:
    from vicinal.node._user_code.own_variables.copies import Copies
    from vicinal.node._user_code.own_variables.current import OwnVariables, Slot
    from vicinal.node._user_code.own_variables.handles import VariableHandle

# A full comparison is slow. It is made after each of the first steps, counted over all agents, and later only
# if a copy's identity or length has changed. The number is arbitrary.
_FIRST_STEPS = 64


class CopyComparison:
    """Compares agents' copies with the values from which they were made.

    Args:
        originals: for each variable, the pickled value from which its copies were made.
        pickle: pickles any value in the same way.
        is_users: whether a class is the user's.
    Attributes:
        handles: the variables to compare.
        differing: the labels of the variables of which some copy has differed from the original.
    """

    def __init__(
        self,
        originals: Mapping[VariableHandle, Copies],
        pickle: Callable[[object], Copies],
        is_users: Callable[[type], bool],
    ) -> None:
        self.handles: Iterable[VariableHandle] = ()
        self.differing: set[str] = set()
        self._originals = originals
        self._pickle = pickle
        self._is_users = is_users
        self._steps = 0

    def watch_steps(self, variables: OwnVariables, slots: Mapping[VariableHandle, Slot]) -> None:
        """Compare an agent's copies after each of its steps, to find even a change that it undoes later."""
        if self.handles:
            outlines = {handle: _outline(slots[handle].value) for handle in self.handles}
            variables.after_step.append(functools.partial(self._look_after_step, slots, outlines))

    def _look_after_step(
        self, slots: Mapping[VariableHandle, Slot], outlines: dict[VariableHandle, object]
    ) -> None:
        self._steps += 1
        for handle, before in outlines.items():
            outlines[handle] = _outline(slots[handle].value)
            if self._steps <= _FIRST_STEPS or outlines[handle] != before:
                self._compare_copy(handle, slots[handle].value)

    def compare(self, slots: Mapping[VariableHandle, Slot]) -> None:
        """Add to ``differing`` what one agent has changed."""
        for handle in self.handles:
            self._compare_copy(handle, slots[handle].value)

    def compare_originals(self) -> None:
        """Add to ``differing`` what an agent has changed that has no copies, but a process of its own."""
        for handle in self.handles:
            original = self._originals[handle]
            if original.sum_arrays() != original.checksums:  # a pickle only refers to large arrays
                self.differing.add(handle.label)
            self._compare_copy(handle, handle.read())

    def _compare_copy(self, handle: VariableHandle, value: object) -> None:
        if handle.label not in self.differing and not self._is_unchanged(handle, value):
            self.differing.add(handle.label)

    def _is_unchanged(self, handle: VariableHandle, value: object) -> bool:
        original = self._originals[handle]
        try:
            now = self._pickle(value)
        except Exception:  # the agent has put something into it that cannot be pickled
            return False
        if self._are_equal(now, original) and now.checksums == original.checksums:
            return True
        fresh = original.make()  # a copy may pickle differently from its original
        first = self._pickle(fresh)
        if now.checksums != first.checksums:
            return False
        return self._are_equal(now, first) or self._are_alike(fresh, value)

    def _are_equal(self, first: Copies, second: Copies) -> bool:
        """Compare two pickles, and the constants in them, which their data only numbers."""
        return first.data == second.data and all(
            x is y or digest_value(x, self._is_users) == digest_value(y, self._is_users)
            for x, y in zip(first.constants, second.constants, strict=True)
        )

    def _are_alike(self, first: object, second: object) -> bool:
        """Return whether two values pickle differently only because one of them has been read.

        Reading adds entries to a ``defaultdict``, and fills the caches of a data frame.
        """
        if len({digest_value(x, self._is_users, opens_libraries=False) for x in (first, second)}) > 1:
            return False
        parts = [list_parts(x, self._is_users, MAX_ITEMS) for x in (first, second)]
        if len(parts[0]) == MAX_ITEMS:
            return False  # the difference may lie in the rest
        return all(map(self._are_parts_alike, *parts))

    def _are_parts_alike(self, first: Any, second: Any) -> bool:
        kind = type(first)
        if first is second or kind in PLAIN_TYPES or self._is_users(kind):
            return True  # the digests of the whole values have covered it
        if hasattr(kind, "equals"):
            return bool(first.equals(second))
        if is_opaque(first):
            return self._are_equal(self._pickle(first), self._pickle(second))
        if kind.__module__ in ("builtins", "collections"):
            return True
        return digest_value(first, self._is_users) == digest_value(second, self._is_users)


def _outline(value: object) -> object:
    """Return a cheap summary that changes if a variable gets another object, or gains or loses entries."""
    return id(value), count_entries(value)
