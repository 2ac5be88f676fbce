"""Detect messages that exceed an external broker's size limit.

A broker either disconnects the sender of such a message or drops it silently, and gives no reason. After
repeated disconnections or a stall, the monitor therefore sends a test message of the same size.
"""

import asyncio
import secrets
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal.broker import topics
from vicinal.broker._probe import BrokerProbe, describe_size_limit
from vicinal.broker.transport import Address, BrokerError
from vicinal.node._driver.states import GONE, LINGERING
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node._process.connection import ReconnectingConnection
    from vicinal.node._process.hosted_drivers import HostedDriver
    from vicinal.node._process.start_message import StartMessage

# Seconds between checks.
CHECK_INTERVAL = 1.0
# An agent is stalled if it completes no round during this many checks.
CHECKS_UNTIL_STALLED = 3
# Seconds to wait for the broker when testing its size limit. This is also the pause before an inconclusive
# test is repeated.
PROBE_TIMEOUT = 10.0
# If the agents stall, test the broker's size limit only if they published a message of more than this many
# bytes. Without this threshold, every process of a large, slow run would open an extra connection for the
# test.
SMALL_MESSAGE_BYTES = 512


class MessageSizeMonitor:
    """A monitor that checks whether the broker's size limit blocks the messages of one process.

    Args:
        start: the process's start message.
        warn: called if the limit affects only the record, so that the run can continue.
    """

    def __init__(self, start: StartMessage, warn: Callable[[str], None]) -> None:
        login = start["shared"] or start["agents"][0]["access"]
        address = Address.at(start.get("direct") or start["broker"], login["user"], login["password"])
        # Send test messages with the built-in client, which notices each disconnection at once.
        self._probe = BrokerProbe(address, "builtin", f"{start['run']}/", PROBE_TIMEOUT)
        self._warn = warn
        self._delivered = 0  # size of the largest test message that the broker delivered
        # Telemetry topics for which a warning about the broker's size limit has already been given.
        self._unrecorded: set[str] = set()

    async def watch(
        self, connections: Sequence[tuple[ReconnectingConnection, Sequence[HostedDriver]]]
    ) -> None:
        """Check the connections until cancelled. Raise ``AgentError`` if a size limit blocks the run."""
        histories = [deque[int](maxlen=CHECKS_UNTIL_STALLED + 1) for _ in connections]
        while True:
            await asyncio.sleep(CHECK_INTERVAL)
            for (connection, hosted_drivers), rounds in zip(connections, histories, strict=True):
                rounds.append(min(hosted.driver.round for hosted in hosted_drivers))
                stalled = rounds.count(rounds[-1]) > CHECKS_UNTIL_STALLED
                # Always check asynchronous agents. They advance even if no message arrives, so they never
                # appear stalled.
                if stalled or connection._unstable or hosted_drivers[0].driver.is_asynchronous:
                    finished = all(hosted.driver.state in (LINGERING, GONE) for hosted in hosted_drivers)
                    await self._check(connection, finished=finished)

    async def _check(self, connection: ReconnectingConnection, *, finished: bool) -> None:
        sent = [(size, topic) for topic, size in connection._sizes.items() if topic not in self._unrecorded]
        size, topic = max(sent, default=(0, ""))
        if size <= max(self._delivered, 0 if connection._unstable else SMALL_MESSAGE_BYTES):
            return
        # Send the test message on an unused topic that is as long as the real one, because the topic counts
        # towards the broker's limit on packet size.
        probe = replace(self._probe, topic=(self._probe.topic + secrets.token_hex(len(topic)))[: len(topic)])
        try:
            limit = await probe.find_size_limit(size)
        except BrokerError:
            # The broker is down, so the test says nothing about its size limit. Wait before trying again.
            await asyncio.sleep(PROBE_TIMEOUT)
            return
        if limit is None:
            self._delivered = size
            return
        source = topics.Topic.parse(topic)
        text = f"agent {source.src}: {describe_size_limit(probe.address, size, limit)}"
        if source.channel != topics.TELEMETRY:
            raise AgentError(text)
        if connection.losses and not finished:
            raise AgentError(f"{text}; the message is telemetry, which record.every = 0 turns off")
        self._unrecorded.update(name for _, name in sent if name.split("/")[2] == topics.TELEMETRY)
        self._warn(Notice(None, f"the record will be incomplete: {text}", case="lost-rows"))
