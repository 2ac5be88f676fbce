"""The held messages and the permanent crashes of ``explore``.

A *tactic* joins the plan of one run. It draws its settings when it is created, and then watches the steps.
The numbers are arbitrary, but checked on ``benchmarks/etcd_bugs.py``; none is critical.
"""

import math
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

from vicinal._explore.searching.fault_tables import draw_log_uniform, draw_long_outage
from vicinal._explore.simulating.links import LONGEST_DELAY
from vicinal.topologies.faults import MAX_HELD_MESSAGES, CrashEvent, HoldEvent, PauseEvent, event_end_time

if TYPE_CHECKING:
    import random

    from vicinal._explore.searching.step_kinds import StepKind
    from vicinal.topologies.faults import AnyEvent

# The chance that a single outage hits the busiest agent, which tends to be a leader or a server.
BUSIEST_CHANCE = 0.7
RESTART_SECONDS = 0.001  # so short that messages in flight reach the new incarnation
_DUPLICATE_CHANCE = 0.3
_RARE_FREQUENCY = 3
_MAX_HOLDS = 40  # in one run; each is an event that shrinking must delete


class Outgoing(NamedTuple):
    """A message that a step has sent. ``word`` names its kind, if any string does."""

    receiver: str
    word: str | None


class Step(NamedTuple):
    """A step that has just ended, and whose messages have not left yet.

    Attributes:
        just_after: the earliest time at which an event cannot undo the step.
        frequency: how often its kind usually occurs in a run that has it.
        sent: its messages. This is empty if another step has sent a message at
            this instant, because in a replay a hold would catch that one.
    """

    agent: str
    time: float
    just_after: float
    kind: StepKind
    frequency: float
    sent: Sequence[Outgoing]


class Run(Protocol):
    """What a tactic can see of its run, and do to it."""

    events: list[AnyEvent]

    @property
    def latest_release(self) -> float:
        """The last time from which a held message arrives before the quiet period."""

    def find_busiest_agent(self) -> str:
        """Return the agent that has received the most messages so far, and is not spared."""

    def build_isolation(self, group: tuple[str, ...], at: float, lasts: float) -> AnyEvent:
        """Return an event that cuts ``group`` off from the others, but perhaps not from the spared agents."""

    def list_clients(self) -> list[str]:
        """Return the agents that have begun a ``node.operation``, and are not spared."""

    def add_events(self, events: list[AnyEvent]) -> None:
        """Schedule events that begin now or later."""

    def end_hold(self, index: int, time: float) -> None:
        """Shorten the hold ``events[index]``, so that it ends at a time in the near future."""


class Tactic(Protocol):
    """Adds events to one run. The run must not end before ``begin``."""

    begin: float

    def follow(self, step: Step, run: Run) -> bool:
        """React to a step, and return whether a fault was aimed at it."""


def _build_hold(step: Step, message: Outgoing, end: float, count: int, *, duplicate: bool) -> HoldEvent:
    receiver, word = message
    lasts = math.floor((end - step.time) * 1e6) / 1e6
    links = ((step.agent, receiver),)
    return HoldEvent(
        kind="hold", at=step.time, links=links, lasts=lasts, word=word, count=count, duplicate=duplicate
    )


def _draw_begin(rng: random.Random, until: float) -> float:
    """Return 0, or sometimes a later time, so that the holds are not all used up while the agents start."""
    return until * rng.random() ** 2 if rng.random() < 0.3 else 0.0


def _is_worth_holding(step: Step, end: float) -> bool:
    return end - step.time > LONGEST_DELAY


