"""An agent's view of its neighbours, and the rules for excluding and readmitting them.

By default all configured neighbours are *active*, and the agent waits for slow, paused or dead ones. A
neighbour becomes *absent* if it leaves permanently or, with ``on_down = "continue"``, stays suspected for the
grace period. The set of active neighbours is fixed within an epoch.

A link is used only if both ends count each other as active; otherwise one end would use messages that were
computed without it. To ensure this, messages go only to active neighbours
(``vicinal.node._driver.protocol_instance``). In addition, each status lists the absent neighbours, and those
of them that have sent something recently:

- An agent that a neighbour excludes for the grace period excludes that neighbour too, since the link may
  be broken in one direction.
- An absent neighbour is readmitted, in a new epoch, if it counts this agent as active or reports receiving
  from it. Both directions then work.

False suspicions therefore heal, and a disconnected component rejoins as a whole.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.node._driver.failure_detector import HEARTBEAT_SECONDS, MISSED_HEARTBEATS_LIMIT, FailureDetector

if TYPE_CHECKING:
    from vicinal.node._driver.status import AgentStatus
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId


class NeighbourStates:
    """The known state of an agent's neighbours. This class sends nothing; ``MembershipHandler`` acts on it.

    Args:
        config: the agent's configuration.
        now: the current time in seconds. Later calls must use the same clock.
        pace: the factor on all timeouts; see
            ``vicinal.node._driver.retransmission_timer.timeout_stretch_factor``.
        absent: the neighbours excluded in the state that was restored from the store.
    Attributes:
        everybody: all configured neighbours, ascending.
        lives, epochs: the newest known incarnation and epoch of each neighbour.
        greeted: the neighbours that have announced themselves.
        done: the neighbours that have finished this epoch.
        liveness: the failure detector.
        absent: excluded neighbour -> the reason, as text.
        peers, in_neighbours: the active neighbours, and the active in-neighbours; ascending.
    """

    __slots__ = (
        "_announced_at",
        "_config",
        "_departed",
        "_excluded_at",
        "_excluded_by",
        "_me",
        "_timeout_factor",
        "absent",
        "done",
        "epochs",
        "everybody",
        "greeted",
        "in_neighbours",
        "liveness",
        "lives",
        "peers",
    )

    def __init__(
        self, config: AgentConfig, now: float, pace: float = 1.0, absent: Iterable[AgentId] = ()
    ) -> None:
        self._config = config
        self._me = config.agent
        self._timeout_factor = pace
        self.everybody: tuple[AgentId, ...] = tuple(sorted({*config.in_neighbours, *config.out_neighbours}))
        self.lives = dict.fromkeys(self.everybody, 0)
        self.epochs = dict.fromkeys(self.everybody, 0)
        self.greeted: set[AgentId] = set()
        self.done: set[AgentId] = set()
        self.liveness = FailureDetector(self.everybody, now, pace, config.grace)
        self.absent: dict[AgentId, str] = dict.fromkeys(absent, "was absent before the restart")
        self._announced_at = math.inf  # the time of this agent's first announcement
        # These neighbours have left permanently.
        self._departed: set[AgentId] = set()
        # A neighbour may exclude this agent from the computation while this agent still includes it. This
        # field maps each such neighbour to the time at which this agent first noticed the exclusion.
        self._excluded_by: dict[AgentId, float] = {}
        self._excluded_at: dict[AgentId, float] = {}
        self._update_active_lists()

    def _update_active_lists(self) -> None:
        absent = self.absent
        self.peers = tuple(j for j in self.everybody if j not in absent) if absent else self.everybody
        self.in_neighbours = tuple(j for j in sorted(self._config.in_neighbours) if j not in absent)

    @property
    def current_config(self) -> AgentConfig:
        """The agent's current configuration. Neighbours that are excluded from the computation are removed
        from its neighbour lists and listed in the field ``absent``.
        """
        if not self.absent:
            return self._config
        return replace(
            self._config,
            in_neighbours=self.in_neighbours,
            out_neighbours=tuple(j for j in self._config.out_neighbours if j not in self.absent),
            absent=tuple(sorted(self.absent)),
        )

    @property
    def all_announced(self) -> bool:
        """Whether all active neighbours have announced themselves."""
        return self.greeted.issuperset(self.peers)

    # The following methods update this state when a neighbour's status message arrives.

    def record_restart(self, src: AgentId, incarnation: int) -> None:
        """Record a neighbour's restart. It may have lost its result, so it no longer counts as finished."""
        self.lives[src] = incarnation
        self.done.discard(src)

    def record_departure(self, src: AgentId) -> None:
        """Record a neighbour's permanent departure. Its further messages are ignored unless it restarts."""
        self.lives[src] += 1
        self._departed.add(src)

    def record_participation(self, src: AgentId, epoch: int) -> None:
        """Record that a neighbour is taking part in attempt number ``epoch`` of the computation. If it had
        left the run, it now counts as present again.
        """
        self.epochs[src] = max(self.epochs[src], epoch)
        self._departed.discard(src)

    def may_be_readmitted(self, said: AgentStatus) -> bool:
        """Return whether an excluded neighbour may be readmitted. Its status message must show that it
        receives this agent's messages, or that it has not excluded this agent.
        """
        return self._me not in said.without or self._me in said.hears

    def record_if_excluded_by(self, src: AgentId, said: AgentStatus, now: float) -> None:
        """Record whether a neighbour that this agent still includes in the computation has itself excluded
        this agent.
        """
        if self._me in said.without:
            self._excluded_by.setdefault(src, now)
        else:
            self._excluded_by.pop(src, None)

    # Exclusion and readmission

    def start_grace_period(self, now: float) -> None:
        """Start the grace period within which neighbours must announce themselves."""
        self._announced_at = min(self._announced_at, now)

    def due_for_exclusion(self, now: float, *, joining: bool) -> dict[AgentId, str]:
        """Return the neighbours that should now be excluded from the computation, each with the reason. The
        result is empty unless the run may go on without failed agents (``on_down = "continue"``).
        """
        if self._config.on_down != "continue":
            return {}
        grace = self._config.grace * self._timeout_factor
        suspects = self.liveness.suspected_neighbours()
        reasons: dict[AgentId, str] = {}
        for j in self.peers:
            if joining and j not in self.greeted:
                if now - self._announced_at > grace:
                    reasons[j] = f"did not connect within {grace:g} s"
            elif suspects.get(j) == "down":
                reasons[j] = f"has been silent for at least {grace:g} s"
            elif now - self._excluded_by.get(j, math.inf) > grace:
                reasons[j] = "continues without this agent"
        return reasons

    def exclude(self, who: dict[AgentId, str], now: float) -> None:
        """Exclude these neighbours from the computation."""
        self.absent.update(who)
        for j in who:
            self._excluded_at[j] = now
            self._excluded_by.pop(j, None)
            self.greeted.discard(j)
            self.done.discard(j)
        self._update_active_lists()

    def readmit(self, src: AgentId) -> None:
        """Make an excluded neighbour active again."""
        del self.absent[src]
        self._departed.discard(src)
        self._update_active_lists()

    def prepare_restart(self, now: float) -> dict[AgentId, str]:
        """Prepare to restart the computation. Exclude the neighbours that have left or are about to be
        declared failed, because excluding them later would force another restart.

        Returns neighbour -> reason for the newly excluded neighbours.
        """
        self.done.clear()
        self._excluded_by.clear()
        reasons = {j: "has left permanently" for j in self.peers if j in self._departed}
        if self._config.on_down == "continue":
            for j in self.liveness.suspected_longer_than(
                now, 0.5 * self._config.grace * self._timeout_factor
            ):
                if j not in self.absent:
                    reasons.setdefault(j, "has been silent for over half the grace period")
        if reasons:
            self.exclude(reasons, now)
        return reasons

    # Suspected neighbours

    def suspected_neighbours(self) -> dict[AgentId, str]:
        """Map each active neighbour that seems to have failed to its status, ``suspect`` or ``down``."""
        suspects, absent = self.liveness.suspected_neighbours(), self.absent
        return {j: state for j, state in suspects.items() if j not in absent} if absent else suspects

    def awaited_failed_neighbours(self) -> Sequence[AgentId]:
        """Return the neighbours that seem to have failed, if the agent is configured to wait for them
        (``on_down = "wait"``). Otherwise return an empty tuple.
        """
        return tuple(self.suspected_neighbours()) if self._config.on_down == "wait" else ()

    # The following members provide the data for this agent's own status messages.

    @property
    def needs_extra_heartbeats(self) -> bool:
        """Whether the agent must send heartbeats in addition to its ordinary messages.

        This is the case while a neighbour is suspected of failure, is excluded, or has excluded this agent.
        """
        return bool(self.absent) or bool(self._excluded_by) or self.liveness.has_suspects

    @property
    def may_still_restart(self) -> bool:
        """Whether the computation may still restart because of a neighbour: one that has not finished, or
        one that was excluded but may return.

        Always False with ``on_down = "wait"``, where no agent finishes without its neighbours.
        """
        if self._config.on_down != "continue":
            return False
        return any(j not in self._departed for j in self.absent) or not self.done.issuperset(self.peers)

    def temporarily_excluded(self) -> tuple[AgentId, ...]:
        """Return the excluded neighbours, except those that have left permanently."""
        return tuple(j for j in sorted(self.absent) if j not in self._departed)

    def excluded_but_sending(self, now: float) -> tuple[AgentId, ...]:
        """Return the excluded neighbours that have sent something recently."""
        recent = now - MISSED_HEARTBEATS_LIMIT * HEARTBEAT_SECONDS * self._timeout_factor
        return tuple(
            j
            for j in self.temporarily_excluded()
            if self.liveness.last_message_time(j) > max(recent, self._excluded_at.get(j, -1.0))
        )

    def waiting_for(self, there: Iterable[AgentId]) -> Sequence[AgentId]:
        """Return the neighbours that take part in the computation but are not listed in ``there``. The
        agent is still waiting for these.
        """
        responded = set(there)
        return tuple(j for j in self.peers if j not in responded)
