"""The spanning tree over which ``live_average`` sums.

Each agent tells its parent the number and the mean of the readings in its subtree, and the root's mean comes
back down. All this is computed anew from the neighbours' latest reports, so nothing remembers an old reading,
and lost and repeated messages do no harm.

**A tree is never repaired.** If an agent changed its parent, a lost message could leave its subtree counted
twice, or not at all. Instead, whoever sees that the tree no longer fits becomes the root of a new one, with a
higher number. An agent joins any higher tree, as the child of the neighbour from which it hears of it. It
reports its subtree only once all its neighbours have joined, and its children have reported. So a mean that
comes down counts every agent once, and until one comes, the last estimate stands.

A neighbour that comes and goes faster than a tree forms would keep every estimate as it is. So an agent that
has long had no mean leaves out one that restarts or returns from silence, until it has stayed for as long.
"""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.node._async.average_readings import (
    Sums,
    are_same,
    combine,
    flatten,
    parse_sums,
    read_input,
    report_foreign,
    show_estimate,
)

if TYPE_CHECKING:
    from vicinal.node._async.node import Node

# These two numbers are arbitrary.
_STARTING_PERIODS = 3  # a new agent waits so long for all its neighbours, since it may be all that joins them
_MAX_SAVED_MESSAGES = 8  # a link earns one message for news in each period, and may save so many

type _Tree = tuple[int, int]  # its number, and the incarnation of its root


class _News(NamedTuple):
    """What an agent has to tell one neighbour.

    Attributes:
        hears_you: whether messages pass in the other direction too.
        is_child: whether the receiver is the sender's parent.
        readings: for the parent, those of the subtree, and for a child, those of the whole tree. It is None
            until they are known, and for any other neighbour.
    """

    tree: _Tree
    hears_you: bool
    is_child: bool
    readings: Sums | None

    def repeats(self, other: _News | None) -> bool:
        """Return whether this says the same as the other. ``==`` cannot compare arrays."""
        if other is None or self[:3] != other[:3]:
            return False
        if self.readings is None or other.readings is None:
            return self.readings is other.readings
        return are_same(self.readings, other.readings)


class _Report(NamedTuple):
    """A message.

    Attributes:
        incarnation: a random number that the sender has drawn at its start.
        serial: rises with each message, so that one which has been overtaken is known.
        patience: the sender's, which fits its period.
    """

    incarnation: int
    serial: int
    patience: float
    news: _News


@dataclass(slots=True)
class _Link:
    """What an agent knows of one neighbour.

    Attributes:
        silent_at: the time from which the neighbour counts as silent.
        probation: the seconds for which it must stay up after its last return before it counts.
        returned_at: the time at which it last restarted, or came back from silence.
        has_returned: whether it has done so since the agent last chose its tree.
        sent: the latest news for it.
        allowance: the messages that it may get between those of each period.
    """

    silent_at: float
    report: _Report | None = None
    probation: float = 0.0
    returned_at: float = -math.inf
    has_returned: bool = False
    sent: _News | None = None
    allowance: int = 0

    def is_heard(self, now: float) -> bool:
        """Return whether the neighbour is neither silent nor on probation."""
        return self.returned_at + self.probation <= now < self.silent_at


