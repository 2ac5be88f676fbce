"""Decide which neighbours take part in the computation, based on their statuses and their silence.

``vicinal.node._driver.neighbours`` holds the state and the rules that this module applies. ``AgentDriver``
decides how a change affects the computation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.node._driver.failure_detector import SILENCE_CHECK_INTERVAL
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node._driver.status import DONE, DOWN, JOIN, LEFT, QUIT, UP
from vicinal.node.protocol.errors import ContractMismatch

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node._driver.status import AgentStatus
    from vicinal.node.protocol.agent_config import AgentId

# Seconds between two requests to the broker for the status of a neighbour that seems to have failed. The
# requests are needed because a neighbour announces its departure only once, and that message can be lost.
STATUS_REQUEST_INTERVAL = 2.0
# The broker answers a request for a neighbour's status with a retained message, even if the neighbour is
# dead. A status that arrives within this many seconds of a request is therefore no proof of life.
RETAINED_REPLY_SECONDS = 1.0


class MembershipHandler:
    """The handler that excludes and readmits an agent's neighbours.

    Args:
        agent: the agent's driver.
        digest: the hash of the public rules.
        ask: subscribes to topics again, so that the broker resends their retained messages.
    Attributes:
        look_at: the clock time at which ``check_silent_neighbours`` is next due.
    """

    __slots__ = ("_agent", "_ask", "_asked_at", "_digest", "look_at")

    def __init__(self, agent: AgentDriver, digest: str, ask: Callable[[Sequence[str]], None]) -> None:
        self._agent, self._digest, self._ask = agent, digest, ask
        self.look_at = agent.clock()
        self._asked_at = self.look_at - STATUS_REQUEST_INTERVAL

    def handle_status(self, src: AgentId, said: AgentStatus) -> None:
        """Handle a neighbour's status message. Depending on its content, this may suspect, exclude or readmit
        the neighbour, or start or restart the computation.

        Raises:
            ContractMismatch: if the neighbour uses different rules.
        """
        agent, known, now = self._agent, self._agent.neighbours, self._agent.clock()
        if said.digest != self._digest:
            raise ContractMismatch(
                f"agent {agent.id}: neighbour {src} uses different rules "
                f"(digest {said.digest[:32]}, expected {self._digest})"
            )
        if agent.is_epoch_too_far_ahead(said.epoch):
            return agent.count_dropped_message("far-epoch")
        if said.incarnation < known.lives[src]:
            return agent.count_dropped_message("stale-incarnation")
        if said.incarnation > known.lives[src]:
            known.record_restart(src, said.incarnation)
        known.epochs[src] = max(known.epochs[src], said.epoch)
        if said.state == DOWN:
            return known.liveness.record_last_will(src, now)
        if said.state == QUIT:
            return self._handle_departure(src)
        if now < self._asked_at + RETAINED_REPLY_SECONDS and self._may_be_stale_status(src, said):
            return None
        known.liveness.record_message(src, now)
        if src in known.absent:
            if not known.may_be_readmitted(said):
                return (
                    agent.announcer.answer_status_request()
                )  # the neighbour has not received this agent's status
            self.readmit_neighbour(src, said.epoch if agent.id not in said.without else -1)
        else:
            known.record_participation(src, said.epoch)
            if said.epoch > agent.epoch and not agent.amnesic:
                if not agent.admit_restart_request(src):
                    return None
                agent.enter_epoch(said.epoch)
        if said.epoch == agent.epoch:
            known.record_if_excluded_by(src, said, now)
            agent.keeper.handle_sent_count(src, said.words)
        if said.state in (DONE, LEFT) and said.epoch == agent.epoch:
            if said.state == DONE and agent.state is GONE:
                agent.announcer.answer_status_request()  # the neighbour missed this agent's final status
            known.done.add(src)
        if said.state == JOIN and agent.state is not JOINING:
            agent.announcer.answer_status_request()  # the neighbour may have missed this agent's first status
        known.greeted.add(src)
        agent.start_when_ready()
        agent.leave_when_acknowledged()

    def _may_be_stale_status(self, src: AgentId, said: AgentStatus) -> bool:
        """Return whether a status from a neighbour that is suspected of failure may be an old message that
        the broker retained. Such a status can safely be ignored, because a live neighbour repeats its
        status in its next heartbeat.
        """
        return (
            not said.beat
            and said.state in (JOIN, UP)
            and src in self._agent.neighbours.suspected_neighbours()
        )

    def _handle_departure(self, src: AgentId) -> None:
        """Handle a neighbour's permanent departure."""
        agent, known = self._agent, self._agent.neighbours
        known.record_departure(src)
        if src in known.absent:
            return
        if agent.state in (LINGERING, GONE):
            # This agent has already finished, so it keeps its result although the neighbour has left. If
            # another agent still needs a message from that neighbour, that agent will restart the
            # computation.
            known.done.add(src)
            agent.leave_when_acknowledged()
        else:
            agent.exclude_neighbours({src: "has left permanently"})

    def readmit_neighbour(self, src: AgentId, epoch: int) -> None:
        """Readmit an excluded neighbour and restart the computation.

        Args:
            src: the neighbour.
            epoch: the neighbour's epoch if it counts this agent as present, otherwise -1.
        """
        agent, known = self._agent, self._agent.neighbours
        if not agent.admit_restart_request(src):
            return
        known.epochs[src] = max(known.epochs[src], epoch)
        known.readmit(src)
        if epoch > agent.epoch and not agent.forgot:
            agent.enter_epoch(epoch)
        else:
            # Start a new attempt at the computation (epoch) instead of joining the neighbour's attempt. If
            # this agent has lost its state, it cannot know which messages it already sent in the neighbour's
            # attempt.
            agent.open_epoch()

    def check_silent_neighbours(self, now: float) -> bool:
        """Check for neighbours that have stopped sending. If the run may continue without failed agents,
        exclude the neighbours that have been silent too long. Otherwise ask the broker for their last
        retained status.

        Returns:
            Whether heartbeats are needed even while the agent sends other messages. Excluded neighbours
                receive nothing else, and the echo of a heartbeat proves that the connection works.
        """
        agent, known = self._agent, self._agent.neighbours
        self.look_at = now + SILENCE_CHECK_INTERVAL * agent.pace
        known.liveness.suspect_silent_neighbours(now)
        wanted = known.needs_extra_heartbeats
        joining = agent.state is JOINING
        if agent.state in (JOINING, PLAYING) and (overdue := known.due_for_exclusion(now, joining=joining)):
            agent.exclude_neighbours(overdue)
        elif now >= self._asked_at + STATUS_REQUEST_INTERVAL * agent.pace and (
            missed := known.awaited_failed_neighbours()
        ):
            self._asked_at = now
            self._ask([topics.status(agent.run, j) for j in missed])
        return wanted
