"""Aggregate all agents' bids over a spanning tree, with several bidding rounds in progress at once.

Each bidding round has one *wave*: partial sums travel up to the root, and the total travels back down. Each
direction takes as many message steps as the tree is deep. All agents know the depth and hence the schedule,
so messages carry no round number. Waves may overlap. The overlap is set by the rules (``lag``) and not by the
graph, so the outcome is the same on every graph.
"""

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from vicinal.mechanisms.apex._protocol.fixed_point import extend_running_hash, start_running_hash
from vicinal.mechanisms.apex._protocol.packed_rows import PackedRows
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import COUNT, ID, integer, row

if TYPE_CHECKING:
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
type Aggregate = tuple[Any, ...]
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
    is_packed: bool = False,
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
        is_packed: whether to store totals compactly. They must consist of non-negative 64-bit integers.
    """
    # The steps after the start of a wave in which this agent sends its sum up, and passes the total down.
    up = schedule.depth - tree.hops
    down = schedule.depth + tree.hops
    first_step = 0
    child_aggregates = ()
    totals = PackedRows() if is_packed else list[Any]()
    measurements = facts
    if resume is not None:
        first_step, child_aggregates, earlier_totals, alarm = resume
        totals.extend(earlier_totals)
    audit = _TotalsAudit(
        me, tree, schedule, start_running_hash(rules) if isinstance(rules, str) else rules, alarm
    )

    for step in range(schedule.total_steps):
        # Process the total that has now reached all agents, and bid if a wave is due.
        if (settled := schedule.round_started_before(step, 2 * schedule.depth)) is not None:
            audit.running_hash = extend_running_hash(audit.running_hash, settled, totals[settled])
            measurements = player.process_total(totals[settled])
        is_due = schedule.round_started_before(step, up) is not None
        contribution = player.next_contribution() if is_due else None
        if step < first_step:  # the agent already sent this step's messages before it restarted
            measurements = {}
            continue

        snapshot = None
        if step % SNAPSHOT_INTERVAL == 0:
            snapshot = (step, child_aggregates, _copy_totals(totals), audit.alarm)

        # Send the subtree's sum up and a total down. At the root, the sum becomes the total.
        to = {}
        if contribution is not None:
            aggregate = player.merge_partials((contribution, *child_aggregates))
            if tree.parent is None:
                totals.append(player.finalise_total(aggregate))
            else:
                to = {tree.parent: aggregate}
        passing = schedule.round_started_before(step, down)
        heard = yield Say(
            (None if passing is None else totals[passing], audit.running_hash, audit.alarm),
            to=to,
            kind=kind,
            accepts=partial(_is_valid_broadcast, schedule, step, tree, player),
            accepts_direct=partial(_is_valid_child_aggregate, schedule, step, tree, player),
            record=measurements or None,
            snapshot=snapshot,
        )
        measurements = {}

        # Receive the children's sums and the parent's total.
        child_aggregates = tuple(heard.direct[j] for j in tree.children if j in heard.direct)
        if tree.parent is not None and tree.parent in heard.messages:
            total, _, _ = heard.messages[tree.parent]
            if total is not None:
                totals.append(total)
        audit.check_broadcasts(step, heard.messages, totals)
    return WaveTotals(totals if is_packed else tuple(totals), audit.running_hash, audit.alarm)


def _copy_totals(totals: PackedRows | list[Any]) -> tuple[Any, ...]:
    return totals.snapshot() if isinstance(totals, PackedRows) else tuple(totals)


@dataclass(slots=True)
class _TotalsAudit:
    """One agent's evidence that its neighbours hold other totals than it does.

    Attributes:
        running_hash: the hash of the rules and of the totals that have reached all agents.
        alarm: the earliest alarm that this agent has raised or received.
        wrong_forwards: a child in the tree -> the first round in which it forwarded a wrong total.
        diverged: the neighbours whose hash has differed from this agent's.
    """

    agent: AgentId
    tree: ConvergecastResult
    timetable: BiddingTimetable
    running_hash: bytes
    alarm: Alarm | None
    wrong_forwards: dict[AgentId, int] = field(default_factory=dict)
    diverged: set[AgentId] = field(default_factory=set)

    def check_broadcasts(
        self, step: int, broadcasts: Mapping[AgentId, Any], totals: Sequence[Aggregate]
    ) -> None:
        """Adopt the neighbours' alarms, and compare their totals and hashes with this agent's."""
        for neighbour, (total, neighbour_hash, alarm) in broadcasts.items():
            if alarm is not None:
                self._raise_alarm(alarm)
            if total is not None and neighbour in self.tree.children:
                self._check_forwarded_total(step, neighbour, total, totals)
            self._check_hash(step, neighbour, neighbour_hash)

    def _check_forwarded_total(
        self, step: int, child: AgentId, total: Aggregate, totals: Sequence[Aggregate]
    ) -> None:
        round_ = self.timetable.round_started_before(step, self.timetable.depth + self.tree.hops + 1)
        if round_ is not None and total != totals[round_]:
            self._raise_alarm((round_, ALARM_ALTERED, child, self.agent))
            self.wrong_forwards.setdefault(child, round_)

    def _check_hash(self, step: int, neighbour: AgentId, neighbour_hash: bytes) -> None:
        newest = self.timetable.latest_settled_round(step)
        if neighbour_hash == self.running_hash:
            # A child with the right hash had the right total, so it forwarded one that it knew to be false.
            if neighbour in self.wrong_forwards and self.wrong_forwards[neighbour] <= newest:
                self._raise_alarm((self.wrong_forwards.pop(neighbour), ALARM_FALSE, neighbour, self.agent))
        elif neighbour not in self.diverged:
            self.diverged.add(neighbour)
            if neighbour == self.tree.parent:  # this agent's totals came from it, so it sent false ones
                self._raise_alarm((newest, ALARM_FALSE, neighbour, self.agent))
            else:
                first, second = sorted((self.agent, neighbour))
                self._raise_alarm((newest, ALARM_APART, first, second))

    def _raise_alarm(self, alarm: Alarm) -> None:
        self.alarm = alarm if self.alarm is None else min(self.alarm, alarm)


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
