"""Estimate typical durations as TCP's retransmission timer does (RFC 6298).

The smoothed mean and deviation adapt to a change in load within a few samples. Following Karn's rule, callers
omit samples from repeated requests, since the reply could belong to any of them.
"""

# The weight of a new sample in the smoothed mean, from RFC 6298, section 2.3.
MEAN_GAIN = 0.125
# Its weight in the smoothed deviation, from the same section.
DEVIATION_GAIN = 0.25


class DurationEstimate:
    """A running estimate of the mean and deviation of a recurring duration, such as a round-trip time.

    Attributes:
        mean, deviation: smoothed, in seconds; 0 before the first sample.
    """

    __slots__ = ("deviation", "mean")

    def __init__(self) -> None:
        self.mean = self.deviation = 0.0

    def add_sample(self, took: float) -> None:
        """Update the estimate with one measured duration."""
        if not self.mean:
            self.mean, self.deviation = took, 0.5 * took
            return
        error = took - self.mean
        self.deviation += DEVIATION_GAIN * (abs(error) - self.deviation)
        self.mean += MEAN_GAIN * error

    @property
    def upper_estimate(self) -> float:
        """A duration that is rarely exceeded: the mean plus four deviations."""
        return self.mean + 4.0 * self.deviation
