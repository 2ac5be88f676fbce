"""A run that injects faults right after chosen kinds of step.

Every strike is an ordinary event, so a plain ``World`` with the same seed and ``faults`` repeats the run.
That needs two precautions. No event may reach back before a step or message that has already happened, even
by a rounding error. And an event precedes everything else at its instant, as those of a table do.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from typing import TYPE_CHECKING

from vicinal.node._async.linearizability import list_history_checks
from vicinal.runner._agents.errors import Failure
from vicinal.runner._agents.world import World
from vicinal.topologies.faults import CrashEvent, LinkCutEvent, PartitionEvent, PauseEvent, event_end_time

if TYPE_CHECKING:
    import random

    from vicinal.runner._agents.incarnation import Incarnation
    from vicinal.runner._agents.member import Member
    from vicinal.runner._agents.plans import Plan, Rule
    from vicinal.runner._agents.setup import Setup
    from vicinal.runner._agents.step_kinds import StepClassifier, StepKind
    from vicinal.topologies.faults import AnyEvent

_RESTART_SECONDS = 0.001  # so short that messages in flight reach the new incarnation
_INSTANT = 1e-9
# A kind of step is struck less readily if it usually occurs more often than this in a run.
_CHANGING_STEPS, _IDLE_STEPS = 30, 8


class StruckWorld(World):
    """A run that follows a ``Plan``. ``faults`` always holds the events so far.

    Attributes:
        steps: the number of times that an agent has woken up.
        seen: how often each kind of step has occurred before the quiet period.
        struck: the kinds of step after which a fault began.
    """

    def __init__(self, setup: Setup, plan: Plan, classifier: StepClassifier, rng: random.Random) -> None:
        super().__init__(setup, plan.seed, plan.faults)
        self.steps, self.seen, self.struck = 0, Counter["StepKind"](), set["StepKind"]()
        self._plan, self._classifier, self._rng = plan, classifier, rng
        self._strikes_left, self._last_sent = plan.strikes, -1.0
        self._deadline = max(map(event_end_time, self.events), default=plan.begin) + plan.patience
        self._selected: dict[StepKind, list[tuple[Rule, float]]] = {}
        self._received: bytes | None = None
        self._outbox: list[tuple[str, bytes]] = []

    def run_plan(self, max_steps: float) -> None:
        """Run to the end, until the plan's patience is over, or for ``max_steps``. Keep any ``failure``."""

        def is_over() -> bool:
            return not self._unfinished or self.steps > max_steps or self.clock.now > self._deadline

        with contextlib.closing(self), contextlib.suppress(Failure):
            with self.running():
                cut_short = self.clock.run(self.setup.duration, is_over) and self._unfinished
            # Only the end of the run can tell whether a suspicion is a failure.
            if not cut_short or (self.steps <= max_steps and self._is_suspect()):
                self._strikes_left = 0
                self.run()

    def _is_suspect(self) -> bool:
        if any(
            each.find_unretrieved_exception() or each.find_held_exception() for each in self.members.values()
        ):
            return True
        try:
            for condition in list_history_checks(self.setup.eventually):
                condition(self.snapshot)
        except Exception:  # the check at the end of the run raises it again
            return True
        return False

    def transmit(self, sender: str, receiver: str, payload: bytes) -> None:
        """Hold a message until the step has ended, when it is known whether a fault strikes."""
        self._outbox.append((receiver, payload))

    def _deliver(self, sender: str, member: Member, payload: bytes, sent: float) -> None:
        self._received = payload
        super()._deliver(sender, member, payload, sent)
        self._received = None

    def run_agent(self, incarnation: Incarnation) -> None:
        """Run a step, apply the first rule that fires, and then send the step's messages."""
        before, now, plan = incarnation.loop.callbacks_run, self.clock.now, self._plan
        super().run_agent(incarnation)
        if incarnation.loop.callbacks_run == before:
            return
        self.steps += 1
        if now < plan.until and (plan.rules or not self._classifier.counts):
            sent = [payload for _, payload in self._outbox]
            kind = self._classifier.classify(incarnation, self._received, sent)
            self.seen[kind] += 1
            if self._strikes_left and now >= plan.begin and plan.target in (None, incarnation.id):
                self._apply_rules(kind, incarnation.id)
        for receiver, payload in self._outbox:
            self._last_sent = now
            super().transmit(incarnation.id, receiver, payload)
        self._outbox.clear()

    def _apply_rules(self, kind: StepKind, name: str) -> None:
        if kind not in self._selected:
            rules = [r for r in self._plan.rules if r.family(kind) and self._rng.random() < r.share]
            # Striking most heartbeats of all agents would only stall the protocol.
            steps, runs = self._classifier.counts.get(kind, (1, 1))
            damping = min(1.0, (_CHANGING_STEPS if kind.changed else _IDLE_STEPS) * runs / steps)
            damping = 1.0 if self._plan.target else damping
            self._selected[kind] = [(rule, rule.chance * damping) for rule in rules]
        for rule, chance in self._selected[kind]:
            if self._rng.random() < chance and (events := self._draw_events(rule, name)):
                self._add_events(events)
                self.struck.add(kind)
                return

    def _draw_events(self, rule: Rule, name: str) -> list[AnyEvent]:
        rng, now, action, config = self._rng, self.clock.now, rule.action, self.members[name].config
        after = (round(now * 1e6) + 1) / 1e6
        seconds = round(min(rule.seconds * rng.uniform(0.5, 1.5), self._plan.until - after - 1e-6), 6)
        if seconds <= 0:
            return []
        # A link that fails at this instant also loses the messages that others have already sent in it.
        mute = self._last_sent < now and rule.mute
        at, events = now if mute else after, list["AnyEvent"]()
        if mute and self._outbox and action in ("drop", "crash", "restart"):
            lost = list(dict.fromkeys((name, receiver) for receiver, _ in self._outbox))
            lost = rng.sample(lost, rng.choice((len(lost), rng.randint(1, len(lost)))))
            events.append(LinkCutEvent(kind="cut", at=now, links=tuple(lost), lasts=_INSTANT))
        neighbours = list(dict.fromkeys((*config.out_neighbours, *config.in_neighbours)))
        victims: tuple[str, ...] = (name,)
        if rule.spread and neighbours:
            others = rng.sample(neighbours, rng.randint(1, len(neighbours)))
            victims = (others[0],) if rng.random() < 0.5 else (name, *others)
        if action in ("crash", "restart"):
            down = seconds if action == "crash" else min(seconds, _RESTART_SECONDS)
            events.append(CrashEvent(kind="crash", at=after, agents=victims, down=down))
        elif action == "pause":
            events.append(PauseEvent(kind="pause", at=after, agents=victims[:1], lasts=seconds))
        elif action == "cut" and neighbours:
            out, into = [(name, j) for j in config.out_neighbours], [(j, name) for j in config.in_neighbours]
            some = rng.sample(out + into, rng.randint(1, len(neighbours)))
            links = rng.choice((out, into, some, some)) or some
            events.append(LinkCutEvent(kind="cut", at=at, links=tuple(links), lasts=seconds))
        elif action == "isolate" and neighbours:
            group = victims[: max(1, len(self.members) // 2)]
            if self._end_isolation(group, after):
                events.append(PartitionEvent(kind="partition", at=at, groups=(group,), lasts=seconds))
        return events

    def _end_isolation(self, group: tuple[str, ...], time: float) -> bool:
        """End the partition in force just after ``time``. Return False if it already isolates ``group``."""
        for k, event in enumerate(self.events):
            if event.kind == "partition" and event.at <= time < event_end_time(event) - 2e-6:
                if event.groups == (group,):
                    return False
                self.events[k] = event.model_copy(update={"lasts": round(time - event.at + 1e-6, 6)})
        return True

    def _add_events(self, events: list[AnyEvent]) -> None:
        now = self.clock.now
        for event in events:
            self.events.append(event)
            self.clock.call_first_at(event.at, self._inject, event)
        self._deadline = max(map(event_end_time, self.events)) + self._plan.patience
        self._strikes_left -= 1
        self.faults = self.faults.model_copy(update={"event": tuple(self.events), "storm": None})
        self.links.set_faults(self.faults, [e for e in self.events if event_end_time(e) > now])
