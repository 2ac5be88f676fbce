"""Learn the interval of a charger's clock-aligned meter values, which have the context ``Sample.Clock``.

OCPP 1.6 dates such a value from the start of its interval (``ClockAlignedDataInterval``), so it arrives one
interval after its time. Many chargers date it from the end instead. The interval is taken from the values
themselves, because not every charger reports the setting.
"""

import math
from collections import deque

# Two values were sent without delay if the spans between their times and their arrivals differ by at most
# this many seconds. Timestamps are often rounded to a second.
_JITTER_SECONDS = 2.0


class AlignedInterval:
    """The interval of one charger's clock-aligned values.

    Attributes:
        dated_at_end: whether the values arrive at their time, and not one interval later.
    """

    def __init__(self) -> None:
        self.dated_at_end = False
        self._time = -math.inf
        self._arrival = -math.inf
        # The span between the last two times. Stored values show it too, although they arrive in a burst.
        self._spacing = math.inf
        # Keep two, because a value that is lost makes one span a multiple of the interval.
        self._spans: deque[float] = deque(maxlen=2)

    @property
    def seconds(self) -> float | None:
        """The interval, or None before two values have arrived in turn."""
        return min(self._spans, default=None)

    def add(self, time: float, arrival: float) -> None:
        """Take note of a value's Unix time by the charger's clock, and of its arrival by the agent's."""
        span = time - self._time
        if _JITTER_SECONDS < span < math.inf:
            self._spacing = span
            if abs(arrival - self._arrival - span) <= _JITTER_SECONDS:
                self._spans.append(span)
                self.dated_at_end = abs(arrival - time) <= _JITTER_SECONDS
        if span:  # a charger may send each connector's or each measurand's value on its own
            self._time = time
            self._arrival = arrival

    def find_end(self, time: float, now: float) -> float:
        """Return the latest Unix time that a value with this time may describe."""
        return min(now, time + (self.seconds or self._spacing))
