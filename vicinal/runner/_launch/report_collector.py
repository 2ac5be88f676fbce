"""Collection of progress and results from agents that were started externally, such as in containers.

This module does no I/O. It takes topics and payloads and signals when the run has ended. Malformed messages
are counted by kind and dropped.
"""

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._results.judge.components import MembershipLog
from vicinal._results.record.run_files.message_diagram import AsyncRunFailed, merge_deliveries
from vicinal.broker import topics
from vicinal.broker.codec import Malformed
from vicinal.errors import RunFailed
from vicinal.interface.errors import format_name_list
from vicinal.node._arrays.array_file import ArrayFileError
from vicinal.node._arrays.references import keeps_arrays
from vicinal.node._arrays.returned import detach_arrays
from vicinal.node._driver import status
from vicinal.node._driver.states import JOINING
from vicinal.node._driver.status import DOWN
from vicinal.node._process import report_format
from vicinal.node.protocol._exceptions.agent_traceback import attach_traceback
from vicinal.node.protocol._rules.async_rules import has_async_agents
from vicinal.runner._launch.launch_state import (
    explain_stall,
    find_silent_agents,
)
from vicinal.runner._launch.progress_log import ProgressLog

if TYPE_CHECKING:
    from vicinal._results.record.journal.absences import AbsenceLog
    from vicinal.node.protocol.agent_config import AgentConfig


