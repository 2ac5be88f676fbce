"""Copy the mutable messages of a user's protocol. Agents in one process get messages by reference, so
changing a dict or an array would otherwise change what they received, unlike on a network.
"""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node.protocol import Heard, Say


def copy_if_mutable(say: Say) -> Say:
    """Return ``say`` itself if its messages are immutable, and otherwise a copy with copies of them."""
    try:
        hash((say.body, *say.to.values()))
    except TypeError:
        return replace(say, body=deepcopy(say.body), to=deepcopy(dict(say.to)))
    return say


def copy_received(heard: Heard) -> Heard:
    """Return a copy of ``heard`` whose messages no other agent holds."""
    return replace(heard, said=deepcopy(dict(heard.said)), told=deepcopy(dict(heard.told)))
