"""Undo the work of the encoder. Each decoding is a copy, which shares nothing mutable with its source."""

from collections.abc import Callable
from typing import Any

from numpy import ndarray

from vicinal.node._user_code.classes import OBJECT_TAG
from vicinal.node._values.instances import UnreadableInstance, is_hashable, rebuild
from vicinal.node._values.standard_types import require_type
from vicinal.node._values.tags import BODY_TAG, KEYS_TAG, LIST_TAG, SCALAR_TYPES, TAGS, are_scalars, is_tagged

type Build = Callable[..., Any]  # rebuilds a value from the parts that ``take_apart`` returns
_FEW_ITEMS = 8  # up to about so many, a loop is faster than testing all their types at once


def decode(encoded: Any, build: Build = rebuild) -> Any:
    """Return the value for an encoding, or raise ``UnreadableInstance``. The encoding is not trusted."""
    kind = type(encoded)
    if kind is tuple:
        if encoded and type(encoded[0]) is str and encoded[0] in TAGS:
            return _decode_tagged(encoded, build)
        return tuple(_decode_each(encoded, build))
    if kind is dict:
        if are_scalars(map(type, values := encoded.values())):
            return encoded.copy()
        return dict(zip(encoded, _decode_each(values, build)))  # noqa: B905 (slow)
    return encoded.copy() if kind is ndarray else encoded


def _decode_each(items: Any, build: Build) -> list[Any]:
    if len(items) > _FEW_ITEMS and are_scalars(map(type, items)):
        return [*items]
    return [
        item.copy() if type(item) is ndarray else item if type(item) in SCALAR_TYPES else decode(item, build)
        for item in items
    ]


def _decode_tagged(encoded: tuple[Any, ...], build: Build) -> Any:
    tag = encoded[0]
    try:
        if tag == LIST_TAG:
            return _decode_each(encoded[1:], build)
        if tag == OBJECT_TAG:
            return build(*_decode_each(encoded[1:], build))
        if tag == KEYS_TAG:
            _, keys, values, is_nested = encoded
            if is_nested or not is_hashable(values):  # hashable values are immutable, and need no copy
                keys = _decode_each(keys, build)
                values = _decode_each(values, build)
            return dict(zip(keys, values))  # noqa: B905 (slow)
        _, content = encoded
        if tag == BODY_TAG:
            return decode(content, build)
        return build(tag.removeprefix("vicinal:"), tuple(_decode_each(require_type(content, tuple), build)))
    except UnreadableInstance:
        raise
    except (TypeError, ValueError) as error:
        raise UnreadableInstance(f"got {encoded!r:.100}, which is no encoded value: {error!s:.200}") from None


def decode_body(body: Any) -> Any:
    """Like ``decode``, for a message body in rounds. An immutable body without tags is not copied."""
    if is_tagged(body):
        return decode_flat_list(body) if body[0] == LIST_TAG else _decode_tagged(body, rebuild)
    return body if type(body) is tuple and is_hashable(body) else decode(body)


def decode_if_tagged(body: Any) -> Any:
    """Like ``decode_body``, for a reader that needs no copy."""
    return decode_body(body) if is_tagged(body) else body


def decode_flat_list(body: tuple[Any, ...]) -> list[Any]:
    """Like ``decode``, but faster, for a list of immutable items."""
    items = [*body]
    del items[0]
    return items
