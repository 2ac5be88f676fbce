"""Decide which neighbours take part in the computation, based on their statuses and their silence.

``vicinal.node._driver.neighbours`` holds the state and the rules that this module applies. ``AgentDriver``
decides how a change affects the computation.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.node._driver.failure_detector import SILENCE_CHECK_INTERVAL
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node._driver.status import DONE, DOWN, JOIN, LEFT, QUIT, UP
from vicinal.node.protocol._rules.stopping import may_return_alone
from vicinal.node.protocol.errors import ContractMismatch

if TYPE_CHECKING:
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

    __slots__ = ("_agent", "_asked_at", "_digest", "_request_retained", "look_at")

    def __init__(self, agent: AgentDriver, digest: str, ask: Callable[[Sequence[str]], None]) -> None:
        self._agent = agent
        self._digest = digest
        self._request_retained = ask
        self.look_at = agent.clock()
        self._asked_at = self.look_at - STATUS_REQUEST_INTERVAL

    def handle_status(self, src: AgentId, status: AgentStatus) -> None:
        """Handle a neighbour's status message. Depending on its content, this may suspect, exclude or readmit
        the neighbour, or start or restart the computation.

        Raises:
            ContractMismatch: if the neighbour uses different rules.
        """
        agent = self._agent
        neighbours = agent.neighbours
        now = agent.clock()
        if status.digest != self._digest:
            raise ContractMismatch(
                f"agent {agent.id}: neighbour {src} uses different rules "
                f"(digest {status.digest[:32]}, expected {self._digest})"
            )
        if agent.is_epoch_too_far_ahead(status.epoch):
            return agent.count_dropped_message("far-epoch")
        if status.incarnation < neighbours.lives[src]:
            return agent.count_dropped_message("stale-incarnation")
        if status.incarnation > neighbours.lives[src]:
            neighbours.record_restart(src, status.incarnation)
        neighbours.epochs[src] = max(neighbours.epochs[src], status.epoch)
        if status.state == DOWN:
            return neighbours.liveness.record_last_will(src, now)
        if status.state == QUIT:
            return self._handle_departure(src)
        if now < self._asked_at + RETAINED_REPLY_SECONDS and self._may_be_stale_status(src, status):
            return None
        neighbours.liveness.record_message(src, now)
        if not self._align_epochs(src, status):
            return None
        self._record_progress(src, status, now)
        agent.start_when_ready()
        agent.leave_when_acknowledged()

    def _align_epochs(self, src: AgentId, status: AgentStatus) -> bool:
        """Readmit a live neighbour that was excluded, or follow an active one into its newer epoch. Return
        whether the rest of its status is to be heeded.
        """
        agent = self._agent
        neighbours = agent.neighbours
        if src in neighbours.absent:
            if not neighbours.may_be_readmitted(status):
                agent.status_publisher.answer_status_request()  # the neighbour missed this agent's status
                return False
            self.readmit_neighbour(src, status.epoch if agent.id not in status.without else -1)
            return True
        neighbours.record_participation(src, status.epoch)
        if status.epoch > agent.epoch and not agent.owes_new_epoch:
            if not agent.admit_restart_request(src):
                return False
            agent.enter_epoch(status.epoch)
        return True

    def _record_progress(self, src: AgentId, status: AgentStatus, now: float) -> None:
        """Record a neighbour's progress, and repeat this agent's status if it seems to have missed that."""
        agent = self._agent
        neighbours = agent.neighbours
        if status.epoch == agent.epoch:
            neighbours.record_if_excluded_by(src, status, now)
            agent.synchroniser.handle_sent_count(src, status.words)
        if status.state in (DONE, LEFT) and status.epoch == agent.epoch:
            if status.state == DONE and agent.state is GONE:
                agent.status_publisher.answer_status_request()
            neighbours.done.add(src)
            goes_on = may_return_alone(neighbours.current_config) and agent.id not in status.without
            if goes_on or (agent.reports_early_returns and not status.without):
                agent.synchroniser.handle_return(src, status.words)
        if status.state == JOIN and agent.state is not JOINING:
            agent.status_publisher.answer_status_request()
        neighbours.greeted.add(src)

    def _may_be_stale_status(self, src: AgentId, status: AgentStatus) -> bool:
        """Return whether a status from a neighbour that is suspected of failure may be an old message that
        the broker retained. Such a status can safely be ignored, because a live neighbour repeats its
        status in its next heartbeat.
        """
        return (
            not status.beat
            and status.state in (JOIN, UP)
            and src in self._agent.neighbours.suspected_neighbours()
        )

    def _handle_departure(self, src: AgentId) -> None:
        """Handle a neighbour's permanent departure."""
        agent = self._agent
        neighbours = agent.neighbours
        neighbours.record_departure(src)
        if src in neighbours.absent:
            return
        if agent.state in (LINGERING, GONE):
            # This agent has already finished, so it keeps its result although the neighbour has left. If
            # another agent still needs a message from that neighbour, that agent will restart the
            # computation.
            neighbours.done.add(src)
            agent.leave_when_acknowledged()
        else:
            agent.exclude_neighbours({src: "has left permanently"})

    def readmit_neighbour(self, src: AgentId, epoch: int) -> None:
        """Readmit an excluded neighbour and restart the computation.

        Args:
            src: the neighbour.
            epoch: the neighbour's epoch if it counts this agent as present, otherwise -1.
        """
        agent = self._agent
        neighbours = agent.neighbours
        if not agent.admit_restart_request(src):
            return
        neighbours.epochs[src] = max(neighbours.epochs[src], epoch)
        neighbours.readmit(src)
        if epoch > agent.epoch and not agent.lost_state:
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
        agent = self._agent
        neighbours = agent.neighbours
        self.look_at = now + SILENCE_CHECK_INTERVAL * agent.timeout_factor
        neighbours.liveness.suspect_silent_neighbours(now)
        needs_heartbeats = neighbours.needs_extra_heartbeats
        joining = agent.state is JOINING
        if agent.state in (JOINING, PLAYING) and (
            overdue := neighbours.due_for_exclusion(now, joining=joining)
        ):
            agent.exclude_neighbours(overdue)
        elif now >= self._asked_at + STATUS_REQUEST_INTERVAL * agent.timeout_factor and (
            failed := neighbours.awaited_failed_neighbours()
        ):
            self._asked_at = now
            self._request_retained([topics.status(agent.run, j) for j in failed])
        return needs_heartbeats
