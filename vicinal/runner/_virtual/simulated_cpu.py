"""A simulated CPU that the agents share with each other and with background load."""

import random

# Probability that background load delays an agent's turn on the CPU.
BACKGROUND_DELAY_PROBABILITY = 0.0005


class SimulatedCpu:
    """A single simulated core that serves agents in first-come, first-served order.

    Unnecessary messages therefore slow down all agents, and timers can expire while replies wait to be read.

    Args:
        seed: the seed for all durations.
        work: the mean duration of an agent's turn, in seconds.
        stall: the longest time for which background load holds the core, in seconds.
    Attributes:
        mean: the mean duration of a turn including background load, in seconds.
    """

    def __init__(self, seed: int, work: float, stall: float) -> None:
        self._rng = random.Random(f"machine {seed}")
        self._work, self._stall = work, stall
        self._free_at = 0.0
        self.mean = work + 0.5 * BACKGROUND_DELAY_PROBABILITY * stall

    def queue_work(self, now: float) -> float:
        """Queue one piece of an agent's work, of random duration, on the simulated CPU. Return the seconds
        until it completes, including the wait for earlier work.
        """
        rng = self._rng
        duration = rng.expovariate(1.0 / self._work)
        if rng.random() < BACKGROUND_DELAY_PROBABILITY:
            duration += rng.uniform(0.0, self._stall)
        self._free_at = max(now, self._free_at) + duration
        return self._free_at - now
