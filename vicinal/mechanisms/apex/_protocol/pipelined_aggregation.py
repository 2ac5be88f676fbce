"""Aggregate all agents' bids over a spanning tree, with several bidding rounds in progress at once.

Each bidding round has one *wave*: partial sums travel up to the root, and the total travels back down. Each
direction takes as many message steps as the tree is deep. All agents know the depth and hence the schedule,
so messages carry no round number. Waves may overlap. The overlap is set by the rules (``lag``) and not by the
graph, so the outcome is the same on every graph.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from vicinal.mechanisms.apex._protocol.fixed_point import extend_running_hash, start_running_hash
from vicinal.mechanisms.apex._protocol.packed_rows import PackedRows
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import COUNT, ID, integer, row

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence

    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol.agent_config import AgentId

# An agent saves a snapshot of its state after this many message exchanges, so that it can resume after a
# restart.
SNAPSHOT_INTERVAL = 64

# An alarm reports that two agents disagree about a sum of bids. It is a tuple (round, kind, first agent,
# second agent). If there are several alarms, the one that sorts first is kept. The kinds follow.
Alarm = tuple[int, int, str, str]
# The first agent sent the second a sum that differs from the sender's own copy.
ALARM_FALSE = 0
# The first agent forwarded a sum other than the one that the second claims to have sent. One of the two
# altered the sum.
ALARM_ALTERED = 1
# The two agents are neighbours and hold different sums.
ALARM_APART = 2
# A partial or total sum. It holds integers, or other values that hash identically on every machine.
Aggregate = tuple[Any, ...]
AggregationSnapshot = tuple[int, tuple[Any, ...], tuple[Any, ...], Alarm | None]


class BiddingTimetable:
    """The timetable of the bidding rounds. Time is counted in steps, where a step is one message exchange
    between neighbours in the spanning tree.

    Args:
        rounds: the number of bidding rounds.
        lag: round t may start once all agents have the total of round t - lag.
        depth: the depth of the tree, >= 1.
        patient: the number of initial rounds that run without overlap.
        last: whether this is the final exchange, which needs extra steps to spread alarms.
    """

    __slots__ = (
        "_last",
        "_round_trip",
        "_warm_up_rounds",
        "_warm_up_steps",
        "_window_steps",
        "depth",
        "lag",
        "rounds",
    )

    def __init__(self, rounds: int, lag: int, depth: int, patient: int = 0, *, last: bool = True) -> None:
        self.rounds = rounds
        self.lag = lag
        self.depth = depth
        self._last = last
        self._round_trip = 2 * depth
        # The number of message exchanges within which `lag` overlapping bidding rounds start. It must be long
        # enough for a message to travel up and down the tree. It must also be at least `lag`, because only
        # one bidding round may start per exchange.
        self._window_steps = max(self._round_trip, lag)
        self._warm_up_rounds = min(patient, rounds - 1)
        self._warm_up_steps = self._warm_up_rounds * self._round_trip

    def start_step(self, round_: int) -> int:
        """Return the message step in which a bidding round starts. By then every agent can compute its bid,
        and the agents farthest from the root send theirs.
        """
        later = round_ - self._warm_up_rounds
        if later <= 0:
            return round_ * self._round_trip
        return self._warm_up_steps + later * self._window_steps // self.lag

    def _latest_started_round(self, step: int) -> int:
        """Return the latest bidding round that has started by time ``step``, or -1 if none has. Time is
        counted in message exchanges.
        """
        if step < self._warm_up_steps:
            return step // self._round_trip if step >= 0 else -1
        later = ((step - self._warm_up_steps + 1) * self.lag - 1) // self._window_steps
        return min(self.rounds - 1, self._warm_up_rounds + later)

    def round_started_before(self, step: int, passed: int) -> int | None:
        """Return the bidding round that started exactly ``passed`` message steps before ``step``, or None."""
        round_ = self._latest_started_round(step - passed)
        return round_ if round_ >= 0 and self.start_step(round_) == step - passed else None

    def latest_settled_round(self, step: int) -> int:
        """Return the latest bidding round whose total has reached all agents by this message step, or -1."""
        return self._latest_started_round(step - self._round_trip)

    @property
    def total_steps(self) -> int:
        """The total number of message steps. It includes the final steps, in which agents compare their
        hashes of all totals and spread any report of a mismatch.
        """
        spread = self._round_trip if self._last else 0
        return self.start_step(self.rounds - 1) + self._round_trip + 1 + spread


class WaveParticipant(Protocol):
    """The interface by which an agent contributes to the aggregation and processes its totals."""

    def next_contribution(self) -> Aggregate:
        """Return the value, such as a bid, that this agent adds to the next round's aggregate."""

    def process_total(self, total: Aggregate) -> Mapping[str, float]:
        """Process one round's aggregate over all agents, and return measurements to record. Rounds arrive in
        order.
        """

    def merge_partials(self, parts: Sequence[Aggregate]) -> Aggregate:
        """Combine partial sums into one. ``parts`` holds this agent's own contribution, followed by those
        of its children in the tree.
        """

    def finalise_total(self, part: Aggregate) -> Aggregate:
        """Convert the values collected at the tree's root to the total that all agents receive. The total
        must not depend on the shape of the tree.
        """

    def is_valid_partial(self, part: object, agents: int) -> bool:
        """Validate the type, length and range of an aggregate from a subtree of ``agents`` agents."""

    def is_valid_total(self, whole: object, agents: int) -> bool:
        """Return whether a received aggregate over all agents has a valid type, length and range."""


