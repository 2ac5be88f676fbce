"""Tests of reconnection and of the limit on concurrent connection attempts."""

import asyncio

from vicinal.broker.transport import Address, BrokerUnreachable
from vicinal.node._process.connection import ConnectionAttemptLimiter, ReconnectingConnection


class CountingTransport:
    """A fake transport that counts concurrent connection attempts."""

    def __init__(self, *, fails: int = 0):
        self.knocking = self.most = self.opened = 0
        self.fails = fails

    def make(self, *_):
        return self

    async def open(self, timeout):
        self.knocking += 1
        self.most = max(self.most, self.knocking)
        await asyncio.sleep(0.001)
        self.knocking -= 1
        if self.fails:
            self.fails -= 1
            raise BrokerUnreachable("not yet")

    async def subscribe(self, topics, timeout):
        self.opened += 1

    async def close(self):
        pass


async def connected(doors, count, gate):
    connections = [
        ReconnectingConnection("builtin", Address("h", 1), str(k), lambda topic, payload: None, doors.make)
        for k in range(count)
    ]
    everybody, left = asyncio.Event(), count

    def on_open():
        nonlocal left
        left -= 1
        if not left:
            everybody.set()

    tasks = [asyncio.create_task(c.keep(["t"], on_open, patient=True, gate=gate)) for c in connections]
    await asyncio.wait_for(everybody.wait(), 60)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert all(connection.is_open for connection in connections)


async def test_gate_limits_concurrent_connection_attempts():
    doors = CountingTransport()
    await connected(doors, 40, ConnectionAttemptLimiter(3))
    assert (doors.most, doors.opened) == (3, 40)


async def test_without_a_gate_all_are_made_at_once():
    doors = CountingTransport()
    await connected(doors, 40, None)
    assert doors.most == 40


async def test_an_attempt_that_failed_leaves_the_gate_open_for_others():
    doors = CountingTransport(fails=5)
    await connected(doors, 8, ConnectionAttemptLimiter(2))
    assert (doors.most, doors.opened) == (2, 8)


async def test_timeout_of_one_attempt_extends_the_timeout_of_all(monkeypatch):
    monkeypatch.setattr("vicinal.node._process.connection.CONNECT_TIMEOUT_RANGE", (0.01, 0.08))
    monkeypatch.setattr(ConnectionAttemptLimiter, "patience", 0.01)
    given = []

    class Slow(CountingTransport):
        """A fake transport that connects only if the timeout exceeds 30 ms."""

        async def open(self, timeout):
            given.append(timeout)
            await asyncio.sleep(min(timeout, 0.03))
            if timeout < 0.03:
                raise BrokerUnreachable("no answer")

    await connected(Slow(), 4, ConnectionAttemptLimiter(1))
    assert given[0] == 0.01
    # The connection timeout must grow quickly after failures. Across all four connections, at most three
    # attempts may fail because their timeout was too short.
    assert sum(timeout < 0.03 for timeout in given) <= 3
    assert max(given) <= 0.08
