"""The timing of retransmission requests.

A working connection loses nothing, so a slow reply does not indicate loss, and retransmissions would only add
load. An agent therefore waits indefinitely unless it has evidence of loss: its connection broke, a
retransmission arrived before the original, or a neighbour reports more messages than have arrived. The agent
is then *eager* for some rounds: it requests a message after waiting one typical round trip. Round trips are
measured, so retransmissions slow down on a busy machine.
"""

import math
import random

from vicinal.node._driver.duration_estimate import DurationEstimate

# The shortest retransmission timeout in seconds: ten times the event loop's timer resolution.
MIN_TIMEOUT = 0.01
# The retransmission timeout in seconds before any round trip has been measured.
INITIAL_TIMEOUT = 0.05
# The factor by which the retransmission timeout grows after each request. It is below 2, because doubling
# would stall a run for seconds after a few consecutive losses, which occur in every lossy run.
BACKOFF_FACTOR = 1.5
# The longest retransmission timeout in seconds.
TIMEOUT_CEILING = 10.0
# The retransmission timer stays on for this many rounds after a message was lost. At a loss rate of 1%,
# another message is usually lost within that time, so the timer keeps running.
LOSS_MEMORY_ROUNDS = 16
# After a message loss, each retransmission is sent in this many copies. The copies cost little because they
# are written to the connection together. At a loss rate of 30%, the copies reduce the fraction of unanswered
# retransmission requests from one in two to one in twenty.
MAX_COPIES = 3
# The random variation of the retransmission timeout, as a fraction of it. It keeps agents that wait for each
# other from retransmitting simultaneously.
JITTER = 0.2
# If a process runs more agents than this, its heartbeat and timer intervals grow in proportion to the number
# of agents.
UNSTRETCHED_AGENT_LIMIT = 500
# The highest rate of large retransmissions to one neighbour. It is arbitrary, but slow enough for TLS in a
# container with half a core. On a slower link, the backoff of the neighbour's requests reduces it.
LARGE_BYTES_PER_SECOND = 16 << 20


def timeout_stretch_factor(crowd: int) -> float:
    """Return the factor by which heartbeat intervals and timeouts are stretched in a process that runs
    ``crowd`` agents. It is at least 1.
    """
    return max(1.0, crowd / UNSTRETCHED_AGENT_LIMIT)


class RetransmissionTimer:
    """The retransmission timer of one agent.

    Args:
        seed: the seed for the jitter.
        pace: the factor on all timeouts; see ``timeout_stretch_factor``.
    Attributes:
        deadline: the time of the next request; infinite while there is no evidence of loss.
        pause: the current timeout, in seconds.
        answer: the typical round-trip time. An earlier retransmission would cross the reply.
    """

    __slots__ = (
        "_eager_rounds",
        "_jitter",
        "_round_trips",
        "_seed",
        "_timeout_factor",
        "answer",
        "deadline",
        "pause",
    )

    def __init__(self, seed: str, pace: float = 1.0) -> None:
        self._seed, self._timeout_factor = seed, pace
        self._jitter: random.Random | None = None  # created on demand, because it takes 2.5 kB
        self._round_trips = DurationEstimate()
        self._eager_rounds = 0
        self.answer = self.pause = INITIAL_TIMEOUT * pace
        self.deadline = math.inf

    @property
    def has_recent_loss(self) -> bool:
        """Whether messages have been lost lately."""
        return self._eager_rounds > 0

    @property
    def copies_to_send(self) -> int:
        """The number of copies to send per retransmission."""
        return MAX_COPIES if self._eager_rounds else 1

    def begin_round(self, now: float) -> None:
        """Restart the timer at the beginning of a round."""
        if self._eager_rounds:
            self._eager_rounds -= 1
        self.reset_after_send(now)

    def reset_after_send(self, now: float) -> None:
        """Reset the retransmission timeout after sending a message. Start the timer only if messages were
        lost recently.
        """
        self.pause = self.answer
        self.deadline = now + self.pause if self._eager_rounds else math.inf

    def schedule_after_gap(self, now: float) -> None:
        """Schedule a retransmission request after noticing a gap in a neighbour's messages. Wait half a round
        trip first, in case the messages were only reordered.
        """
        self.deadline = min(self.deadline, now + 0.5 * self.answer)

    def record_loss(self, now: float) -> None:
        """Record that a message was lost and start the retransmission timer, unless it is already
        due sooner.
        """
        self._eager_rounds = LOSS_MEMORY_ROUNDS
        self.deadline = min(self.deadline, now + self.pause)

    def record_round_trip(self, took: float) -> None:
        """Update the round-trip estimate after a request was answered.

        Args:
            took: the round trip in seconds; nan if the request was sent more than once.
        """
        if not math.isnan(took):
            self._round_trips.add_sample(took)
            # The timeout is the mean round trip plus one deviation, not four as in TCP. An early
            # retransmission request is cheap, but a late one delays all agents.
            self.answer = max(MIN_TIMEOUT, self._round_trips.mean + self._round_trips.deviation)
        elif not self._round_trips.mean:
            self.answer = min(BACKOFF_FACTOR * self.answer, TIMEOUT_CEILING * self._timeout_factor)

    def back_off(self, now: float) -> None:
        """Increase the timeout after sending a retransmission request, and schedule the next request."""
        self.pause = min(BACKOFF_FACTOR * self.pause, TIMEOUT_CEILING * self._timeout_factor)
        if self._jitter is None:
            self._jitter = random.Random(self._seed)
        self.deadline = now + self.pause * (1.0 + JITTER * self._jitter.uniform(-1.0, 1.0))
