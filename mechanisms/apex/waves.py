"""Sums over a spanning tree, round after round: up to the root, down to everybody, several on their way at
once.

A wave needs as many steps up as the tree is deep, and as many down. All agents know the depth, so they know
in which step which wave passes them, and messages say nothing of it. The next wave may set out before the
last one is back: how long before is up to the rules (``lag``), not to the graph, so the same bids have the
same outcome on every graph.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from vicinal.mechanisms.apex.units import beginning, following
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import COUNT, ID, integer, row

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence

    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol.part import AgentId

# Steps between two snapshots.
SNAPSHOT = 64

# (round, kind, agent, agent), and the smallest counts:
# FALSE: the first said another sum than the one that it holds itself, says the second;
# ALTERED: the first repeated another sum than the second says it had sent it: one of the two altered it;
# APART: these two neighbours hold different sums.
Alarm = tuple[int, int, str, str]
FALSE, ALTERED, APART = 0, 1, 2
# Integers, or what is as good for a hash.
Sum = tuple[Any, ...]
Snapshot = tuple[int, tuple[Any, ...], tuple[Any, ...], Alarm | None]


class Schedule:
    """Which round's wave is where.

    Args:
        rounds: T. lag: a round may start when that many rounds before it one is back at everybody.
        depth: of the tree, >= 1.
        patient: so many of the first rounds are waited for one by one, whatever the lag.
        last: whether nothing follows by which a difference could become known.
    """

    __slots__ = ("_back", "_last", "_patience", "_patient", "_there_and_back", "depth", "lag", "rounds")

    def __init__(self, rounds: int, lag: int, depth: int, patient: int = 0, *, last: bool = True) -> None:
        self.rounds, self.lag, self.depth, self._last = rounds, lag, depth, last
        self._back = 2 * depth
        # Two steps of it are never one: there is at most one round a step.
        self._there_and_back = max(self._back, lag)
        self._patient = min(patient, rounds - 1)
        self._patience = self._patient * self._back

    def start(self, round_: int) -> int:
        """The step in which all know their bids of a round, and the deepest say theirs."""
        later = round_ - self._patient
        if later <= 0:
            return round_ * self._back
        return self._patience + later * self._there_and_back // self.lag

    def _started(self, step: int) -> int:
        """The newest round that has started by then; -1 if there is none."""
        if step < self._patience:
            return step // self._back if step >= 0 else -1
        later = ((step - self._patience + 1) * self.lag - 1) // self._there_and_back
        return min(self.rounds - 1, self._patient + later)

    def at(self, step: int, passed: int) -> int | None:
        """The round whose wave has been on its way for ``passed`` steps; None if there is none."""
        round_ = self._started(step - passed)
        return round_ if round_ >= 0 and self.start(round_) == step - passed else None

    def settled(self, step: int) -> int:
        """The newest round that all know in this step; -1 if there is none."""
        return self._started(step - self._back)

    @property
    def steps(self) -> int:
        """All of them: in the last ones marks are compared, and whoever has seen a difference is heard by
        all."""
        spread = self._back if self._last else 0
        return self.start(self.rounds - 1) + self._back + 1 + spread


class WaveParticipant(Protocol):
    """What an agent puts in, and what it makes of the whole."""

    def put(self) -> Sum:
        """Its part of the next round's sum."""

    def settle(self, total: Sum) -> Mapping[str, float]:
        """Take note of the next round's sum; returns measurements."""

    def join(self, parts: Sequence[Sum]) -> Sum:
        """Its own part and those of its children, in this order, as one."""

    def whole(self, part: Sum) -> Sum:
        """The part of all, as the root sends it down: the same on every graph."""

    def part_fits(self, part: Any, agents: int) -> bool:
        """Whether something can be the part of so many agents, by type, length and range."""

    def whole_fits(self, whole: Any, agents: int) -> bool:
        """Likewise of what comes down."""


@dataclass(frozen=True, slots=True)
class WaveTotals:
    """What is the same at every agent, if nobody lied.

    Attributes:
        totals: of every round.
        mark: the hash of the rules and of all totals.
        alarm: the first difference that anybody has seen; None: all hold the same.
    """

    totals: tuple[Sum, ...]
    mark: bytes
    alarm: Alarm | None


