"""Show a user's code the nodes of its own graph. Everything else keeps using ids.

Nodes also occur as keys, as in ``{(0, 1): 2.5}``, and the codec takes only strings for those. In a message,
such a dict therefore travels as the tuple (``KEYS_TAG``, keys, values, whether these hold more tags).
A list travels as (``LIST_TAG``, *items), a set as (its tag, members), and a declared instance as
(``OBJECT_TAG``, name, content).
"""

from collections.abc import Hashable, Iterable, Mapping
from itertools import chain
from operator import is_not
from typing import TYPE_CHECKING, Any

from numpy import generic, ndarray

from vicinal.node._user_code.classes import OBJECT_TAG, is_kept, needs_declaration
from vicinal.node._user_code.config_copies import copy_config
from vicinal.node._user_code.instances import (
    HIDDEN_FIELDS,
    UnreadableInstance,
    rebuild,
    take_apart,
    to_plain_content,
)
from vicinal.node._user_code.instances import sort_members as sort_members
from vicinal.node._user_code.oversize import (
    FEW_ITEMS,
    NUMBER_TYPES,
    SHORT_TEXT,
    is_short_table,
    refuse_oversize,
)

if TYPE_CHECKING:
    from vicinal.broker.codec import WireFormat
    from vicinal.node.protocol.agent_config import AgentConfig

KEYS_TAG = "vicinal:keys"
ATTRIBUTES = "vicinal:attributes"  # the key of ``topology.attributes`` in a scenario's ``graph.graph``
# In rounds, this precedes a body that holds such a tuple, so that receivers need not search the others.
BODY_TAG = "vicinal:body"
LIST_TAG = "vicinal:list"  # without ``BODY_TAG`` before it, the list holds only scalars
SET_TYPES = {"vicinal:set": set, "vicinal:frozenset": frozenset}
_LEAVES = frozenset({float, int, str, bytes, bool, type(None)})
_are_scalars = _LEAVES.issuperset
_UNTOUCHED = _LEAVES | {ndarray}
_are_texts = frozenset({str, bytes}).issuperset
_TUPLE = {tuple}
_SMALL_DEPTH = 2
_CONTAINERS = (tuple, dict, list)
_BODY_TAGS = (BODY_TAG, KEYS_TAG, LIST_TAG)  # with which a packed body can begin
_TAGS_IN_INSTANCES = {"set": "vicinal:set", "frozenset": "vicinal:frozenset"}


def key_to_json(key: Any) -> Any:
    """Return a node or a key with lists for its tuples, and Python's numbers for those of NumPy."""
    if isinstance(key, tuple):
        return [key_to_json(part) for part in key]
    return key.item() if getattr(key, "shape", None) == () else key


def key_from_json(key: Any) -> Any:
    """Undo ``key_to_json``."""
    return tuple(map(key_from_json, key)) if isinstance(key, (list, tuple)) else key


def name_set_type(members: object) -> str:
    """Return the tag of a set or a frozenset."""
    return "vicinal:frozenset" if isinstance(members, frozenset) else "vicinal:set"


class Nodes:
    """The nodes of some agents, from pairs of an id and a node in the graph's order.

    Attributes:
        by_id, ids: id -> node, and node -> id.
    """

    def __init__(self, pairs: Iterable[Any]) -> None:
        self.by_id: dict[str, Any] = dict(pairs)
        if not _are_scalars(map(type, self.by_id.values())):
            self.by_id = {agent: key_from_json(stored) for agent, stored in self.by_id.items()}
        self.ids: dict[Hashable, str] = dict(zip(self.by_id.values(), self.by_id, strict=True))

    def select(self, ids: Iterable[str]) -> tuple[Any, ...]:
        """Return the nodes of these agents, in the graph's order."""
        chosen = set(ids)
        return tuple([node for agent, node in self.by_id.items() if agent in chosen])

    def index(self, by_id: Mapping[str, Any]) -> dict[Any, Any]:
        """Return the same values by node, in the graph's order."""
        return {node: by_id[agent] for agent, node in self.by_id.items() if agent in by_id}

    def show_config(self, config: AgentConfig, **changes: Any) -> AgentConfig:
        """Return a configuration with nodes for ids. A world is in no graph, and keeps its id."""
        senders = self.select(config.hears)
        return copy_config(
            config,
            agent=self.by_id.get(config.agent, config.agent),
            hears=senders,
            heard_by=senders if config.heard_by == config.hears else self.select(config.heard_by),
            absent=self.select(config.absent),
            _used={},
            **changes,
        )


