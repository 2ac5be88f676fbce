"""Log when agents are absent from a run, and when they are back.

Each process of agents sends a sign of life at a fixed interval, even if they are idle, and between their
steps. Only the runner or the recorder receives it, and only the event log depends on it, so silence never
fails a run.
"""

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from vicinal._results.record.journal.events import MAX_EVENTS, RunEventLog, read_events, summarise_agents
from vicinal.node._process.report_format import MAX_SIGN_AGE_AT_STEP, SIGN_OF_LIFE_INTERVAL

if TYPE_CHECKING:
    from pathlib import Path

STOPPED = "stopped"
DOWN = "down"
SILENT = "silent"
BACK = "back"
_LONG_STEP_SECONDS = 3.0  # a shorter step never causes a silence
# A process is silent after this many seconds without a sign of life. With the polls here and in the page, it
# is shown so within 5 s.
SILENCE_SECONDS = MAX_SIGN_AGE_AT_STEP + _LONG_STEP_SECONDS
POLL_SECONDS = 0.5
# Long steps can cause a silence in every round. Each takes two events, and half the log is kept for faults.
_MAX_SILENCES = MAX_EVENTS // 4


class AbsenceLog(RunEventLog):
    """An event log that knows which agents are absent, and adds the silences and the returns itself.

    Args:
        shares: the agents of each process. An agent that is in none has a process of its own.
        is_awaited: whether the run still waits for an agent. The others may leave unnoticed.
    """

    def __init__(
        self,
        directory: Path,
        warn: Callable[[str], None],
        shares: Iterable[Sequence[str]],
        is_awaited: Callable[[str], bool],
    ) -> None:
        super().__init__(directory, warn)
        self._share_of = {agent: share for share in shares for agent in share}
        self._is_awaited = is_awaited
        self._absent: dict[str, str] = {}  # agent -> the kind of its absence
        self._departed: set[str] = set()
        # The first agent of each process that is present -> the poll and Unix time of its last sign of life.
        self._last_signs: dict[str, tuple[int, float]] = {}
        self._polls = 0
        self._silences_left = _MAX_SILENCES
        # A recorder that continues a run must end the absences that it logged before.
        for event in read_events(directory):
            self._note_event(event["kind"], event["agents"])

    def _note_event(self, kind: str, agents: Sequence[str]) -> None:
        for agent in agents:
            if kind in (STOPPED, DOWN, SILENT):
                self._absent[agent] = kind
                self._last_signs.pop(self._find_share(agent)[0], None)
            elif kind == BACK:
                self._absent.pop(agent, None)
            elif kind == "leave":
                self._departed.add(agent)

    def note_sign_of_life(self, agent: str) -> Sequence[str]:
        """Note that the process of this agent runs and is connected, and return all of its agents."""
        share = self._find_share(agent)
        self._last_signs[share[0]] = self._polls, time.time()
        if returned := [i for i in share if i in self._absent]:
            self.log_event(BACK, f"{summarise_agents(returned)} came back", returned)
        return share

    def note_stop(self, agent: str) -> None:
        """Note that the process of this agent was told to end. An injected departure is no such stop."""
        if agent not in self._departed and self._absent.get(agent) != STOPPED:
            self._log_absence(STOPPED, "stopped", self._find_share(agent))

    def note_loss(self, agents: Iterable[str], what_happened: str) -> None:
        """Note that these agents are known to be down."""
        self._log_absence(DOWN, what_happened, agents)

    async def watch_for_silence(self) -> None:
        """Call ``poll`` regularly. Cancel this before the run stops its processes, or stops listening."""
        while True:
            await asyncio.sleep(POLL_SECONDS)
            self.poll()

    def poll(self) -> None:
        """Log the processes that have fallen silent, at the time when their sign of life was due.

        Silence is counted in polls, so the time in which this process did not run itself does not count.
        """
        self._polls += 1
        for agent, (poll, heard_at) in list(self._last_signs.items()):
            if self._silences_left and (self._polls - poll) * POLL_SECONDS > SILENCE_SECONDS:
                del self._last_signs[agent]
                self._silences_left -= 1
                due_at = heard_at + SIGN_OF_LIFE_INTERVAL
                self._log_absence(SILENT, "fell silent", self._find_share(agent), due_at)

    def _log_absence(
        self, kind: str, what_happened: str, agents: Iterable[str], at: float | None = None
    ) -> None:
        """Log the absence of those agents that are awaited, unless its cause is already known."""
        if new := [i for i in agents if self._is_awaited(i) and self._absent.get(i, SILENT) == SILENT]:
            self.log_event(kind, f"{summarise_agents(new)} {what_happened}", new, at=at)

    def _find_share(self, agent: str) -> Sequence[str]:
        return self._share_of.get(agent, (agent,))
