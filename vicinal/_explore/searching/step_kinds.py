"""Sort the steps of agents into kinds, without knowing their protocol.

A step's *kind* consists of the kinds of message that it received and sent, and the keys of ``state`` and
``store`` that it changed. A message's kind is what remains of it without numbers, ids and nested data.
"""

import enum
import re
from collections.abc import Collection, Hashable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from vicinal._explore.interception.segments import read_segment
from vicinal._explore.simulating.holds import list_words, outline, read_body
from vicinal.broker import codec
from vicinal.node._user_code.classes import OBJECT_TAG

if TYPE_CHECKING:
    from vicinal._explore.incarnation import Incarnation

_SCALARS = frozenset({int, float, str, bool, type(None)})
_CONTAINERS = (list, tuple, dict, set, frozenset)
_DIGITS = re.compile(r"\d+")
# These limits are arbitrary. They keep data from creating ever more kinds.
_MAX_WORDS = 16  # a place in which more different strings occur holds data
_MAX_KEYS = 64
_MAX_TUPLE_ITEMS = 4  # the type of a message is near its front
_MAX_STEP_KINDS = 2000
# These bound the time and memory of classifying.
_MAX_COMPARED_ITEMS = 8  # in a longer container, only a change of length is noticed
_MAX_CACHED_MESSAGES = 2000
_MAX_CACHED_BYTES = 2000

_ENCODED_TAG = OBJECT_TAG.encode()
# ("stored" or "set", a key of the store or the state) -> its value, or a summary of it
type _View = dict[tuple[str, object], object]


class StepKind(NamedTuple):
    """What a step did: the kinds of message received and sent, and the keys changed, with telling values."""

    received: tuple[Hashable, ...]
    sent: tuple[Hashable, ...]
    changed: tuple[Hashable, ...]

    @property
    def is_turning_point(self) -> bool:
        """Whether the agent has restarted, or its state has taken a telling value such as "leader"."""
        return any(
            change == "restart" or (isinstance(change, tuple) and change[2]) for change in self.changed
        )


