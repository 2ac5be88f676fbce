"""Apply a change that a test makes between the steps of a simulation to an agent's copy of the variable.

The copy cannot simply be replaced: the agent may have changed it too, and may hold references to its parts.
So the change is merged into it in place.
"""

import queue
from collections import deque
from collections.abc import Callable, Container
from typing import Any

import numpy as np

from vicinal.node._user_code.own_variables.copies import Copies, is_constant


class Update:
    """Merges one change into one agent's copy. The parts that the test has not changed stay as they are.

    Args:
        kept: the addresses of the objects that are never copied.
        pickle: returns the ``Copies`` of a value, by which values are compared.
    """

    def __init__(self, kept: Container[int], pickle: Callable[[object], Copies]) -> None:
        self._kept = kept
        self._pickle = pickle
        self._done: set[int] = set()

    def apply(self, own: Any, before: Any, after: Any) -> Any:
        """Make the change from ``before`` to ``after`` in the agent's copy ``own``, and return ``own``.

        If it cannot be changed in place, return ``after`` instead.
        """
        if id(own) in self._done or self._are_equal(before, after):
            return own
        if not type(own) is type(before) is type(after) or is_constant(own, self._kept):
            return after
        self._done.add(id(own))
        if isinstance(own, dict):
            self._update_dict(own, before, after)
        elif isinstance(own, list | deque):
            self._update_sequence(own, list(before), list(after))
        elif isinstance(own, queue.Queue):  # change only the items, because its conditions share one lock
            self._update_sequence(own.queue, list(before.queue), list(after.queue))
            own.unfinished_tasks += after.unfinished_tasks - before.unfinished_tasks
        elif isinstance(own, set):
            own.difference_update(before - after)
            own.update(after - before)
        elif isinstance(own, np.ndarray) and (own.shape, own.dtype) == (after.shape, after.dtype):
            np.copyto(own, after)
        elif type(getattr(own, "__dict__", None)) is dict and not callable(own):
            self._update_dict(vars(own), vars(before), vars(after))
        else:
            return after
        return own

    def _are_equal(self, before: object, after: object) -> bool:
        return self._pickle(before).matches(self._pickle(after))

    def _update_dict(self, own: dict[Any, Any], before: dict[Any, Any], after: dict[Any, Any]) -> None:
        for key in before.keys() - after.keys():
            own.pop(key, None)
        for key, item in after.items():
            if key in own and key in before:
                own[key] = self.apply(own[key], before[key], item)
            elif key not in before or not self._are_equal(before[key], item):
                own[key] = item

    def _update_sequence(self, own: list[Any] | deque[Any], before: list[Any], after: list[Any]) -> None:
        # The test only appended; the agent may have removed earlier items.
        if self._are_equal(before, after[: len(before)]):
            own.extend(after[len(before) :])
            return
        if len(own) == len(before) == len(after):
            after = [self.apply(*items) for items in zip(own, before, after, strict=True)]
        own.clear()
        own.extend(after)
