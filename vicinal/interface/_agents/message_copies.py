"""Copy the mutable messages of a user's protocol. Agents in one process get messages by reference, so
changing a dict or an array would otherwise change what they received, unlike on a network.
"""

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import fields
from operator import attrgetter
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy import ndarray  # Python cannot cache `np.ndarray`, because NumPy has a `__getattr__`

from vicinal.broker import _arrays
from vicinal.broker.codec import NEST_LIMIT, SIZE_LIMIT
from vicinal.node._values.oversize import (
    FEW_ITEMS,
    NUMBER_TYPES,
    SHORT_TEXT,
    is_short_table,
    refuse_oversize,
)
from vicinal.node.protocol import Heard, Say

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.broker.codec import WireFormat

# The functions of this module run for every agent in every round. They therefore treat the usual messages
# first, and avoid `dataclasses.replace` and `deepcopy`, each of which takes as long as a small step.
# They pass fields by position, because one keyword doubles the time of a constructor.
SCALAR_TYPES = frozenset({float, int, str, bytes, bool, type(None), np.float64})
_MANY_MESSAGES = 16  # more messages than this are first tested all at once, which saves the loop over them
_read_fields = attrgetter(*(field.name for field in fields(Say)))


def copy_say(say: Say, **changes: object) -> Say:
    """Do as ``dataclasses.replace``, without calling a subclass's constructor, which may differ."""
    if type(say) is Say:
        copied = Say(*_read_fields(say))
        for name, value in changes.items():
            setattr(copied, name, value)
        return copied
    # `copy.copy` would call a subclass's `__getattr__` before the copy has its fields.
    copied = object.__new__(type(say))
    state: Any = object.__getstate__(say)
    attributes, slots = state if isinstance(state, tuple) else (state, {})
    if attributes:
        vars(copied).update(attributes)
    for name, value in (slots | changes).items():
        object.__setattr__(copied, name, value)
    return copied


def copy_if_mutable(say: Say, wire: WireFormat) -> Say:
    """Return ``say`` itself if its messages are immutable, and otherwise a copy with copies of them.

    Raises:
        ValueError: if a message is far too large for the format.
    """
    body = say.body
    kind = type(body)
    if kind is ndarray and body.ndim == 1 and body.dtype is _arrays.FLOAT64 and body.nbytes <= SIZE_LIMIT:
        body = body.copy()
    elif kind not in NUMBER_TYPES:
        body = small if (small := _copy_small(body)) is not None else _copy_within(body, wire)
    is_changed = body is not say.body
    to = {}
    if say.to:
        for receiver, message in say.to.items():
            if type(message) in NUMBER_TYPES:
                to[receiver] = message
                continue
            small = _copy_small(message)
            to[receiver] = copied = _copy_within(message, wire) if small is None else small
            is_changed = is_changed or copied is not message
    return _replace_contents(say, body, to, say.record) if is_changed else say


def with_record(say: Say, record: Mapping[str, float]) -> Say:
    """Return a message with other measurements."""
    return _replace_contents(say, say.body, say.to, record)


def _replace_contents(say: Say, body: Any, to: Mapping[Any, Any], record: Mapping[str, float] | None) -> Say:
    if type(say) is not Say:
        return copy_say(say, body=body, to=to, record=record)
    return Say(
        body,
        to,
        say.kind,
        say.accepts,
        say.accepts_told,
        say.report,
        record,
        say.snapshot,
        say.survives,
        say.steady,
        say.takes,
    )


def copy_received(heard: Heard) -> Heard:
    """Return a copy of ``heard`` whose mutable messages no other agent holds."""
    direct = _copy_each_incoming(heard.told) if heard.told else {}
    return Heard(
        _copy_each_incoming(heard.said), direct, heard.gone, heard.report, heard.verdict, heard.skipped
    )


def _copy_each_incoming(bodies: Mapping[str, Any]) -> dict[str, Any]:
    # Unlike `dict`, the method stays fast after an entry was deleted.
    copies = bodies.copy() if type(bodies) is dict else dict(bodies)
    if len(copies) > _MANY_MESSAGES and _are_immutable(tuple(copies.values())):
        return copies
    for sender, body in bodies.items():
        if type(body) is ndarray:
            copies[sender] = body.copy("K")
        elif type(body) not in SCALAR_TYPES and not _are_immutable(body):
            copies[sender] = copy_incoming(body)
    return copies


