"""Follow the progress reports of agents in other processes, which come over control sockets or the broker."""

import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._results.record.recording.counters import IncarnationCounters
from vicinal._results.record.recording.snapshot_notices import SnapshotNotices
from vicinal.runner._launch.interruptions import InterruptionLog

if TYPE_CHECKING:
    from vicinal._caller.request.keywords import Warn, Watch
    from vicinal.runner._launch.hosts.host_processes import ControlMessage


class RestartStormDetector:
    """A detector for agents that keep forcing their neighbours to restart the protocol. It warns once about
    each such agent.

    Args:
        warn: called with the warning.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._named = set[str]()

    def check_progress_report(self, agent: str, info: Mapping[str, Any]) -> None:
        """Warn if an agent has received so many requests to restart the protocol that it now rejects them.
        The warning names the neighbour that caused the most restarts.
        """
        if "epoch-storm" not in info["rejected"] or not (restarts := info["restarted_by"]):
            return
        src = max(restarts, key=lambda j: (restarts[j], j))
        if src not in self._named:
            self._named.add(src)
            self._warn(
                f"agent {agent} has restarted {restarts[src]} times at the request of {src} and now ignores "
                f"most such requests; {src} is hostile or faulty, or forwards requests of an agent that is"
            )


class ProgressLog:
    """What the agents have last reported, and the warnings that follow from it.

    Attributes:
        watch: called with (agent, progress report).
        progress: agent -> its latest progress report.
        moved: monotonic time of the last progress.
        lives: the agents' counters over all incarnations.
        interruptions: the agents' replays and outages.
    """

    def __init__(self, watch: Watch, warn: Warn) -> None:
        self.watch = watch
        self.warn = warn
        self.progress: dict[str, ControlMessage] = {}
        self.moved = time.monotonic()
        self.lives = IncarnationCounters()
        self.interruptions = InterruptionLog(warn)
        self._reported_at: dict[str, float] = {}
        self._storms = RestartStormDetector(warn)
        self._snapshot_notices = SnapshotNotices(warn)

    def _note_replay(self, report: ControlMessage) -> None:
        """Take note that a restarted agent is replaying its store, which counts as progress."""
        self.moved = time.monotonic()
        self.interruptions.note_replay(report)
        if (agent := report["agent"]) in self.progress:
            self.watch(agent, {**self.progress[agent], "replay": (report["replayed"], report["logged"])})

    def _note_progress(self, agent: str, report: ControlMessage, *, may_count: bool = True) -> None:
        """Keep a progress report. If ``may_count``, a new round or state shows that the run moves."""
        self.interruptions.note_report(agent, report)
        before = self.progress.get(agent)
        has_advanced = before is None or (before["round"], before["state"]) != (
            report["round"],
            report["state"],
        )
        if has_advanced and may_count:
            self.moved = time.monotonic()
        self._storms.check_progress_report(agent, report)
        if report["not_durable"] and not (before and before["not_durable"]):
            self.warn(report["not_durable"])
        self.progress[agent] = report
        self._reported_at[agent] = time.monotonic()
        self.watch(agent, report)
