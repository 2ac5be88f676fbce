"""Keep chosen messages on their link until they are released, whatever happens to the agents meanwhile."""

import bisect
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal.broker import codec
from vicinal.node._user_code.classes import DECLARED, find_name, list_family
from vicinal.node._values.decoder import decode
from vicinal.node._values.instances import UnreadableInstance, name_known_type, take_apart

if TYPE_CHECKING:
    from vicinal.topologies.faults import HoldEvent


class Transit(NamedTuple):
    """A message on its link. ``delay`` is the time that it takes once nothing holds it."""

    sender: str
    receiver: str
    payload: bytes
    sent: float
    delay: float

    def read_body(self) -> Any:
        """Return the body as its receiver would get it."""
        return read_body(codec.decode_checked(self.payload).body)


@dataclass(eq=False)
class Trap:
    """Catches the next ``count`` messages that are sent on some links from ``start`` on, and that match.

    Attributes:
        links: the sender and receiver of each link.
        matches: a test of the body.
        duplicate: whether the message passes, and a copy waits.
        caught: the messages that it has caught.
        waiting: those, and the messages that queue behind them on links that keep their order.
    """

    links: Collection[tuple[str, str]]
    matches: Callable[[Any], object]
    start: float
    count: int
    duplicate: bool
    caught: list[Transit] = field(default_factory=list)
    waiting: list[Transit] = field(default_factory=list)

    @classmethod
    def from_event(cls, event: HoldEvent) -> Trap:
        """Return the trap that an event of a table describes."""
        return cls(frozenset(event.links), match_word(event.word), event.at, event.count, event.duplicate)

    def wants(self, message: Transit) -> bool:
        """Return whether to catch a message that is being sent."""
        if len(self.caught) >= self.count or message.sent < self.start:
            return False
        return bool(self.matches(message.read_body()))


class Traps:
    """The traps of one run that have not been released.

    Args:
        fifo: whether links keep the order of their messages.
        on_catch: called with each message that is caught, and its trap.
    Attributes:
        by_link: a sender and a receiver -> the traps on that link.
        caught: the number of messages that all traps have caught, including the released ones.
    """

    def __init__(self, *, fifo: bool, on_catch: Callable[[Transit, Trap], None]) -> None:
        self.by_link: dict[tuple[str, str], list[Trap]] = {}
        self.caught = 0
        self._fifo = fifo
        self._on_catch = on_catch

    @property
    def were_set(self) -> bool:
        """Whether the run has had any trap."""
        return bool(self.by_link)

    def add(self, trap: Trap) -> None:
        """Set a trap. Of two that want a message, the one with the earlier start gets it."""
        for link in trap.links:
            bisect.insort(self.by_link.setdefault(link, []), trap, key=lambda other: other.start)

    def intercept(self, message: Transit) -> bool:
        """Offer a message to the traps on its link. Return whether it waits, and not just a copy of it."""
        link = (message.sender, message.receiver)
        traps = self.by_link.get(link, ())
        if self._fifo:
            for trap in traps:
                if any((earlier.sender, earlier.receiver) == link for earlier in trap.caught):
                    trap.waiting.append(message)
                    return True
        for trap in traps:
            if trap.wants(message):
                trap.caught.append(message)
                trap.waiting.append(message)
                self.caught += 1
                self._on_catch(message, trap)
                if not trap.duplicate:
                    return True
        return False

    def release(self, trap: Trap) -> list[Transit]:
        """Remove a trap, and return the messages that wait in it. A second call returns none."""
        for link in trap.links:
            if trap in self.by_link[link]:
                self.by_link[link].remove(trap)
        waiting, trap.waiting = trap.waiting, []
        return waiting


def read_body(packed: Any) -> Any:
    """Return a body as it was sent. One with an unknown class stays packed, for its receiver to judge."""
    try:
        return decode(packed)
    except UnreadableInstance:
        return packed


def outline(body: Any) -> Any:
    """Return a body with a dict for a declared instance, and with names for those at its top level."""
    if find_name(type(body)) and not isinstance(body, Enum):
        body = (body, *body) if isinstance(body, tuple) else {"class": body, **take_apart(body)[1]}
    if isinstance(body, dict):
        return {key: _label(item) for key, item in body.items()}
    return tuple(map(_label, body)) if isinstance(body, tuple | list) else _label(body)


def _label(part: Any) -> Any:
    if not find_name(type(part)):
        return part
    return part.name if isinstance(part, Enum) else type(part).__name__


def list_words(body: object) -> list[str]:
    """Return the strings at the top level of a body: itself, its items, or its values and then its keys."""
    items: Collection[object]
    if isinstance(body, dict):
        items = [*body.values(), *body]
    elif isinstance(body, tuple | list):
        items = body
    else:
        items = [body]
    return [item for item in items if isinstance(item, str)]


def match_word(word: str | None) -> Callable[[Any], bool]:
    """Return a test of whether a body carries a word. Without a word, every body passes."""
    return lambda body: word is None or word in list_words(outline(body))


def can_arrive_as(cls: type) -> bool:
    """Return whether a received body can be an instance of a class."""
    plain = (dict, tuple, list, set, frozenset, str, bytes, int, float, type(None), np.ndarray, np.generic)
    if find_name(cls) or name_known_type(cls) or any(map(find_name, type.__subclasses__(cls))):
        return True
    return any(issubclass(other, cls) for other in (*plain, *list_family(DECLARED)))