@dataclass(frozen=True, slots=True)
class WaveTotals:
    """The sums of the bids in all bidding rounds. If all agents are honest, they all hold the same sums.

    Attributes:
        totals: the total of every round.
        mark: the hash of the rules and of all totals.
        alarm: the first inconsistency that any agent found, or None.
    """

    totals: Sequence[Aggregate]
    mark: bytes
    alarm: Alarm | None


def aggregate_rounds(
    me: AgentId,
    tree: ConvergecastResult,
    schedule: BiddingTimetable,
    rules: str | bytes,
    player: WaveParticipant,
    facts: Mapping[str, float],
    resume: AggregationSnapshot | None = None,
    alarm: Alarm | None = None,
    kind: str = "apex",
    *,
    _packed: bool = False,
) -> Generator[Say, Heard, WaveTotals]:
    """Aggregate all contributions in every round, and check that all agents receive the same total.

    An agent sends its subtree's aggregate only to its parent. It broadcasts the total, so its neighbours can
    check that it forwards the total unchanged and holds the same one itself. It also sends a running hash of
    all totals to every neighbour, on the tree or not. An agent that sends conflicting totals is detected
    where agents with different hashes are neighbours.

    In rounds mode, all agents finish in the same step with the same integers, on any graph.

    Args:
        tree: the spanning tree from the convergecast, with at least two agents.
        rules: the initial hash, or the text to compute it from.
        player: a fresh participant. After a snapshot, all earlier totals are replayed to it.
        facts: measurements to record with the first step.
        alarm: an alarm carried over from an earlier aggregation.
        kind: the message kind.
        _packed: whether to store totals compactly. They must consist of non-negative 64-bit integers.
    """
    up, down = schedule.depth - tree.hops, schedule.depth + tree.hops
    begin = 0
    child_aggregates = ()
    totals = PackedRows() if _packed else list[Any]()
    # Track evidence of tampering with the bid totals. `wrong_forwards` maps each child in the tree to the
    # first round in which it forwarded a wrong total. `diverged` holds the neighbours whose hash of all
    # totals differs from ours.
    wrong_forwards, diverged = dict[str, int](), set[str]()
    running_hash, measurements = start_running_hash(rules) if isinstance(rules, str) else rules, facts
    if resume is not None:
        begin, child_aggregates, earlier_totals, alarm = resume
        totals.extend(earlier_totals)
    for step in range(schedule.total_steps):
        state = None
        if step % SNAPSHOT_INTERVAL == 0:
            state = (
                step,
                child_aggregates,
                totals.snapshot() if isinstance(totals, PackedRows) else tuple(totals),
                alarm,
            )
        settled = schedule.round_started_before(step, 2 * schedule.depth)
        if settled is not None:
            running_hash, measurements = (
                extend_running_hash(running_hash, settled, totals[settled]),
                player.process_total(totals[settled]),
            )
        contribution = (
            player.next_contribution() if schedule.round_started_before(step, up) is not None else None
        )
        if step < begin:  # the agent already sent this step's messages before it restarted
            measurements = {}
            continue
        to = {}
        if contribution is not None:
            aggregate = player.merge_partials((contribution, *child_aggregates))
            if tree.parent is None:
                totals.append(player.finalise_total(aggregate))
            else:
                to = {tree.parent: aggregate}
        passing = schedule.round_started_before(step, down)
        heard = yield Say(
            (None if passing is None else totals[passing], running_hash, alarm),
            to=to,
            kind=kind,
            accepts=partial(_is_valid_broadcast, schedule, step, tree, player),
            accepts_told=partial(_is_valid_child_aggregate, schedule, step, tree, player),
            record=measurements or None,
            snapshot=state,
        )
        measurements = {}
        child_aggregates = tuple(heard.direct[j] for j in tree.children if j in heard.direct)
        for j, (total, neighbour_hash, neighbour_alarm) in heard.messages.items():
            alarm = _earliest_alarm(alarm, neighbour_alarm)
            if j == tree.parent:
                if total is not None:
                    totals.append(total)
            elif total is not None and j in tree.children:
                sent = schedule.round_started_before(step, down + 1)
                if sent is not None and total != totals[sent]:
                    alarm = _earliest_alarm(alarm, (sent, ALARM_ALTERED, j, me))
                    wrong_forwards.setdefault(j, sent)
            newest = schedule.latest_settled_round(step)
            if neighbour_hash != running_hash and j not in diverged:
                diverged.add(j)
                # This neighbour's hash of the bid totals differs from ours. If the neighbour is our parent in
                # the tree, it sent us false totals, because our totals came from it.
                if j == tree.parent:
                    alarm = _earliest_alarm(alarm, (newest, ALARM_FALSE, j, me))
                else:
                    alarm = _earliest_alarm(alarm, (newest, ALARM_APART, *sorted((me, j))))
            elif neighbour_hash == running_hash and wrong_forwards.get(j, newest + 1) <= newest:
                alarm = _earliest_alarm(alarm, (wrong_forwards.pop(j), ALARM_FALSE, j, me))
    return WaveTotals(totals if _packed else tuple(totals), running_hash, alarm)