class ReportCollector(ProgressLog):
    """Collector of the progress, results, errors and connection statuses that agents publish on the broker.

    Args:
        configs: agent -> its expected configuration.
        progress: called with (agent, progress report).
        warn: called with non-fatal warnings.
        changed: called when the last result arrives or the run fails.
        hosts: names of host groups. Of the messages under these names, only last wills are read.

    Attributes:
        failure: the error that ended the run, or None.
        rejected: counts of dropped messages by kind.
        roll: the async agents that were down at the end of the run.
        starts: under ``vicinal start``, the id of the state from which each agent runs.
        unstarted_agents: the async agents that have yet to begin.
        all_started: set once there are none.
        absences: the log that is told of stops and of signs of life, if any.
        on_last_will: called with the agent or host group whose connection has broken.
    """

    def __init__(
        self,
        configs: Mapping[str, AgentConfig],
        progress: Callable[[str, dict[str, Any]], None],
        warn: Callable[[str], None],
        changed: Callable[[], None],
        hosts: Collection[str] = (),
    ) -> None:
        super().__init__(progress, warn)
        self.run = next(iter(configs.values())).run
        self._incarnations = dict[str, int]()
        self._results: dict[str, dict[str, Any]] = {}
        self.failure: RunFailed | None = None
        self.rejected: Counter[str] = Counter()
        self._digests = {agent: config.digest() for agent, config in configs.items()}
        self._down: dict[str, float] = {}  # agent -> the monotonic time at which its connection was lost
        self._stopped: dict[str, float] = {}  # agent -> the monotonic time at which a signal ended it
        self.absences: AbsenceLog | None = None
        self.on_last_will: Callable[[str], None] = lambda name: None
        first = next(iter(configs.values()))
        self._async_rules = first.rules if has_async_agents(first.rules) else None
        self._keeps_arrays = keeps_arrays(first.rules)
        self._may_rejoin = first.rejoins
        self._began = math.inf  # the monotonic time of the async agents' time zero, from their reports
        self._began_unix = math.inf  # the earliest time zero that their statuses have stated
        self._replaced_at: dict[str, float] = {}  # agent -> the Unix time at which it got a new pod
        self.roll = MembershipLog()
        self._changed = changed
        self._hosts = hosts
        self.starts: dict[str, str] = {}
        self.unstarted_agents = set(configs)
        self.all_started = asyncio.Event()
        self.interruptions.rules = first.rules

    @property
    def reports(self) -> dict[str, dict[str, Any]]:
        """Each agent's final report, which holds its result and message counters. The counters are summed
        across the agent's restarts.
        """
        return {agent: {**report, **self.lives.total(agent)} for agent, report in self._results.items()}

    @property
    def unreported_agents(self) -> list[str]:
        """The ids of the agents that have not reported a result yet, in ascending order."""
        return [agent for agent in self._digests if agent not in self._results]

    @property
    def disconnected_agents(self) -> list[str]:
        """The ids of the agents that have lost their connection and have no result, in ascending order."""
        return sorted(self._down.keys() - self._results.keys())

    def is_awaited(self, agent: str) -> bool:
        """Return whether the run still waits for this agent's result."""
        return self.failure is None and agent not in self._results

    def receive(self, topic: str, payload: bytes) -> None:
        """Handle one broker message. Never raises."""
        try:
            source = topics.Topic.parse(topic)
            if source.src in self._hosts and source.src not in self._digests:
                if (
                    source.channel == topics.STATUS
                    and payload
                    and status.decode_status(payload).state == DOWN
                ):
                    self.on_last_will(source.src)
                return
            if source.run != self.run or source.src not in self._digests:
                raise Malformed("foreign", f"{topic!r} belongs to no agent of this run")
            if not payload:
                return  # a retained message was cleared
            if source.channel == topics.REPORT:
                report = report_format.decode_report(payload, source.src, keep_arrays=self._keeps_arrays)
                self._handle_report(source.src, *report)
            elif source.channel == topics.STATUS:
                self._handle_status(source.src, status.decode_status(payload))
        except topics.BadTopic:
            self.rejected["topic"] += 1
        except Malformed as error:
            self.rejected[error.kind] += 1

    def end_without_absent_agents(self) -> None:
        """End a run of async agents if its duration is over, and all without a result are stopped or down."""
        absent_since = self._down | self._stopped
        missing = self.unreported_agents
        if self._async_rules is None or not self._results or not absent_since.keys() >= set(missing):
            return
        self.moved = time.monotonic()  # waiting for the end of the run is no stall
        if self.moved >= self._began + self._async_rules["duration"]:
            self.roll.died = {i: round(max(0.0, absent_since[i] - self._began), 3) for i in missing}
            self.roll.accounts = {i: self.lives.total(i) for i in missing}
            self._changed()

    def warn_of_late_agents(self) -> None:
        """Name the async agents that connected after the others had begun, or never."""
        absent = sorted(self.unstarted_agents.difference(self._results, self.progress))
        if absent and self._began < math.inf:
            text = f"the others began without agent {format_name_list(absent)}, which never connected"
            self.warn(Notice("faults", text))
        if late := sorted(agent for agent, report in self._results.items() if report.get("late")):
            text = (
                f"agent {format_name_list(late)} connected after the others had begun, and missed their "
                "messages until then; its container was late, or was restarted, which needs "
                "recovery.restart = true"
            )
            self.warn(Notice("faults", text))

    def require_kept_stores(self) -> None:
        """Raise ``RunFailed`` if the pod of an async agent was replaced after the run had begun, unless the
        scenario lets agents rejoin without their state."""
        if self._may_rejoin:
            return
        if lost := sorted(agent for agent, at in self._replaced_at.items() if at > self._began_unix):
            raise RunFailed(
                f"agent {format_name_list(lost)} came back with an empty node.store, because its pod was "
                "replaced during the run; repeat the run, or if your agents can recover from that, set "
                'recovery.on_state_loss = "rejoin"'
            )

    def describe_stall(self, timeout: float = math.inf) -> str:
        """Describe which agents keep the run from finishing, after ``timeout`` seconds without progress."""
        if stuck := self.interruptions.describe_stuck_replay():
            return stuck
        if not self.unreported_agents and (outdated := self._list_outdated_results()):
            return f"agent {format_name_list(outdated)} has reported no result since the agents started again"
        if stopped := sorted(self._stopped.keys() - self._results.keys()):
            return f"agent {format_name_list(stopped)} was stopped before it had a result"
        unreported = [agent for agent in self.unreported_agents if agent not in self.progress]
        if unreported and self.progress:
            return f"no report was received from agent {format_name_list(unreported)}"
        latest_progress = {
            agent: report for agent, report in self.progress.items() if agent not in self._results
        }
        silent = find_silent_agents(latest_progress, self._reported_at, timeout)
        return self.describe_disconnected() or explain_stall(latest_progress, silent)

    def describe_disconnected(self) -> str:
        """Describe the agents that disconnected before reporting a result. Return "" if there are none."""
        dead = self.disconnected_agents
        if dead:
            return f"the connection of agent {format_name_list(dead)} was lost before it had a result"
        return ""

    def _handle_report(self, agent: str, kind: str, content: dict[str, Any]) -> None:
        if kind == report_format.STOPPED:
            return self._handle_stop(agent)
        if kind == report_format.ALIVE:
            return self._handle_sign_of_life(agent)
        if kind == report_format.REPLAYING:
            return self._handle_replay(content)
        if self._async_rules is not None and kind != report_format.FAILED and content.get("state") != JOINING:
            seconds = content.get("round", content.get("rounds", 1) - 1) * self._async_rules["tick"]
            self._began = min(self._began, time.monotonic() - seconds)
        self._snapshot_notices.give_new(content.get("snapshot_notices", {}))
        if "replaced_at" in content:
            self._replaced_at[agent] = content["replaced_at"]
        if "machine" in content:
            self.starts[agent] = str(content["machine"].get("start"))
        match kind:
            case report_format.FAILED if "recent" in content and self.failure is None:
                failure = AsyncRunFailed(content["error"], merge_deliveries([content]))
                self.failure = attach_traceback(failure, content)
                self._changed()
            case report_format.FAILED:
                self._fail(content["error"], content)
            case report_format.RESULT:
                self._handle_result(agent, content)
            case report_format.PROGRESS:
                self._update_counters(agent, content)
                self._note_progress(agent, content)

    def _handle_stop(self, agent: str) -> None:
        self._stopped[agent] = time.monotonic()
        if self.absences is not None:
            self.absences.note_stop(agent)

    def _handle_sign_of_life(self, agent: str) -> None:
        # A status would not prove a return, because the broker retains the one from before the stop.
        if self.absences is not None:
            for running in self.absences.note_sign_of_life(agent):
                self._stopped.pop(running, None)

    def _handle_replay(self, report: dict[str, Any]) -> None:
        agent = report["agent"]
        if agent not in self._digests:
            raise Malformed("report", f"{agent!r:.100} is no agent of this run")
        self._note_replay(report)

    def _handle_result(self, agent: str, report: dict[str, Any]) -> None:
        if self._keeps_arrays:
            try:
                report["result"] = detach_arrays(report["result"])
            except ArrayFileError as error:
                raise Malformed("report", f"{agent}: {error}") from None
        self._update_counters(agent, report)
        self.interruptions.note_report(agent, report)
        if agent not in self._results:
            if self._async_rules is not None:
                for warning in report.get("floods", ()):
                    self.warn(Notice("flood", str(warning)))
            self.moved = time.monotonic()
            last = self.progress.get(agent, {"kind": "", "record": {}})
            self.watch(agent, {**last, "state": "lingering", "round": report["rounds"] - 1})
        self._results[agent] = report
        if len(self._results) == len(self._digests) and not self._list_outdated_results():
            self._changed()

    def _list_outdated_results(self) -> list[str]:
        """Return the agents whose result is of an earlier epoch than that of a neighbour who counts on them.

        They finished without an agent that has since returned, and will report again.
        """
        epochs = {agent: report["epoch"] for agent, report in self._results.items()}
        return sorted(
            {
                j
                for report in self._results.values()
                for j in report["neighbours"]
                if epochs.get(j, math.inf) < report["epoch"]
            }
        )

    def _handle_status(self, agent: str, agent_status: status.AgentStatus) -> None:
        if agent_status.rules_digest != self._digests[agent]:
            return self._fail(
                f"agent {agent} uses rules that differ from the scenario's (digest "
                f"{agent_status.rules_digest[:32]}, "
                f"expected {self._digests[agent]})"
            )
        if agent_status.nonce or agent_status.state == DOWN:  # the nonce states the run's start
            self.unstarted_agents.discard(agent)
        if agent_status.nonce and self._async_rules is not None:
            self._note_start(agent, agent_status.nonce)
        if not self.unstarted_agents:
            self.all_started.set()
        if agent_status.state == DOWN:
            self._down.setdefault(agent, time.monotonic())
            self.on_last_will(agent)
        else:
            self._down.pop(agent, None)

    def _note_start(self, agent: str, nonce: str) -> None:
        try:
            self._began_unix = min(self._began_unix, float(nonce))
        except ValueError:
            raise Malformed("status", f"{agent}: {nonce!r:.40} is not a time") from None

    def _update_counters(self, agent: str, counters: dict[str, Any]) -> None:
        """Save an agent's latest message counters, and count a restart if its process has been replaced since
        its previous report.

        A replacement process reports a higher incarnation number.
        """
        known = self._incarnations.setdefault(agent, counters["incarnation"])
        if counters["incarnation"] > known:
            self._incarnations[agent] = counters["incarnation"]
            self.lives.count_restart(agent)
        self.lives.update_counters(agent, counters)

    def _fail(self, text: str, report: Mapping[str, object] | None = None) -> None:
        if self.failure is None:
            self.failure = attach_traceback(RunFailed(text), report or {})
            self._changed()
