"""Give each interval of ``run_rounds`` to one quantity, by the clock alone.

A node that restarts has forgotten which call was due. The clock tells it, so it is in step again at once.
"""

import asyncio
import contextlib
import math
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

if TYPE_CHECKING:
    from vicinal._functions.node_rounds.terms import Terms
    from vicinal.node._async.node import Node

_TIMETABLES: WeakKeyDictionary[Node, Timetable] = WeakKeyDictionary()
# For each node, the channel on which each task has made its first call.
_CHANNELS: WeakKeyDictionary[Node, WeakKeyDictionary[object, str]] = WeakKeyDictionary()


def read_turns(quantity: object, turns: Sequence[str] | None) -> list[str]:
    """Return the quantities that take turns, which by default is the one of the call."""
    if not isinstance(quantity, str):
        raise TypeError(f"run_rounds: got quantity={quantity!r:.100}; expected a name, such as 'mean load'")
    if turns is None:
        return [quantity]
    if not (isinstance(turns, list | tuple) and turns.count(quantity) == 1):
        raise ValueError(f"run_rounds: got turns={turns!r:.100}; expected a list that has {quantity!r} once")
    return list(turns)


def require_one_channel_per_task(node: Node) -> None:
    """Refuse a task that alternates between channels, because no clock tells it which is due."""
    channels = _CHANNELS.setdefault(node._find_root(), WeakKeyDictionary())
    if channels.setdefault(asyncio.current_task(), node._channel_name) != node._channel_name:
        raise ValueError(
            f"run_rounds: a task of agent {node.id} calls it on two channels, which would not keep in step "
            "after a restart; expected a task for each channel, or one channel and turns="
        )


def find_timetable(node: Node, turns: list[str]) -> Timetable:
    """Return the node's timetable, which its first call makes."""
    if node not in _TIMETABLES:
        _TIMETABLES[node] = Timetable(node.id, turns)
    return _TIMETABLES[node]


class Timetable:
    """What a node remembers of its calls.

    Attributes:
        idle_since: the time at which its last interval ended for it. It has skipped those that began later.
    """

    def __init__(self, agent: object, turns: list[str]) -> None:
        self.idle_since = math.inf
        self._agent = agent
        self._turns = turns
        self._calls: dict[str, Terms] = {}  # the latest of each quantity, in the order of the first ones
        self._taken: dict[str, float] = {}  # by quantity, the start of the last interval that it took part in

    def find_next_interval(self, now: float, every: float, quantity: str, turns: Sequence[str]) -> int:
        """Return the number of the quantity's first interval after this time, other than its last one."""
        number = math.floor(now / every)
        while number * every <= now:  # the division may have rounded either way
            number += 1
        number += (turns.index(quantity) - number) % len(turns)
        if self._taken.get(quantity) == number * every:  # the clock has been set back
            number += len(turns)
        return number

    def add_call(self, terms: Terms, turns: list[str]) -> None:
        """Note a call, or refuse one that could, with the earlier ones, stay out of step after a restart."""
        calls = self._calls
        if turns != self._turns or (len(turns) > 1 and any(x.every != terms.every for x in calls.values())):
            together = list(dict.fromkeys([*self._turns, *turns]))
            raise ValueError(
                f"run_rounds: agent {self._agent} computes several quantities, which must keep in step after "
                f"a restart; expected turns={together!r:.200} and the same every= in all its calls"
            )
        if (function := calls.get(terms.quantity, terms).function) != terms.function:
            raise ValueError(
                f"run_rounds: agent {self._agent} has quantity={terms.quantity!r} for both {function} and "
                f"{terms.function}; expected another quantity for each, and both in turns="
            )
        if calls and terms.quantity not in calls:
            first = turns.index(next(iter(calls)))
            order = turns[first:] + turns[:first]
            previous = max(calls.values(), key=lambda call: call.start).quantity
            if order.index(terms.quantity) < order.index(previous):
                raise ValueError(
                    f"run_rounds: agent {self._agent} computes {terms.quantity!r} after {previous!r}, but "
                    f"has turns={turns!r:.200}; expected them in the order of its calls"
                )
        calls[terms.quantity] = terms

    @contextlib.contextmanager
    def take_interval(self, terms: Terms, clock: Callable[[], float]) -> Iterator[None]:
        """Note that the node takes part in an interval for the duration of the block."""
        self._taken[terms.quantity] = terms.start
        try:
            yield
        finally:
            self.idle_since = clock()
