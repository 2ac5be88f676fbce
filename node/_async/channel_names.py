"""How the name of a channel appears in messages, in the store, in the record and in texts.

A channel of a channel has the name ``outer/inner``, and the node itself has the empty name.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Hashable

MAX_CHANNEL_NAME_LENGTH = 40  # it leaves room for the name of a measurement
# Versions without channels take a name with this prefix for an ordinary key, and so keep its value.
_STORED_PREFIX = "vicinal:channel/"
_STORED_SEPARATOR = "//"


def require_channel_name(name: object) -> None:
    """Raise unless ``Node.channel`` takes this name."""
    if not isinstance(name, str):
        raise TypeError(f"channel: got {name!r:.100}; expected a name, such as 'mean'")
    if not (0 < len(name) <= MAX_CHANNEL_NAME_LENGTH and name.isprintable() and "/" not in name):
        raise ValueError(
            f"channel: got {name!r:.100}; expected a name of 1 to {MAX_CHANNEL_NAME_LENGTH} printable "
            "characters without a slash, such as 'mean'"
        )


def qualify_name(channel: str, name: str) -> str:
    """Return the name that a channel's measurement, state or own channel has among all those of the node."""
    return f"{channel}/{name}" if channel else name


def label_with_channel(channel: str, text: str) -> str:
    """Return the text of a message or an operation, as diagrams show it."""
    return f"[{channel}] {text}" if channel else text


def join_direct(channel: str, call: object) -> tuple[str, object, bool]:
    """Return the ``direct`` of a channel's message. It ends as a reply does, and so is read on arrival."""
    return channel, call, True


def split_direct(direct: Any) -> tuple[str, Any]:
    """Return the channel that a message's ``direct`` names, and what that would be without a channel."""
    if type(direct) is tuple and len(direct) == 3 and direct[2] is True and type(direct[0]) is str:
        return direct[0], direct[1]
    return "", direct


@dataclass(frozen=True, slots=True)
class ChannelKey:
    """A key of a channel's store, as the node's store takes it."""

    channel: str
    key: Hashable

    def __repr__(self) -> str:
        return f"{self.key!r} of the channel {self.channel!r}"


def split_key(key: Hashable) -> tuple[str, Hashable]:
    """Return the channel of a key of the store, and the key as its agent knows it."""
    return (key.channel, key.key) if type(key) is ChannelKey else ("", key)


def join_stored_name(channel: str, name: str) -> str:
    """Return the name in the encoded store for that of a channel's key."""
    return f"{_STORED_PREFIX}{channel}{_STORED_SEPARATOR}{name}" if channel else name


def split_stored_name(name: str) -> tuple[str, str]:
    """Return the channel of a name in the encoded store, and the name within that channel."""
    if not name.startswith(_STORED_PREFIX):
        return "", name
    channel, separator, own_name = name.removeprefix(_STORED_PREFIX).partition(_STORED_SEPARATOR)
    return (channel, own_name) if channel and separator else ("", name)
