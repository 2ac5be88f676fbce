"""The rules of the simulated broker: sessions, routing, retained messages and wills. It does no I/O."""

import itertools
import math
import re
from collections import Counter
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, assert_never

from vicinal._explore.mqtt.packets import (
    NEVER,
    Acknowledgement,
    Connect,
    Disconnect,
    Message,
    Ping,
    Publish,
    Subscribe,
    Unsubscribe,
)
from vicinal._explore.mqtt.sessions import Session
from vicinal._explore.mqtt.topic_filters import is_shared, matches
from vicinal._explore.mqtt.wire import Kind, Malformed, Property, Reason, encode_property

if TYPE_CHECKING:
    from vicinal._explore.mqtt.connection import Connection
    from vicinal._explore.mqtt.packets import Packet, Subscription

_SESSION = "session "  # these begin the keys of stored values
_RETAINED = "retained "
_CONTROL_CHARACTER = re.compile(r"[\x01-\x1f\x7f-\x9f]")  # the standard lets a broker refuse these


class Broker:
    """The state of one incarnation of the broker. Call ``expire`` at once, and at each ``next_deadline``.

    Args:
        stored: what earlier incarnations have kept of ``take_changes``.
        clock: returns the time in seconds.
        notice: receives the text of each subscription that is refused, and of each doubtful topic.

    Attributes:
        not_resubscribed: the client ids whose subscriptions all date from before the broker's crash.
    """

    def __init__(
        self, stored: Mapping[str, Any], clock: Callable[[], float], notice: Callable[[str], None]
    ) -> None:
        self._clock = clock
        self._notice = notice
        self._connections: dict[str, Connection] = {}  # by client id
        self._sessions: dict[str, Session] = {}
        self._retained: dict[str, Message] = {}  # by topic
        self._turns = Counter[str]()  # a shared filter -> the number of its messages so far
        self._changed_sessions: set[str] = set()
        self._changed_topics: set[str] = set()
        self._last_texts: dict[str, str] | None = None
        self._retained_texts: dict[str, str] = {}
        self.not_resubscribed: set[str] = set()
        for key, data in stored.items():
            if key.startswith(_RETAINED):
                self._retained[key.removeprefix(_RETAINED)] = Message(*data)
            else:
                self._restore(Session.from_stored(data))

    def _restore(self, session: Session) -> None:
        self._sessions[session.client_id] = session
        if session.subscriptions:
            self.not_resubscribed.add(session.client_id)
        if session.disconnected_at is None:  # the crash has ended its connection
            session.disconnected_at = self._clock()
            self._changed_sessions.add(session.client_id)

    def take_changes(self) -> dict[str, object]:
        """Return the values to store since the last call, by key. None means that the key is gone."""
        changes: dict[str, object] = {}
        for name in sorted(self._changed_sessions):
            changes[_SESSION + name] = self._sessions[name].to_stored() if name in self._sessions else None
        for topic in sorted(self._changed_topics):
            changes[_RETAINED + topic] = tuple(self._retained[topic]) if topic in self._retained else None
        self._changed_sessions.clear()
        self._changed_topics.clear()
        return changes

    def show(self, last: dict[str, str]) -> dict[str, dict[str, str]]:
        """Return the last and the retained payloads by topic, and keep both up to date."""
        self._last_texts = last
        self._retained_texts = {topic: _to_text(message) for topic, message in self._retained.items()}
        return {"last": last, "retained": self._retained_texts}

    # Sessions

    def open(self, connection: Connection) -> None:
        """Answer a CONNECT, or raise ``Malformed``."""
        connect = connection.connect
        if not connect.client_id:
            if connect.level == 3:
                connection.reject_client_id()
                raise Malformed("CONNECT without a client id, which MQTT 3.1 needs")
            if not connect.is_clean and not connection.is_v5:
                connection.reject_client_id()
                raise Malformed("CONNECT without a client id, which a lasting session needs")
            names = (f"auto-{number}" for number in itertools.count(1))
            connection.client_id = next(name for name in names if name not in self._sessions)
        if connect.will is not None:
            self._check_characters(connect.will.topic)
        name = connection.client_id
        if name in self._connections:
            self.close(self._connections[name], Reason.SESSION_TAKEN_OVER)
        if connect.is_clean and name in self._sessions:
            self._end_session(self._sessions[name])

        self._connections[name] = connection
        connection.accept(has_session=name in self._sessions)
        session = self._sessions.setdefault(name, Session(name))
        session.expiry = connect.session_expiry
        session.disconnected_at = None
        session.will = connect.will
        session.will_delay = connect.will_delay
        self._repeat_unacknowledged(session, connection)
        self._send_queued(session)

    def close(self, connection: Connection, reason: Reason | None = None) -> None:
        """End a connection, unless it has ended already. Its will becomes due."""
        name = connection.client_id
        if self._connections.get(name) is not connection:
            return
        del self._connections[name]
        connection.close(reason)
        self._sessions[name].disconnected_at = self._clock()
        self._changed_sessions.add(name)
        self.expire()

    @property
    def next_deadline(self) -> float:
        """The time at which the next will is due or the next session expires. It may be infinite."""
        deadlines = (session.deadline for session in self._sessions.values())
        return min((time for time in deadlines if time is not None and time < NEVER), default=math.inf)

    def expire(self) -> None:
        """Publish the wills that are due, and end the sessions that have expired."""
        now = self._clock()
        for session in list(self._sessions.values()):
            if session.disconnected_at is None:
                continue
            if now >= session.disconnected_at + session.expiry:
                self._end_session(session)
            elif now >= session.disconnected_at + session.will_delay:
                self._publish_will(session)

    def _end_session(self, session: Session) -> None:
        del self._sessions[session.client_id]
        self.not_resubscribed.discard(session.client_id)
        self._changed_sessions.add(session.client_id)
        self._publish_will(session)

    def _publish_will(self, session: Session) -> None:
        if (will := session.will) is not None:
            session.will = None
            self._changed_sessions.add(session.client_id)
            self.route(will, session)

    # The packets of a client

    def receive(self, connection: Connection, packet: Packet) -> None:
        """Act on a packet of an open connection, or raise ``Malformed``."""
        session = self._sessions[connection.client_id]
        match packet:
            case Ping():
                connection.send(Kind.PINGRESP)
            case Publish():
                self._accept(connection, session, packet)
            case Acknowledgement():
                self._continue_exchange(connection, session, packet)
            case Subscribe():
                self._subscribe(connection, session, packet)
            case Unsubscribe():
                self._unsubscribe(connection, session, packet)
            case Disconnect():
                self._disconnect(connection, session, packet)
            case Connect():
                raise Malformed("a second CONNECT")
            case _:
                assert_never(packet)

    def _accept(self, connection: Connection, session: Session, publish: Publish) -> None:
        if publish.has_subscription_id:
            raise Malformed("PUBLISH with a subscription identifier")
        message = connection.resolve_alias(publish)
        self._check_characters(message.topic)
        if message.qos == 2:
            session.unreleased[publish.packet_id] = message
            self._changed_sessions.add(session.client_id)
            connection.acknowledge(Kind.PUBREC, publish.packet_id)
            return
        self.route(message, session)
        if message.qos == 1:
            connection.acknowledge(Kind.PUBACK, publish.packet_id)

    def _check_characters(self, topic: str) -> None:
        if found := _CONTROL_CHARACTER.search(topic):
            self._notice(f"accepts a topic with {found[0]!r}, but Mosquitto would close the connection")

    def _continue_exchange(self, connection: Connection, session: Session, packet: Acknowledgement) -> None:
        kind, packet_id, reason = packet
        if kind == Kind.PUBREL:
            message = session.unreleased.pop(packet_id, None)
            if message is not None:
                self.route(message, session)
            result = Reason.PACKET_ID_NOT_FOUND if message is None else Reason.SUCCESS
            connection.acknowledge(Kind.PUBCOMP, packet_id, result)
        elif kind == Kind.PUBREC and reason < Reason.FAILURE:
            if packet_id in session.unacknowledged:
                session.unacknowledged[packet_id] = None
            connection.acknowledge(Kind.PUBREL, packet_id)
        else:
            session.unacknowledged.pop(packet_id, None)
        self._send_queued(session)

    def _subscribe(self, connection: Connection, session: Session, packet: Subscribe) -> None:
        codes: list[int] = []
        retained = []
        self.not_resubscribed.discard(session.client_id)
        for pattern, options in packet.filters:
            self._check_characters(pattern)
            if pattern.partition("/")[0] == "$SYS":
                self._notice(f"has no topics under $SYS, and refuses the subscription to {pattern!r:.60}")
                codes.append(Reason.FAILURE)
                continue
            is_new = pattern not in session.subscriptions
            if not is_shared(pattern) and options.retain_handling in ((0, 1) if is_new else (0,)):
                found = [message for topic, message in self._retained.items() if matches(pattern, topic)]
                retained += [_copy_for(message, [options], retain=True) for message in found]
            session.subscriptions[pattern] = options
            codes.append(options.qos)
        connection.answer_filters(Kind.SUBACK, packet.packet_id, codes)
        self._changed_sessions.add(session.client_id)
        for message in retained:
            self._deliver(message, session)

    def _unsubscribe(self, connection: Connection, session: Session, packet: Unsubscribe) -> None:
        codes: list[int] = []
        for pattern in packet.filters:
            existed = session.subscriptions.pop(pattern, None) is not None
            codes.append(Reason.SUCCESS if existed else Reason.NO_SUBSCRIPTION_EXISTED)
        connection.answer_filters(Kind.UNSUBACK, packet.packet_id, codes)
        self._changed_sessions.add(session.client_id)

    def _disconnect(self, connection: Connection, session: Session, packet: Disconnect) -> None:
        if packet.session_expiry is not None:
            if packet.session_expiry and not session.expiry:
                raise Malformed("DISCONNECT with a session expiry interval, although its CONNECT had none")
            session.expiry = packet.session_expiry
        if packet.reason == Reason.SUCCESS:
            session.will = None
        self.close(connection)

    # Delivery

    def route(self, message: Message, sender: Session | None) -> None:
        """Pass a message to its subscribers. It has no ``sender`` if the broker publishes it."""
        if self._last_texts is not None:
            self._show_message(self._last_texts, message)
        message = message._replace(published_at=self._clock())
        if message.retain:
            self._retain(message)
        groups: dict[str, list[Session]] = {}  # by shared filter
        for session in self._sessions.values():
            matching = []
            for pattern, options in session.subscriptions.items():
                if not matches(pattern, message.topic) or (options.no_local and session is sender):
                    continue
                if is_shared(pattern):
                    groups.setdefault(pattern, []).append(session)
                else:
                    matching.append(options)
            if matching:
                self._forward(message, session, matching)
        for pattern, members in groups.items():
            session = members[self._turns[pattern] % len(members)]
            self._turns[pattern] += 1
            self._forward(message, session, [session.subscriptions[pattern]])

    def _show_message(self, last: dict[str, str], message: Message) -> None:
        last[message.topic] = _to_text(message)
        if message.retain and message.payload:
            self._retained_texts[message.topic] = last[message.topic]
        elif message.retain:
            self._retained_texts.pop(message.topic, None)

    def _retain(self, message: Message) -> None:
        if message.payload:
            self._retained[message.topic] = message
        else:
            self._retained.pop(message.topic, None)
        self._changed_topics.add(message.topic)

    def _forward(self, message: Message, session: Session, matching: list[Subscription]) -> None:
        retain = message.retain and any(options.keeps_retain for options in matching)
        self._deliver(_copy_for(message, matching, retain=retain), session)

    def _deliver(self, message: Message, session: Session) -> None:
        now = self._clock()
        if message.qos:
            session.queued.append(message)
            self._send_queued(session)
        elif session.client_id in self._connections and not message.has_expired(now):
            self._connections[session.client_id].publish(message, 0, now)

    def _send_queued(self, session: Session) -> None:
        """Send as many queued messages as the client takes, and note that its session has changed."""
        self._changed_sessions.add(session.client_id)
        connection = self._connections.get(session.client_id)
        if connection is None:
            return
        now = self._clock()
        while session.queued and len(session.unacknowledged) < connection.connect.receive_maximum:
            message = session.queued.pop(0)
            if message.has_expired(now):
                continue
            packet_id = session.take_packet_id()
            if connection.publish(message, packet_id, now):
                session.unacknowledged[packet_id] = message

    def _repeat_unacknowledged(self, session: Session, connection: Connection) -> None:
        for packet_id, message in list(session.unacknowledged.items()):
            if message is None:
                connection.acknowledge(Kind.PUBREL, packet_id)
            elif not connection.publish(message, packet_id, self._clock(), is_duplicate=True):
                del session.unacknowledged[packet_id]


def _to_text(message: Message) -> str:
    return message.payload.decode(errors="backslashreplace")


def _copy_for(message: Message, matching: list[Subscription], *, retain: bool) -> Message:
    """Return the one copy of a message that a client with these matching subscriptions gets."""
    identifiers = [options.identifier for options in matching if options.identifier is not None]
    added = b"".join(encode_property(Property.SUBSCRIPTION_ID, number) for number in identifiers)
    qos = min(message.qos, max(options.qos for options in matching))
    return message._replace(qos=qos, retain=retain, properties=message.properties + added)
