"""Reduce the faults of a failed run to the few that cause the failure.

The same failure must shrink to the same faults on every machine. So work is counted in trace events instead
of seconds, and a change of the numbers below belongs in the change log. They are arbitrary, unless a comment
gives a reason. Only a search with ``seconds``, whose result depends on the machine anyway, may stop earlier.
"""

import contextlib
import hashlib
import math
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal._base.garbage import collect_garbage_rarely
from vicinal._explore.errors import Failure
from vicinal._explore.searching.disturbances import list_disturbances
from vicinal._explore.simulating.links import INSTANT
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.node._async.limits import MAX_CALLBACKS_PER_INSTANT
from vicinal.node._user_code.script_objects import function_name
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    from vicinal._explore.setup import Setup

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
# An attempt is given up once it has lasted this many times as long as the best failure, and this many seconds
# more. Otherwise each attempt that passes would cost a whole run.
_OVERTIME_FACTOR = 2
_OVERTIME_SECONDS = 2.0

_MAX_LOSSES_TRIED = 500
_MAX_LOSSES_KEPT = 3  # a longer list of cuts is harder to read than the rate
_MAX_DISTURBANCES_TRIED = 1000
_MAX_DISTURBANCES_KEPT = 12  # even so many tell more than a rate of delays, which touches every message
_SMALL_COUNT = 4  # each count of a hold up to this is tried
_SHORTEST_HALVED = 0.02  # the longest delay of a healthy link


class _TooLong(Exception):
    """An attempt has exceeded its number of events, or its time."""


def shrink_failure(
    failed: SeededRun,
    on_run: Callable[[], None] = lambda: None,
    max_events: int | None = None,
    *,
    use_holds: bool = False,
    seconds: float = math.inf,
    needs_fault: bool = False,
) -> SeededRun:
    """Return a run that fails the same check as ``failed``, and from whose faults no single event or rate
    can be removed. Its seed may differ. ``on_run`` is called after each attempt, and an attempt
    that exceeds ``max_events`` counts as a pass. With ``use_holds``, single held messages may replace
    the rates of delays and duplicates. Other seeds, which take most of the time, get at most ``seconds``.
    With ``needs_fault``, a whole run without faults has passed, so the last fault is not tested in another.
    """
    shrinker = None
    if (shortened := _end_soon_after_cause(failed)) is not None:
        shrinker = _Shrinker(shortened, on_run, max_events)
        shrinker.simplify(seconds, use_holds=use_holds)
    if shrinker is None or not shrinker.change_setup(failed.setup):
        shrinker = _Shrinker(failed, on_run, max_events)
        shrinker.simplify(seconds, use_holds=use_holds)
    shrinker.delete_faults_in_whole_runs(fewest=1 if needs_fault else 0)
    return shrinker.best.world


def _add_overtime(time: float) -> float:
    return _OVERTIME_FACTOR * time + _OVERTIME_SECONDS


