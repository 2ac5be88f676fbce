"""Publish an agent's status and heartbeats, and handle the copies of them that the broker sends back.

Statuses are retained, so late subscribers get the newest one; heartbeats are not. The broker echoes both to
the agent. The echo confirms the connection and reveals other processes that claim the same agent.
"""

from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.node._driver.failure_detector import HEARTBEAT_SECONDS
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node._driver.status import DONE, DOWN, JOIN, LEFT, QUIT, UP, AgentStatus
from vicinal.node.protocol.errors import DuplicateAgent

if TYPE_CHECKING:
    from vicinal.node._driver.agent import AgentDriver, Publish

# The minimum seconds between two replies to requests for this agent's status.
MIN_STATUS_REPLY_INTERVAL = 0.05
# If all of an agent's neighbours run in its own process, its heartbeat interval is multiplied by this factor.
# Heartbeats are then needed only to detect lost messages, not crashes.
LOCAL_HEARTBEAT_FACTOR = 16.0

_STATUS_OF_STATE = {JOINING: JOIN, PLAYING: UP, LINGERING: DONE, GONE: LEFT}


class StatusPublisher:
    """The publisher of one agent's status and heartbeats.

    Args:
        agent: the agent's driver.
        publish: sends a message to the network.
        digest: the hash of the public rules.
        nonce: the identifier of this process.
    Attributes:
        topic: the agent's status topic.
        echoed: whether the broker has echoed a status, which proves that sending and receiving work.
        due: the clock time of the next heartbeat. Sending a message postpones it.
    """

    __slots__ = (
        "_agent",
        "_digest",
        "_heartbeat_at",
        "_nonce",
        "_publish",
        "_rival_nonce",
        "_status_at",
        "due",
        "echoed",
        "topic",
    )

    def __init__(self, agent: AgentDriver, publish: Publish, digest: str, nonce: str) -> None:
        self._agent = agent
        self._publish = publish
        self._digest = digest
        self._nonce = nonce
        self.topic = topics.status(agent.run, agent.id)
        self.echoed = False
        # The token (nonce) of the last other process that used this agent's id with a higher incarnation
        # (restart) number. Seeing the same token again reveals a duplicate process.
        self._rival_nonce = ""
        self._status_at, self._heartbeat_at = -MIN_STATUS_REPLY_INTERVAL, agent.clock()
        self.postpone_heartbeat(self._heartbeat_at)

    def publish_status(self) -> None:
        """Publish the agent's current status as a retained message."""
        self._status_at = self._agent.clock()
        self._publish(self.topic, self._encode_status(self._standing()).pack(), retain=True)

    def answer_status_request(self) -> None:
        """Publish this agent's status in reply to a neighbour's request, at most once per
        ``MIN_STATUS_REPLY_INTERVAL`` seconds.

        The limit prevents a flood of replies. An ignored neighbour gets the previous reply or asks again.
        """
        if self._agent.clock() >= self._status_at + MIN_STATUS_REPLY_INTERVAL:
            self.publish_status()

    def last_will(self) -> bytes:
        """Return the last will: the status that the broker publishes if the connection breaks."""
        return self._encode_status(DOWN).pack()

    def postpone_heartbeat(self, now: float) -> None:
        """Postpone the next heartbeat because the agent has just published."""
        agent = self._agent
        has_only_local_neighbours = agent.neighbours.liveness.sheltered and agent.has_joined
        self.due = now + HEARTBEAT_SECONDS * agent.timeout_factor * (
            LOCAL_HEARTBEAT_FACTOR if has_only_local_neighbours else 1.0
        )

    def publish_heartbeat(self, now: float) -> None:
        """Publish a heartbeat."""
        self.postpone_heartbeat(now)
        self._publish(self.topic, self._encode_status(self._standing(), beat=True).pack())

    def publish_heartbeat_if_due(self, now: float, *, wanted: bool) -> None:
        """Publish a heartbeat if the agent has sent nothing for one heartbeat interval. If ``wanted`` is
        true, publish one per interval even while the agent sends other messages.
        """
        if now >= self.due or (
            wanted and now >= self._heartbeat_at + HEARTBEAT_SECONDS * self._agent.timeout_factor
        ):
            self._heartbeat_at = now
            self.publish_heartbeat(now)

    def handle_own_status(self, heard: AgentStatus) -> bool:
        """Handle a status received on the agent's own topic. It is either this process's own status, sent
        back by the broker, or that of another process with the same agent id.

        Returns:
            Whether this process sent the status.
        Raises:
            DuplicateAgent: if another process runs this agent and this process must exit.
        """
        agent = self._agent
        if heard.nonce == self._nonce:
            agent.neighbours.liveness.record_own_echo(agent.clock())
            self.echoed = True
            return True
        if heard.incarnation > agent.incarnation:
            # A status message has this agent's id but a higher incarnation (restart) number. The message may
            # be forged or older than a clock reset, so at first this process only raises its own number above
            # that one. If the same sender then reports a higher number again, that sender is a running
            # duplicate of this agent, and this process exits.
            if heard.nonce == self._rival_nonce and heard.state in (JOIN, UP):
                raise DuplicateAgent(
                    f"agent {agent.id}: another process runs this agent in run {agent.run} and is newer "
                    f"(incarnation {heard.incarnation}, here {agent.incarnation}); this process exits"
                )
            self._rival_nonce = heard.nonce
            agent.count_dropped_message("later-life")
            agent.raise_incarnation(heard.incarnation)
        elif heard.incarnation >= agent.incarnation and heard.state in (JOIN, UP):
            # Two processes are running the same agent, so one must exit. Each has a unique token (nonce), and
            # the one with the larger token exits. Both reach this decision in any order of delivery.
            if heard.nonce < self._nonce:
                raise DuplicateAgent(
                    f"agent {agent.id}: another process already runs this agent in run {agent.run} "
                    f"(incarnation {heard.incarnation}), or its container was restarted, which needs "
                    "recovery.restart = true; this process exits"
                )
            # The other process that runs this agent started later and will exit. Publish this process's
            # status, to replace the other's retained status on the broker.
            agent.count_dropped_message("impostor")
            agent.announce_ready()
        elif heard.state == DOWN and self.echoed:
            # The broker published the last will of the previous connection after this agent had reconnected.
            # Publish the current status to replace it.
            agent.announce_ready()
        return False

    def _standing(self) -> str:
        return QUIT if self._agent.has_quit else _STATUS_OF_STATE[self._agent.state]

    def _encode_status(self, state: str, *, beat: bool = False) -> AgentStatus:
        agent, neighbours = self._agent, self._agent.neighbours
        without = neighbours.temporarily_excluded() if neighbours.absent else ()
        in_neighbours = neighbours.excluded_but_sending(agent.clock()) if without else ()
        return AgentStatus(
            *(state, agent.incarnation, agent.epoch, self._digest, self._nonce, without, in_neighbours, beat),
            words=agent.protocol_instance.rounds_sent,
        )