def waves(
    me: AgentId,
    tree: ConvergecastResult,
    schedule: Schedule,
    rules: str | bytes,
    player: WaveParticipant,
    facts: Mapping[str, float],
    resume: Snapshot | None = None,
    alarm: Alarm | None = None,
    kind: str = "apex",
) -> Generator[Say, Heard, WaveTotals]:
    """Add up what all players put in, in every round, and watch that everybody hears the same sum.

    An agent tells its parent alone what its subtree comes to. What comes down it says aloud, so all
    neighbours hear whether it repeats what it was sent, and whether that is what it holds itself. The hash of
    all sums so far goes to every
    neighbour, on the tree or not: who tells different neighbours different things is found where two of them
        meet.

    Guarantee, in rounds mode: all leave at the end of the same step, with the same integers, whatever the
        graph.

    Args:
        tree: as ``convergecast`` leaves it, with at least two agents.
        rules: what the first mark is made of, or that mark.
        player: new, also when there is a snapshot: it is told all sums again.
        facts: recorded with the first step.
        alarm: from what was summed before.
        kind: of what is said.
    """
    up, down = schedule.depth - tree.hops, schedule.depth + tree.hops
    begin, below, totals = 0, (), list[Any]()
    strange, parted = dict[str, int](), set[str]()  # who repeated another sum, since when; whose hash differs
    mark, measured = beginning(rules) if isinstance(rules, str) else rules, facts
    if resume is not None:
        begin, below, known, alarm = resume
        totals = list(known)
    for step in range(schedule.steps):
        state = (step, below, tuple(totals), alarm) if step % SNAPSHOT == 0 else None
        settled = schedule.at(step, 2 * schedule.depth)
        if settled is not None:
            mark, measured = following(mark, settled, totals[settled]), player.settle(totals[settled])
        own = player.put() if schedule.at(step, up) is not None else None
        if step < begin:  # said in an earlier life
            measured = {}
            continue
        to = {}
        if own is not None:
            part = player.join((own, *below))
            if tree.parent is None:
                totals.append(player.whole(part))
            else:
                to = {tree.parent: part}
        passing = schedule.at(step, down)
        heard = yield Say(
            (None if passing is None else totals[passing], mark, alarm),
            to=to,
            kind=kind,
            accepts=partial(_aloud, schedule, step, tree, player),
            accepts_told=partial(_told, schedule, step, tree, player),
            record=measured or None,
            snapshot=state,
        )
        measured = {}
        below = tuple(heard.direct[j] for j in tree.children if j in heard.direct)
        for j, (total, theirs, warning) in heard.messages.items():
            alarm = _first(alarm, warning)
            if j == tree.parent:
                if total is not None:
                    totals.append(total)
            elif total is not None and j in tree.children:
                sent = schedule.at(step, down + 1)
                if sent is not None and total != totals[sent]:
                    alarm = _first(alarm, (sent, ALTERED, j, me))
                    strange.setdefault(j, sent)
            newest = schedule.settled(step)
            if theirs != mark and j not in parted:
                parted.add(j)
                # What an agent holds is what its parent told it: then the parent itself holds something else.
                if j == tree.parent:
                    alarm = _first(alarm, (newest, FALSE, j, me))
                else:
                    alarm = _first(alarm, (newest, APART, *sorted((me, j))))
            elif theirs == mark and strange.get(j, newest + 1) <= newest:
                alarm = _first(alarm, (strange.pop(j), FALSE, j, me))
    return WaveTotals(tuple(totals), mark, alarm)


def _first(one: Alarm | None, other: Any) -> Alarm | None:
    return min((a for a in (one, other) if a is not None), default=None)


def _aloud(
    schedule: Schedule, step: int, tree: ConvergecastResult, player: WaveParticipant, body: Any, src: AgentId
) -> bool:
    """Whether a neighbour's word is well formed, and has a sum in it if and only if one is due."""
    if type(body) is not tuple or len(body) != 3:
        return False
    total, mark, alarm = body
    if src == tree.parent or src in tree.children:
        hops = tree.hops + (-1 if src == tree.parent else 1)
        if (total is None) != (schedule.at(step, schedule.depth + hops) is None):
            return False
    return (
        (total is None or player.whole_fits(total, tree.agents))
        and type(mark) is bytes
        and len(mark) == 16
        and (alarm is None or _alarming(alarm, schedule.rounds))
    )


def _alarming(alarm: Any, rounds: int) -> bool:
    return row(integer(-1, rounds - 1), COUNT, ID, ID)(alarm) and alarm[1] in (FALSE, ALTERED, APART)


def _told(
    schedule: Schedule, step: int, tree: ConvergecastResult, player: WaveParticipant, part: Any, src: AgentId
) -> bool:
    """Whether a child's part is well formed, and due."""
    due = src in tree.children and schedule.at(step, schedule.depth - tree.hops - 1) is not None
    return due and player.part_fits(part, tree.behind[src].agents)
