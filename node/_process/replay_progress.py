"""Report that the agents of a restarted process advance through their logs.

A replay repeats every step since the last snapshot, and blocks the event loop meanwhile. Without these
reports, the whole replay would count as one step, and the run would time out.
"""

import math
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal.node._driver.retransmission_timer import timeout_stretch_factor

if TYPE_CHECKING:
    from vicinal.node._process.report_types import ReplayReport
    from vicinal.node.protocol.agent_config import AgentConfig

# The least number of seconds between two reports.
REPLAY_REPORT_INTERVAL = 0.2


class ReplayReporter:
    """Reports the replays of one process, whose agents take turns.

    Args:
        send: delivers a report. It must not depend on the event loop.
        agents_in_process: the run's load on the machine, which lengthens the neighbours' grace period.
    """

    def __init__(self, send: Callable[[ReplayReport], None], agents_in_process: int) -> None:
        self._send = send
        self._timeout_factor = timeout_stretch_factor(agents_in_process)
        self._began = math.inf
        self._due = -math.inf
        self._notice: str | None = None

    def report_if_due(self, config: AgentConfig, replayed: int, logged: int) -> None:
        """Report that an agent has replayed this many of its ``logged`` rounds, unless a report is recent."""
        now = time.monotonic()
        self._began = min(self._began, now)
        has_outlasted_grace = now - self._began > config.grace * self._timeout_factor
        if has_outlasted_grace and config.on_down == "continue" and self._notice is None:
            self._notice = _describe_outlasted_grace(config)
            self._due = now
        if now >= self._due:
            self._due = now + REPLAY_REPORT_INTERVAL
            self._send(
                {"agent": config.agent, "replayed": replayed, "logged": logged, "notice": self._notice}
            )


def _describe_outlasted_grace(config: AgentConfig) -> str:
    return (
        f"agent {config.agent}: the replay after its restart has outlasted recovery.grace = "
        f"{config.grace:g}, so its neighbours continue without it, and start again when it is back; set "
        "recovery.grace above the longest replay"
    )