def _earliest_alarm(first: Alarm | None, second: Any) -> Alarm | None:
    return min((a for a in (first, second) if a is not None), default=None)


def _is_valid_broadcast(
    timetable: BiddingTimetable,
    step: int,
    tree: ConvergecastResult,
    participant: WaveParticipant,
    body: object,
    src: AgentId,
) -> bool:
    """Return whether a neighbour's broadcast is well formed.

    A broadcast from this agent's parent or child in the tree must contain a round's total exactly when the
    schedule calls for one.
    """
    if type(body) is not tuple or len(body) != 3:
        return False
    total, running_hash, alarm = body
    if src == tree.parent or src in tree.children:
        hops = tree.hops + (-1 if src == tree.parent else 1)
        if (total is None) != (timetable.round_started_before(step, timetable.depth + hops) is None):
            return False
    return (
        (total is None or participant.is_valid_total(total, tree.agents))
        and type(running_hash) is bytes
        and len(running_hash) == 16
        and (alarm is None or _is_valid_alarm(alarm, timetable.rounds))
    )


def _is_valid_alarm(alarm: Any, rounds: int) -> bool:
    return row(integer(-1, rounds - 1), COUNT, ID, ID)(alarm) and alarm[1] in (
        ALARM_FALSE,
        ALARM_ALTERED,
        ALARM_APART,
    )


def _is_valid_child_aggregate(
    timetable: BiddingTimetable,
    step: int,
    tree: ConvergecastResult,
    participant: WaveParticipant,
    aggregate: object,
    src: AgentId,
) -> bool:
    """Return whether a child's aggregate is well formed and due in this step."""
    due = (
        src in tree.children
        and timetable.round_started_before(step, timetable.depth - tree.hops - 1) is not None
    )
    return due and participant.is_valid_partial(aggregate, tree.behind[src].agents)
