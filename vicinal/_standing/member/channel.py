"""The channel through which a member communicates with its neighbours. One channel serves all decisions,
and it creates a new protocol driver for each.
"""

import math
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from vicinal._standing.member import message_formats
from vicinal._standing.member.driver import DecisionDriver
from vicinal.broker import topics
from vicinal.broker.codec import AGAIN_LIMIT, Malformed
from vicinal.node._driver.states import GONE
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node.protocol import AgentConfig
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.decision_protocol import DecisionProtocol
    from vicinal._standing.member.encrypted_links import EncryptedLinks
    from vicinal.node._privacy.keyring import Keyring


def map_topics_to_publishers(network: str, member: str, neighbours: Iterable[str]) -> dict[str, str]:
    """Return the topics that a member subscribes to, each mapped to the member that publishes on it."""
    senders = {topics.status(network, member): member}
    for j in neighbours:
        names = topics.status(network, j), topics.say(network, j), topics.to(network, j, member)
        senders |= dict.fromkeys(names, j)
    return senders


class DecisionChannel:
    """A filter that selects which messages from the broker reach the protocol driver of the current decision.

    The driver receives a neighbour's messages only after that neighbour has announced the same message
    format, rules and decision number, and that it knows of the edge. Any other neighbour is merely absent.

    Args:
        member: this member's name.
        nonce: the identifier of this process.
        publish: sends (topic, payload) to the broker.
        monotonic: returns monotonic seconds.
        on_catch_up: handles (neighbour, payload) for queries and answers about earlier decisions.
        on_problem: is given (subject, text) for an incompatible neighbour, and (subject, None) otherwise.
        on_change: is given the ``change`` of each neighbour's announcement, even an incompatible one's.
    Attributes:
        rejected: the number of dropped messages, by reason.
        failure: the error that took the member out of the current decision, or None.
    """

    def __init__(
        self,
        member: str,
        nonce: str,
        publish: Callable[[str, bytes], object],
        monotonic: Callable[[], float],
        on_catch_up: Callable[[str, bytes], None],
        on_problem: Callable[[str, str | None], None],
        on_change: Callable[[int, int], None],
    ) -> None:
        self._member = member
        self._nonce = nonce
        self._to_broker = publish
        self._monotonic = monotonic
        self._links: EncryptedLinks | None = None
        self._keyring: Keyring | None = None
        self._on_catch_up = on_catch_up
        self._on_problem = on_problem
        self._on_change = on_change
        self.rejected: Counter[str] = Counter()
        self.failure: str | None = None
        self.neighbours: tuple[str, ...] = ()
        self._compatible: set[str] = set()
        self._mismatches: dict[str, str] = {}
        # Status messages that already belong to the next decision. They come from neighbours whose clocks are
        # slightly ahead.
        self._ahead: dict[str, message_formats.MemberAnnouncement] = {}
        # Messages that arrived before their sender announced that it takes part in this decision.
        self._early: dict[str, deque[tuple[str, bytes]]] = defaultdict(lambda: deque(maxlen=2))

    def use_keys(self, links: EncryptedLinks | None, keyring: Keyring | None) -> None:
        """Encrypt with these links, or not at all if None, and give the protocol its keys for masked sums.
        Call this just before ``start_decision``.
        """
        self._keyring = keyring
        if links is not self._links:
            self._links = links
            self._ahead.clear()  # the new keys have not authenticated these announcements

    def start_decision(
        self, config: NetworkConfig, number: int, protocol: DecisionProtocol | None, change: tuple[int, int]
    ) -> None:
        """Start the protocol driver for a decision. If ``protocol`` is None, the member does not take part,
        and tells its neighbours not to wait for it. ``change`` goes into the member's announcements.
        """
        self._change = change
        self._network = config.name
        self._number = number
        self._digest = config.digest()
        self.failure = None
        self.neighbours = neighbours = tuple(sorted(config.neighbours.get(self._member, ())))
        self._senders = map_topics_to_publishers(config.name, self._member, neighbours)
        self._compatible.clear()
        self._early.clear()
        for removed in sorted(self._mismatches.keys() - set(neighbours)):
            self._set_mismatch(removed, None)
        agent_config = AgentConfig(
            *(self._member, config.name, neighbours, neighbours, {}, {}),
            record_every=0,
            on_down="continue",
            grace=config.grace,
            seal=f"{message_formats.WIRE_VERSION}.{self._digest}.{number}",
            keyring=self._keyring,
        )
        self.driver = DecisionDriver(agent_config, protocol, self._send, self._monotonic, self._nonce)
        self.driver.rejected = self.rejected
        self._dispatcher = Dispatcher(agent_config.voice, [self.driver])
        if protocol is None:
            self.driver.leave_permanently()
        else:
            self.driver.announce_ready()
        ahead, self._ahead = self._ahead, {}
        for sender, announcement in ahead.items():
            if sender in neighbours and announcement.number == number:
                self._receive_announcement(sender, announcement)

    def send_to(self, neighbour: str, payload: bytes) -> None:
        """Send a direct message that is not part of a round."""
        self._publish(topics.to(self._network, self._member, neighbour), payload)

    def _send(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        # Statuses are published without MQTT's retain flag, because each is valid for one decision only.
        if topic == self.driver.status_publisher.topic:
            payload = message_formats.MemberAnnouncement(
                self._number, self._digest, self.neighbours, payload, self._change
            ).pack()
        self._publish(topic, payload)

    def _publish(self, topic: str, payload: bytes) -> None:
        for envelope in self._links.encrypt(topic, payload) if self._links else (payload,):
            self._to_broker(topic, envelope)

    def deliver(self, topic: str, payload: bytes) -> None:
        """Handle a message from the broker. Malformed and forged messages are counted and dropped."""
        self._receive(topic, payload, self._links)

    def _receive(self, topic: str, payload: bytes, links: EncryptedLinks | None) -> None:
        """Handle a message, after decrypting it with ``links`` unless that is None."""
        sender = self._senders.get(topic)
        if sender is None or (links is None and len(payload) > AGAIN_LIMIT):
            self.rejected["stranger" if sender is None else "oversized"] += 1
            return
        try:
            if links is not None:
                payload = links.decrypt(sender, topic, payload)
            if topic == topics.status(self._network, sender):
                self._receive_announcement(sender, message_formats.MemberAnnouncement.unpack(payload))
            elif message_formats.is_catch_up(payload):
                self._on_catch_up(sender, payload)
            elif sender not in self._compatible:
                self.rejected["unannounced"] += 1
                self._early[sender].append((topic, payload))
            elif not self._is_latecomer(sender):
                self._call_driver(self._dispatcher.deliver, topic, payload)
        except Malformed as error:
            self.rejected[error.kind] += 1
        except message_formats.WireVersionMismatch as error:
            self.rejected["other-format"] += 1
            self._explain_absence(sender, str(error))
        except message_formats.Unreadable as error:
            self.rejected[error.kind] += 1
            if topic == topics.status(self._network, sender):
                self._explain_absence(sender, str(error))

    def _explain_absence(self, sender: str, text: str) -> None:
        """Report why a sender's messages cannot be read, unless it has been understood in this decision."""
        if sender != self._member and sender not in self._compatible:
            self._set_mismatch(sender, text)

    def _receive_announcement(self, sender: str, announcement: message_formats.MemberAnnouncement) -> None:
        lead = announcement.number - self._number
        if sender != self._member and announcement.change[0] <= self._number + 1:  # not from a wrong clock
            self._on_change(*announcement.change)
        if sender == self._member:
            self._call_driver(self.driver.receive_status, sender, announcement.status)
        elif lead == 1:
            self._ahead[sender] = announcement
        elif lead == -1:
            self.rejected["foreign-run"] += 1
        elif mismatch := self._find_mismatch(announcement):
            self.rejected["incompatible"] += 1
            self._set_mismatch(sender, mismatch)
        else:
            self._set_mismatch(sender, None)
            self._compatible.add(sender)
            if not self._is_latecomer(sender):
                self._call_driver(self.driver.receive_status, sender, announcement.status)
            for topic, payload in self._early.pop(sender, ()):
                self.rejected["unannounced"] -= 1
                self._receive(topic, payload, None)

    def _find_mismatch(self, announcement: message_formats.MemberAnnouncement) -> str | None:
        if announcement.digest != self._digest:
            return (
                f"uses other rules (digest {announcement.digest!r}, here {self._digest!r}); "
                "compare the network files"
            )
        if announcement.number != self._number:
            direction = "ahead of" if announcement.number > self._number else "behind"
            return f"has a clock that is over an interval {direction} this member's; synchronise the clocks"
        if self._member not in announcement.links:
            return f"has no edge to {self._member} in its network file"
        return None

    def _set_mismatch(self, neighbour: str, text: str | None) -> None:
        subject = f"neighbour {neighbour}"
        if text is None:
            self._mismatches.pop(neighbour, None)
        else:
            self._mismatches[neighbour] = f"{subject} {text}"
        self._on_problem(subject, self._mismatches.get(neighbour))

    def _is_latecomer(self, neighbour: str) -> bool:
        """Return whether this neighbour was excluded and the vote has already begun. Readmitting the
        neighbour would then abort the vote.
        """
        protocol = self.driver.decision_protocol
        return protocol is not None and protocol.voted and neighbour in self.driver.neighbours.absent

    def explain_failure(self) -> str:
        """Return why the current decision has no outcome, naming any incompatible neighbours."""
        protocol = self.driver.decision_protocol
        awaited = (
            ", ".join(self.driver.waiting_for()) if self.driver.status_publisher.echoed else "the broker"
        )
        timeout = f"out of time while waiting for {awaited}" if awaited else "out of time"
        cause = self.failure or (protocol.failure if protocol else None) or timeout
        return "; ".join([cause, *self._mismatches.values()])

    @property
    def deadline(self) -> float:
        """The monotonic time at which ``tick`` is due. A member that has finished voting needs no timer."""
        driver = self.driver
        if driver.state is GONE and driver.decision_protocol and driver.decision_protocol.voted:
            return math.inf
        return driver.deadline

    def tick(self) -> None:
        """Run the driver's timers if they are due."""
        if (now := self._monotonic()) >= self.deadline:
            self._call_driver(self.driver.tick, now)

    def resume(self) -> None:
        """Resume the protocol, which pauses before the vote. Call its ``proceed_to_vote`` first."""
        self._call_driver(self.driver.synchroniser.advance)

    def _call_driver(self, action: Callable[..., None], *arguments: object) -> None:
        """Call a method of the driver. If it raises ``AgentError``, the member leaves the current decision
        but keeps running.
        """
        try:
            action(*arguments)
        except AgentError as error:
            self.failure = str(error)
            self.driver.leave_permanently()