class Stragglers:
    """Holds single messages of some kinds, so that they arrive in a later term, session or incarnation.

    Each waits for a random time, until just before the quiet period, or until some agent has restarted or
    changed its role.
    """

    def __init__(self, rng: random.Random, begin: float, until: float, *, may_duplicate: bool) -> None:
        self._rng = rng
        self.begin = begin or _draw_begin(rng, until)
        self._seconds = rng.choice(
            (draw_log_uniform(rng, until / 50, until), draw_long_outage(rng, until), math.inf)
        )
        self._share_of_words = rng.choice((0.2, 0.4, 1.0))
        self._chance = rng.choice((0.05, 0.2, 0.6))  # for each message with a selected word
        self._count = rng.choice((1, 1, 3, MAX_HELD_MESSAGES))
        self._duplicate = may_duplicate and rng.random() < _DUPLICATE_CHANCE
        self._release_chance = rng.choice((0.0, 0.3))  # at each restart or change of role
        self._holds_left = rng.choice((1, 3, 10, _MAX_HOLDS))
        self._is_selected: dict[str | None, bool] = {}
        self._indices: list[int] = []  # of its holds, among the run's events

    def follow(self, step: Step, run: Run) -> bool:
        """Release some holds if the step is a turning point, and hold some of its messages."""
        if self._release_chance and step.kind.is_turning_point:
            self._release_some(step, run)
        holds_before = len(self._indices)
        for message in step.sent:
            if self._holds_left and self._selects(message.word):
                self._hold(step, message, run)
        return len(self._indices) > holds_before

    def _selects(self, word: str | None) -> bool:
        if word not in self._is_selected:
            self._is_selected[word] = self._rng.random() < self._share_of_words
        return self._is_selected[word] and self._rng.random() < self._chance

    def _hold(self, step: Step, message: Outgoing, run: Run) -> None:
        end = min(step.time + self._seconds * self._rng.uniform(0.5, 1.5), run.latest_release)
        if _is_worth_holding(step, end):
            self._holds_left -= 1
            self._indices.append(len(run.events))
            run.add_events([_build_hold(step, message, end, self._count, duplicate=self._duplicate)])

    def _release_some(self, step: Step, run: Run) -> None:
        for index in self._indices:
            hold = run.events[index]
            in_force = hold.at + LONGEST_DELAY < step.time < event_end_time(hold) - LONGEST_DELAY
            if in_force and self._rng.random() < self._release_chance:
                run.end_hold(index, step.just_after)