def copy_incoming(body: Any) -> Any:
    """Return a deep copy. Every listener needs one, and ``deepcopy`` is slow for long lists of numbers."""
    if type(body) in (dict, Counter, defaultdict, OrderedDict):
        copied = body.copy()
        if not _are_immutable(*body.values()):
            for key, item in body.items():
                copied[key] = copy_incoming(item)
        return copied
    if type(body) in (list, tuple):
        return type(body)(body if _are_immutable(*body) else map(copy_incoming, body))
    if type(body) is np.ndarray:
        return body.copy(order="K")
    return body if _are_immutable(body) else deepcopy(body)


def _copy_within(body: Any, wire: WireFormat) -> Any:
    """Do as ``_copy_outgoing``, but first refuse a body that is far too large."""
    refuse_oversize(body, wire)
    return _copy_outgoing(body)


def _copy_small(body: Any, depth: int = 2) -> Any:
    """Do as ``_copy_outgoing`` for a body whose shape shows that it is small. Return None for any other."""
    kind = type(body)
    if kind is tuple or kind is list:
        items = body
    elif kind is dict and len(body) <= SHORT_TEXT and SCALAR_TYPES.issuperset(map(type, body)):
        items = body.values()
    elif kind is ndarray:
        return body.copy("K") if body.dtype is _arrays.FLOAT64 and body.nbytes <= SHORT_TEXT else None
    else:
        return body if kind is str and len(body) <= SHORT_TEXT else None
    if len(items) > FEW_ITEMS:
        if not (depth and is_short_table(items)):
            return None
        return body if kind is tuple else body.copy()
    for item in items:
        if type(item) not in NUMBER_TYPES and (type(item) is not str or len(item) > SHORT_TEXT):
            break
    else:
        return body if kind is tuple else body.copy()
    copies = []
    is_changed = kind is not tuple
    for item in items:
        if type(item) in NUMBER_TYPES:
            copies.append(item)
        elif depth and (copied := _copy_small(item, depth - 1)) is not None:
            copies.append(copied)
            is_changed = is_changed or copied is not item
        else:
            return None
    if not is_changed:
        return body
    return dict(zip(body, copies, strict=True)) if kind is dict else kind(copies)


def _copy_outgoing(body: Any) -> Any:
    """Return a deep copy whose typed arrays are laid out as on the wire, or an immutable body itself.

    The order of a sum follows the layout, so a transposed array would otherwise give other bits in lockstep.
    """
    if _arrays.is_float64_array(body):
        return body.copy("K")
    if type(body) in SCALAR_TYPES or _are_immutable(body):
        return body
    if type(body) is list and _are_immutable(*body):
        return body.copy()
    if type(body) is tuple and all(map(_is_scalar_or_float64_array, body)):
        return tuple(map(_copy_outgoing, body))
    if type(body) is dict and all(map(_is_scalar_or_float64_array, body.values())):
        return dict(zip(body, map(_copy_outgoing, body.values()), strict=True))
    try:
        copies = {id(array): _arrays.to_wire_layout(array) for array in _find_typed_arrays(body)}
        return deepcopy(body, copies)
    except RecursionError:
        raise ValueError(f"the message has values nested deeper than {NEST_LIMIT}") from None


def _is_scalar_or_float64_array(value: object) -> bool:
    return type(value) in SCALAR_TYPES or _arrays.is_float64_array(value)


def _find_typed_arrays(body: object) -> list[NDArray[Any]]:
    """Return the arrays in a message that only a format with ``typed_arrays`` can carry."""
    arrays = []
    pending = [body]
    visited = set()  # a cyclic body must reach the encoder, which explains the error
    while pending:
        item = pending.pop()
        if isinstance(item, np.ndarray):
            if _arrays.has_portable_type(item) and not _arrays.is_float64_array(item):
                arrays.append(item)
        elif isinstance(item, tuple | list | dict) and id(item) not in visited:
            visited.add(id(item))
            pending.extend(item.values() if isinstance(item, dict) else item)
    return arrays


def _are_immutable(*bodies: object) -> bool:
    """Return whether no body can be changed. Of the types that can be sent, only the immutable ones hash."""
    try:
        hash(bodies)
    except TypeError:
        return False
    return True
