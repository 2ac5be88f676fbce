"""Run message validators, and describe rejected messages in the same way for every kind of run."""

import contextlib
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.broker import codec
from vicinal.node._values.decoder import decode_if_tagged
from vicinal.node.protocol._contract import format_round
from vicinal.node.protocol._rules.stopping import format_kind_advice, is_settling
from vicinal.node.protocol._rules.world import ANY_KIND
from vicinal.node.protocol._short_repr import ShortRepr
from vicinal.node.protocol.errors import AgentError, ProtocolMisaligned

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.protocol import Say

_SHORT = ShortRepr()
_SHORT.maxlevel, _SHORT.maxstring, _SHORT.maxother = 4, 70, 70


class Rejection(str):
    """A false answer of a validator that acts for other agents. It describes the rejection in their names."""

    __slots__ = ()

    def __bool__(self) -> bool:
        return False


def format_body(body: object) -> str:
    """Return a message body as one short line."""
    with contextlib.suppress(LookupError, TypeError, ValueError):  # a sender may have only imitated a tag
        body = decode_if_tagged(body)
    return " ".join(_SHORT.repr(body).split())[:300]


def require_same_kind(kind: str, receiver: AgentId, round_: int, sender: AgentId, their_kind: str) -> None:
    """Raise ``ProtocolMisaligned`` if a neighbour's message of this round has another kind."""
    if their_kind != kind and ANY_KIND not in (kind, their_kind):
        raise ProtocolMisaligned(
            f"agent {receiver}, round {round_}: neighbour {sender} sent kind {their_kind[:64]!r}, "
            f"expected {kind!r}{format_kind_advice(kind, their_kind)}"
        )


def describe_rejection(
    say: Say, receiver: AgentId, round_: int, sender: AgentId, body: object, *, direct: bool = False
) -> str | None:
    """Validate a received body. Return a description of the rejection, or None if the body is valid.

    Args:
        say: the receiver's own message of this round, which holds its validators.
        receiver, round_, sender: where the body was received, and from which agent.
        body: the decoded body.
        direct: whether the body was addressed to the receiver alone.
    Raises:
        AgentError: if the validator raises.
    """
    accepts = say.accepts_direct if direct else say.accepts
    answer: object
    try:
        if accepts is None or (answer := accepts(body, sender)):
            return None
    except Exception as error:
        answer = error
    return word_rejection(answer, say.kind, receiver, round_, sender, body, direct=direct)


def word_rejection(
    answer: object, kind: str, receiver: AgentId, round_: int, sender: AgentId, body: object, *, direct: bool
) -> str:
    """Do as ``describe_rejection``, given the validator's false answer or its exception."""
    if isinstance(answer, Rejection):
        return str(answer)
    if isinstance(answer, AgentError):
        raise answer  # it already names an agent
    validator = f"{format_round(receiver, round_, kind)}: {'accepts_direct' if direct else 'accepts'}"
    if is_settling(kind) and not direct and isinstance(body, tuple) and body:
        body = body[0]
    message = f"the message {format_body(body)} from {sender}"
    if isinstance(answer, Exception):
        raise AgentError(f"{validator} raised {type(answer).__name__}: {answer}, on {message}") from answer
    return f"{validator} rejected {message}"


def as_decoded_by_receiver(body: Any, wire: codec.WireFormat = codec.STANDARD_FORMAT) -> Any:
    """Return a body as a receiver would decode it: lists become tuples, and NumPy floats become floats.

    Raises:
        TypeError, ValueError: if the body cannot be encoded, or holds a number that is not finite.
    """
    if _survives_encoding((body,), codec.NEST_LIMIT):
        return body
    return codec.decode_checked(codec.encode(codec.Prefix("", "", 0, wire=wire), 0, 0, "", body)).body


def _survives_encoding(items: tuple[Any, ...], depth: int) -> bool:
    """Return True if encoding and then decoding the items is certain to leave them unchanged. This check is
    faster than the round trip itself.
    """
    for item in items:
        kind = type(item)
        if kind is float:
            if item - item != 0.0:
                return False
        elif kind is tuple:
            if not depth or not _survives_encoding(item, depth - 1):
                return False
        elif kind is np.ndarray:
            if item.dtype.char != "d" or not codec.is_all_finite(item):
                return False
        elif not (kind is str or kind is int or item is None or kind is bool or kind is bytes):
            return False
    return True
