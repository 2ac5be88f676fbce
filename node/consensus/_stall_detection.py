"""Detect that a distributed iteration has stopped making progress. All agents reach the same decision in the
same round.

Rounds are divided into intervals, each as long as all earlier ones together. Every agent samples its position
(an estimate, or its bids) during an interval. In the D rounds after it, three maxima are flooded in the
messages of the stopping rule. An interval shows progress if the longest path that an agent travelled is
clearly shorter than in all earlier intervals, or if some agent moved steadily in one direction. The second
test recognises slow convergence, during which residuals can stay constant for thousands of rounds.
"""

import math
import sys
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.protocol import pair_validator
from vicinal.node.protocol.shapes import AMOUNT, many

if TYPE_CHECKING:
    from vicinal.node.protocol import Factory, Protocol

type Position = tuple[float, ...]
# The (round, start, end) of the observation interval, then the other mutable fields of
# ``StallDetectorState``.
type ProgressSnapshot = tuple[tuple[int, int, int], float, int, bool, str | None]

# The agents check for progress after each observation interval. The first interval lasts this many rounds, or
# more on graphs of large diameter.
FIRST_INTERVAL_ROUNDS = 256
# An agent samples its iterate this many times in each observation interval.
SAMPLES_PER_INTERVAL = 16
# An iteration that slows down counts as making progress. The test is that the distance travelled by the
# agents' iterates in an observation interval is below this fraction of the distance in every earlier
# interval.
REQUIRED_SHRINKAGE = 0.7
# The iteration has stalled after this many consecutive intervals without progress.
MAX_IDLE_INTERVALS = 2
# A net displacement below this, per round and relative to the iterate's magnitude, counts as rounding error.
ROUNDING_DRIFT = 1e-15
# The same threshold for the total distance travelled.
ROUNDING_PATH = 1e-13
TRACE_SUMMARY_SHAPE = many(AMOUNT, 3, 3)


class IterateTrace(NamedTuple):
    """A record of how one agent's iterate has moved in the current observation interval, used to detect
    stalls. It also holds the largest absolute coordinate seen in the whole run.
    """

    start: Position = ()
    last: Position = ()
    path: float = 0.0
    size: float = 0.0

    def with_sample(self, position: Position) -> IterateTrace:
        """Return the trace extended by a new sample of the agent's iterate. An empty ``position`` means that
        the agent has no iterate, and leaves the trace unchanged.
        """
        if not position:
            return self
        path = self.path + math.dist(self.last or position, position)
        return IterateTrace(self.start or position, position, path, max(self.size, *map(abs, position)))

    def summarise_movement(self) -> tuple[float, ...]:
        """Return the distance that the iterate travelled, its net displacement and its largest magnitude.

        A displacement of less than half the distance is reported as 0, because the iterate did not move in a
        steady direction.
        """
        displacement = math.dist(self.start, self.last)
        drift = displacement if 2.0 * displacement >= self.path else 0.0
        return tuple(min(sys.float_info.max, x) for x in (self.path, drift, self.size))

    def restart(self) -> IterateTrace:
        """Return a new trace for the next observation interval, starting at the last sample."""
        return IterateTrace(self.last, self.last, 0.0, self.size)