def tell_nodes(
    configs: Mapping[str, AgentConfig], nodes: Mapping[str, Hashable], attributes: Any
) -> dict[str, AgentConfig]:
    """Return the configurations, each with the nodes of its agent and its neighbours, and no others.

    Each also gets its own part of the graph's ``attributes``, which must list both directions of an edge.
    """
    places = {agent: place for place, agent in enumerate(nodes)}
    pairs = [[agent, key_to_json(node)] for agent, node in nodes.items()]
    told = {}
    for agent, config in configs.items():
        receivers = () if config.heard_by == config.hears else config.heard_by
        known = {places[j] for j in (agent, *config.hears, *receivers) if j in places}
        own = _select_attributes(config, attributes["nodes"], attributes["edges"]) if attributes else None
        told[agent] = copy_config(config, _nodes=[pairs[place] for place in sorted(known)], _own_graph=own)
    return told


def _select_attributes(
    config: AgentConfig, nodes: Mapping[str, Any], edges: Mapping[str, Any]
) -> dict[str, Any]:
    i = config.agent
    return {
        "node": nodes.get(i, {}),
        "in": {j: edges[j][i] for j in (i, *config.hears) if i in edges.get(j, ())},
        "out": edges.get(i, {}),
    }


def pack_within(body: Any, wire: WireFormat) -> Any:
    """Do as ``pack_keys``, but first refuse a body that is far too large for the format."""
    kind = type(body)
    if kind in NUMBER_TYPES or (kind is str and len(body) <= SHORT_TEXT):
        return body
    if kind is ndarray and body.nbytes <= wire.size_limit:
        return body
    if kind in _CONTAINERS and (packed := _pack_small(body, _SMALL_DEPTH)) is not None:
        return packed
    refuse_oversize(body, wire)
    return body if kind in _UNTOUCHED else pack_keys(body)


def _pack_small(body: Any, depth: int) -> Any:
    """Pack a tuple, list or dict whose shape shows that it is small, or return None. Most messages are."""
    kind = type(body)
    if len(body) > FEW_ITEMS:
        if kind is dict or not (depth and is_short_table(body)):
            return None
        return body if kind is tuple else (LIST_TAG, *body)
    if kind is tuple:
        for item in body:
            if type(item) not in NUMBER_TYPES and (type(item) is not str or len(item) > SHORT_TEXT):
                break
        else:
            return body
    items = []
    is_changed = False
    for item in body.values() if kind is dict else body:
        item_kind = type(item)
        if item_kind in NUMBER_TYPES or (item_kind is str and len(item) <= SHORT_TEXT):
            items.append(item)
        elif depth and item_kind in _CONTAINERS and (packed := _pack_small(item, depth - 1)) is not None:
            items.append(packed)
            is_changed = is_changed or packed is not item
        elif item_kind is ndarray and item.nbytes <= SHORT_TEXT:
            items.append(item)
        else:
            return None
    if kind is tuple:
        return tuple(items) if is_changed else body
    if kind is list:
        return (LIST_TAG, *items)
    if _are_texts(map(type, body)):
        return dict(zip(body, items, strict=True)) if is_changed else body
    return (KEYS_TAG, tuple(body), tuple(items), is_changed) if _are_scalars(map(type, body)) else None


