"""Find out whether agents have changed their copies of a variable, by comparing the values.

The bytecode shows a change such as ``queue.append(x)``, but not one such as ``heapq.heappush(queue, x)``.
"""

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.node._user_code.own_variables.handles import count_entries
from vicinal.node._user_code.shared_state.contents import list_parts
from vicinal.node._user_code.shared_state.digests import digest_value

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
            variables.after_step = functools.partial(self._look_after_step, slots, outlines)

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

    def _compare_copy(self, handle: VariableHandle, value: object) -> None:
        if handle.label not in self.differing and not self._is_unchanged(handle, value):
            self.differing.add(handle.label)

    def _is_unchanged(self, handle: VariableHandle, value: object) -> bool:
        original = self._originals[handle]
        try:
            now = self._pickle(value)
        except Exception:  # the agent has put something into it that cannot be pickled
            return False
        if now.data == original.data and now.checksums == original.checksums:
            return True
        fresh = original.make()  # a copy may pickle differently from its original
        first = self._pickle(fresh)
        if now.checksums != first.checksums:
            return False
        return now.data == first.data or _are_alike(fresh, value, self._is_users)


def _outline(value: object) -> object:
    """Return a cheap summary that changes if a variable gets another object, or gains or loses entries."""
    return id(value), count_entries(value)


def _are_alike(first: object, second: object, is_users: Callable[[type], bool]) -> bool:
    """Compare two values, ignoring what mere reading adds to a ``defaultdict`` or a data frame's caches."""
    if len({digest_value(x, is_users, opens_libraries=False) for x in (first, second)}) > 1:
        return False
    pairs: Any = zip(list_parts(first, is_users), list_parts(second, is_users), strict=False)
    return all(
        x.equals(y) if hasattr(type(x), "equals") else digest_value(x, is_users) == digest_value(y, is_users)
        for x, y in pairs
        if type(x).__module__ not in ("builtins", "collections") and not is_users(type(x))
    )