class StallDetectorState:
    """The stall detector's state, identical at all agents. It divides the rounds into observation intervals
    and tracks whether those intervals showed progress.

    Args:
        diameter: of the graph, or any larger number.
        proved: whether the iteration always converges in exact arithmetic, so that only rounding stalls it.

    Attributes:
        faltered: whether any interval has passed without progress.
        stalled: the reason to give up, or None.
    """

    def __init__(self, diameter: int, *, proved: bool) -> None:
        self._hops, self._proved = max(1, diameter), proved
        self._round = 0
        self._start = 0
        self._end = max(FIRST_INTERVAL_ROUNDS, SAMPLES_PER_INTERVAL * diameter)
        self._shortest, self._failures = sys.float_info.max, 0
        self.faltered = False
        self.stalled: str | None = None

    @property
    def state(self) -> ProgressSnapshot:
        """The mutable state as plain values, for snapshots."""
        return (
            (self._round, self._start, self._end),
            self._shortest,
            self._failures,
            self.faltered,
            self.stalled,
        )

    @state.setter
    def state(self, state: ProgressSnapshot) -> None:
        schedule, self._shortest, self._failures, self.faltered, self.stalled = state
        self._round, self._start, self._end = schedule

    @property
    def rounds(self) -> int:
        """The number of rounds that the stopping rule has completed."""
        return self._round

    @property
    def is_sampling_round(self) -> bool:
        """Whether the agents sample their iterates in this round."""
        return self._round % ((self._end - self._start) // SAMPLES_PER_INTERVAL) == 0

    @property
    def is_decision_round(self) -> bool:
        """Whether this is the round in which the agents check the last observation interval for progress.

        By this round, that interval's statistics have reached all agents.
        """
        return self._round + 1 == self._start + self._hops

    def count_round(self) -> bool:
        """Count a round, and return whether it was the last one of an observation interval."""
        self._round += 1
        if self._round < self._end:
            return False
        self._start, self._end = self._end, 2 * self._end
        return True

    def check_progress(self, path: float, drift: float, size: float) -> None:
        """Decide whether the iteration is still making progress, and set ``stalled`` after several checks
        without progress.
        The arguments describe the iterates in the last observation interval: distance travelled, net
        displacement and magnitude. Each is the maximum over all agents.
        """
        noise = ROUNDING_DRIFT * self._start * size
        rounding = path <= ROUNDING_PATH * self._start * size
        progressed = drift > noise or noise < path < REQUIRED_SHRINKAGE * self._shortest
        self._shortest = min(self._shortest, path)
        if progressed or (self._proved and not rounding):
            self._failures = 0
            return
        if not self.faltered and not rounding:
            # This is the first observation interval without progress, so the caller may switch to another
            # iteration method. Forget the shortest distance travelled so far, so that the new method is not
            # judged against the old one.
            self._shortest = sys.float_info.max
        self.faltered = True
        self._failures += 1
        if self._failures >= MAX_IDLE_INTERVALS:
            self.stalled = (
                "values change only by rounding and do not meet the tolerance; raise stopping.tolerance"
                if rounding
                else "values oscillate without converging"
            )


class StallMonitor:
    """One agent's stall detection. Before each message that it sends, the monitored protocol must store its
    current iterate in ``position``.

    Args:
        enabled: if false, ``add_stall_detection`` leaves the stopping rule as it is.
        proved: see ``StallDetectorState``.
    """

    def __init__(self, *, enabled: bool, proved: bool = False) -> None:
        self._enabled, self._proved = enabled, proved
        self.position: Position = ()
        self.progress = StallDetectorState(
            1, proved=proved
        )  # a placeholder until the graph's diameter is known

    def add_stall_detection(self, rule: Factory, diameter: int, resume: object = None) -> Protocol:
        """Wrap a stopping rule so that the agents also stop when their iteration has stalled."""
        return self._run_monitored_rule(rule, diameter, resume) if self._enabled else rule(resume)

    def _run_monitored_rule(self, rule: Factory, diameter: int, resume: Any) -> Protocol:
        progress = self.progress = StallDetectorState(diameter, proved=self._proved)
        trace, state = IterateTrace(), None
        maxima: tuple[float, ...] = ()
        if resume is not None:
            state, progress.state, samples, maxima = resume
            trace = IterateTrace(*samples)
        stopping = rule(state)
        say: Say = next(stopping)
        while True:
            say.snapshot = (say.snapshot, progress.state, tuple(trace), maxima)
            if progress.stalled:
                say.report = True
            if maxima:
                say.body, say.accepts = (say.body, maxima), pair_validator(say.accepts, TRACE_SUMMARY_SHAPE)
            heard = yield say
            if maxima:
                for _, neighbour_maxima in heard.messages.values():
                    maxima = tuple(map(max, maxima, neighbour_maxima))
                heard = Heard(
                    {j: body[0] for j, body in heard.messages.items()}, {}, heard.gone, report=heard.report
                )
            say = stopping.send(heard)
            if maxima and progress.is_decision_round and say.report is None:
                progress.check_progress(*maxima)
                maxima = ()
            if progress.is_sampling_round:
                trace = trace.with_sample(self.position)
            if progress.count_round():
                maxima, trace = trace.summarise_movement(), trace.restart()