def pack_keys(body: Any) -> Any:
    """Return a body whose keys, lists, sets and classes survive the codec, or the body itself if they do."""
    # The flat ones come first, because they are the most frequent.
    if type(body) in _UNTOUCHED or (type(body) is tuple and _are_scalars(map(type, body))):
        return body
    if type(body) is dict and _are_scalars(map(type, values := tuple(body.values()))):
        if _are_texts(map(type, body)):
            return body
        if _are_scalars(map(type, body)):
            return (KEYS_TAG, tuple(body), values, False)
    try:
        return _pack_container(body)
    except RecursionError:  # it contains itself, which the encoder explains
        return body


def _pack_container(body: Any) -> Any:
    if type(body) not in _CONTAINERS:
        if needs_declaration(body):  # the codec refuses it, and `to_encodable` explains why
            return body
        if is_kept(body):
            return pack_exactly(body)
        if isinstance(body, (set, frozenset)):
            return (name_set_type(body), _pack_container(tuple(sort_members(body))))
        if not isinstance(body, _CONTAINERS):
            return body
    is_dict = isinstance(body, dict)
    items = body.values() if is_dict else body
    is_changed = False
    kinds = set(map(type, items))
    is_table = kinds == _TUPLE and _are_scalars(map(type, chain.from_iterable(items)))
    if not (is_table or kinds <= _UNTOUCHED):
        packed = [item if type(item) in _UNTOUCHED else _pack_container(item) for item in items]
        is_changed = any(map(is_not, packed, items))
        items = packed
    if is_dict and not _are_texts(map(type, body)):
        keys = _pack_container(given := tuple(body))
        return (KEYS_TAG, keys, tuple(items), is_changed or keys is not given)
    if isinstance(body, list):
        return (LIST_TAG, *items)
    if not is_changed:
        return body
    return dict(zip(body, items, strict=True)) if is_dict else tuple(items)


def pack_exactly(value: Any) -> Any:
    """Pack a declared instance so that ``unpack_keys`` restores the types of all its parts."""
    kind = type(value)
    if kind in _LEAVES:
        return value
    if kind is tuple:
        return value if _are_scalars(map(type, value)) else tuple(map(pack_exactly, value))
    if kind is dict:
        if _are_texts(map(type, value)):
            return {key: item if type(item) in _LEAVES else pack_exactly(item) for key, item in value.items()}
        return (KEYS_TAG, pack_exactly(tuple(value)), pack_exactly(tuple(value.values())), True)
    if (kind is ndarray and value.dtype.kind in "biuf") or isinstance(value, generic):
        return value.copy()
    name, content = take_apart(value)
    return (OBJECT_TAG, name, pack_exactly(content))


def unpack_keys(body: Any) -> Any:
    """Undo ``pack_keys``."""
    if type(body) is dict:
        return {key: item if type(item) in _LEAVES else unpack_keys(item) for key, item in body.items()}
    if type(body) is not tuple or not body:
        return body
    tag = body[0] if type(body[0]) is str else None
    if tag == LIST_TAG:
        return [item if type(item) in _LEAVES else unpack_keys(item) for item in body[1:]]
    if tag == KEYS_TAG:
        _, keys, items, is_nested = body
        if is_nested:
            keys = keys if _are_scalars(map(type, keys)) else map(unpack_keys, keys)
            items = map(unpack_keys, items)
        return dict(zip(keys, items))  # noqa: B905 (slow)
    if tag == OBJECT_TAG:
        if len(body) != 3:
            raise UnreadableInstance(f"got {body!r:.100}; expected the name of a class and its fields")
        return rebuild(body[1], unpack_keys(body[2]))
    if _are_scalars(map(type, body)):
        return body
    if tag in SET_TYPES:
        return SET_TYPES[tag](unpack_keys(body[1]))
    return tuple(map(unpack_keys, body))


