"""Reduce the faults of a failed run to the few that cause the failure.

The same failure must shrink to the same faults on every machine and in every version. So work is counted in
trace events instead of seconds, and the numbers below cannot change. They are arbitrary, unless a comment
gives a reason. Only a search with ``seconds``, whose result depends on the machine anyway, may stop earlier.
"""

import contextlib
import math
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from vicinal._base.garbage import collect_garbage_rarely
from vicinal._explore.errors import Failure
from vicinal._explore.searching.disturbances import list_disturbances
from vicinal._explore.simulating.links import INSTANT
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.node._async.limits import MAX_CALLBACKS_PER_INSTANT
from vicinal.topologies.faults import FaultsSection

Event = dict[str, Any]
type Rates = dict[str, Any]

# In the order of removal.
_RATE_KEYS = ("reorder", "duplicate", "delay", "loss", "link", "slow", "drift", "short_reads")
_TIMING_KEYS = ("latency", "bandwidth")

# Each phase but deletion may do this much work, or that of so many runs like the failed one if that is more.
_MIN_BUDGET = 300_000
_BUDGET_IN_RUNS = 200
_RUN_COST = 50  # for starting a run
_SPIN_COST = MAX_CALLBACKS_PER_INSTANT // 4  # a spin takes long, but leaves nothing in the trace

# Two faults are already easy to read, so other seeds get only a tenth of the budget for them.
_READABLE_SIZE = 2
_KEEP_RATE_CHANCE = 0.7
_KEPT_EVENT_COUNTS = (1, 1, 2, 2, 3, 5, 8)
_GRACE_SECONDS = 0.25  # how much later a failure may come with another seed

_MAX_LOSSES_TRIED = 500
_MAX_LOSSES_KEPT = 3  # a longer list of cuts is harder to read than the rate
_MAX_DISTURBANCES_TRIED = 1000
_MAX_DISTURBANCES_KEPT = 12  # even so many tell more than a rate of delays, which touches every message
_SMALL_COUNT = 4  # each count of a hold up to this is tried
_SHORTEST_HALVED = 0.02  # the longest delay of a healthy link


class _TooLong(Exception):
    """An attempt has exceeded its number of events."""


def shrink_failure(
    failed: SeededRun,
    on_run: Callable[[], None] = lambda: None,
    max_events: int | None = None,
    *,
    use_holds: bool = False,
    seconds: float = math.inf,
) -> SeededRun:
    """Return a run that fails the same check as ``failed``, and from whose faults no single event or rate
    can be removed. Its seed may differ. ``on_run`` is called after each attempt, and an attempt
    that exceeds ``max_events`` counts as a pass. With ``use_holds``, single held messages may replace
    the rates of delays and duplicates. Other seeds, which take most of the time, get at most ``seconds``.
    """
    shrinker = _Shrinker(failed, on_run, max_events)
    shrinker.delete_faults()
    shrinker.try_other_seeds(seconds)
    if use_holds or "short_reads" in shrinker.best.rates:
        shrinker.end_rates_early()
    shrinker.replace_loss_by_cuts()
    if use_holds:
        shrinker.replace_rates_by_events()
    shrinker.narrow_holds()
    shrinker.shorten_events()
    shrinker.delete_faults()
    return shrinker.best.world


@dataclass(frozen=True)
class _FailedRun:
    """A run that fails, with its faults as JSON data."""

    world: SeededRun
    failure: Failure
    rates: Rates
    events: list[Event]

    @property
    def size(self) -> int:
        return _count_faults(self.rates, self.events)


