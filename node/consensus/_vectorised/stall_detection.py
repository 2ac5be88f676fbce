"""Vectorised stall detection, with the same messages and decisions as ``StallMonitor``."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus._stall_detection import (
    TRACE_SUMMARY_SHAPE,
    IterateTrace,
    Position,
    StallDetectorState,
)
from vicinal.node.protocol.protocol import pair_validator

if TYPE_CHECKING:
    from vicinal.node.consensus._vectorised.stopping_rules import VectorisedCounters, VectorisedWindows
    from vicinal.node.protocol import Accepts, AgentId
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.protocol.segments import IncomingEdges


class StallMonitoredRule:
    """A vectorised stopping rule, extended by stall detection.

    Args:
        edges: the members' incoming edges.
        rule, accepts: the stopping rule and the validator of its messages.
        progress: receives the decisions.
        position: returns the current position of member k.
        enabled: if false, the rule is left as it is.
    """

    def __init__(
        self,
        edges: IncomingEdges,
        rule: VectorisedCounters | VectorisedWindows,
        accepts: Accepts,
        progress: StallDetectorState,
        position: Callable[[int], Position],
        *,
        enabled: bool,
    ) -> None:
        self._edges = edges
        self._rule = rule
        self._progress = progress
        self._position = position
        self._plain = accepts
        self._extended = pair_validator(accepts, TRACE_SUMMARY_SHAPE)
        self._enabled = enabled
        self._traces = [IterateTrace()] * edges.count
        self._maxima: list[Vector] = []

    def accepts(self, body: object, src: AgentId) -> bool:
        """Return whether a message is well-formed for the current round."""
        return (self._extended if self._maxima else self._plain)(body, src)

    def message_of(self, k: int) -> object:
        """Return the message that the group's k-th agent sends to help decide when to stop. During a check
        for stalls, it also reports how far the agents' iterates have moved.
        """
        body = self._rule.message_of(k)
        return (body, tuple(float(column[k]) for column in self._maxima)) if self._maxima else body

    def process_round(self, reports: Any, bodies: Mapping[AgentId, Any], round_: int) -> bool:
        """Process one round of messages. Return whether all agents stop, because they have converged or
        stalled.
        """
        edges, progress = self._edges, self._progress
        if self._maxima:
            self._maxima = [
                edges.max(
                    edges.gather_sender_values(maxima, [bodies[j][1][n] for j in edges.outside]), maxima
                )
                for n, maxima in enumerate(self._maxima)
            ]
            bodies = {j: body[0] for j, body in bodies.items()}
        converged = self._rule.process_round(reports, bodies, round_)
        if converged or not self._enabled:
            return converged
        if self._maxima and progress.is_decision_round:
            progress.check_progress(*(float(column.max()) for column in self._maxima))
            self._maxima = []
        if progress.is_sampling_round:
            self._traces = [trace.with_sample(self._position(k)) for k, trace in enumerate(self._traces)]
        if progress.count_round():
            self._maxima = list(np.array([trace.summarise_movement() for trace in self._traces]).T)
            self._traces = [trace.restart() for trace in self._traces]
        return progress.stalled is not None