class TreeMember:
    """One agent's place in the tree, and its links."""

    def __init__(self, node: Node, period: float, patience: float) -> None:
        self._node = node
        self._period = period
        self._patience = patience
        self._incarnation = node._library_random.getrandbits(48)
        self._serial = 0
        self._links = {j: _Link(node.time() + patience) for j in node.neighbours}
        self._waits_until = node.time() + min(_STARTING_PERIODS * period, patience)
        self._tree: _Tree = (0, self._incarnation)
        self._parent: Any = None
        self._present: dict[Any, _News] = {}  # the neighbours with which messages pass both ways
        self._has_had_mean = False
        self._seconds_without_mean = 0.0  # counted in periods, so that the agent's own pause adds none

    def receive(self, sender: Any, body: object) -> bool:
        """Take in a message, and return whether it has news."""
        link, report = self._links.get(sender), _parse_report(body)
        if link is None or report is None:
            report_foreign(self._node, sender, body)
            return False
        previous = link.report
        now = self._node.time()
        patience = max(self._patience, report.patience)
        if previous is not None:
            has_restarted = previous.incarnation != report.incarnation
            if not has_restarted and previous.serial >= report.serial:
                return False
            if has_restarted or now >= link.silent_at:
                self._note_return(link, now, patience)
        link.report = report
        link.silent_at = now + patience
        return previous is None or link.has_returned or not report.news.repeats(previous.news)

    def step(self, *, begins_period: bool) -> None:
        """Bring the tree and the estimate up to date, and send what is due."""
        now = self._node.time()
        self._choose_tree(now)
        own = read_input(self._node)
        subtree = self._sum_subtree(own, now)
        whole = subtree if self._parent is None else self._present[self._parent].readings
        if begins_period:
            self._seconds_without_mean += self._period
        if whole is not None:
            self._has_had_mean = True
            self._seconds_without_mean = 0.0
            show_estimate(self._node, whole, own)
        elif not self._has_had_mean:
            show_estimate(self._node, own, own)
        for j, link in self._links.items():
            readings = subtree if j == self._parent else whole if self._has_child(j) else None
            news = _News(self._tree, link.is_heard(now), j == self._parent, readings)
            if begins_period:
                link.allowance = min(link.allowance + 1, _MAX_SAVED_MESSAGES)
                self._send(j, news)
            elif link.allowance and not news.repeats(link.sent):
                link.allowance -= 1
                self._send(j, news)

    def _note_return(self, link: _Link, now: float, patience: float) -> None:
        if now >= link.returned_at + link.probation:  # or else its probation begins again
            waited = self._seconds_without_mean
            link.probation = waited if waited > patience else 0.0
        link.returned_at = now
        link.has_returned = True

    def _choose_tree(self, now: float) -> None:
        """Note who is present. Then begin a new tree if that is needed, or else join the highest."""
        present = {
            j: link.report.news
            for j, link in self._links.items()
            if link.report is not None and link.report.news.hears_you and link.is_heard(now)
        }
        is_broken = any(j == self._parent or self._has_child(j) for j in self._present if j not in present)
        has_newcomer = any(
            self._links[j].has_returned or (j not in self._present and news.tree != self._tree)
            for j, news in present.items()
        )
        self._present = present
        for j in present:
            self._links[j].has_returned = False
        highest = max([self._tree, *(news.tree for news in present.values())])
        if is_broken or has_newcomer:
            self._tree = (highest[0] + 1, self._incarnation)
            self._parent = None
        elif highest > self._tree:
            self._tree = highest
            self._parent = next(j for j, news in present.items() if news.tree == highest)

    def _has_child(self, neighbour: Any) -> bool:
        news = self._present.get(neighbour)
        return news is not None and news.is_child and news.tree == self._tree

    def _sum_subtree(self, own: Sums, now: float) -> Sums | None:
        """Return the readings of the agent and of all below it, or None while that part is still forming."""
        if now < self._waits_until and len(self._present) < len(self._links):
            return None
        parts = [own]
        for news in self._present.values():
            if news.tree != self._tree:
                return None
            if news.is_child:
                if news.readings is None:
                    return None
                parts.append(news.readings)
        return combine(parts)

    def _send(self, neighbour: Any, news: _News) -> None:
        self._links[neighbour].sent = news
        self._serial += 1
        header = (self._incarnation, self._serial, float(self._patience))
        readings = None if news.readings is None else flatten(news.readings)
        self._node.send(neighbour, (*header, news.tree, news.hears_you, news.is_child, readings))


def _parse_report(body: Any) -> _Report | None:
    """Return the report in a message, or None if it is something else."""
    match body:
        case (
            int(incarnation),
            int(serial),
            float(patience),
            (int(number), int(root)),
            bool(hears_you),
            bool(is_child),
            flat,
        ) if patience < math.inf and ((sums := parse_sums(flat)) is not None or flat is None):
            return _Report(incarnation, serial, patience, _News((number, root), hears_you, is_child, sums))
    return None
