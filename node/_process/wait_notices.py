"""Say what an agent without a runner is waiting for, since nobody else can tell its user."""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_name_list

if TYPE_CHECKING:
    from vicinal.broker.transport import Address
    from vicinal.node._process.connection import ReconnectingConnection
    from vicinal.node._process.hosted_drivers import HostedDriver

NOTICE_AFTER_SECONDS = 10.0
_POLL_SECONDS = 0.5
_MAX_NAMES = 5


class WaitNotices:
    """The notices about the waits of one process's agents. Each wait is named once, and again if it changes.

    Args:
        outlets: agent -> its driver and its connection.
        run: the run's id, which shows if two machines were given different runs.
        broker: the broker's address.
        notify: prints a notice.
        advice: what to append to a notice about neighbours.
    """

    def __init__(
        self,
        outlets: Mapping[str, tuple[HostedDriver, ReconnectingConnection]],
        run: str,
        broker: Address,
        notify: Callable[[str], None],
        advice: str = "",
    ) -> None:
        self._advice = advice
        self._outlets = outlets
        self._run = run
        self._broker = broker
        self._notify = notify
        self._position: object = None
        self._since = 0.0
        self._notice = ""

    async def watch(self) -> None:
        """Give the notices until cancelled."""
        while True:
            self.check(time.monotonic())
            await asyncio.sleep(_POLL_SECONDS)

    def check(self, now: float) -> None:
        """Give a notice if the agents have not advanced for ``NOTICE_AFTER_SECONDS``, or do so again."""
        is_connected = all(connection.is_open for _, connection in self._outlets.values())
        position = self._find_position() if is_connected else False
        if position != self._position:
            if self._notice and is_connected:
                self._notify("connected to the broker" if self._position is False else "no longer waiting")
            self._position = position
            self._since = now
            self._notice = ""
        elif now - self._since >= NOTICE_AFTER_SECONDS:
            notice = self._describe_neighbours() if is_connected else self._describe_broker()
            if notice and notice != self._notice:
                self._notice = notice
                self._notify(notice)

    def _find_position(self) -> list[int]:
        """Return a value that stays the same while the agents wait for a neighbour."""
        drivers = [hosted.driver for hosted, _ in self._outlets.values()]
        # In asynchronous mode, the round is a count of ticks, which go on without the neighbours.
        if drivers[0].is_asynchronous and self._describe_neighbours():
            return []
        return [driver.round for driver in drivers]

    def _describe_broker(self) -> str:
        return f"waiting for the broker at {self._broker}; check that it runs, and that this is its address"

    def _describe_neighbours(self) -> str:
        """Name the awaited neighbours on other machines, or return "" if there are none."""
        awaited: set[str] = set()
        for agent, (hosted, _) in self._outlets.items():
            awaited.update(hosted.progress_report(agent)["waiting_for"])
        names = sorted(awaited - self._outlets.keys())
        if not names:
            return ""
        listed = format_name_list(names, _MAX_NAMES)
        return f"waiting for neighbour {listed} in the run {self._run}{self._advice}"
