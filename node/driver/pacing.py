"""When to ask for what has not come.

A connection that is up loses nothing by itself. So slowness is no sign of loss, and copies would add to the
load that makes agents slow: an agent waits for as long as it takes. It asks on evidence alone: its connection
was lost, a copy comes first, or a neighbour has said more than has come. For some rounds it is then *eager*,
and asks whenever it has waited for as long as an answer usually takes. That is measured, so on a busy machine
copies keep to its pace even where messages get lost.
"""

from __future__ import annotations

import math
import random

from vicinal.node.driver.usual import DurationEstimate

# The least eager pause: ten times what a timer of the event loop resolves.
EAGER = 0.01
# The first one, while nothing is known of answers.
QUESTION = 0.05
# Every further question waits longer. Pauses that double stand for seconds after some unlucky ones, of which
# every run with losses has a few; and no loss is to cost more than the ceiling.
GROWTH, CEILING = 1.5, 10.0
# Rounds for which a loss is remembered: of one message in a hundred it is mostly less to the next one.
REMEMBERED = 16
# How often something is said again at once where messages get lost. Copies travel together and so cost
# little; if three in ten get lost, one exchange of question and answer in twenty fails, not every second one.
AT_ONCE = 3
# Spreads the copies of agents that wait for one another.
JITTER = 0.2
# So many agents that share a process say heartbeats, and are looked after, at the full pace; of more each
# does so less often.
CROWD = 500


def pace_of(crowd: int) -> float:
    """By how much longer heartbeats and pauses take where so many agents share a process; at least 1."""
    return max(1.0, crowd / CROWD)


class Pacer:
    """The retransmission timer of one agent.

    Args:
        seed: of the jitter.
        pace: by how much longer pauses take, see ``pace_of``.

    Attributes:
        deadline: when to ask, in the seconds of ``now``; infinite while nothing is known to be lost.
        pause: how long to wait for an answer to what was said last.
        answer: how long one usually takes: what is said again sooner crosses it.
    """

    __slots__ = ("_answers", "_eager_rounds", "_jitter", "_pace", "_seed", "answer", "deadline", "pause")

    def __init__(self, seed: str, pace: float = 1.0) -> None:
        self._seed, self._pace = seed, pace
        self._jitter: random.Random | None = None  # made when it is needed: it takes 2.5 kB
        self._answers = DurationEstimate()
        self._eager_rounds = 0
        self.answer = self.pause = QUESTION * pace
        self.deadline = math.inf

    @property
    def eager(self) -> bool:
        """Whether messages have been lost lately."""
        return self._eager_rounds > 0

    @property
    def times(self) -> int:
        """How often to say something again at once."""
        return AT_ONCE if self._eager_rounds else 1

    def begin(self, now: float) -> None:
        """A round begins, so the one before has ended."""
        if self._eager_rounds:
            self._eager_rounds -= 1
        self.restart(now)

    def restart(self, now: float) -> None:
        """Something was said; wait for an answer, for ever unless messages get lost."""
        self.pause = self.answer
        self.deadline = now + self.pause if self._eager_rounds else math.inf

    def overtaken(self, now: float) -> None:
        """What was said after a missing message has come. Where messages do not keep their order the missing
        one may still come, in the time of one way, half of an answer's."""
        self.deadline = min(self.deadline, now + 0.5 * self.answer)

    def lost(self, now: float) -> None:
        """Something was lost; what is due is not put off."""
        self._eager_rounds = REMEMBERED
        self.deadline = min(self.deadline, now + self.pause)

    def answered(self, took: float) -> None:
        """A question was answered.

        Args:
            took: seconds; nan if it was put more than once.
        """
        if not math.isnan(took):
            self._answers.take(took)
            # No four deviations: a question too many costs a copy, one too late keeps all waiting.
            self.answer = max(EAGER, self._answers.mean + self._answers.deviation)
        elif not self._answers.mean:
            self.answer = min(GROWTH * self.answer, CEILING * self._pace)

    def back_off(self, now: float) -> None:
        """Something was asked; wait for an answer, longer with every question."""
        self.pause = min(GROWTH * self.pause, CEILING * self._pace)
        if self._jitter is None:
            self._jitter = random.Random(self._seed)
        self.deadline = now + self.pause * (1.0 + JITTER * self._jitter.uniform(-1.0, 1.0))
