"""A message of an async agent on its way to the inboxes.

A receiver in the sender's process copies the body from the sender's encoding, as in lockstep. Bytes are made
only for those who ask for them, because writing and reading them would be half of the cost of a message.
"""

from typing import Any

from vicinal.broker import codec

# A call and its reply carry (the call's id, whether it is the reply) as `direct`, so that the body stays as
# the user wrote it. A reply therefore ends with this byte, which is True. So does a channel's message.
_END_OF_REPLY = 0xC3
_START_OF_TAGS = b"vicinal:"

# A message's encoded ``body``, its ``direct``, and whether a receiver must decode the body to have its own.
type Content = tuple[Any, Any, bool]
type Parcel = SentParcel | ArrivedParcel


class SentParcel:
    """A message that an agent of this process has sent. Its receivers here share it.

    Args:
        prefix, number, kind: its header.
    Attributes:
        size: the length of its bytes.
    """

    __slots__ = ("_kind", "_number", "_payload", "_prefix", "content", "may_be_reply", "size")

    def __init__(self, prefix: codec.Prefix, number: int, kind: str, content: Content, size: int) -> None:
        self.content = content
        self.size = size
        self.may_be_reply = content[1] is not None
        self._prefix = prefix
        self._number = number
        self._kind = kind
        self._payload = b""

    def to_bytes(self, *, is_checked: bool = True) -> bytes:
        """Return the message as it travels. The first call may raise as ``codec.encode`` does."""
        if not self._payload:
            body, direct, _ = self.content
            self._payload = codec.encode(self._prefix, 0, self._number, self._kind, body, direct, is_checked)
        return self._payload


class ArrivedParcel:
    """A checked message that has come as bytes.

    It stays in that form until it is read, so that an inbox takes no more memory than its limit says.
    """

    __slots__ = ("_payload", "may_be_reply", "size")

    def __init__(self, payload: bytes) -> None:
        self.size = len(payload)
        self.may_be_reply = payload[-1] == _END_OF_REPLY
        self._payload = payload

    @property
    def content(self) -> Content:
        """A new copy, which needs decoding only if it has tags."""
        body, direct = codec.decode_checked_content(self._payload)
        return body, direct, type(body) in (tuple, dict) and self._payload.find(_START_OF_TAGS) >= 0

    def to_bytes(self) -> bytes:
        """Return the message as it travels."""
        return self._payload
