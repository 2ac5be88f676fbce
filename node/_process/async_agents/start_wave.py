"""How the processes of async agents agree on the start without a runner.

The processes form a spanning tree. A process is *ready* once its agents have subscribed and its children are
ready. The root then begins, and any other process begins when it hears that a neighbour has. The news
travels in the agents' statuses, so each link carries a constant number of messages.
"""

import math
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node._process.start_message import StartMessage
    from vicinal.node.protocol.agent_config import AgentId

# A process outside the tree joins a run in progress. It waits this many seconds at most to learn the time.
JOINING_SECONDS = 5.0


class StartWave:
    """What the agents of one process know together about the start.

    Attributes:
        members: the agents of the process.
        is_in_tree: whether the other processes wait for this one.
        has_neighbour_begun: whether an agent of another process has stated the time.
        deadline: the monotonic time at which the process stops waiting for the others.
    """

    def __init__(self, start: StartMessage, members: Iterable[AgentId]) -> None:
        place = start.get("start_tree")
        self.members = frozenset(members)
        self.is_in_tree = place is not None
        self.has_neighbour_begun = False
        self._parent = place["parent"] if place else None
        self._unsubscribed = set(self.members)
        self._unready_children = set(place["children"] if place else ())
        self._max_wait = start.get("start_wait", math.inf) if place else JOINING_SECONDS
        self.deadline = math.inf

    @property
    def is_ready(self) -> bool:
        """Whether all agents of this process, and of those below it, have subscribed."""
        return not self._unsubscribed and not self._unready_children

    def note_subscription(self, member: AgentId) -> None:
        """Note that an agent of this process has subscribed. The first one starts the wait."""
        self._unsubscribed.discard(member)
        self.deadline = min(self.deadline, time.monotonic() + self._max_wait)

    def note_ready(self, neighbour: AgentId) -> None:
        """Note that the process of this agent is ready."""
        self._unready_children.discard(neighbour)

    def may_begin(self, now: float) -> bool:
        """Return whether all agents have subscribed, or someone has stopped waiting for them."""
        is_root = self.is_in_tree and self._parent is None
        return (is_root and self.is_ready) or self.has_neighbour_begun or now >= self.deadline

    def awaits(self, neighbour: AgentId) -> bool:
        """Return whether the next news must come from this agent."""
        return neighbour == self._parent if self.is_ready else neighbour in self._unready_children
