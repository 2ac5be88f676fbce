"""Publish the progress of a replay for a process that has no runner."""

import asyncio
import contextlib
import threading
from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.broker.transport import Address, BrokerError
from vicinal.node._process import report_format
from vicinal.node._process.connection import ReconnectingConnection
from vicinal.node._process.replay_progress import REPLAY_REPORT_INTERVAL

if TYPE_CHECKING:
    from vicinal.node._process.report_types import ReplayReport
    from vicinal.node._process.start_message import StartMessage

# A replay that ends within this many seconds needs no connection.
_CONNECT_DELAY = 0.5


class ReplayPublisher:
    """A thread that publishes replay reports while the replay blocks the process's event loop.

    It has a connection of its own, with the login of the first agent. It publishes each report at most once,
    so a replay that is stuck falls silent. Close it before the agents connect, because a broker may limit the
    number of connections.
    """

    def __init__(self, start: StartMessage) -> None:
        self._start = start
        self._latest: ReplayReport | None = None
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="replay-reports", daemon=True)

    def submit(self, report: ReplayReport) -> None:
        """Have a report published soon, in place of any that is still waiting."""
        is_first = self._latest is None
        self._latest = report
        if is_first:
            self._thread.start()

    def close(self) -> None:
        """Publish the last report if the connection is open, and disconnect."""
        self._closing.set()
        if self._latest is not None:
            self._thread.join()

    def _run(self) -> None:
        if not self._closing.wait(_CONNECT_DELAY):
            asyncio.run(self._publish_until_closed())

    async def _publish_until_closed(self) -> None:
        start = self._start
        first = start["agents"][0]
        login = start["shared"] or first["access"]
        topic = topics.report(start["run"], first["part"]["agent"])
        address = Address.at(start["broker"], login["user"], login["password"])
        connection = ReconnectingConnection(
            start["client"], address, f"{login['client_id']}-replay", lambda topic, payload: None
        )
        keeping = asyncio.create_task(connection.keep((), lambda: None, patient=True))
        published = None
        is_last = False
        while not is_last:
            await asyncio.sleep(REPLAY_REPORT_INTERVAL)
            is_last = self._closing.is_set()
            report = self._latest
            if report is not None and report is not published and connection.is_open:
                connection.publish(topic, report_format.encode_report(report_format.REPLAYING, report))
                published = report
        keeping.cancel()
        # If the broker has refused this login, the agents' own connection is about to raise the same error.
        with contextlib.suppress(asyncio.CancelledError, BrokerError):
            await keeping
        await connection.close()