class Ambush:
    """Collects messages for one agent, cuts that agent off, and then lets the old messages reach it.

    An agent that has missed what the others did meanwhile is the most likely to take an old message for a new
    one.

    Args:
        outages: the kinds of event that may cut the victim off, of ``partition``, ``crash`` and ``pause``.
    """

    def __init__(
        self,
        rng: random.Random,
        until: float,
        agents: Sequence[str],
        outages: Sequence[str],
        *,
        may_duplicate: bool,
    ) -> None:
        self._rng = rng
        self._agents = agents
        self._outage_kind = rng.choice(outages)
        self._outage_start = round(until * rng.uniform(0.3, 0.6), 3)
        self._outage_seconds = round((until - self._outage_start) * rng.uniform(0.6, 0.95), 3)
        self.begin = self._outage_start * rng.uniform(0.3, 0.7)
        self._release_time = self._draw_release_time(until)
        self._keeps_order = rng.random() < 0.7  # as a stalled connection does
        self._chance = rng.choice((0.2, 0.35, 0.5))  # for each message; the victim must still make progress
        self._duplicate = may_duplicate and rng.random() < _DUPLICATE_CHANCE
        self._holds = 0
        self._victim: str | None = None

    def _draw_release_time(self, until: float) -> float:
        end = self._outage_start + self._outage_seconds
        if self._outage_kind == "partition":  # late in it, when the others have moved on
            return end - self._outage_seconds * self._rng.uniform(0.05, 0.2)
        return end + draw_log_uniform(self._rng, until / 1000, until / 20)

    def follow(self, step: Step, run: Run) -> bool:
        """Choose the victim at the first step, and hold some messages for it until its outage begins."""
        if step.time >= self._outage_start:
            return False
        if self._victim is None:
            is_aimed = self._rng.random() < BUSIEST_CHANCE
            self._victim = run.find_busiest_agent() if is_aimed else self._rng.choice(self._agents)
            run.add_events([self._draw_outage(self._victim, run)])
        holds_before = self._holds
        for message in step.sent:
            if (
                message.receiver == self._victim
                and self._holds < _MAX_HOLDS
                and self._rng.random() < self._chance
            ):
                self._hold(step, message, run)
        return self._holds > holds_before

    def _hold(self, step: Step, message: Outgoing, run: Run) -> None:
        # The messages are released over a few ordinary delays, since those would otherwise decide their
        # order.
        if self._keeps_order:
            position = (step.time - self.begin) / (self._outage_start - self.begin)
        else:
            position = self._rng.random()
        end = min(self._release_time + 4 * LONGEST_DELAY * position, run.latest_release)
        if _is_worth_holding(step, end):
            self._holds += 1
            run.add_events([_build_hold(step, message, end, 1, duplicate=self._duplicate)])

    def _draw_outage(self, victim: str, run: Run) -> AnyEvent:
        at = self._outage_start
        if self._outage_kind == "crash":
            return CrashEvent(kind="crash", at=at, agents=(victim,), down=self._outage_seconds)
        if self._outage_kind == "pause":
            return PauseEvent(kind="pause", at=at, agents=(victim,), lasts=self._outage_seconds)
        group = (victim, *self._draw_witnesses(victim, run))
        return run.build_isolation(group, at, self._outage_seconds)

    def _draw_witnesses(self, victim: str, run: Run) -> list[str]:
        """Return at most one agent to cut off with the victim, whose errors may show only to a client."""
        others = [name for name in self._agents if name != victim]
        if len(others) < 2 or self._rng.random() < 0.25:
            return []
        clients = [name for name in run.list_clients() if name != victim]
        return [self._rng.choice(clients or others)]


class LateAfterRestart:
    """Holds a message until its receiver has handled a newer one, and then restarts that agent first.

    This shows an agent that does not store what protects it from old messages, such as a fencing token.

    Args:
        targets: the agents that may be restarted.
    """

    def __init__(
        self, rng: random.Random, begin: float, until: float, targets: Collection[str], *, may_duplicate: bool
    ) -> None:
        self._rng = rng
        self._targets = targets
        self.begin = begin or _draw_begin(rng, until)
        self._min_age = rng.choice((0.0, draw_log_uniform(rng, until / 50, until / 2)))
        self._chance = rng.choice((0.3, 0.7))  # for each message of a selected kind
        self._count = rng.choice((1, 1, 3))  # some requests come in several parts
        self._duplicate = may_duplicate and rng.random() < _DUPLICATE_CHANCE
        self._holds_left = rng.choice((3, 10))
        self._is_selected: dict[Outgoing, bool] = {}
        self._waiting: dict[str, int] = {}  # a receiver -> the index of its hold among the run's events

    def follow(self, step: Step, run: Run) -> bool:
        """Restart the agent if a message has waited long enough for it, and hold some that it has sent."""
        events_before = len(run.events)
        if step.kind.received and step.agent in self._waiting:
            self._restart_if_due(step, run)
        for message in step.sent:
            if self._selects(message) and _is_worth_holding(step, run.latest_release):
                self._holds_left -= 1
                self._waiting[message.receiver] = len(run.events)
                hold = _build_hold(step, message, run.latest_release, self._count, duplicate=self._duplicate)
                run.add_events([hold])
        return len(run.events) > events_before

    def _selects(self, message: Outgoing) -> bool:
        if not self._holds_left or message.receiver in self._waiting or message.receiver not in self._targets:
            return False
        if message not in self._is_selected:
            self._is_selected[message] = self._rng.random() < 0.5
        return self._is_selected[message] and self._rng.random() < self._chance

    def _restart_if_due(self, step: Step, run: Run) -> None:
        hold = run.events[self._waiting[step.agent]]
        if hold.at + self._min_age < step.time < event_end_time(hold) - LONGEST_DELAY:
            crash = CrashEvent(kind="crash", at=step.just_after, agents=(step.agent,), down=RESTART_SECONDS)
            run.add_events([crash])
            run.end_hold(self._waiting.pop(step.agent), event_end_time(crash))


