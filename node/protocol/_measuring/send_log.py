"""The log of what a user's protocol has sent: the costs of each round, and a message that nobody received.

Every mode fills it by the same rules. A broadcast counts once for each out-neighbour, and a direct message
once. None is no message, nor is one on a link that is down, and the bytes are those of the encoded
bodies alone.
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.notice import Notice
from vicinal.broker import codec
from vicinal.node._values.nodes import Nodes
from vicinal.node._values.tags import measure_tags
from vicinal.node.protocol._measuring.cost_spans import CostSpans, split_packed_rows
from vicinal.node.protocol._rules.links import find_links
from vicinal.node.protocol._rules.wire_format import wire_format_of
from vicinal.node.protocol._rules.world import find_world

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol._rules.links import AgentLinks
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.node.protocol.protocol import Say

_MAX_NAMED_NEIGHBOURS = 8


class SendLog:
    """What one agent has sent in one epoch.

    Attributes:
        stray_message: the round and the description of its first message to an agent that does not listen.
        spans: the costs of its rounds.
    """

    __slots__ = (
        "_bytes",
        "_config",
        "_has_found_links",
        "_links",
        "_messages",
        "_next_round",
        "receivers",
        "spans",
        "stray_message",
    )

    def __init__(self, config: AgentConfig) -> None:
        self.stray_message: tuple[int, str] | None = None
        self.spans = CostSpans()
        self._next_round = 0
        self._messages = self._bytes = -1
        self.switch_neighbours(config)

    def switch_neighbours(self, config: AgentConfig) -> None:
        """Take the agents that can receive direct messages from this configuration."""
        self._config = config
        self._links: AgentLinks | None = None
        self._has_found_links = False
        self.receivers = frozenset(
            (*config.out_neighbours, *config.in_neighbours) if config.free else config.out_neighbours
        )

    def use_links(self, links: AgentLinks | None) -> None:
        """Share the agent's links. Otherwise the log builds its own at the first broadcast."""
        self._links = links
        self._has_found_links = True

    @property
    def has_costs(self) -> bool:
        """Whether the agent runs a protocol function. A mechanism also sends messages of vicinal's own."""
        config = self._config
        return wire_format_of(config).is_for_user_code and config.agent != find_world(config.rules)

    def add_costs(self, round_: int, messages: int, size: int, say: Say | None = None) -> None:
        """Enter the costs of a round, less those of the broadcast in ``say`` on links that are down. A round
        that is repeated after a crash counts once.
        """
        if round_ < self._next_round:
            return
        self._next_round = round_ + 1
        if say is not None and (say.body is not None or say.kind):
            if not self._has_found_links:
                self.use_links(find_links(self._config))
            if self._links:
                link_round = self._links.count_round(round_, say.kind)
                if say.body is not None and (down := len(self._links.list_down(link_round, say.kind))):
                    body_size = len(codec.pack(say.body, typed_arrays=True)) - measure_tags(say.body)
                    messages -= down
                    size -= down * body_size
        if size != self._bytes or messages != self._messages:
            self._messages = messages
            self._bytes = size
            self.spans.append(round_, messages, size)

    def look_for_stray_message(self, round_: int, say: Say) -> None:
        """Note the first direct message for an agent that does not listen. One that has failed is excused."""
        if self.stray_message is not None or self.receivers.issuperset(say.to):
            return
        for receiver, message in say.to.items():
            if message is not None and receiver not in self.receivers and receiver not in self._config.absent:
                self.stray_message = round_, _describe_stray_message(self._config, round_, receiver)
                return

    def look_for_late_message(self, round_: int, say: Say, returned: Iterable[AgentId]) -> None:
        """Note the first direct message for an agent that has returned."""
        if self.stray_message is None and (late := [j for j in returned if say.to.get(j) is not None]):
            nodes = Nodes(self._config._nodes).by_id
            sent = (
                f"in round {round_}, agent {nodes[self._config.agent]} sent a message to {nodes[min(late)]}"
            )
            self.stray_message = round_, f"{sent}, which had returned, so the message was lost"

    def split_costs(self) -> Iterator[NDArray[np.int64]]:
        """Yield a row (round, messages, bytes) for each round, in pieces of a limited size."""
        return self.spans.split_rows(self._next_round)

    def pack_costs(self) -> str | None:
        """Return the costs as short text, or None if they are too long; ``unpack_costs`` is the inverse."""
        return self.spans.pack(self._next_round)

    def save(self) -> bytes:
        """Encode the log for a snapshot, with only the length of ``spans``; ``restore`` is the inverse."""
        return codec.pack((self._next_round, len(self.spans), self.stray_message))

    def restore(self, state: bytes, spans: bytes | CostSpans = b"") -> None:
        """Return to the state of a snapshot, given ``spans`` as it was then or at any later time."""
        self._next_round, saved, self.stray_message = codec.unpack(state, len(state))
        # The snapshots of earlier versions hold the spans themselves.
        self.spans = CostSpans(saved if isinstance(saved, bytes) else spans[:saved])


def unpack_costs(packed: object, rounds: int) -> NDArray[np.int64]:
    """Return the rows of ``SendLog.split_costs`` from the text of ``SendLog.pack_costs``.

    Raises:
        ValueError: unless the text holds the costs of at most ``rounds`` rounds.
    """
    return np.concatenate(list(split_packed_rows(packed, rounds)))


def find_first_stray_message(stray_messages: Iterable[tuple[int, str] | None]) -> str | None:
    """Return the notice for the earliest of the agents' stray messages, or None if they have sent none."""
    earliest = min(filter(None, stray_messages), key=lambda stray: stray[0], default=None)
    return None if earliest is None else Notice("stray-message", earliest[1])


def _describe_stray_message(config: AgentConfig, round_: int, receiver: AgentId) -> str:
    nodes = Nodes(config._nodes).by_id
    addressed = nodes.get(receiver, receiver)
    listeners = [repr(nodes.get(j, j)) for j in config.out_neighbours[:_MAX_NAMED_NEIGHBOURS]]
    if len(config.out_neighbours) > _MAX_NAMED_NEIGHBOURS:
        listeners.append("...")
    text = (
        f"in round {round_}, agent {config.agent} sent a message to {addressed!r:.80}, which does not listen "
        f"to it, so the message was lost; send only to its out-neighbours, [{', '.join(listeners)}]"
    )
    if config._nodes or isinstance(receiver, str):
        return text
    return f"{text}. In a mechanism, agents' ids are strings"
