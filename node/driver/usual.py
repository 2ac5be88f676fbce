"""How long something usually takes: the estimator of TCP's retransmission timer (RFC 6298).

A mean and a deviation, both smoothed, so a machine that becomes busy is followed within some samples. By
Karn's rule nothing is taken in that was asked for more than once: nobody knows which question was answered.
"""

from __future__ import annotations

# The weights of RFC 6298, section 2.3.
MEAN, DEVIATION = 0.125, 0.25


class DurationEstimate:
    """An estimate of durations.

    Attributes:
        mean, deviation: smoothed, in seconds; 0 before the first sample.
    """

    __slots__ = ("deviation", "mean")

    def __init__(self) -> None:
        self.mean = self.deviation = 0.0

    def take(self, took: float) -> None:
        """Take in how long it took once."""
        if not self.mean:
            self.mean, self.deviation = took, 0.5 * took
            return
        off = took - self.mean
        self.deviation += DEVIATION * (abs(off) - self.deviation)
        self.mean += MEAN * off

    @property
    def longest(self) -> float:
        """What is seldom exceeded."""
        return self.mean + 4.0 * self.deviation