def strip_classes(packed: Any) -> Any:
    """Return a packed body in which each instance has become plain data, even if its class is unknown."""
    if type(packed) is dict:
        return {key: strip_classes(item) for key, item in packed.items()}
    if type(packed) is not tuple or not packed:
        return packed
    tag = packed[0] if type(packed[0]) is str else None
    if tag == OBJECT_TAG:
        _, name, content = packed
        if name == "list":
            return strip_classes((LIST_TAG, *content))
        if name in _TAGS_IN_INSTANCES:
            return strip_classes((_TAGS_IN_INSTANCES[name], content))
        return strip_classes(to_plain_content(name, content))
    stripped = tuple(map(strip_classes, packed))
    if tag in SET_TYPES and len(stripped) == 2 and not is_hashable(stripped[1]):
        return (LIST_TAG, *stripped[1])  # its members have become dicts
    return stripped


def is_hashable(packed: Any) -> bool:
    """Return whether a packed value can be a key, or a member of a set, once it is unpacked."""
    try:
        hash(unpack_keys(packed))
    except TypeError:
        return False
    return True


def refuse_hidden_fields(packed: Any) -> None:
    """Raise ``TypeError`` if a model in a packed message carries private or excluded fields."""
    pending = [packed] if HIDDEN_FIELDS else []
    seen = set()  # a body that contains itself is refused later
    while pending:
        part = pending.pop()
        if type(part) is str and part in HIDDEN_FIELDS:
            raise TypeError(HIDDEN_FIELDS[part])
        if type(part) in (tuple, dict) and id(part) not in seen:
            seen.add(id(part))
            pending += part.values() if type(part) is dict else part


def pack_body(body: Any) -> Any:
    """Do as ``pack_keys``, and mark a body that has changed."""
    packed = pack_keys(body)
    if packed is body or (isinstance(body, dict) and type(packed) is tuple):  # that has a tag already
        return packed
    return (BODY_TAG, packed)


def unpack_body(body: Any) -> Any:
    """Undo ``pack_body``."""
    if type(body) is not tuple or not body or type(body[0]) is not str:
        return body
    if body[0] == BODY_TAG:
        return unpack_keys(body[1])
    if body[0] == LIST_TAG:
        return open_flat_list(body)
    return unpack_keys(body) if body[0] == KEYS_TAG else body


def open_flat_list(body: tuple[Any, ...]) -> list[Any]:
    """Do as ``unpack_body`` for a body that begins with ``LIST_TAG``."""
    items = [*body]
    del items[0]
    return items


def measure_tags(body: Any) -> int:
    """Return the bytes that tags add to a packed body, beyond the maps and arrays that hold its items."""
    is_packed = type(body) is tuple and body and type(body[0]) is str and body[0] in _BODY_TAGS
    if not is_packed:
        return 0
    return _measure_list_tag(body) if body[0] == LIST_TAG else _measure_tags_in(body)


def _measure_list_tag(packed: tuple[Any, ...]) -> int:
    longer_header = 2 if len(packed) in (1 << 4, 1 << 16) else 0  # the tag is one more item
    return len(LIST_TAG) + 1 + longer_header


def _measure_tags_in(part: Any) -> int:
    if type(part) is dict:
        return sum(map(_measure_tags_in, part.values()))
    if type(part) is not tuple or not part:
        return 0
    # In MessagePack, the tuple around a tag, the tag's length and a bool take one byte each.
    tag = part[0] if type(part[0]) is str else ""
    if tag == KEYS_TAG:
        count = len(part[1])
        second_header = 1 if count < 1 << 4 else 3 if count < 1 << 16 else 5
        return len(tag) + 3 + second_header + (_measure_tags_in(part[1:3]) if part[3] else 0)
    if tag == OBJECT_TAG:
        size = len(part[1].encode())
        return len(tag) + 3 + size + (size >= 1 << 5) + _measure_tags_in(part[2])
    if tag == BODY_TAG or tag in SET_TYPES:
        return len(tag) + 2 + _measure_tags_in(part[1])
    own = _measure_list_tag(part) if tag == LIST_TAG else 0
    return own if _are_scalars(map(type, part)) else own + sum(map(_measure_tags_in, part))