class StepClassifier:
    """Finds the kind of a step. Over many runs, it learns which strings name a kind and which are data.

    Attributes:
        counts: a kind -> the number of its steps, and of the runs in which they occurred.
        mqtt_ports: the ports of ``mqtt_broker``, at which the type of a packet is part of a write's kind.
    """

    def __init__(self, agents: Collection[str]) -> None:
        self.counts: dict[StepKind, tuple[int, int]] = {}
        self.mqtt_ports: Collection[int] = ()
        self._agents = agents
        self._words: dict[Hashable, set[str]] = {}
        self._keys: set[str] = set()
        self._message_kinds: dict[bytes, Hashable] = {}
        self._views: dict[str, tuple[Incarnation, _View]] = {}

    def count_run(self, step_counts: Mapping[StepKind, int]) -> None:
        """Add the steps of one run to ``counts``, and let go of its agents."""
        self._views.clear()
        for kind, count in step_counts.items():
            if kind in self.counts or len(self.counts) < _MAX_STEP_KINDS:
                steps, runs = self.counts.get(kind, (0, 0))
                self.counts[kind] = steps + count, runs + 1

    def classify(self, incarnation: Incarnation, received: bytes | None, sent: Collection[bytes]) -> StepKind:
        """Return the kind of the step that has just ended."""
        changed = self._list_changes(incarnation)
        received_kinds = () if received is None else (self._classify_message(received),)
        sent_kinds = tuple(dict.fromkeys(map(self._classify_message, sent))) if sent else ()
        return tuple.__new__(StepKind, (received_kinds, sent_kinds, changed))  # faster than the constructor

    def measure_frequency(self, kind: StepKind) -> float:
        """Return how often a kind of step has occurred in each run that had it, or 1 for a new kind."""
        steps, runs = self.counts.get(kind, (1, 1))
        return steps / runs

    def find_word(self, payload: bytes) -> str | None:
        """Return the string that names the kind of a message, such as "vote", or None if it has none."""
        word = _find_word(self._classify_message(payload))
        # A key has lost its digits on the way, and then does not occur in the body.
        return word if word in list_words(_outline_message(codec.decode_checked(payload))) else None

    def _list_changes(self, incarnation: Incarnation) -> tuple[Hashable, ...]:
        """Return what has changed in the agent's store and state since its previous step."""
        view = _view_store_and_state(incarnation)
        previous_incarnation, previous_view = self._views.get(incarnation.id, (None, {}))
        self._views[incarnation.id] = incarnation, view
        if previous_incarnation is not incarnation:
            return ("restart" if incarnation.port.incarnation else "start",)
        if view == previous_view:
            return ()
        changes = []
        for place, value in view.items():
            if place not in previous_view or previous_view[place] != value:
                key = self._reduce_key(place[1])
                changes.append((place[0], key, self._reduce_value(("set", key), value)))
        return tuple(dict.fromkeys(changes))

    def _classify_message(self, payload: bytes) -> Hashable:
        if payload not in self._message_kinds:
            if len(self._message_kinds) >= _MAX_CACHED_MESSAGES or len(payload) > _MAX_CACHED_BYTES:
                self._message_kinds.clear()
            self._message_kinds[payload] = self._reduce_message(codec.decode_checked(payload))
        return self._message_kinds[payload]

    def _reduce_message(self, message: codec.Message) -> Hashable:
        segment = read_segment(message)
        if segment is not None and segment.word == segment.action:
            if segment.data and (segment.source in self.mqtt_ports or segment.target in self.mqtt_ports):
                return (segment.action, segment.data[0] >> 4)  # or else pings would drown the rare packets
            return (segment.action,)  # the words of TCP must not count towards the limit on the user's
        return self._reduce_body(_outline_message(message))

    def _reduce_body(self, body: object) -> Hashable:
        if isinstance(body, dict):
            items = [(self._reduce_key(key), value) for key, value in body.items()]
            return tuple({(key, self._reduce_value(key, value)): None for key, value in items})
        if isinstance(body, tuple):
            return tuple(
                [self._reduce_value(place, value) for place, value in enumerate(body[:_MAX_TUPLE_ITEMS])]
            )
        return self._reduce_value(None, body)

    def _reduce_key(self, key: object) -> str:
        """Return a key without the ids and numbers in it, or "" if there are too many different ones."""
        if key in self._keys:
            return str(key)
        name = _DIGITS.sub("", key) if isinstance(key, str) and key not in self._agents else ""
        if len(self._keys) < _MAX_KEYS:
            self._keys.add(name)
        return name if name in self._keys else ""

    def _reduce_value(self, place: Hashable, value: object) -> Hashable:
        """Return a value if it names a kind, and otherwise "". Where many strings occur, they are data."""
        if not isinstance(value, str):
            return value if value is None or isinstance(value, bool) else ""
        words = self._words.setdefault(place, set())
        if value in self._agents or len(words) > _MAX_WORDS:
            return ""
        words.add(value)
        return value


def _outline_message(message: codec.Message) -> object:
    return outline(read_body(message.body)) if message.raw.find(_ENCODED_TAG) >= 0 else message.body


def _find_word(message_kind: Hashable) -> str | None:
    items = message_kind if isinstance(message_kind, tuple) else (message_kind,)
    # The parts of a dict are pairs. Its values tell more, as in {"type": "vote"}, than its keys.
    values = [item[1] if isinstance(item, tuple) else item for item in items]
    keys = [item[0] for item in items if isinstance(item, tuple)]
    return next((word for word in values + keys if word and isinstance(word, str)), None)


def _view_store_and_state(incarnation: Incarnation) -> _View:
    view: _View = {("stored", key): value for key, value in incarnation.port.stored.items()}
    if isinstance(state := incarnation.node._flatten_state(), dict):
        for key, value in state.items():
            view["set", key] = value if type(value) in _SCALARS else _summarise(value)
    return view


def _summarise(value: object) -> object:
    """Return a cheap sign of change for a value that the agent may modify in place."""
    if isinstance(value, enum.Enum):
        return value.name
    if not isinstance(value, _CONTAINERS):
        return None
    if len(value) > _MAX_COMPARED_ITEMS or isinstance(value, set | frozenset):
        return len(value)
    items = value.values() if isinstance(value, dict) else value
    return [item if type(item) in _SCALARS else None for item in items]
