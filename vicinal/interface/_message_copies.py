"""Copy the mutable messages of a user's protocol. Agents in one process get messages by reference, so
changing a dict or an array would otherwise change what they received, unlike on a network.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict
from copy import deepcopy
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.broker import _arrays

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol import Heard, Say


def copy_if_mutable(say: Say) -> Say:
    """Return ``say`` itself if its messages are immutable, and otherwise a copy with copies of them."""
    if _are_immutable(say.body, *say.to.values()):
        return say
    return replace(say, body=_copy_outgoing(say.body), to=_copy_outgoing(dict(say.to)))


def copy_received(heard: Heard) -> Heard:
    """Return ``heard`` itself if its messages are immutable, and otherwise a copy whose messages no other
    agent holds.
    """
    if _are_immutable(*heard.said.values(), *heard.told.values()):
        return heard
    return replace(heard, said=_copy_incoming(dict(heard.said)), told=_copy_incoming(dict(heard.told)))


def _copy_incoming(body: Any) -> Any:
    """Return a deep copy. Every listener needs one, and ``deepcopy`` is slow for long lists of numbers."""
    if type(body) in (dict, Counter, defaultdict, OrderedDict):
        copied = body.copy()
        if not _are_immutable(*body.values()):
            for key, item in body.items():
                copied[key] = _copy_incoming(item)
        return copied
    if type(body) in (list, tuple):
        return type(body)(body if _are_immutable(*body) else map(_copy_incoming, body))
    if type(body) is np.ndarray:
        return body.copy(order="K")
    return body if _are_immutable(body) else deepcopy(body)


def _copy_outgoing(body: Any) -> Any:
    """Return a deep copy whose typed arrays are laid out as on the wire.

    The order of a sum follows the layout, so a transposed array would otherwise give other bits in lockstep.
    """
    copies = {id(array): _arrays.to_wire_layout(array) for array in _find_typed_arrays(body)}
    return deepcopy(body, copies)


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
