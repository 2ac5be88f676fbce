"""Read the instances of another program, or of another version of this one, as this program's classes."""

import contextlib
from collections.abc import Callable, Iterable
from typing import Any

from vicinal.broker import codec
from vicinal.node._user_code.classes import OBJECT_TAG, find_class, list_namesakes, prefer_class
from vicinal.node._values.decoder import decode
from vicinal.node._values.instances import UnreadableInstance, list_gained_fields, rebuild
from vicinal.node._values.tags import is_tagged


def decode_as_own_classes(warn: Callable[[str, str], None], encoded: Any) -> Any:
    """Decode a message or a reply, and ignore the fields that the sender's classes have gained.

    Args:
        warn: called with a subject and a text for each class that has such fields.
    Raises:
        UnreadableInstance: if a class is unknown, or differs in another way.
    """
    try:
        return decode(encoded, rebuild_as_own_class)
    except UnreadableInstance:
        # The fields go before anything is rebuilt, because their values may be of unknown classes too.
        return decode(_drop_gained_fields(encoded, warn), rebuild_as_own_class)


def rebuild_as_own_class(name: Any, *parts: Any) -> Any:
    """Do as ``rebuild``, but never let a NamedTuple with other fields stand in for this program's."""
    cls = _find_own_class(name)
    value = rebuild(name, *parts)
    if cls is not None and isinstance(value, tuple) and type(value) is not cls:
        fields = list(getattr(value, "_fields", ()))
        raise UnreadableInstance(
            f"the data does not fit the class {name:.200}: got the fields {fields!r:.150}; "
            f"expected {list(cls._fields)}"
        )
    return value


def adopt_stored_classes(values: Iterable[bytes]) -> None:
    """Let the names of classes in a store's values mean this program's classes."""
    for data in values:
        with contextlib.suppress(UnreadableInstance):  # the store reports that when the key is read
            decode(codec.unpack(data, typed_arrays=True), rebuild_as_own_class)


def _find_own_class(name: object) -> Any:
    """Return the class for ``module:Class``, or else this program's only ``Class``, or else None.

    One file is ``__main__`` for the program that runs it, and has its own name for one that imports it.
    """
    if type(name) is not str or ":" not in name:
        return None
    if (cls := find_class(name)) is not None:
        return cls
    namesakes = list_namesakes(name)
    if len(namesakes) > 1:
        modules = " and ".join(sorted(cls.__module__ for cls in namesakes))
        raise UnreadableInstance(
            f"the class {name:.200} could be that of {modules}; define it in one module, which both "
            "programs import"
        )
    if not namesakes:
        return None
    prefer_class(namesakes[0], name)
    return namesakes[0]


def _drop_gained_fields(encoded: Any, warn: Callable[[str, str], None]) -> Any:
    """Return an encoding without the fields that this program's classes lack, at any depth."""
    if type(encoded) is dict:
        return {key: _drop_gained_fields(item, warn) for key, item in encoded.items()}
    if type(encoded) is not tuple:
        return encoded
    match encoded:
        case (str(tag), name, *parts) if tag == OBJECT_TAG and (cls := _find_own_class(name)):
            kept, gained = _split_off_gained_fields(cls, parts)
            if gained:
                text = f"ignores the fields {gained!r:.150}, which its class {cls.__name__} does not have"
                warn(f"fields of {cls.__qualname__}", text)
            encoded = (tag, name, *kept)
    return tuple(_drop_gained_fields(item, warn) for item in encoded)


def _split_off_gained_fields(cls: Any, parts: list[Any]) -> tuple[list[Any], list[str]]:
    """Return the content and details of an instance without its gained fields, and the names of those."""
    match parts:
        case [dict(content), *details]:
            gained = list_gained_fields(cls, content, *details[:1])
            return [{name: x for name, x in content.items() if name not in gained}, *details], gained
        case [tuple(items), str(names)] if not is_tagged(items) and len(items) == len(names.split()):
            content = dict(zip(names.split(), items, strict=True))
            gained = list_gained_fields(cls, content)
            kept = [name for name in content if name not in gained]
            return [tuple(content[name] for name in kept), " ".join(kept)], gained
    return parts, []