class SlowPhase:
    """After a rare step that changes an agent, holds all messages of the kind that this step has sent.

    The agent then stays at the start of a phase, such as a term of office, while its other messages flow.
    That widens a window which is usually as short as a round trip.
    """

    def __init__(
        self, rng: random.Random, begin: float, until: float, links: Sequence[tuple[str, str]]
    ) -> None:
        self.begin = begin
        self._rng = rng
        self._links = links
        self._seconds = draw_log_uniform(rng, until / 30, until / 3)
        self._share_of_kinds = rng.choice((0.3, 0.5))
        self._rarity = _Rarity(rng)
        self._on_all_links = rng.random() < 0.25
        self._holds_left = rng.choice((3, 10))
        self._is_selected: dict[StepKind, bool] = {}

    def follow(self, step: Step, run: Run) -> bool:
        """Start a hold if the step is of a selected kind."""
        if not self._holds_left or not step.sent or not step.kind.changed:
            return False
        if step.kind not in self._is_selected:
            self._is_selected[step.kind] = self._rng.random() < self._share_of_kinds
        if not self._is_selected[step.kind] or self._rng.random() >= self._rarity.weigh(step):
            return False
        end = min(step.time + self._seconds * self._rng.uniform(0.5, 1.5), run.latest_release)
        if not _is_worth_holding(step, end):
            return False
        self._holds_left -= 1
        links = tuple(link for link in self._links if self._on_all_links or link[0] == step.agent)
        hold = _build_hold(step, self._rng.choice(step.sent), end, MAX_HELD_MESSAGES, duplicate=False)
        run.add_events([hold.model_copy(update={"links": links})])
        return True


class PermanentCrashes:
    """Crashes fewer than half of a group for ever, each after a step that is usually of a rare kind.

    The survivors must then finish what the crashed agent had begun. That is hardest in the middle of a
    recovery, so these crashes usually wait until another fault is in force.
    """

    begin = 0.0

    def __init__(
        self, rng: random.Random, group: Collection[str], spare: Collection[str], *, needs_other_fault: bool
    ) -> None:
        self._rng = rng
        self._candidates = set(group).difference(spare)
        self._crashes_left = (len(group) - 1) // 2
        self._chance = rng.choice((0.15, 0.3))  # after a rare step
        self._rarity = _Rarity(rng)
        self._needs_other_fault = needs_other_fault

    def follow(self, step: Step, run: Run) -> bool:
        """Decide whether the agent crashes after this step."""
        if not self._crashes_left or step.agent not in self._candidates or not step.kind.sent:
            return False
        if self._rng.random() >= self._chance * self._rarity.weigh(step):
            return False
        if self._needs_other_fault and not _is_in_outage(step, run):
            return False
        self._crashes_left -= 1
        self._candidates.remove(step.agent)
        run.add_events([CrashEvent(kind="crash", at=step.just_after, agents=(step.agent,), down="forever")])
        return True


def _is_in_outage(step: Step, run: Run) -> bool:
    return any(event.at < step.time < event_end_time(event) for event in run.events)


class _Rarity:
    """Weighs steps, so that a kind which occurs only a few times in a run is not drowned by routine ones.

    Most runs nearly ignore routine steps. The others give each kind about the same weight in total, because
    some protocols, such as gossip, have no rare steps at all.
    """

    def __init__(self, rng: random.Random) -> None:
        self._power = rng.choice((1, 2, 2, 2))

    def weigh(self, step: Step) -> float:
        return min(1.0, math.pow(_RARE_FREQUENCY / step.frequency, self._power))
