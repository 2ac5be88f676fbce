"""Stalls: pauses that begin between two turns of an agent's event loop, as after a slow callback.

A *turn* runs the callbacks that were ready at its start. Without a stall, turns take no time, so no timer and
no message can come between them.

After a stall, the unfinished work runs, then the input, then the timers. An agent that crashes during
its stall never does that work, although it has saved the writes of its earlier turns.
"""

import asyncio
from collections import Counter
from collections.abc import Collection, Hashable
from typing import TYPE_CHECKING

from vicinal._explore.scheduling.call_sites import SourceLine, list_suspended_lines
from vicinal._explore.simulating.links import LONGEST_DELAY
from vicinal.topologies.faults import PauseEvent

if TYPE_CHECKING:
    import random

    from vicinal._explore.incarnation import Incarnation
    from vicinal._explore.scheduling.loop import VirtualLoop

# These are arbitrary, but checked on ``benchmarks/existing_libraries.py``.
_STALL_COUNTS = (1, 3, 10, 30)
_SHARES_OF_PLACES = (0.05, 0.15, 0.4)
_STALL_CHANCES = (0.2, 0.5, 0.9)
_ROUND_TRIP_CHANCE = 0.2
_NEXT_TIMER_CHANCE = 0.5
_CRASHING_RUN_CHANCE = 0.3
_SHARE_OF_CRASH_PLACES = 0.5


class PendingStalls:
    """The stalls of a table whose time has come, and which wait for their turn."""

    def __init__(self) -> None:
        self._turns = Counter[str]()
        self._seconds: dict[tuple[str, int], float] = {}  # by agent and turn

    def add(self, event: PauseEvent) -> None:
        """Begin to count the turns of an event's agents."""
        for agent in event.agents:
            key = (agent, self._turns[agent] + event.turns)
            self._seconds[key] = max(event.lasts, self._seconds.get(key, 0.0))

    def count_turn(self, agent: str) -> float:
        """Note the end of a turn. Return the seconds of the stall that follows it, or 0."""
        self._turns[agent] += 1
        return self._seconds.pop((agent, self._turns[agent]), 0.0)


class StallDrawer:
    """Draws the stalls of one run of ``explore``.

    It selects places in the agents' code as they first occur, so a rare place is as likely as a frequent one.

    Args:
        until: the start of the quiet period.
        targets: the agents that may stall.
        may_crash: whether they may also crash.
    """

    def __init__(
        self, rng: random.Random, until: float, targets: Collection[str], *, may_crash: bool
    ) -> None:
        self._rng = rng
        self._until = until
        self._targets = frozenset(targets)
        self._stalls_left = rng.choice(_STALL_COUNTS)
        self._share = rng.choice(_SHARES_OF_PLACES)
        self._chance = rng.choice(_STALL_CHANCES)
        # Otherwise the stalls would often be used up while the agents start.
        self.begin = rng.choice((0.0, until * rng.random() ** 2))
        self._has_crashes = may_crash and rng.random() < _CRASHING_RUN_CHANCE
        self._is_selected: dict[Hashable, bool] = {}
        self._instant = -1.0
        self._turns = Counter[str]()  # in this instant

    def follow_turn(self, incarnation: Incarnation, now: float) -> tuple[PauseEvent | None, bool]:
        """Return the stall that follows the turn just ended, if any, and whether a crash ends it."""
        agent, loop = incarnation.id, incarnation.loop
        if not self._stalls_left or not self.begin <= now < self._until or agent not in self._targets:
            return None, False
        if now != self._instant:
            self._instant = now
            self._turns.clear()
        self._turns[agent] += 1
        crashes = self._has_crashes and bool(loop.ready) and incarnation.has_acted_now()
        place = (agent, _list_waiting_lines(loop) or self._turns[agent], crashes)
        if not self._selects(place, _SHARE_OF_CRASH_PLACES if crashes else self._share):
            return None, False
        # Whole milliseconds are easy to read. The stall ends after its timer, and so avoids a tie with it.
        seconds = (round(1000 * (self._draw_end(loop, now) - now)) + 1) / 1000
        if now + seconds >= self._until:
            return None, False
        self._stalls_left -= 1
        stall = PauseEvent(kind="pause", at=now, agents=(agent,), lasts=seconds, turns=self._turns[agent])
        return stall, crashes

    def _selects(self, place: Hashable, share: float) -> bool:
        if place not in self._is_selected:
            self._is_selected[place] = self._rng.random() < share
        return self._is_selected[place] and self._rng.random() < self._chance

    def _draw_end(self, loop: VirtualLoop, now: float) -> float:
        """Return the time of one of the agent's timers, or that by which a reply has arrived."""
        times = [time for time in loop.list_timer_times() if time < self._until]
        if not times or self._rng.random() < _ROUND_TRIP_CHANCE:
            return now + 2 * LONGEST_DELAY
        return min(times) if self._rng.random() < _NEXT_TIMER_CHANCE else self._rng.choice(times)


def describe_unfinished_work(loop: VirtualLoop) -> str:
    """Return where the next task of a stalled loop waits, for a diagram, or "" if no task is ready."""
    lines = _list_waiting_lines(loop)
    return f"before {lines[-1].function} goes on at line {lines[-1].number}" if lines else ""


def _list_waiting_lines(loop: VirtualLoop) -> tuple[SourceLine, ...]:
    """Return the stack of the first task that is ready."""
    owners = (getattr(handle.callback, "__self__", None) for handle in loop.ready)
    task = next((owner for owner in owners if isinstance(owner, asyncio.Task)), None)
    return () if task is None else list_suspended_lines(task.get_coro())