@collect_garbage_rarely()
def _end_soon_after_cause(failed: SeededRun) -> SeededRun | None:
    """Return the same run with a shorter duration, if its failure has an early cause and still occurs.

    Only the end of a run shows an impossible operation, or an exception that no agent has retrieved.
    """
    failure = failed.failure
    assert failure is not None
    if failure._cause is None or (duration := _add_overtime(failure._cause[0])) >= failure.time:
        return None
    setup = replace(
        failed.setup,
        duration=duration,
        eventually=tuple(x for x in failed.setup.eventually if function_name(x) == failure.check),
        warn=lambda text: None,
        notify=lambda text: None,  # a notice might hold only for this duration
        noticed=set(failed.setup.noticed),
    )
    world = SeededRun(setup, failed.seed, failed.faults).run_to_verdict()
    return world if world.failure is not None and world.failure.check == failure.check else None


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
        self._rejected: dict[bytes, int] = {}  # the hash of each rejected attempt -> its work
        self._budget = max(_MIN_BUDGET, _BUDGET_IN_RUNS * failed.trace.length)
        # Write the storm out as events, and keep the timing of the links only if the failure needs it.
        self._timing: Rates = {}
        if not self._try(rates, events):
            self._timing = {key: failure.faults[key] for key in _TIMING_KEYS if key in failure.faults}
            self._try(rates, events)

    def simplify(self, seconds: float, *, use_holds: bool) -> None:
        """Go through the phases. The arguments are those of ``shrink_failure``."""
        self.delete_faults()
        self.try_other_seeds(seconds)
        if use_holds or "short_reads" in self.best.rates:
            self.end_rates_early()
        self.replace_loss_by_cuts()
        if use_holds:
            self.replace_rates_by_events()
        self.narrow_holds()
        self.shorten_events()
        self.delete_faults()

    def change_setup(self, setup: Setup) -> bool:
        """Go on with another duration and other conditions, and return whether the best faults still fail."""
        self._setup = replace(setup, warn=lambda text: None)
        self._rejected.clear()
        return self._try(self.best.rates, self.best.events, is_whole=True)

    @collect_garbage_rarely()  # so that a rejected run is still young when it is collected
    def _try(
        self,
        rates: Rates,
        events: Sequence[Event],
        seed: int | None = None,
        seconds: float = math.inf,
        *,
        is_whole: bool = False,
    ) -> bool:
        """Run a candidate, for at most ``seconds``. Keep it and return True if the same check fails.

        Unless the run ``is_whole``, it is given up soon after the time of the best failure.
        """
        # `until` goes only with the last link rate, since without it the faults would be worse.
        if rates.keys() <= {"until", "drift"}:
            rates = _without(rates, "until")
        faults = FaultsSection.model_validate({**self._timing, **rates, "event": list(events)})
        seed = self.best.world.seed if seed is None else seed
        deadline = _add_overtime(self.best.failure.time)
        if is_whole or deadline >= self._setup.duration:
            deadline = math.inf
        attempt = hashlib.sha256(f"{faults.model_dump_json()} {seed} {seconds} {deadline}".encode()).digest()
        if attempt in self._rejected:
            self._work += self._rejected[attempt]
            return False
        world = self._run(faults, seed, seconds, deadline)
        work = _measure_work(world)
        self._work += work
        # A stall that has waited longer for its turn may have reached the quiet period.
        is_overdue = world.stalled_until > self._stalled_until
        if world.failure is None or world.failure.check != self.best.failure.check or is_overdue:
            self._rejected[attempt] = work
            return False
        self.best = _FailedRun(world, world.failure, rates, list(events))
        return True

    def _run(self, faults: FaultsSection, seed: int, seconds: float, deadline: float) -> SeededRun:
        world = SeededRun(self._setup, seed, faults)

        def check_length(tick: int) -> None:
            if self._max_events is not None and world.trace.length > self._max_events:
                raise _TooLong

        def give_up(tick: int) -> None:
            raise _TooLong

        if deadline < math.inf:
            world.clock.call_every(deadline, give_up)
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

    def delete_faults_in_whole_runs(self, fewest: int) -> None:
        """Remove each fault that only makes the failure come sooner, but keep ``fewest`` of them."""
        while self.best.size > fewest and self._delete_one_fault_in_whole_run():
            self.delete_faults()

    def _delete_one_fault_in_whole_run(self) -> bool:
        rates, events = self.best.rates, self.best.events
        candidates = [(_without(rates, key), events) for key in _RATE_KEYS if key in rates]
        candidates += [(rates, events[:index] + events[index + 1 :]) for index in range(len(events))]
        return any(self._try(*candidate, is_whole=True) for candidate in candidates)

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


def _measure_work(world: SeededRun) -> int:
    has_spun = world.failure is not None and world.failure.check == "spin"
    return _RUN_COST + world.trace.length + (_SPIN_COST if has_spun else 0)


def _without(rates: Rates, key: str) -> Rates:
    return {other: rate for other, rate in rates.items() if other != key}


def _count_faults(rates: Rates, events: Sequence[Event]) -> int:
    return len(rates.keys() - {"until"}) + len(events)
