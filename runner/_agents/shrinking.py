"""Reduce the faults of a failed run to the few that cause the failure."""

from __future__ import annotations

import contextlib
import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node._async.limits import MAX_CALLBACKS_PER_INSTANT
from vicinal.runner._agents.errors import Failure
from vicinal.runner._agents.world import World
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

Event = dict[str, Any]
Rates = dict[str, Any]

# The work allowed for each optional phase. It is counted in trace events, because a time limit would make the
# result depend on the machine. A run costs _RUN_COST more than its events.
_BUDGET, _BUDGET_IN_RUNS, _RUN_COST = 300_000, 200, 50
_RATES = ("reorder", "duplicate", "delay", "loss", "link", "slow", "drift")
_LOSSES_TRIED, _LOSSES_KEPT = 500, 3
_INSTANT = 1e-9  # the length of a cut that loses one message


class _TooLong(Exception):
    """An attempt has exceeded its number of events."""


def shrink_failure(
    failed: World, on_run: Callable[[], None] = lambda: None, max_events: int | None = None
) -> World:
    """Return a run that fails the same check as ``failed``, and from whose faults no single event or rate
    can be removed. Its seed may differ. ``on_run`` is called after each attempt, and an attempt
    that exceeds ``max_events`` counts as a pass.
    """
    shrinker = _Shrinker(failed, on_run, max_events)
    shrinker.delete()
    shrinker.try_other_seeds()
    shrinker.replace_loss_by_cuts()
    shrinker.shorten_events()
    shrinker.delete()
    return shrinker.best


class _Shrinker:
    def __init__(self, failed: World, on_run: Callable[[], None], max_events: int | None) -> None:
        assert failed.failure is not None
        self.best, self._failure, self._on_run = failed, failed.failure, on_run
        self._max_events = max_events
        self._setup = replace(failed.setup, warn=lambda text: None)
        self._work, self._budget = 0, max(_BUDGET, _BUDGET_IN_RUNS * failed.trace.length)
        self._rates: Rates = {
            key: self._failure.faults[key] for key in (*_RATES, "until") if key in self._failure.faults
        }
        self._events: list[Event] = [event.model_dump(mode="json") for event in failed.events]
        self._try(self._rates, self._events)  # the same run, with the storm written out as events

    def _try(
        self, rates: Rates, events: Sequence[Event], seed: int | None = None, seconds: float | None = None
    ) -> bool:
        """Run a candidate, for at most ``seconds``. Keep it and return True if the same check fails."""
        # `until` goes only with the last link rate, since without it the faults would be worse.
        if rates.keys() <= {"until", "drift"}:
            rates = {key: rate for key, rate in rates.items() if key != "until"}
        faults = FaultsSection.model_validate({**rates, "event": list(events)})
        world = World(self._setup, self.best.seed if seed is None else seed, faults)

        def check_length(tick: int) -> None:
            if self._max_events is not None and world.trace.length > self._max_events:
                raise _TooLong

        if faults.duplicate:  # duplicates of duplicates can multiply without end
            world.call_every(max(0.02, self._setup.duration / 5000), check_length)
        with contextlib.closing(world), contextlib.suppress(Failure, _TooLong):  # the world keeps its failure
            if seconds is None or seconds >= self._setup.duration:
                world.run()
            else:
                world.advance(seconds)
        self._on_run()
        self._work += _RUN_COST + world.trace.length
        if world.failure is not None and world.failure.check == "spin":
            self._work += MAX_CALLBACKS_PER_INSTANT // 4
        if world.failure is None or world.failure.check != self._failure.check:
            return False
        self.best, self._failure, self._rates, self._events = world, world.failure, rates, list(events)
        return True

    def delete(self) -> None:
        """Remove rates and events until no single one can be removed. This ignores the budget."""
        size = None
        while size != (size := _count_faults(self._rates, self._events)):
            earlier = [event for event in self._events if event["at"] <= self._failure.time]
            if len(earlier) < len(self._events):
                self._try(self._rates, earlier)
            for key in _RATES:
                if key in self._rates:
                    self._try({k: rate for k, rate in self._rates.items() if k != key}, self._events)
            self._delete_events()

    def _delete_events(self, work_limit: float = float("inf")) -> None:
        chunk = len(self._events)
        while chunk:
            start = 0
            while start < len(self._events) and self._work < work_limit:
                if not self._try(self._rates, self._events[:start] + self._events[start + chunk :]):
                    start += chunk
            chunk //= 2

    def try_other_seeds(self) -> None:
        """Move the last few events to earlier times, and try them with other seeds.

        With random timeouts, deleting an early event changes all that follows, so deletion alone gets stuck.
        """
        rng, began = random.Random(self.best.seed), self._work
        while (size := _count_faults(self._rates, self._events)) > 1:
            # Two faults are already easy to read, so they get only a small part of the budget.
            if self._work - began >= (self._budget if size > 2 else self._budget // 10):
                return
            rates = {key: rate for key, rate in self._rates.items() if key == "until" or rng.random() < 0.7}
            events = sorted(self._events, key=lambda event: event["at"])[-rng.choice((1, 1, 2, 2, 3, 5, 8)) :]
            if _count_faults(rates, events) >= size:
                continue
            shift = events[0]["at"] * (1 - rng.random() ** 2) if events else 0.0
            moved = [{**event, "at": round(event["at"] - shift, 3)} for event in events]
            # A failure at the end of the run does not move with the events.
            at_end = self.best.snapshot.digest is not None or self._failure.time >= self._setup.duration
            seconds = None if at_end else max(0.0, self._failure.time - shift) + 0.25
            if self._try(rates, moved, rng.randrange(10_000), seconds):
                self.delete()

    def replace_loss_by_cuts(self) -> None:
        """Replace the loss rate by one instantaneous cut for each lost message, if few of them matter."""
        losses = dict.fromkeys(self.best.first_losses)
        if "loss" not in self._rates or len(losses) > _LOSSES_TRIED:
            return
        before, allowed = (
            (self.best, self._failure, self._rates, self._events),
            len(self._events) + _LOSSES_KEPT,
        )
        cuts = [{"kind": "cut", "at": at, "links": [[i, j]], "lasts": _INSTANT} for at, i, j in losses]
        if self._try({key: rate for key, rate in self._rates.items() if key != "loss"}, self._events + cuts):
            self._delete_events(self._work + self._budget)
            if len(self._events) > allowed:
                self.best, self._failure, self._rates, self._events = before

    def shorten_events(self) -> None:
        """Halve the length of each event for as long as the run still fails."""
        work_limit = self._work + self._budget
        for k, event in enumerate(self._events):
            key = "lasts" if "lasts" in event else "down"
            while isinstance(length := event.get(key), float) and length >= 0.02 and self._work < work_limit:
                event = {**event, key: round(length / 2, 3)}
                if not self._try(self._rates, [*self._events[:k], event, *self._events[k + 1 :]]):
                    break


def _count_faults(rates: Rates, events: Sequence[Event]) -> int:
    return len(rates.keys() - {"until"}) + len(events)
