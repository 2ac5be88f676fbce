"""Give each interval of ``run_rounds`` to one quantity, by the clock alone.

A node that restarts has forgotten which call was due. The clock tells it, so it is in step again at once.
"""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

if TYPE_CHECKING:
    from vicinal._functions.interval_terms import Terms
    from vicinal.node._async.node import Node

# Each node's turns, and the terms of its latest call for each quantity, in the order of the first ones.
_TIMETABLES: WeakKeyDictionary[Node, tuple[list[str], dict[str, Terms]]] = WeakKeyDictionary()


def read_turns(quantity: object, turns: Sequence[str] | None) -> list[str]:
    """Return the quantities that take turns, which by default is the one of the call."""
    if not isinstance(quantity, str):
        raise TypeError(f"run_rounds: got quantity={quantity!r:.100}; expected a name, such as 'mean load'")
    if turns is None:
        return [quantity]
    if not (isinstance(turns, list | tuple) and turns.count(quantity) == 1):
        raise ValueError(f"run_rounds: got turns={turns!r:.100}; expected a list that has {quantity!r} once")
    return list(turns)


def find_next_interval(now: float, every: float, quantity: str, turns: Sequence[str]) -> int:
    """Return the number of the quantity's first interval that begins after this time."""
    number = math.floor(now / every)
    while number * every <= now:  # the division may have rounded either way
        number += 1
    return number + (turns.index(quantity) - number) % len(turns)


def require_one_timetable(node: Node, terms: Terms, turns: list[str]) -> None:
    """Refuse a call that could, with the node's earlier ones, stay out of step after a restart."""
    first_turns, calls = _TIMETABLES.setdefault(node, (turns, {}))
    if turns != first_turns or (len(turns) > 1 and any(x.every != terms.every for x in calls.values())):
        together = list(dict.fromkeys([*first_turns, *turns]))
        raise ValueError(
            f"run_rounds: agent {node.id} computes several quantities, which must keep in step after a "
            f"restart; expected turns={together!r:.200} and the same every= in all its calls"
        )
    if (function := calls.get(terms.quantity, terms).function) != terms.function:
        raise ValueError(
            f"run_rounds: agent {node.id} has quantity={terms.quantity!r} for both {function} and "
            f"{terms.function}; expected another quantity for each, and both in turns="
        )
    if calls and terms.quantity not in calls:
        first = turns.index(next(iter(calls)))
        order = turns[first:] + turns[:first]
        previous = max(calls.values(), key=lambda call: call.start).quantity
        if order.index(terms.quantity) < order.index(previous):
            raise ValueError(
                f"run_rounds: agent {node.id} computes {terms.quantity!r} after {previous!r}, but has "
                f"turns={turns!r:.200}; expected them in the order of its calls"
            )
    calls[terms.quantity] = terms
