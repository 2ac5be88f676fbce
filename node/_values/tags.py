"""The tags that mark the types which MessagePack would lose, in messages, stores and histories.

Such a value is encoded as a tuple that begins with a tag:

    a list                                  (LIST_TAG, *items)
    a set                                   (its tag, members)
    a dict with a key not of str or bytes   (KEYS_TAG, keys, values, whether these hold more tags)
    any other type                          (OBJECT_TAG, name, content, *details)

A user's tuple that begins with a tag is encoded in the last form, so data is never mistaken for a tag.
"""

from typing import Any

from numpy import float64

from vicinal.broker import codec
from vicinal.broker._body_size import measure_header
from vicinal.node._user_code.classes import OBJECT_TAG

KEYS_TAG = "vicinal:keys"
LIST_TAG = "vicinal:list"
SET_TYPES = {"vicinal:set": set, "vicinal:frozenset": frozenset}
# In rounds, a message body that has tags anywhere is wrapped as (BODY_TAG, body), so receivers need not
# search the other bodies. A body with KEYS_TAG, or a list of immutable items, is recognised without that
# wrapper.
BODY_TAG = "vicinal:body"
BODY_TAGS = frozenset({BODY_TAG, KEYS_TAG, LIST_TAG})
TAGS = BODY_TAGS | {OBJECT_TAG, *SET_TYPES}
SCALAR_TYPES = frozenset({float, int, str, bytes, bool, type(None), float64})
are_scalars = SCALAR_TYPES.issuperset


def is_tagged(body: Any) -> bool:
    """Return whether a body in rounds holds any tag."""
    return type(body) is tuple and len(body) > 0 and type(body[0]) is str and body[0] in BODY_TAGS


def measure_tags(body: Any) -> int:
    """Return the bytes that tags add to a body in rounds, beyond the maps and arrays that hold its items."""
    if not is_tagged(body):
        return 0
    return _measure_list_tag(body) if body[0] == LIST_TAG else _measure_tags_in(body)


def _measure_list_tag(part: tuple[Any, ...]) -> int:
    longer_header = 2 if len(part) in (1 << 4, 1 << 16) else 0  # the tag is one more item
    return len(LIST_TAG) + 1 + longer_header


def _measure_tags_in(part: Any) -> int:
    if type(part) is dict:
        return _measure_tags_in_each(part.values())
    if type(part) is not tuple or not part:
        return 0
    # In MessagePack, the tuple around a tag, the tag's length and a bool take one byte each.
    tag = part[0] if type(part[0]) is str else ""
    if tag == LIST_TAG:
        return _measure_list_tag(part) + _measure_tags_in_each(part)
    if tag == KEYS_TAG:
        _, keys, values, is_nested = part
        inner = _measure_tags_in_each(keys + values) if is_nested else 0
        return len(tag) + 3 + measure_header(len(keys)) + inner
    if tag == OBJECT_TAG:
        texts = [text for text in (tag, part[1], *part[3:]) if type(text) is str]
        return len(codec.pack(texts)) + _measure_tags_in_each(part[2:])
    if tag == BODY_TAG:
        return len(tag) + 2 + _measure_tags_in(part[1])
    if tag in SET_TYPES:
        return len(tag) + 2 + _measure_tags_in_each(part[1])
    return _measure_tags_in_each(part)


def _measure_tags_in_each(items: Any) -> int:
    return 0 if are_scalars(map(type, items)) else sum(map(_measure_tags_in, items))
