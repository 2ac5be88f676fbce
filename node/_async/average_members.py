"""``live_average`` among members that nobody has listed.

Everybody hears everybody there, so no tree is needed. Each broadcasts its own reading, and keeps the latest
of the others.
"""

import math
from typing import TYPE_CHECKING, NamedTuple

from vicinal.node._async.average_readings import (
    Sums,
    combine,
    flatten,
    parse_sums,
    read_input,
    report_foreign,
    show_estimate,
)

if TYPE_CHECKING:
    from vicinal.node._async.node import Node


class _Member(NamedTuple):
    reading: Sums
    silent_at: float


class UnlistedMembers:
    """The members that an agent has heard within their patience, including itself."""

    def __init__(self, node: Node, period: float, patience: float) -> None:
        self._node = node
        self._period = period
        self._patience = patience
        self._members: dict[str, _Member] = {}
        self._time = 0.0  # counted in periods, so that the agent's own pause makes nobody silent

    def receive(self, sender: str, body: object) -> bool:
        """Take in a message, and return whether it has news that cannot wait for the next period."""
        match body:
            case (float(patience), flat) if patience < math.inf and (reading := parse_sums(flat)) is not None:
                is_new = sender not in self._members
                self._members[sender] = _Member(reading, self._time + max(self._patience, patience))
                return is_new
        report_foreign(self._node, sender, body)
        return False

    def step(self, *, begins_period: bool) -> None:
        """Bring the estimate up to date. At the start of a period, also broadcast the reading."""
        own = read_input(self._node)
        if begins_period:
            self._node.broadcast((float(self._patience), flatten(own)))
            self._members = {
                j: member for j, member in self._members.items() if self._time < member.silent_at
            }
            self._time += self._period
        self._members[self._node.id] = _Member(own, math.inf)
        whole = combine(self._members[j].reading for j in sorted(self._members))  # so all get the same bits
        show_estimate(self._node, whole, own)
