"""Let a connected node hear members that it has not listed, and keep its memory bounded as they change."""

from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.node._async.port import MAX_INBOX_BYTES, MAX_INBOX_MESSAGES
from vicinal.node._process.dispatcher import Dispatcher, Route

if TYPE_CHECKING:
    from vicinal.node._async.inbox import Inbox

# These three numbers are arbitrary.
MAX_IDLE_SENDERS = 1000  # that an inbox remembers although it has none of their messages
MAX_UNREAD_SENDERS = 10_000
_FULL_SHARES = 4  # an inbox takes no new sender while it holds as much as so many senders may have in it


class OpenDispatcher(Dispatcher):
    """The dispatcher of one agent, which hears all others."""

    def subscribed_topics(self) -> tuple[str, ...]:
        """Return the agent's own topics, and the filters for the messages of all others."""
        return (*super().subscribed_topics(), *topics.messages_for(self.run, self._agents[0].id))

    def _find_unlisted_route(self, topic: str) -> Route | None:
        (agent,) = self._agents
        try:
            place = topics.Topic.parse(topic, self.run)
        except topics.BadTopic:
            agent.count_dropped_message("topic")
            return None
        # The broker also sends the agent its own broadcasts.
        is_message = place.channel in (topics.SAY, topics.TO) and place.src != agent.id
        return Route(place.src, [agent]) if is_message else None


def make_room_for_sender(inbox: Inbox, size_limit_mib: int) -> bool:
    """Forget the idle senders of an inbox if they are too many, and return whether it can take a new one."""
    unread = {sender: share for sender, share in inbox.shares.items() if share.entered > share.taken}
    if len(inbox.shares) - len(unread) >= MAX_IDLE_SENDERS:
        inbox.shares = unread
    unread_bytes = sum(share.entered_bytes - share.taken_bytes for share in unread.values())
    return (
        len(unread) < MAX_UNREAD_SENDERS
        and len(inbox.messages) < _FULL_SHARES * MAX_INBOX_MESSAGES
        and unread_bytes < _FULL_SHARES * MAX_INBOX_BYTES * size_limit_mib
    )