class _Shrinker:
    """The phases of shrinking. Each tries simpler faults, and replaces ``best`` if the same check fails."""

    def __init__(self, failed: SeededRun, on_run: Callable[[], None], max_events: int | None) -> None:
        failure = failed.failure
        assert failure is not None
        rates = {key: failure.faults[key] for key in (*_RATE_KEYS, "until") if key in failure.faults}
        events = [event.model_dump(mode="json") for event in failed.events]
        self.best = _FailedRun(failed, failure, rates, events)
        self._setup = replace(failed.setup, warn=lambda text: None)
        self._on_run = on_run
        self._max_events = max_events
        self._stalled_until = failed.stalled_until
        self._work = 0
        self._budget = max(_MIN_BUDGET, _BUDGET_IN_RUNS * failed.trace.length)
        # Write the storm out as events, and keep the timing of the links only if the failure needs it.
        self._timing: Rates = {}
        if not self._try(rates, events):
            self._timing = {key: failure.faults[key] for key in _TIMING_KEYS if key in failure.faults}
            self._try(rates, events)

    @collect_garbage_rarely()  # so that a rejected run is still young when it is collected
    def _try(
        self, rates: Rates, events: Sequence[Event], seed: int | None = None, seconds: float = math.inf
    ) -> bool:
        """Run a candidate, for at most ``seconds``. Keep it and return True if the same check fails."""
        # `until` goes only with the last link rate, since without it the faults would be worse.
        if rates.keys() <= {"until", "drift"}:
            rates = _without(rates, "until")
        faults = FaultsSection.model_validate({**self._timing, **rates, "event": list(events)})
        world = self._run(faults, self.best.world.seed if seed is None else seed, seconds)
        if world.failure is None or world.failure.check != self.best.failure.check:
            return False
        if world.stalled_until > self._stalled_until:
            return False  # a stall has waited longer for its turn, and may have reached the quiet period
        self.best = _FailedRun(world, world.failure, rates, list(events))
        return True

    def _run(self, faults: FaultsSection, seed: int, seconds: float) -> SeededRun:
        world = SeededRun(self._setup, seed, faults)

        def check_length(tick: int) -> None:
            if self._max_events is not None and world.trace.length > self._max_events:
                raise _TooLong

        if faults.duplicate:  # duplicates of duplicates can multiply without end
            world.clock.call_every(max(0.02, self._setup.duration / 5000), check_length)
        with (
            world.collector.controlling(),  # or else closing after `advance` would cost a full collection
            contextlib.closing(world),
            contextlib.suppress(Failure, _TooLong),  # the world keeps its failure
        ):
            if seconds >= self._setup.duration:
                world.run()
            else:
                world.advance(seconds)
        self._on_run()
        self._work += _RUN_COST + world.trace.length
        if world.failure is not None and world.failure.check == "spin":
            self._work += _SPIN_COST
        return world

    def delete_faults(self) -> None:
        """Remove rates and events until no single one can be removed. This ignores the budget."""
        removed_any = True
        while removed_any:
            size_before = self.best.size
            self._delete_events_after_failure()
            self._delete_rates()
            self._delete_events()
            removed_any = self.best.size != size_before

    def _delete_events_after_failure(self) -> None:
        earlier = [event for event in self.best.events if event["at"] <= self.best.failure.time]
        if len(earlier) < len(self.best.events):
            self._try(self.best.rates, earlier)

    def _delete_rates(self) -> None:
        for key in _RATE_KEYS:
            if key in self.best.rates:
                self._try(_without(self.best.rates, key), self.best.events)

    def _delete_events(self, work_limit: float = math.inf) -> None:
        """Try to remove all events, then each half, each quarter and so on, as in delta debugging."""
        chunk = len(self.best.events)
        while chunk:
            start = 0
            while start < len(self.best.events) and self._work < work_limit:
                events = self.best.events
                if not self._try(self.best.rates, events[:start] + events[start + chunk :]):
                    start += chunk
            chunk //= 2

    def try_other_seeds(self, seconds: float) -> None:
        """Move the last few events to earlier times, and try them with other seeds.

        With random timeouts, deleting an early event changes all that follows, so deletion alone gets stuck.
        """
        rng = random.Random(self.best.world.seed)
        work_before = self._work
        deadline = time.monotonic() + seconds
        while self.best.size > 1 and time.monotonic() < deadline:
            # A stall must hit one turn of a loop, which it rarely does with another seed.
            is_promising = self.best.size > _READABLE_SIZE and not self.best.world.stalled_until
            budget = self._budget if is_promising else self._budget // 10
            if self._work - work_before >= budget:
                return
            rates, events = self._draw_some_faults(rng)
            if _count_faults(rates, events) < self.best.size and self._try_earlier(rates, events, rng):
                self.delete_faults()

    def _draw_some_faults(self, rng: random.Random) -> tuple[Rates, list[Event]]:
        """Return most of the rates, and the last few events in order of time."""
        rates = {
            key: rate
            for key, rate in self.best.rates.items()
            if key == "until" or rng.random() < _KEEP_RATE_CHANCE
        }
        events = sorted(self.best.events, key=lambda event: event["at"])
        return rates, events[-rng.choice(_KEPT_EVENT_COUNTS) :]

    def _try_earlier(self, rates: Rates, events: list[Event], rng: random.Random) -> bool:
        # The square favours times near the start, which make short runs and short diagrams.
        shift = events[0]["at"] * (1 - rng.random() ** 2) if events else 0.0
        moved = [{**event, "at": round(event["at"] - shift, 3)} for event in events]
        failure_time = self.best.failure.time
        if self.best.world.snapshot.digest is not None or failure_time >= self._setup.duration:
            seconds = math.inf  # a failure at the end of the run does not move with the events
        else:
            seconds = max(0.0, failure_time - shift) + _GRACE_SECONDS
        return self._try(rates, moved, rng.randrange(10_000), seconds)

    def replace_loss_by_cuts(self) -> None:
        """Replace the loss rate by one instantaneous cut for each lost message, if few of them matter."""
        before = self.best
        losses = dict.fromkeys(before.world.first_losses)
        if "loss" not in before.rates or len(losses) > _MAX_LOSSES_TRIED:
            return
        cuts = [{"kind": "cut", "at": at, "links": [[i, j]], "lasts": INSTANT} for at, i, j in losses]
        if self._try(_without(before.rates, "loss"), before.events + cuts):
            self._delete_events(self._work + self._budget)
            if len(self.best.events) > len(before.events) + _MAX_LOSSES_KEPT:
                self.best = before

    def end_rates_early(self) -> None:
        """Bisect ``until``, so that the rates disturb few messages after those that matter."""
        too_early = 0.0
        while (until := self.best.rates.get("until", 0.0)) - too_early > _SHORTEST_HALVED:
            middle = round((too_early + until) / 2, 3)
            if not self._try(self.best.rates | {"until": middle}, self.best.events):
                too_early = middle

    def replace_rates_by_events(self) -> None:
        """Replace the rates of links by a hold or a cut for each disturbed message, if few of them matter."""
        before = self.best
        if "until" not in before.rates:
            return
        events = list_disturbances(self._setup, before.world.seed, before.world.faults)
        if len(events) > _MAX_DISTURBANCES_TRIED:
            return
        kept_keys = ["slow", "drift"]
        if "short_reads" in before.rates:
            kept_keys += ["short_reads", "until"]
        other_rates = {key: rate for key, rate in before.rates.items() if key in kept_keys}
        other_events = [event for event in before.events if event["kind"] != "hold"]
        if self._try(other_rates, other_events + events):
            self._delete_events(self._work + self._budget)
            if len(self.best.events) > len(before.events) + _MAX_DISTURBANCES_KEPT:
                self.best = before

    def narrow_holds(self) -> None:
        """Let each hold watch fewer links, and catch fewer messages."""
        for index, event in enumerate(self.best.events):
            if event["kind"] == "hold":
                self._delete_links(index)
                self._reduce_count(index)

    def _delete_links(self, index: int) -> None:
        work_limit = self._work + self._budget
        for link in self.best.events[index]["links"]:
            others = [other for other in self.best.events[index]["links"] if other != link]
            if others and self._work < work_limit:
                self._try_changed_event(index, {"links": others})

    def _reduce_count(self, index: int) -> None:
        count = 1
        while count < self.best.events[index]["count"] and not self._try_changed_event(
            index, {"count": count}
        ):
            count = count + 1 if count < _SMALL_COUNT else 4 * count

    def shorten_events(self) -> None:
        """Halve the length of each event for as long as the run still fails."""
        work_limit = self._work + self._budget
        for index in range(len(self.best.events)):
            while self._work < work_limit and self._try_half_length(index):
                pass

    def _try_half_length(self, index: int) -> bool:
        event = self.best.events[index]
        key = "lasts" if "lasts" in event else "down"
        length = event.get(key)
        if not isinstance(length, float) or length < _SHORTEST_HALVED:
            return False
        return self._try_changed_event(index, {key: round(length / 2, 3)})

    def _try_changed_event(self, index: int, changes: Event) -> bool:
        events = list(self.best.events)
        events[index] = events[index] | changes
        return self._try(self.best.rates, events)


def _without(rates: Rates, key: str) -> Rates:
    return {other: rate for other, rate in rates.items() if other != key}


def _count_faults(rates: Rates, events: Sequence[Event]) -> int:
    return len(rates.keys() - {"until"}) + len(events)
