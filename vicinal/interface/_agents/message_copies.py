"""Copy the mutable messages of a user's protocol. Agents in one process get messages by reference, so
changing a dict or an array would otherwise change what they received, unlike on a network.
"""

from collections.abc import Mapping
from dataclasses import fields
from operator import attrgetter, is_
from typing import TYPE_CHECKING, Any

from numpy import ndarray  # Python cannot cache `np.ndarray`, because NumPy has a `__getattr__`

from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import copy_value
from vicinal.node._values.instances import is_hashable
from vicinal.node._values.tags import SCALAR_TYPES
from vicinal.node.protocol import Heard, Say

if TYPE_CHECKING:
    from vicinal.node._values.encoder import Encoder

# The functions of this module run for every agent in every round. They therefore avoid `dataclasses.replace`,
# which takes as long as a small step, and pass fields by position, since a keyword doubles the time.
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


def copy_if_mutable(say: Say, encoder: Encoder) -> Say:
    """Return ``say`` itself if its messages are immutable, and otherwise a copy with copies of them.

    Raises:
        ValueError: if a message is far too large for the encoder's format.
    """
    body = _copy_sent(say.body, encoder)
    to = {receiver: _copy_sent(message, encoder) for receiver, message in say.to.items()}
    is_unchanged = body is say.body and all(map(is_, to.values(), say.to.values()))
    return say if is_unchanged else _replace_contents(say, body, to, say.record)


def _copy_sent(body: Any, encoder: Encoder) -> Any:
    if type(body) in SCALAR_TYPES:
        return body
    try:
        encoded = encoder.encode(body)
    except TypeError:  # the driver refuses it too, and names the agent and the round
        return body
    if not encoder.mutable_parts:
        return body
    if not encoder.tag_bytes:  # the encoding is then a copy
        return encoded
    return body if is_hashable(body) else decode(encoded)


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
        say.accepts_direct,
        say.report,
        record,
        say.snapshot,
        say.survives,
        say.steady,
        say.takes,
    )


def copy_received(heard: Heard) -> Heard:
    """Return a copy of ``heard`` whose mutable messages no other agent holds."""
    direct = _copy_each_incoming(heard.direct) if heard.direct else {}
    return Heard(
        _copy_each_incoming(heard.messages), direct, heard.gone, heard.report, heard.decision, heard.skipped
    )


def _copy_each_incoming(bodies: Mapping[str, Any]) -> dict[str, Any]:
    copies = dict(bodies)
    for sender, body in bodies.items():
        if type(body) is ndarray:
            copies[sender] = body.copy()
        elif type(body) not in SCALAR_TYPES and not is_hashable(body):  # only what is immutable has a hash
            copies[sender] = copy_value(body)
    return copies
