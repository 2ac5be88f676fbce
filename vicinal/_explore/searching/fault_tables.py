"""Draw the faults of ``explore`` that aim at nothing: the rates of links, and storms.

Each function returns a part of a ``[faults]`` table whose faults are over by the time ``until``. The numbers
were chosen by trial on ``benchmarks/planted_bugs.py``. None is critical, but a change to any of them, or to
the order of the draws, changes what every seed finds.
"""

import math
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from vicinal.broker._faults.virtual_links import REORDER_DELAY

if TYPE_CHECKING:
    import random

Table = dict[str, object]
Link = tuple[str, str]

# Each rate, its class of faults, and its largest value.
_RATES = (("loss", "loss", 0.8), ("duplicate", "duplicate", 0.6), ("reorder", "delay", 0.6))
_SMALLEST_RATE = 0.03
_MILD_RATE = 0.1
_DELAY_CHANCE = 0.6
_BAD_LINK_CHANCE = 0.35

_STORM_EVENT_CLASSES = {"crash": "crash", "pause": "pause", "cut": "loss", "partition": "loss"}
_STORM_EVENT_CHANCE = 0.6  # that a narrow storm has a given kind of event
_STORM_EVENT_COUNTS = (1, 2, 4, 8)
_STORM_LENGTH_RATIO = 30  # of its longest to its shortest event
_STORM_ROUNDING = 0.002  # a storm rounds both the start and the length of an event to milliseconds


def draw_log_uniform(rng: random.Random, low: float, high: float) -> float:
    """Return a number between two others, with each order of magnitude equally likely.

    The search does not know the protocol's timeouts, so it draws most lengths of time in this way.
    """
    return float(low * (high / low) ** rng.random())


def draw_long_outage(rng: random.Random, until: float) -> float:
    """Return a length that is likely to outlast a timeout, and to overlap with another outage."""
    return until * rng.uniform(0.15, 0.5)


class TableDrawer:
    """Draws link rates and storms.

    Args:
        classes: the classes of fault to use.
        links: the sender and receiver of each link.
        until: the time by which every fault has ended.
    """

    def __init__(
        self, rng: random.Random, classes: Collection[str], links: Sequence[Link], until: float
    ) -> None:
        self._rng = rng
        self._classes = classes
        self._links = links
        self._until = until

    def build_mild_rates(self) -> Table:
        """Return every kind of link fault, at rates that leave most protocols room to make progress."""
        rates: Table = {key: _MILD_RATE for key, fault_class, _ in _RATES if fault_class in self._classes}
        return self._end_in_time(rates, longest_delay=0.0)

    def draw_rates(self, chance: float) -> Table:
        """Return some link faults, possibly harsh. Loss, duplication and reordering each have this chance."""
        rng = self._rng
        rates: Table = {}
        for key, fault_class, largest in _RATES:
            if fault_class in self._classes and rng.random() < chance and self._has_time_for(key):
                # The square favours low rates.
                rates[key] = round(_SMALLEST_RATE + (largest - _SMALLEST_RATE) * rng.random() ** 2, 2)

        longest_delay = 0.0
        if "delay" in self._classes and rng.random() < _DELAY_CHANCE:
            bound = rng.choice((0.3, self._until / 4))
            longest_delay = round(draw_log_uniform(rng, 0.03, bound), 3)
            rates["delay"] = [0.0, longest_delay]

        fault_class = rng.choice(("loss", "delay"))
        if fault_class in self._classes and rng.random() < _BAD_LINK_CHANCE:
            links = self._draw_link_in_one_or_both_directions()
            if fault_class == "loss":
                rates["link"] = [{"links": links, "loss": 1.0}]
            else:
                link_delay = round(draw_log_uniform(rng, 0.05, self._until / 2), 3)
                rates["link"] = [{"links": links, "delay": [0.0, link_delay]}]
                longest_delay = max(longest_delay, link_delay)
        return self._end_in_time(rates, longest_delay)

    def _has_time_for(self, rate: str) -> bool:
        return rate != "reorder" or self._until > 2 * REORDER_DELAY

    def _draw_link_in_one_or_both_directions(self) -> list[Link]:
        sender, receiver = self._rng.choice(self._links)
        if (receiver, sender) in self._links and self._rng.random() < 0.5:
            return [(sender, receiver), (receiver, sender)]
        return [(sender, receiver)]

    def _end_in_time(self, rates: Table, longest_delay: float) -> Table:
        """Add an ``until`` that lets the last late message arrive before the quiet period."""
        end = self._until - longest_delay
        if "reorder" in rates:
            end -= REORDER_DELAY
        end = math.floor(1000 * end) / 1000
        if not rates or end <= 0:
            return {}
        return {**rates, "until": end}

    def draw_narrow_storm(self) -> Table:
        """Return a storm of a few kinds of event. In half of them, the events crowd at the start."""
        rng = self._rng
        counts = {
            kind: rng.choice(_STORM_EVENT_COUNTS)
            for kind in self._list_storm_events()
            if rng.random() < _STORM_EVENT_CHANCE
        }
        longest = draw_log_uniform(rng, self._until / 20, self._until * 0.7)
        share_of_run = rng.choice((1, draw_log_uniform(rng, 0.03, 1)))
        return self._build_storm(counts, longest, share_of_run)

    def draw_mixed_storm(self) -> Table:
        """Return a storm with every kind of event, in outages that are likely to overlap."""
        counts = {
            kind: self._rng.choice((4, 6)) if kind == "crash" else 2 for kind in self._list_storm_events()
        }
        return self._build_storm(counts, draw_long_outage(self._rng, self._until), share_of_run=1)

    def _list_storm_events(self) -> list[str]:
        return [kind for kind, fault_class in _STORM_EVENT_CLASSES.items() if fault_class in self._classes]

    def _build_storm(self, counts: dict[str, int], longest: float, share_of_run: float) -> Table:
        latest_start = (self._until - longest - _STORM_ROUNDING) * share_of_run
        if latest_start <= 0 or not counts:
            return {}
        lasts = [longest / _STORM_LENGTH_RATIO, longest]
        return {"storm": {"between": [0, latest_start], "lasts": lasts, **counts}}
