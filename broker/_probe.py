"""Test a broker's features and limits by using them, since MQTT 3.1.1 offers no way to ask."""

import asyncio
import contextlib
import secrets
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self

from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import BrokerError, BrokerRefused, BrokerUnreachable, Will
from vicinal.broker.workload import DEFAULT_WORKLOAD, Workload

if TYPE_CHECKING:
    from vicinal.broker.mqtt import ClientLibrary
    from vicinal.broker.transport import Address

# Seconds to keep waiting for a large test message once a small message sent after it has arrived. The wait is
# needed because some brokers reorder messages.
REORDERING_GRACE = 0.1


class _ProbeSession:
    """One test connection, which records the payloads that it receives."""

    def __init__(self, probe: BrokerProbe, will: Will | None = None) -> None:
        self.lost = False
        self._timeout = probe.timeout
        self._received = set[bytes]()
        self._changed = asyncio.Event()
        name = f"runner-{secrets.token_hex(8)}"
        self.transport = make_transport(
            probe.client, probe.address, name, self._receive, self._on_connection_lost, will
        )
        self.transport.workload = probe.workload

    async def __aenter__(self) -> Self:
        await self.transport.open(self._timeout)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.transport.close()

    def _receive(self, topic: str, payload: bytes) -> None:
        self._received.add(payload)
        self._changed.set()

    def _on_connection_lost(self, reason: str) -> None:
        self.lost = True
        self._changed.set()

    async def wait_for_payload(self, payload: bytes, timeout: float | None = None) -> bool:
        """Return whether the payload arrives before the timeout and before the connection is lost."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout or self._timeout):
                while payload not in self._received and not self.lost:
                    self._changed.clear()
                    await self._changed.wait()
        return payload in self._received


@dataclass(frozen=True, slots=True)
class BrokerProbe:
    """Tests of one broker. They publish only on ``topic``, and wait ``timeout`` seconds for each answer.

    Every test raises ``BrokerError`` if the broker cannot be reached.
    """

    address: Address
    client: ClientLibrary
    topic: str
    timeout: float
    workload: Workload = DEFAULT_WORKLOAD

    async def delivers_messages(self) -> bool:
        """Return whether a small message reaches a subscriber."""
        async with _ProbeSession(self) as session:
            await session.transport.subscribe([self.topic], self.timeout)
            session.transport.publish(self.topic, b"?")
            return await session.wait_for_payload(b"?")

    async def retains_messages(self) -> bool:
        """Return whether a retained message reaches a later subscriber.

        Raises:
            BrokerRefused: if the broker disconnects the publisher.
        """
        async with _ProbeSession(self) as session:
            await session.transport.subscribe([self.topic], self.timeout)
            session.transport.publish(self.topic, b"retained", retain=True)
            if not await session.wait_for_payload(b"retained") and session.lost:
                raise BrokerRefused(
                    f"{self.address}: disconnects a client that publishes a retained message; allow retained "
                    "messages (Mosquitto: retain_available true)"
                )
        return await self._take_retained(b"retained")

    async def publishes_wills(self) -> bool:
        """Return whether the broker publishes a last will when a connection breaks, and retains it for a
        client that subscribes afterwards.

        Raises:
            BrokerRefused: if the broker refuses a connection that has a last will.
        """
        await self.trigger_last_will()
        return await self._take_retained(b"will")

    async def trigger_last_will(self) -> None:
        """Connect with a last will, and then break the connection. Raise ``BrokerRefused`` if the broker
        refuses connections that have a last will.
        """
        try:
            async with _ProbeSession(self, Will(self.topic, b"will")) as session:
                await session.transport._abort()
        except BrokerError:
            # Connect again without a last will. If that also fails, the will did not cause the error.
            async with _ProbeSession(self):
                raise BrokerRefused(
                    f"{self.address}: refuses a connection that has a retained last will; allow last wills "
                    f"on topics such as {self.topic}"
                ) from None

    async def _take_retained(self, payload: bytes) -> bool:
        """Return whether a new subscriber receives this payload, and delete the retained message."""
        async with _ProbeSession(self) as session:
            try:
                await session.transport.subscribe([self.topic], self.timeout)
                return await session.wait_for_payload(payload)
            finally:
                session.transport.publish(self.topic, b"", retain=True)

    async def find_size_limit(self, size: int) -> int | None:
        """Return the largest payload in bytes that the broker delivers, or None if it delivers ``size``."""
        if await self._delivers_size(size):
            return None
        low, high = 0, size
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (middle, high) if await self._delivers_size(middle) else (low, middle)
        if not low:
            raise BrokerUnreachable(f"{self.address}: delivers no messages on {self.topic}")
        # Try the full size again, so that a message lost by chance is not mistaken for a size limit.
        return None if await self._delivers_size(size) else low

    async def _delivers_size(self, size: int) -> bool:
        async with _ProbeSession(self) as session:
            await session.transport.subscribe([self.topic], self.timeout)
            # Send a small marker after the test message. If only the marker arrives, the broker has silently
            # dropped the test message, and there is no need to wait for the timeout.
            session.transport.publish(self.topic, bytes(size))
            session.transport.publish(self.topic, b"?")
            if not await session.wait_for_payload(b"?") and not session.lost:
                raise BrokerUnreachable(
                    f"{self.address}: no answer within {self.timeout:g} s to a message of {size:,} bytes"
                )
            return await session.wait_for_payload(bytes(size), REORDERING_GRACE)

    async def find_connection_limit(self, count: int) -> int | None:
        """Return how many simultaneous connections the broker accepts, if that is fewer than ``count``.

        Return None if it accepts all of them, or all that can be opened within the timeout.
        """
        sessions: list[_ProbeSession] = []
        deadline = time.monotonic() + self.timeout
        try:
            # Open the connections one at a time, so that a rate limit is not mistaken for a limit on their
            # number.
            while len(sessions) < count and time.monotonic() < deadline:
                sessions.append(session := _ProbeSession(self))
                await session.transport.open(self.timeout)
        except BrokerError:
            if len(sessions) == 1:
                raise
            return len(sessions) - 1
        else:
            return None
        finally:
            await asyncio.gather(*(session.transport.close() for session in sessions))


def describe_size_limit(address: Address, size: int, limit: int) -> str:
    """Return the error message for a broker that delivers only payloads of up to ``limit`` bytes."""
    return (
        f"{address}: does not deliver a message of {size:,} bytes, only up to {limit:,}; raise the broker's "
        "limit (Mosquitto: max_packet_size, message_size_limit) or use the embedded broker"
    )
