"""The unread messages of a node or a channel, and those whose channel the agent has not opened yet."""

import asyncio
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from vicinal.node._async.parcels import Parcel
    from vicinal.node.protocol.agent_config import AgentId

# These two limit all early messages together, whatever their channels and senders.
MAX_EARLY_MESSAGES = 1 << 16
MAX_EARLY_BYTES = 64 << 20  # for each MiB that a message may have
_CANCELLING_TURNS = 20  # of the event loop; a cancellation takes one for each nested task group


@dataclass(slots=True)
class InboxShare:
    """The messages of one sender that have entered an inbox, and those that have left it.

    Attributes:
        gap_after: the number of messages that entered before the first was dropped, or -1.
    """

    sender: AgentId
    entered: int = 0
    entered_bytes: int = 0
    taken: int = 0
    taken_bytes: int = 0
    gap_after: int = -1


class SoleReader(NamedTuple):
    """A task that needs all messages of an inbox, and the text of the error for any other reader."""

    task: asyncio.Task[Any] | None
    refusal: str


class Inbox:
    """The unread messages of a node or a channel, and the futures of the tasks that wait for one."""

    __slots__ = ("messages", "readers", "shares", "sole_reader")

    def __init__(self) -> None:
        self.messages: deque[tuple[InboxShare, Parcel]] = deque()
        self.shares: dict[AgentId, InboxShare] = {}
        self.readers: list[asyncio.Future[None]] = []
        self.sole_reader: SoleReader | None = None

    def add_share(self, sender: AgentId) -> InboxShare:
        """Begin to count the messages of a sender."""
        share = self.shares[sender] = InboxShare(sender)
        return share

    def has_no_reader(self) -> bool:
        """Return whether no task waits for a message, or keeps them all for itself."""
        return self.sole_reader is None and all(reader.done() for reader in self.readers)

    async def outwait_sole_reader(self, other: SoleReader) -> None:
        """Return once this reader has left, or raise its refusal."""
        await require_soon(lambda: self.sole_reader is not other, other.refusal)


async def require_soon(has_left: Callable[[], bool], refusal: str) -> None:
    """Raise ``RuntimeError`` unless another reader leaves at once, as one that was just cancelled does."""
    for _ in range(_CANCELLING_TURNS):
        if has_left():
            return
        await asyncio.sleep(0)
    raise RuntimeError(refusal)


class EarlyMessage(NamedTuple):
    """A message for a channel that is not open."""

    channel: str
    sender: AgentId
    parcel: Parcel


class EarlyMessages:
    """The messages that wait for their channels.

    The oldest give way, so that a channel which is never opened cannot keep out those of the others.
    """

    def __init__(self, size_limit_mib: int) -> None:
        self.max_bytes = MAX_EARLY_BYTES * size_limit_mib
        self._messages: deque[EarlyMessage] = deque()
        self._bytes = 0

    def add(self, message: EarlyMessage) -> None:
        """Keep a message, even beyond the limits."""
        self._messages.append(message)
        self._bytes += message.parcel.size

    def pop_excess(self) -> Iterator[EarlyMessage]:
        """Remove and yield the oldest messages, until the others are within the limits."""
        while len(self._messages) > MAX_EARLY_MESSAGES or self._bytes > self.max_bytes:
            message = self._messages.popleft()
            self._bytes -= message.parcel.size
            yield message

    def move_to_inbox(self, channel: str, inbox: Inbox) -> None:
        """Pass a channel its messages. They have been counted, so the inbox's own shares leave them out."""
        messages, self._messages = self._messages, deque()
        for message in messages:
            if message.channel == channel:
                inbox.messages.append((InboxShare(message.sender), message.parcel))
                self._bytes -= message.parcel.size
            else:
                self._messages.append(message)
